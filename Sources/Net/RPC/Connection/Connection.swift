import Base
import Logging
import Messages

/// Frames, streams, flow control and keepalive of one connection, the same on both sides. Confined
/// to its loop.
final class Connection: @unchecked Sendable {
  enum Side { case client, server }

  enum Phase {
    case open
    /// Takes no new calls and closes when the last one is done.
    case draining
    case closed
  }

  let loop: EventLoop
  let side: Side
  let limits: ConnectionLimits
  /// The server's load until the caller is known, then the caller's.
  var load: ServerLoad
  /// On a server, the peer's network, as ``PlacesByNetwork/network(ofHost:)`` returns it.
  var network = ""
  let transport: ByteTransport
  let logger: Logger
  var decoder: FrameDecoder
  var peer: Identity?
  var peerHello: Hello?
  var streams = StreamTable()
  private var streamsInTurn = TurnQueue()
  /// Bytes of answers that wait for credit or room although their handlers have returned.
  private(set) var queuedBytes = 0
  var highestStream: UInt32 = 0
  var sendCredit = 0
  private(set) var receiveCredit: Int
  private(set) var unreturnedCredit = 0
  private(set) var phase = Phase.open
  private var isPumping = false
  private var creditCame = false
  private var handshakeTimer: TimerID?
  var watch = ConnectionWatch()
  var memory = ConnectionMemory()

  /// Called when both sides have sent hello.
  var onReady: ((Identity?) -> Void)?
  /// Called on a server when a call begins.
  var onCall: ((Stream, RequestStart, RPCError?) -> Void)?
  /// Called when the peer takes no new calls.
  var onGoAway: (() -> Void)?
  var onClosed: ((RPCError) -> Void)?
  /// Checks the peer when it is known. An error ends the connection.
  var admit: ((Identity?) -> RPCError?)?

  init(
    loop: EventLoop, side: Side, transport: ByteTransport, limits: ConnectionLimits, logger: Logger,
    load: ServerLoad = ServerLoad()
  ) {
    precondition(limits.areAnnounceable, "peers refuse these limits: \(limits)")
    self.loop = loop
    self.side = side
    self.transport = transport
    self.limits = limits
    self.logger = logger
    self.load = load
    decoder = FrameDecoder(maximumPayloadBytes: limits.maximumFrameBytes)
    receiveCredit = limits.connectionWindowBytes
  }

  var peerName: String { transport.peerName }
  var isClosed: Bool { phase == .closed }
  /// Whether the connection will never take a new call again.
  var isLeaving: Bool { phase != .open || highestStream >= UInt32(Int32.max) }
  var peerMaximumFrameBytes: Int { Int(peerHello?.maximumFrameBytes ?? 0) }

  func start() {
    // The transport keeps the connection alive until it closes.
    transport.owner = self
    handshakeTimer = loop.schedule(afterMilliseconds: limits.handshakeMilliseconds) { [weak self] in
      self?.close(
        RPCError(.handshakeTimeout, "the handshake timed out"))
    }
    transport.start()
  }

  // MARK: receiving

  func receiving(_ body: () throws(ProtocolViolation) -> Void) {
    watch.receivedSinceLook = true
    do {
      try body()
      if creditCame {
        creditCame = false
        pump()
      }
    } catch {
      // A server logs the end of every connection, with its reason.
      if side == .client {
        logger.warning(
          "closing connection: protocol violation",
          metadata: ["peer": "\(peerName)", "reason": "\(error)"])
      }
      closeWithGoAway(
        RPCError(.violation, "protocol violation: \(error)"))
    }
  }

  func decode<M: WireMessage>(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) -> M {
    try payload.withBytes { (bytes) throws(ProtocolViolation) in
      do {
        return try M(decoding: bytes)
      } catch {
        throw ProtocolViolation("\(header.type) frame: \(error)")
      }
    }
  }

