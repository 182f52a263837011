import Base

/// Runs long computations on a thread of their own instead of blocking the cooperative pool.
package enum ComputeThread {
  package static func run<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value)
    async throws
    -> Value
  {
    try await withCheckedThrowingContinuation { continuation in
      let failure = startDetachedThread { continuation.resume(with: Result { try body() }) }
      if failure != 0 {
        continuation.resume(
          throwing: CommandFailure(.internalError, "cannot start a thread: error \(failure)"))
      }
    }
  }
}
