import Base
import Messages

extension Connection {
  /// Writes a frame's header and returns the room for its payload, which the caller must fill at
  /// once.
  func room(
    _ type: FrameType, _ flags: UInt8, _ stream: UInt32, _ payloadBytes: Int
  ) -> UnsafeMutableRawBufferPointer {
    let header = FrameHeader(
      payloadBytes: payloadBytes, type: type, flags: flags, stream: stream)
    let room = transport.reserve(FrameHeader.byteCount + payloadBytes)
    header.write(to: room)
    return UnsafeMutableRawBufferPointer(rebasing: room[FrameHeader.byteCount...])
  }

  func write(_ type: FrameType, _ flags: UInt8, _ stream: UInt32, _ payload: [UInt8]) {
    let target = room(type, flags, stream, payload.count)
    payload.withUnsafeBytes { target.copyMemory(from: $0) }
  }

  /// Writes raw bytes. Large ones are encrypted without a copy; for small ones a copy is cheaper.
  func writeBulk(
    _ stream: UInt32, _ flags: UInt8, _ bytes: [UInt8], _ start: Int, _ count: Int
  ) {
    assert(sendCredit >= count, "\(count) bytes with a credit of \(sendCredit)")
    if count < 4096 {
      let target = room(.bulk, flags, stream, count)
      bytes.withUnsafeBytes {
        target.copyMemory(from: UnsafeRawBufferPointer(rebasing: $0[start..<start + count]))
      }
      return
    }
    let header = FrameHeader(payloadBytes: count, type: .bulk, flags: flags, stream: stream)
    header.write(to: transport.reserve(FrameHeader.byteCount))
    transport.append(slice: bytes, from: start, to: start + count)
  }

  /// Sends a control frame, which needs no credit.
  func send(
    _ type: FrameType, stream: UInt32,
    _ payload: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0)
  ) {
    guard !isClosed else { return }
    room(type, 0, stream, payload.count).copyMemory(from: payload)
    checkPeerReads()
  }

  /// Closes the connection if the peer does not read. The high-water mark of the output does not
  /// hold back answers to pings, refusals and credit, so they need a bound of their own.
  func checkPeerReads() {
    if transport.pendingBytes > max(ConnectionLimits.outputLimitBytes, 2 * limits.maximumFrameBytes)
    {
      close(RPCError(.notReading, "the peer does not read"))
    }
  }

  func sendWindow(stream: UInt32, _ credit: Int) {
    // Each charge is returned once, so the peer never gets more credit than the window.
    assert(
      isClosed || receiveCredit <= limits.connectionWindowBytes,
      "a credit of \(receiveCredit) bytes in a window of \(limits.connectionWindowBytes)")
    withUnsafeBytes(of: UInt32(credit).bigEndian) { send(.window, stream: stream, $0) }
  }

  func sendHello() {
    let hello = Hello(
      protocolVersion: ConnectionLimits.protocolVersion,
      maximumFrameBytes: UInt32(limits.maximumFrameBytes),
      streamWindowBytes: UInt32(limits.streamWindowBytes),
      connectionWindowBytes: UInt32(limits.connectionWindowBytes),
      maximumStreams: UInt32(limits.maximumStreams), sharesMemory: sharesMemory,
      siteVersion: limits.siteVersion)
    hello.encode { room(.hello, 0, 0, $0) }
  }

  func sendGoAway(_ error: RPCError) {
    guard !isClosed else { return }
    let goAway = GoAway(
      lastStream: highestStream, status: error.code.rawValue, message: error.message)
    goAway.encode { room(.goAway, 0, 0, $0) }
  }
}