  private func receiveFirst(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) {
    if header.type == .goAway, header.stream == 0 {
      // The peer refuses the connection.
      let goAway: GoAway = try decode(header, payload)
      let code = StatusCode(rawValue: goAway.status) ?? .unavailable
      close(
        RPCError(
          code == .ok ? .unavailable : code, "refused: \(goAway.message.shortened(toBytes: 1000))",
          reason: .refused))
      return
    }
    guard header.type == .hello, header.stream == 0 else {
      throw ProtocolViolation("the first frame is \(header.type), not hello")
    }
    let hello: Hello = try decode(header, payload)
    guard hello.protocolVersion == ConnectionLimits.protocolVersion else {
      throw ProtocolViolation(
        "protocol version \(hello.protocolVersion), this side speaks "
          + "\(ConnectionLimits.protocolVersion)")
    }
    guard
      [hello.maximumFrameBytes, hello.streamWindowBytes, hello.connectionWindowBytes]
        .allSatisfy({ ConnectionLimits.announced.contains(Int($0)) })
    else { throw ProtocolViolation("limits in hello are out of range") }
    peerHello = hello
    sendCredit = Int(hello.connectionWindowBytes)
    loop.cancel(handshakeTimer)
    handshakeTimer = nil
    startWatching()
    onReady?(peer)
  }

  /// Receives a message or bulk frame and charges it to the connection's credit.
  private func receivePart(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) {
    let charge = header.payloadBytes + ConnectionLimits.frameCharge
    receiveCredit -= charge
    guard receiveCredit >= 0 else {
      throw ProtocolViolation("the connection's window is overrun by \(-receiveCredit) bytes")
    }
    if let stream = streams[header.stream] {
      try stream.accept(header, payload)
    } else {
      try checkKnown(header.stream)
      // The part was sent before the call ended, so it is dropped.
      returnConnectionCredit(charge)
    }
  }

  /// Frames of an ended stream are allowed; frames of one that never existed are a violation.
  private func checkKnown(_ id: UInt32) throws(ProtocolViolation) {
    guard id > 0, id <= highestStream else { throw ProtocolViolation("unknown stream \(id)") }
  }

  private func receiveTrailer(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) {
    guard side == .client else { throw ProtocolViolation("a client sent a trailer") }
    try checkKnown(header.stream)
    if header.payloadBytes == 0 {
      streams.remove(header.stream)?.end(nil, aborted: false)
    } else {
      let trailer: Trailer = try decode(header, payload)
      guard let stream = streams.remove(header.stream) else { return }
      stream.end(RPCError(receivedIn: trailer), aborted: false)
    }
    closeIfDrained()
  }

  private func receiveCancel(_ id: UInt32) throws(ProtocolViolation) {
    guard side == .server else { throw ProtocolViolation("a server cancelled a call") }
    try checkKnown(id)
    guard let stream = streams.remove(id) else { return }
    endStream(stream, RPCError(.cancelled, "the caller cancelled"), aborted: true)
    closeIfDrained()
  }

  private func receiveWindow(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) {
    guard header.payloadBytes == 4 else {
      throw ProtocolViolation("a window frame has 4 bytes, not \(header.payloadBytes)")
    }
    let increment = try payload.withBytes { (bytes) throws(ProtocolViolation) in
      Int(UInt32(bigEndian: bytes.loadUnaligned(as: UInt32.self)))
    }
    if header.stream == 0 {
      sendCredit += increment
      guard sendCredit <= Int(UInt32.max) else { throw ProtocolViolation("window overflow") }
    } else {
      try checkKnown(header.stream)
      guard let stream = streams[header.stream] else { return }
      stream.sendCredit += increment
      guard stream.sendCredit <= Int(UInt32.max) else {
        throw ProtocolViolation("window overflow on stream \(header.stream)")
      }
    }
    // Pump once for all frames of a read: each pump looks at all waiting streams.
    creditCame = creditCame || increment > 0
  }

  private func receivePing(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) {
    guard header.payloadBytes == 8 else { throw ProtocolViolation("a ping has 8 bytes") }
    // A server asks whether a call is still wanted. The call's deadline limits these pings.
    let id = side == .client ? header.stream : 0
    if id != 0, streams[id] == nil { return try checkKnown(id) }
    guard id != 0 || watch.allowsPing(at: loop.nowNanoseconds()) else {
      return closeWithGoAway(RPCError(.tooManyPings, "too many pings"))
    }
    try payload.withBytes { (bytes) throws(ProtocolViolation) in send(.pong, stream: id, bytes) }
  }

