import Base
import Messages

/// Repeats work that failed for a reason that may pass, with growing delays and jitter.
public struct Retry: Sendable {
  /// The most attempts; nil: as many as the call's deadline allows.
  public var maximumAttempts: Int?
  public var firstDelayMilliseconds = 50.0
  public var maximumDelayMilliseconds = 2000.0
  private static let factor = 2.0
  private static let leaderDelayMilliseconds = 30.0

  /// For work that should be repeated until its deadline, such as an upload.
  public static let untilDeadline = Retry(maximumAttempts: nil)
  /// For reads that a person waits for, who should learn soon that no master answers.
  public static let briefly = Retry(maximumAttempts: 4)

  public init(maximumAttempts: Int?) { self.maximumAttempts = maximumAttempts }

  /// Runs `body`, which must be safe to repeat, again after transient errors (``RetryRules``).
  ///
  /// If the deadline leaves no time for another attempt, the last error is thrown: it tells more
  /// than DEADLINE_EXCEEDED would.
  public func run<Result: Sendable>(
    within context: CallContext, _ body: @Sendable () async throws -> Result
  ) async throws -> Result {
    var delay = firstDelayMilliseconds
    var attempt = 1
    var (reason, since): (Reason?, UInt64) = (nil, SystemClock().monotonicNanoseconds())
    while true {
      do {
        return try await body()
      } catch let error as RPCError where RetryRules.isTransient(error) {
        if let maximumAttempts, attempt >= maximumAttempts, error.notLeader == nil { throw error }
        let now = SystemClock().monotonicNanoseconds()
        if error.reason != reason { (reason, since) = (error.reason, now) }
        if let patience = error.reason?.patience,
          now - since >= patience.wholeNanoseconds
        {
          throw error
        }
        // Elections are short, so do not wait long for a leader.
        if error.notLeader != nil { delay = min(delay, Self.leaderDelayMilliseconds) }
        // Jitter, so that calls that failed together are not all repeated at the same time.
        let pause = Duration.milliseconds(delay * Double.random(in: 0.8...1.2))
        guard pause < context.remaining else { throw error }
        try await Task.sleep(for: pause)
        delay = min(delay * Self.factor, maximumDelayMilliseconds)
        attempt += 1
      }
    }
  }
}
