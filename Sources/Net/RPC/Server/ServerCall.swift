import Base
import Messages

/// What a handler knows about the RPC call that it serves: the method, the caller, the deadline and
/// the headers (`metadata`).
public struct CallContext: Sendable {
  public let method: String
  /// The identity of the caller, or nil for a caller without a certificate, which can call only the
  /// methods that need none.
  public internal(set) var caller: Identity?
  /// The web server's identity if it has made the call for a person, who is then the ``caller``. It
  /// is nil if the caller has called directly.
  public internal(set) var standIn: Identity?
  /// The IPv4 address or /64 network of IPv6 of a caller without a certificate. It is empty for
  /// other callers, and for a caller in this process.
  public let network: String
  /// The deadline of the call, on the same monotonic clock as ``arrivalNanoseconds``.
  public let deadlineNanoseconds: UInt64
  public let arrivalNanoseconds: UInt64
  public let metadata: [MetadataEntry]
  /// Whether the called method can be repeated safely, as the schema declares.
  public let idempotency: Idempotency
  /// The version of a site's methods that the caller has stated.
  public internal(set) var callerSiteVersion = ConnectionLimits.presentSiteVersion
  /// The loop whose clock is used; nil for the machine's clock.
  private let loop: EventLoop?
  /// The audit of this call; nil if the server has no auditor.
  var callAudit: CallAudit?
  /// The connection and the stream of the call; nil for background work. The stream holds this
  /// context, so this has only the stream's id.
  var origin: (connection: Connection, stream: UInt32)?

  public init(
    method: String, caller: Identity?, deadlineNanoseconds: UInt64,
    metadata: [MetadataEntry] = [], idempotency: Idempotency = .unknown
  ) {
    self.init(
      method: method, caller: caller, deadlineNanoseconds: deadlineNanoseconds,
      arrivalNanoseconds: Runtime.clock.monotonicNanoseconds(), metadata: metadata,
      idempotency: idempotency, loop: nil)
  }

  init(
    method: String, caller: Identity?, network: String = "", deadlineNanoseconds: UInt64,
    arrivalNanoseconds: UInt64, metadata: [MetadataEntry], idempotency: Idempotency,
    loop: EventLoop?
  ) {
    self.method = method
    self.caller = caller
    self.network = network
    self.deadlineNanoseconds = deadlineNanoseconds
    self.arrivalNanoseconds = arrivalNanoseconds
    self.metadata = metadata
    self.idempotency = idempotency
    self.loop = loop
  }

  /// The time that is left until the call's deadline; zero if the deadline has passed.
  public var remaining: Duration {
    let now = loop?.nowNanoseconds() ?? Runtime.clock.monotonicNanoseconds()
    return .nanoseconds(deadlineNanoseconds > now ? Int64(deadlineNanoseconds - now) : 0)
  }

  /// Pings the caller to check that it still waits for this call, and throws CANCELLED if not.
  ///
  /// Use it after reading a value and before writing a change of it. Otherwise a delayed handler
  /// could overwrite what the caller has changed through another server after it gave up. If the
  /// ping gets no answer within ``ConnectionLimits/slowSenderMilliseconds``, the server ends the
  /// call, and this method throws.
  public func confirmCallerWaits() async throws(RPCError) {
    guard let (connection, id) = origin else { return }
    let waits = await withUnsafeContinuation { (done: UnsafeContinuation<Bool, Never>) in
      connection.loop.execute {
        guard let stream = connection.streams[id], !stream.isFinished else {
          return connection.loop.resume(done, returning: false)
        }
        stream.ping(done)
      }
    }
    connection.loop.handover.take()
    guard waits else { throw RPCError(.cancelled, "the caller waits no longer") }
  }

  /// A copy of this call context for work that should finish even if the caller no longer waits for
  /// the answer. On the copy, ``confirmCallerWaits()`` always succeeds without a ping.
  public var unattended: CallContext {
    var context = self
    context.origin = nil
    return context
  }

  /// The W3C trace context of the call, or nil if the caller has sent no valid one.
  public var trace: TraceContext? { metadata.isEmpty ? nil : TraceContext(metadata) }

  /// The identity of the caller. It traps if there is none, so use it only in methods that need a
  /// certificate.
  public var identity: Identity {
    guard let caller else {
      preconditionFailure("\(method) needs no certificate, so it may have no caller")
    }
    return caller
  }
}

/// One part of a streamed request or answer: a message, or a piece of the raw bytes that follow
/// one.
public enum Part<Message: WireMessage>: Sendable {
  case message(Message)
  case bulk([UInt8])
}

/// The server's side of one streaming call, through which its handler receives and sends.
public struct ServerCall<Request: WireMessage, Reply: WireMessage>: Sendable {
  public let context: CallContext
  let stream: Stream

  /// The key in the caller's certificate, or nil for a caller without a certificate.
  package var callerKey: PeerKey? { stream.connection.transport.peerKey }

  /// Returns the next message or piece of raw bytes of the request, or nil at its end.
  public func receive() async throws(RPCError) -> Part<Request>? {
    guard let inbound = try await stream.receive() else { return nil }
    return try Part(inbound)
  }

  /// Returns the next message of the request. Throws INVALID_ARGUMENT if raw bytes or the end come
  /// instead.
  public func receiveMessage() async throws(RPCError) -> Request {
    guard case .message(let message) = try await receive() else {
      throw RPCError(.invalidArgument, "\(context.method) begins with a message")
    }
    return message
  }