  private func receiveGoAway(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) {
    let goAway: GoAway = try decode(header, payload)
    // Log the peer's message once and shortened: it may be as long as a frame.
    if phase == .open, goAway.status != 0, goAway.status != StatusCode.unavailable.rawValue {
      logger.warning(
        "peer closes the connection",
        metadata: [
          "peer": "\(peerName)", "reason": "\(goAway.message.shortened(toBytes: 200))",
        ])
    }
    phase = .draining
    onGoAway?()
    if side == .client {
      // The server has not begun these calls and never will.
      for stream in streams.all where stream.id > goAway.lastStream {
        streams.remove(stream.id)
        var error = RPCError(.draining, "not started: \(goAway.message.shortened(toBytes: 1000))")
        error.standing = .refused
        stream.end(error, aborted: true)
      }
    }
    closeIfDrained()
  }

  // MARK: sending

  /// Counts a part that waits for credit or room.
  func partIsQueued(_ part: Stream.Outgoing) {
    queuedBytes += part.unawaitedBytes
    load.waitingBytes(part.bytes.count)
  }

  /// Stops counting a queued part, because it was sent or its call is over.
  func partIsGone(_ part: Stream.Outgoing) {
    queuedBytes -= part.unawaitedBytes
    load.waitingBytes(-part.bytes.count)
  }

  /// Gives the stream a turn to send, and sends what may be sent now.
  func streamHasOutput(_ stream: Stream) {
    if !stream.isInTurn {
      stream.isInTurn = true
      streamsInTurn.append(stream)
      if stream.blockedSinceNanoseconds == .max { noteBlocked(stream) }
    }
    pump()
  }

  /// Lets the waiting streams send one frame each in turn, while the transport has room.
  func pump() {
    // Sending resumes waiting tasks, which may send again. Only one pump may run.
    guard !isPumping, peerHello != nil, !streamsInTurn.isEmpty else { return }
    isPumping = true
    defer { isPumping = false }
    var blocked = 0
    while !isClosed, blocked < streamsInTurn.count,
      transport.pendingBytes < limits.outputHighWaterBytes, let stream = streamsInTurn.takeFirst()
    {
      guard !stream.isFinished, !stream.outgoing.isEmpty else {
        stream.isInTurn = false
        continue
      }
      if sendNextFrame(of: stream) {
        blocked = 0
        if stream.outgoing.isEmpty {
          stream.isInTurn = false
          stream.blockedSinceNanoseconds = .max
        } else {
          noteBlocked(stream)
          streamsInTurn.append(stream)
        }
      } else {
        streamsInTurn.append(stream)
        blocked += 1
      }
    }
  }

  /// Sends one frame of the stream's first part, as far as credit allows; false if none may be
  /// sent.
  private func sendNextFrame(of stream: Stream) -> Bool {
    let first = stream.outgoing[0]
    let flags = first.ends && first.type != .trailer ? FrameHeader.endFlag : 0
    // An empty bulk frame that ends the request is free; an empty message is not.
    let isBareEnd = first.type == .bulk && first.bytes.isEmpty && first.ends
    if first.type == .header || first.type == .trailer || isBareEnd {
      write(first.type, flags, stream.id, first.bytes)
      stream.removeFirstOutgoing()
      if first.type == .trailer { finishSent(stream) }
      return true
    }
    let credit = min(stream.sendCredit, sendCredit) - ConnectionLimits.frameCharge
    let remaining = first.bytes.count - first.sentBytes
    if first.type == .message {
      guard credit >= remaining else { return false }
      charge(stream, remaining)
      write(.message, flags, stream.id, first.bytes)
      stream.removeFirstOutgoing()
      return true
    }
    var count = min(remaining, credit, peerMaximumFrameBytes)
    // Small pieces of credit would lead to many small frames.
    guard count > 0, count == remaining || count >= 4096 else { return false }
    // A piece in shared memory delays no other call, so it may be large.
    if !share(stream.id, count == remaining ? flags : 0, first.bytes, first.sentBytes, count) {
      count = min(count, limits.bulkPieceBytes)
      writeBulk(stream.id, count == remaining ? flags : 0, first.bytes, first.sentBytes, count)
      noteUnshared(count)
    }
    charge(stream, count)
    if count == remaining { stream.removeFirstOutgoing() } else { stream.advanceFirst(by: count) }
    return true
  }

