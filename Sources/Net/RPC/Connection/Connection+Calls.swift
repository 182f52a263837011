import Base
import Messages

/// The header of a call as its server sees it. Most calls have no metadata.
struct RequestStart {
  /// The name of the method. Its bytes are valid only during the call of ``Connection/onCall``.
  var method: UnsafeRawBufferPointer
  var timeoutMicroseconds: UInt64
  var metadata: [MetadataEntry] = []
}

extension Connection {
  // MARK: both sides

  func makeStream(_ id: UInt32) -> Stream {
    let stream = Stream(
      id: id, connection: self, sendCredit: Int(peerHello?.streamWindowBytes ?? 0),
      windowBytes: limits.streamWindowBytes)
    streams.insert(stream)
    return stream
  }

  /// Why a message can never be sent: it exceeds the peer's largest frame or its windows. Nil if it
  /// can.
  func refusal(ofMessage count: Int) -> RPCError? {
    guard let hello = peerHello else { return nil }
    let window = Int(min(hello.streamWindowBytes, hello.connectionWindowBytes))
    let most = min(Int(hello.maximumFrameBytes), window - ConnectionLimits.frameCharge)
    guard count > most else { return nil }
    return RPCError(
      .resourceExhausted, "a message of \(count) bytes, but the peer accepts at most \(most)")
  }

  /// Ends a stream on this side, and tells the server's record of the call. Every call ends here.
  func endStream(_ stream: Stream, _ error: RPCError?, aborted: Bool) {
    stream.end(error, aborted: aborted)
    if let served = stream.served {
      stream.served = nil
      served.ended(stream, error)
    }
  }

  func cancelStream(_ stream: Stream, _ error: RPCError) {
    if side == .server {
      finish(stream, error)
      return
    }
    guard streams.remove(stream.id) != nil else { return }
    stream.end(error, aborted: true)
    send(.cancel, stream: stream.id)
    closeIfDrained()
  }

  /// Sends a message. It is encoded directly into the output if credit and room allow; else it is
  /// queued.
  func send<M: WireMessage>(_ message: M, on stream: Stream, ends: Bool) -> RPCError? {
    var failure: RPCError?
    var mustWait = !stream.outgoing.isEmpty || transport.pendingBytes >= limits.outputHighWaterBytes
    message.encode { count in
      failure = refusal(ofMessage: count)
      guard failure == nil else { return nil }
      let credit = min(stream.sendCredit, sendCredit) - ConnectionLimits.frameCharge
      guard !mustWait, count <= credit else {
        mustWait = true
        return nil
      }
      charge(stream, count)
      if ends { stream.endLocally() }
      return room(.message, ends ? FrameHeader.endFlag : 0, stream.id, count)
    }
    if failure == nil, mustWait { stream.enqueue(.message, message.encoded(), ends: ends) }
    return failure
  }

  // MARK: client

  /// Begins a call; nil if this connection takes no more.
  func open(
    _ method: String, _ metadata: [MetadataEntry], deadlineNanoseconds: UInt64
  ) -> Stream? {
    precondition(side == .client && peerHello != nil, "open() on a connection that is not ready")
    guard !isLeaving, streams.count < Int(peerHello?.maximumStreams ?? 0) else { return nil }
    highestStream += 1
    let stream = makeStream(highestStream)
    setDeadline(of: stream, deadlineNanoseconds)
    let now = loop.nowNanoseconds()
    let timeout = deadlineNanoseconds > now ? max(1, (deadlineNanoseconds - now) / 1000) : 1
    if metadata.isEmpty {
      let count = PlainRequestHeader.encodedCount(method.utf8, timeout)
      PlainRequestHeader.encode(method.utf8, timeout, into: room(.header, 0, stream.id, count))
    } else {
      let header = RequestHeader(method: method, timeoutMicroseconds: timeout, metadata: metadata)
      header.encode { room(.header, 0, stream.id, $0) }
    }
    return stream
  }

  // MARK: server

  func receiveHeader(
    _ header: FrameHeader, _ payload: FramePayload
  ) throws(ProtocolViolation) {
    guard side == .server else { throw ProtocolViolation("a server opened a call") }
    let id = header.stream
    guard id > highestStream else {
      throw ProtocolViolation("stream \(id) after stream \(highestStream)")
    }
    try payload.withBytes { (bytes) throws(ProtocolViolation) in
      if let plain = PlainRequestHeader(bytes) {
        let start = RequestStart(
          method: plain.method, timeoutMicroseconds: plain.timeoutMicroseconds)
        try begin(id, start, ends: header.ends)
      } else {
        let whole: RequestHeader = try decode(header, payload)
        var name = whole.method
        let outcome = name.withUTF8 { method in
          Result { () throws(ProtocolViolation) in
            let start = RequestStart(
              method: UnsafeRawBufferPointer(method),
              timeoutMicroseconds: whole.timeoutMicroseconds, metadata: whole.metadata)
            try begin(id, start, ends: header.ends)
          }
        }
        try outcome.get()
      }
    }
  }

  /// Refuses calls of a client that does not read its answers. They would fill this side's memory.
  var refusalOfUnreadAnswers: RPCError? {
    guard queuedBytes > Int(peerHello?.connectionWindowBytes ?? 0) else { return nil }
    return RPCError(.overloaded, "\(queuedBytes) bytes of answers are unread").asRefusal
  }

  private var refusalOfTheNewestCall: RPCError? {
    if phase == .draining { return .draining }
    guard streams.count <= limits.maximumStreams else {
      return RPCError(.tooManyCalls, "more than \(limits.maximumStreams) calls").asRefusal
    }
    return refusalOfUnreadAnswers
  }

  private func begin(
    _ id: UInt32, _ start: RequestStart, ends: Bool
  ) throws(ProtocolViolation) {
    highestStream = id
    let stream = makeStream(id)
    onCall?(stream, start, refusalOfTheNewestCall)
    if ends { try stream.acceptEnd() }
  }

  /// Ends a call with its answer. Queued data is sent first if the call succeeded, and dropped if
  /// it failed.
  func finish(_ stream: Stream, _ error: RPCError?) {
    guard !stream.isFinished, streams[stream.id] === stream else { return }
    if let error {
      streams.remove(stream.id)
      Trailer(answering: error).encode { room(.trailer, 0, stream.id, $0) }
      checkPeerReads()
      endStream(stream, error, aborted: false)
    } else if stream.outgoing.isEmpty {
      write(.trailer, 0, stream.id, [])
      finishSent(stream)
      checkPeerReads()
    } else {
      stream.enqueue(.trailer, [], ends: true)
    }
    closeIfDrained()
  }

  /// Ends a unary call successfully with its answer.
  func finish<Reply: WireMessage>(_ stream: Stream, answering reply: Reply) {
    guard !stream.isFinished, streams[stream.id] === stream else { return }
    finish(stream, send(reply, on: stream, ends: false))
  }

  /// Called when the trailer of a successful call has been written.
  func finishSent(_ stream: Stream) {
    streams.remove(stream.id)
    endStream(stream, nil, aborted: false)
    closeIfDrained()
  }

  /// Answers with an error and stops the handler.
  func endFromServer(_ stream: Stream, _ error: RPCError) {
    let abort = stream.onAbort
    stream.onAbort = nil
    finish(stream, error)
    abort?(error)
  }
}

extension RPCError {
  /// The answer for calls that this server has not begun and never will. They may be made
  /// elsewhere.
  static let draining = RPCError(.draining, "the server is shutting down")
    .asRefusal
}