  /// Returns the next piece of the request's raw bytes, such as a file's content, or nil at the end
  /// of the request. Throws INVALID_ARGUMENT if a message comes instead. The call ends with ABORTED
  /// if the bytes arrive more slowly than ``ConnectionLimits/minimumBodyBytesPerSecond``.
  public func receivePiece() async throws(RPCError) -> [UInt8]? {
    guard let inbound = try await stream.receive(isAnnounced: true) else { return nil }
    guard case .bulk(let bytes) = inbound else {
      throw RPCError(.invalidArgument, "received a message instead of bytes")
    }
    return bytes
  }

  /// Receives exactly `count` raw bytes, which must end the request. Throws before it allocates
  /// memory if `count` exceeds `maximum`.
  public func receiveBulk(count: UInt64, maximum: Int) async throws(RPCError) -> [UInt8] {
    let bytes = try await stream.receiveBulk(count: count, maximum: maximum)
    try await checkEnd(after: count)
    return bytes
  }

  /// Receives exactly `count` raw bytes, which must end the request, and waits until `gate` admits
  /// the job that processes them. Throws if `count` exceeds `maximum`.
  ///
  /// The gate counts memory as the bytes arrive, so a caller that announces much and sends little
  /// takes little memory from other callers.
  ///
  /// - Parameter workBytes: the memory that the job reserves at the gate.
  /// - Returns: the bytes, and the pass that the job must hold while it runs.
  public func receiveBulk(
    count: UInt64, maximum: Int, entering gate: AdmissionGate, workBytes: Int
  ) async throws(RPCError) -> (bytes: [UInt8], pass: AdmissionPass) {
    let caller = context.caller
    var pass: AdmissionPass? = nil
    var counted = 0
    defer { gate.arrivals.giveBack(counted, of: caller) }
    let bytes = try await stream.receiveBulk(count: count, maximum: maximum) {
      (filled) async throws(RPCError) -> Int in
      let next = min(Int(count), max(ArrivalBudget.firstStepBytes, 4 * filled))
      if gate.arrivals.take(next - counted, for: caller) {
        counted = next
        return next
      }
      pass = try await enter(gate, workBytes, holding: filled - counted)
      gate.arrivals.giveBack(counted, of: caller)
      counted = 0
      return .max
    }
    try await checkEnd(after: count)
    if let pass { return (bytes, pass) }
    return (bytes, try await enter(gate, workBytes, holding: bytes.count - counted))
  }

  /// Returns a reader that receives exactly `count` raw bytes in portions. The bytes must end the
  /// request.
  ///
  /// - Parameter mayBeSlow: whether the caller may send the bytes more slowly than
  ///   ``ConnectionLimits/minimumBodyBytesPerSecond``. Only the call's deadline then limits the
  ///   time.
  public func bulkReader(count: Int, mayBeSlow: Bool = false) -> BulkReader {
    BulkReader(count: count) { [stream] in
      guard case .bulk(let bytes) = try await stream.receive(isAnnounced: !mayBeSlow) else {
        return nil
      }
      return bytes
    } end: {
      try await checkEnd(after: UInt64(count))
    }
  }

  /// Waits until the gate admits the call.
  ///
  /// - Parameter excess: bytes that have arrived and are not counted. While the call waits, they
  ///   count as bytes that the caller's handlers have not read.
  private func enter(
    _ gate: AdmissionGate, _ workBytes: Int, holding excess: Int
  ) async throws(RPCError) -> AdmissionPass {
    let load = stream.connection.load
    let excess = max(0, excess)
    load.unreadBytes(excess)
    defer { load.unreadBytes(-excess) }
    return try await gate.enter(sizeBytes: workBytes, for: context.caller)
  }

  private func checkEnd(after count: UInt64) async throws(RPCError) {
    if try await stream.receive(isAnnounced: true) != nil {
      throw RPCError(.invalidArgument, "more than the \(count) announced bytes arrived")
    }
  }

  public func send(_ reply: Reply) async throws(RPCError) {
    if let audit = context.callAudit { try await audit.commit(context) }
    try await stream.send(.message, reply.encoded(), ends: false)
  }

  /// Sends raw bytes as a part of the answer. Returns when they have been written, which takes
  /// longer if the client reads slowly.
  ///
  /// It queues at most 1 MiB of `bytes` at a time, so that a large file does not fill the server's
  /// buffers (``ServerConfiguration/maximumUnreadBytes``) and make it refuse other calls.
  public func send(bulk bytes: [UInt8]) async throws(RPCError) {
    if bytes.isEmpty { return }
    if let audit = context.callAudit { try await audit.commit(context) }
    guard bytes.count > Self.largestPieceBytes else {
      return try await stream.send(.bulk, bytes, ends: false)
    }
    for start in stride(from: 0, to: bytes.count, by: Self.largestPieceBytes) {
      let end = min(start + Self.largestPieceBytes, bytes.count)
      try await stream.send(.bulk, Array(bytes[start..<end]), ends: false)
    }
  }

  private static var largestPieceBytes: Int { 1 << 20 }
}

extension Part {
  init(_ inbound: Inbound) throws(RPCError) {
    switch inbound {
    case .bulk(let bytes): self = .bulk(bytes)
    case .message(let bytes):
      do {
        self = .message(try Message(decoding: bytes))
      } catch {
        throw RPCError(.invalidArgument, "\(Message.self): \(error)")
      }
    }
  }
}