  func charge(_ stream: Stream, _ payloadBytes: Int) {
    watch.dataWasSent()
    stream.sentBytes += payloadBytes
    stream.sendCredit -= payloadBytes + ConnectionLimits.frameCharge
    sendCredit -= payloadBytes + ConnectionLimits.frameCharge
  }

  func returnConnectionCredit(_ charge: Int) {
    unreturnedCredit += charge
    if unreturnedCredit >= limits.connectionWindowBytes / 4 {
      receiveCredit += unreturnedCredit
      sendWindow(stream: 0, unreturnedCredit)
      unreturnedCredit = 0
    }
  }

  // MARK: closing

  /// Takes no new calls. The connection closes when the last one is done.
  func drain(_ why: String = "shutting down") {
    guard phase == .open else { return }
    phase = .draining
    guard peerHello != nil || side == .server else { return }
    sendGoAway(RPCError(.unavailable, why))
    closeIfDrained()
  }

  func closeIfDrained() {
    guard phase == .draining, streams.count == 0 else { return }
    // Wait for the end of the round, so that the frames written above are sent.
    loop.executeAtRoundEnd { [self] in
      guard !isClosed, streams.count == 0 else { return }
      // The last trailer may not have been sent yet.
      finishClosing(
        RPCError(.drained, "the connection was drained"))
      transport.closeAfterFlush()
    }
  }

  /// Sends a go-away with the error and closes the connection.
  func closeWithGoAway(_ error: RPCError) {
    guard !isClosed else { return }
    sendGoAway(error)
    finishClosing(error)
    transport.closeAfterFlush()
  }

  func close(_ error: RPCError) {
    guard !isClosed else { return }
    // Frames of this round are still sent if the socket takes them at once.
    loop.executeAtRoundEnd { [transport] in
      transport.flush()
      transport.close()
    }
    finishClosing(error)
  }

  /// Closes the connection at once and drops unsent output.
  func cut(_ error: RPCError) {
    close(error)
    transport.close()
  }

  func finishClosing(_ error: RPCError) {
    guard !isClosed else { return }
    phase = .closed
    transport.owner = nil
    loop.cancel(handshakeTimer)
    stopWatching()
    memory = ConnectionMemory()
    streamsInTurn.removeAll()
    for stream in streams.removeAll() { endStream(stream, error, aborted: true) }
    onClosed?(error)
    onReady = nil
    onCall = nil
    onGoAway = nil
    onClosed = nil
    admit = nil
  }
}

extension Connection: FrameSink {
  func collector(for header: FrameHeader) -> BulkCollector? {
    guard peerHello != nil, !isClosed, let stream = streams[header.stream],
      let collector = stream.collector, header.payloadBytes <= collector.remaining
    else { return nil }
    return collector
  }

  func receive(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) {
    if isClosed { return }
    guard peerHello != nil else {
      try receiveFirst(header, payload)
      return
    }
    if header.ends && side == .client {
      throw ProtocolViolation("a server ends a call with a trailer only")
    }
    switch header.type {
    case .hello: throw ProtocolViolation("a second hello")
    case .header: try receiveHeader(header, payload)
    case .message: try receivePart(header, payload)
    case .bulk:
      if header.payloadBytes == 0 && header.ends {
        try streams[header.stream]?.acceptEnd()
        try checkKnown(header.stream)
      } else {
        try receivePart(header, payload)
      }
    case .trailer: try receiveTrailer(header, payload)
    case .cancel: try receiveCancel(header.stream)
    case .window: try receiveWindow(header, payload)
    case .ping: try receivePing(header, payload)
    case .pong where header.stream != 0: streams[header.stream]?.endOldestPing(isAnswered: true)
    case .pong: watch.pingIsOut = false
    case .goAway: try receiveGoAway(header, payload)
    case .memoryOffer: try receive(decode(header, payload) as MemoryOffer)
    case .memoryAnswer: try receiveMemoryAnswer()
    case .sharedBulk: try receiveSharedBulk(header, payload)
    }
  }
}
