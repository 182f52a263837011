/// Runs work that would block an event loop, such as arithmetic over an image or file access, on
/// the shared thread pool.
public func offload<Result: Sendable>(
  _ body: @escaping @Sendable () throws -> Result
) async throws -> Result {
  try await withTaskExecutorPreference(globalConcurrentExecutor) { try body() }
}
