/// Runs work that would block an event loop, such as arithmetic over an image or file access, on
/// the shared thread pool.
public func offload<Result: Sendable>(
  _ body: @escaping @Sendable () throws -> Result
) async throws -> Result {
  try await withTaskExecutorPreference(globalConcurrentExecutor) { try body() }
}

/// Runs arithmetic over this many bytes. Small work stays on the calling thread, because two
/// changes of threads would take longer.
public func offload<Result: Sendable>(
  sizeBytes: Int, _ body: @escaping @Sendable () throws -> Result
) async throws -> Result {
  sizeBytes <= 128 << 10 ? try body() : try await offload(body)
}

/// Runs work that takes long, or that waits for another machine, on a thread of its own. The shared
/// pool has only one thread for each processor. The caller must bound the number of such calls.
///
/// - Throws: the error of `body`, or ``ThreadError``.
public func offloadToOwnThread<Value: Sendable>(
  _ body: @escaping @Sendable () throws -> Value
) async throws -> Value {
  try await withCheckedThrowingContinuation { continuation in
    let failure = startDetachedThread { continuation.resume(with: Result { try body() }) }
    if failure != 0 { continuation.resume(throwing: ThreadError(code: failure)) }
  }
}

/// The system could not start a thread.
public struct ThreadError: Error, CustomStringConvertible {
  /// An `errno` value.
  public let code: Int32
  public var description: String { "cannot start a thread: error \(code)" }
}
