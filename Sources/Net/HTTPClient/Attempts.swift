import Base

/// The one rule for trying an HTTP request again (docs/design/web.md#trying-again).
public struct Attempts {
  private let isInterrupted: () -> Bool
  private var patience: Duration
  private var failures = 0

  /// A server that says it is busy gets more attempts than one that fails.
  private static let limits = [408: 3, 500: 3, 502: 3, 504: 3, 429: 6, 503: 6]
  private static let backoff = Backoff(first: .milliseconds(75), longest: .seconds(2))
  private static let step = Duration.milliseconds(100)

  /// - Parameter patience: the longest sum of all pauses.
  init(patience: Duration, isInterrupted: @escaping () -> Bool) {
    self.patience = patience
    self.isInterrupted = isInterrupted
  }

  /// Pauses and returns true if the request should be sent again.
  ///
  /// - Parameter retryAfter: that field of the response. A date counts as absent.
  public mutating func goOn(after status: Int, retryAfter: String?) -> Bool {
    pause(
      limit: Self.limits[status] ?? 0, atLeast: .seconds(retryAfter.flatMap { UInt32($0) } ?? 0))
  }

  public mutating func goOn(after failure: HTTPClient.Failure) -> Bool {
    pause(limit: failure.isTransient ? 3 : 0, atLeast: .zero)
  }

  private mutating func pause(limit: Int, atLeast least: Duration) -> Bool {
    failures += 1
    guard failures < limit, case var left = max(least, Self.backoff.delay(afterFailures: failures)),
      left <= patience
    else { return false }
    patience -= left
    while left > .zero, !isInterrupted() {
      Runtime.clock.block(for: min(left, Self.step))
      left -= Self.step
    }
    return !isInterrupted()
  }
}
