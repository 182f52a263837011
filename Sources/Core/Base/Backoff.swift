/// Exponential backoff with jitter.
public struct Backoff: Sendable {
  private let first: Duration
  private let longest: Duration

  public init(first: Duration, longest: Duration) { (self.first, self.longest) = (first, longest) }

  /// The pause after this number of failures in a row, at least 1. Jitter shortens it by up to a
  /// fifth, so that nodes that failed together do not retry together.
  public func delay(afterFailures failures: Int) -> Duration {
    min(first * (1 << min(failures - 1, 30)), longest) * Double.random(in: 0.8...1)
  }

  /// Repeats `body` until it succeeds or the task is cancelled.
  ///
  /// - Parameter shouldRetry: sees each error. If it returns false, the error is thrown.
  public func run<Value>(
    isolation: isolated (any Actor)? = #isolation, _ body: () async throws -> Value,
    shouldRetry: (any Error) -> Bool
  ) async throws -> Value {
    var failures = 0
    while true {
      do { return try await body() } catch {
        try Task.checkCancellation()
        guard shouldRetry(error) else { throw error }
      }
      failures += 1
      try await Task.sleep(for: delay(afterFailures: failures))
    }
  }
}
