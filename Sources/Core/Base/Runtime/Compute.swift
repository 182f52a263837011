/// Runs a computation on Swift's thread pool, so that it does not delay an event loop. The pool has
/// one thread for each processor, so work that waits, or that takes seconds, belongs in
/// ``blocking(_:)``.
public func compute<Value: Sendable>(
  _ body: @escaping @Sendable () throws -> Value
) async throws -> Value {
  try await withTaskExecutorPreference(globalConcurrentExecutor) { try body() }
}

/// Runs a computation over `sizeBytes` bytes on Swift's thread pool. Work on at most 128 KiB stays
/// on the calling thread, because two changes of threads would take longer.
public func compute<Value: Sendable>(
  sizeBytes: Int, _ body: @escaping @Sendable () throws -> Value
) async throws -> Value {
  sizeBytes <= 128 << 10 ? try body() : try await compute(body)
}

/// Runs an asynchronous computation on Swift's thread pool instead of an event loop. Use it for
/// work that alternates between computing and awaiting the next piece of its input. Its child tasks
/// run on the pool too.
public func computeStream<Value: Sendable>(
  _ body: @Sendable () async throws -> Value
) async throws -> Value {
  try await withTaskExecutorPreference(globalConcurrentExecutor, operation: body)
}
