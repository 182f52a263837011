import Messages

/// The client's side of one RPC call. Releasing the last reference cancels the call.
public final class ClientCall<Request: WireMessage, Reply: WireMessage>: Sendable {
  private let stream: Stream
  private let method: String
  private let observer: StreamAssignment?

  init(stream: Stream, method: String, observer: StreamAssignment?) {
    self.stream = stream
    self.method = method
    self.observer = observer
  }

  deinit { stream.abandon(RPCError(.cancelled, "the caller dropped the call")) }

  /// The event loop of the call's connection. A task that runs on it sends and receives without a
  /// change of threads.
  public var executor: any TaskExecutor { stream.loop }

  /// Cancels the call and tells the server. Pending sends and receives fail with CANCELLED.
  public func cancel() { stream.cancel(RPCError(.cancelled, "the caller cancelled")) }

  public func send(_ message: Request) async throws(RPCError) {
    try await send(.message, message.encoded(), ends: false)
  }

  /// Sends a message and ends the request.
  public func sendLast(_ message: Request) async throws(RPCError) {
    try await send(.message, message.encoded(), ends: true)
  }

  /// Sends raw bytes as a part of the request. Returns when they have left the output queue, which
  /// takes longer if the server reads slowly.
  public func send(bulk bytes: [UInt8]) async throws(RPCError) {
    if !bytes.isEmpty { try await send(.bulk, bytes, ends: false) }
  }

  /// Tells the server that the request is complete.
  public func finishSending() async throws(RPCError) {
    try await send(.bulk, [], ends: true)
  }

  /// Returns the next message or piece of raw bytes of the answer, or nil if the call has ended
  /// with success.
  public func receive() async throws(RPCError) -> Part<Reply>? {
    let inbound = try await cancellable { () async throws(RPCError) in try await stream.receive() }
    guard let inbound else {
      observer?.ended(nil)
      return nil
    }
    return try Part(inbound)
  }

  /// Returns the next message of the answer, or nil if the call has ended with success. Throws if
  /// raw bytes arrive instead.
  public func receiveMessage() async throws(RPCError) -> Reply? {
    switch try await receive() {
    case .message(let message): return message
    case nil: return nil
    case .bulk: throw RPCError(.internalError, "\(method): received bytes instead of a message")
    }
  }

  /// Receives exactly `count` raw bytes of the answer. Throws before it allocates memory if `count`
  /// exceeds `maximum`.
  public func receiveBulk(count: UInt64, maximum: Int) async throws(RPCError) -> [UInt8] {
    try await cancellable { () async throws(RPCError) in
      try await stream.receiveBulk(count: count, maximum: maximum)
    }
  }

  /// Receives the only message of the answer, and waits until the call has succeeded. Throws unless
  /// there is exactly one message.
  public func receiveOnly() async throws(RPCError) -> Reply {
    guard let reply = try await receiveMessage(), try await receive() == nil else {
      throw RPCError(.internalError, "\(method): the answer is not exactly one message")
    }
    return reply
  }

  private func send(_ type: FrameType, _ bytes: [UInt8], ends: Bool) async throws(RPCError) {
    try await cancellable { () async throws(RPCError) in
      try await stream.send(type, bytes, ends: ends)
    }
  }

  /// Cancels the call if the task is cancelled during `body`.
  private func cancellable<Value: Sendable>(
    _ body: () async throws(RPCError) -> Value
  ) async throws(RPCError) -> Value {
    // `withTaskCancellationHandler` does not support typed throws.
    let result: Result<Value, RPCError> = await withTaskCancellationHandler {
      do throws(RPCError) { return .success(try await body()) } catch { return .failure(error) }
    } onCancel: {
      cancel()
    }
    if case .failure(let error) = result { observer?.ended(error) }
    return try result.get()
  }
}
