/// Computes the pauses between the retries of a failed operation. They grow exponentially, and vary
/// at random.
public struct Backoff: Sendable {
  private let first: Duration
  private let longest: Duration
  private let factor: Double

  /// Creates a backoff whose delays grow from `first` to `longest`.
  ///
  /// - Parameter factor: how much longer each delay is than the one before.
  public init(first: Duration, longest: Duration, factor: Double = 2) {
    self.first = first
    self.longest = longest
    self.factor = factor
  }

  /// Returns the pause to make after this number of failures in a row. It varies by a fifth in both
  /// directions, so that nodes that failed together do not retry together.
  ///
  /// - Parameter jitter: a number from 0 to 1 that scales the pause from 80 % to 120 %.
  public func delay(
    afterFailures failures: Int, jitter: Double = .random(in: 0...1, using: &Runtime.random)
  ) -> Duration {
    var delay = first
    for _ in 1..<min(max(failures, 1), 64) where delay < longest { delay = delay * factor }
    return min(delay, longest) * (0.8 + 0.4 * jitter)
  }

  /// Repeats `body` until it succeeds or the task is cancelled.
  ///
  /// - Parameter shouldRetry: sees each error. If it returns false, the error is thrown.
  public func run<Value>(
    isolation: isolated (any Actor)? = #isolation, _ body: () async throws -> Value,
    shouldRetry: (any Error) -> Bool
  ) async throws -> Value {
    try await run(body) { error, delay in
      try Task.checkCancellation()
      return shouldRetry(error) ? delay : nil
    }
  }

  /// Repeats `body` until it succeeds, and lets the caller choose each pause or give up.
  ///
  /// - Parameter pause: sees each error with the next delay. It returns the pause to make, or nil
  ///   to throw the error.
  public func run<Value>(
    isolation: isolated (any Actor)? = #isolation, _ body: () async throws -> Value,
    pause: (any Error, _ delay: Duration) throws -> Duration?
  ) async throws -> Value {
    var failures = 0
    while true {
      do { return try await body() } catch {
        failures += 1
        guard let time = try pause(error, delay(afterFailures: failures)) else { throw error }
        try await Runtime.clock.sleep(for: time)
      }
    }
  }
}
