import Base

/// Counts the attempts of one HTTP request, and decides whether and when to send it again
/// (docs/reference/http-api.md#trying-again).
public struct Attempts {
  private let isInterrupted: () -> Bool
  private var backoffBudget: Duration
  /// The time until which the limits for the number of attempts do not apply.
  private let patientUntil: Instant?
  private var failures = 0

  /// The most attempts for each HTTP status. A server that says it is busy gets more attempts than
  /// one that fails.
  private static let limits = [408: 3, 500: 3, 502: 3, 504: 3, 429: 6, 503: 6]
  private static let backoff = Backoff(first: .milliseconds(75), longest: .seconds(2))
  private static let step = Duration.milliseconds(100)

  /// Creates the counter for one request.
  ///
  /// - Parameter backoffBudget: the longest sum of all pauses.
  init(backoffBudget: Duration, patience: Duration?, isInterrupted: @escaping () -> Bool) {
    patientUntil = patience.map { Instant.now + $0 }
    self.backoffBudget = backoffBudget
    self.isInterrupted = isInterrupted
  }

  /// Decides whether to send an HTTP request again after a response with this status. If so, blocks
  /// for the backoff and returns true. A request gets at most 6 attempts with the statuses 429 and
  /// 503, and 3 with 408, 500, 502 and 504, or more while its patience lasts. Other statuses are
  /// not retried.
  ///
  /// - Parameter retryAfter: the response's header field Retry-After, which sets the shortest pause
  ///   in seconds, or nil if there is none. A value in the form of a date is ignored.
  public mutating func goOn(after status: Int, retryAfter: String?) -> Bool {
    pause(
      limit: Self.limits[status] ?? 0, atLeast: .seconds(retryAfter.flatMap { UInt32($0) } ?? 0))
  }

  /// Decides whether to send an HTTP request again after it got no complete response. If so, blocks
  /// for the backoff and returns true. A broken connection gets 3 attempts. A timeout gets 2, but
  /// only if the request has patience.
  public mutating func goOn(after failure: HTTPClient.Failure) -> Bool {
    let isSlow = failure.isTimeout && patientUntil != nil
    return pause(limit: failure.isTransient ? 3 : isSlow ? 2 : 0, atLeast: .zero)
  }

  private mutating func pause(limit: Int, atLeast least: Duration) -> Bool {
    failures += 1
    let isPatient = limit > 0 && patientUntil.map { Instant.now < $0 } == true
    guard failures < limit || isPatient,
      case var left = max(least, Self.backoff.delay(afterFailures: failures)),
      left <= backoffBudget
    else { return false }
    backoffBudget -= left
    while left > .zero, !isInterrupted() {
      Runtime.clock.block(for: min(left, Self.step))
      left -= Self.step
    }
    return !isInterrupted()
  }
}
