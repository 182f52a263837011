import RPC

/// One end of a connection within this process: ordered bytes, back-pressure, and an end that the
/// other side sees. The identities are given, as there is no TLS.
final class InProcessTransport: ByteTransport {
  private enum State {
    /// The client has not been accepted, or the server's end has not been started.
    case connecting
    case open
    /// Closed by its owner; remaining output is still sent.
    case lingering
    case closed
  }

  private let link: InProcessLink
  private let isClient: Bool
  private var state = State.connecting
  private var peer: Identity?
  private var endIsSent = false
  /// Sent bytes that the other end has not read.
  private(set) var bytesInFlight = 0

  /// About as much as the buffers of a socket hold.
  static let capacityBytes = 256 << 10
  /// The most bytes in one parcel.
  private static let pieceBytes = 64 << 10

  init(loop: EventLoop, link: InProcessLink, isClient: Bool) {
    self.link = link
    self.isClient = isClient
    super.init(loop: loop)
  }

  private var outward: Lane { isClient ? link.toServer : link.toClient }
  override var peerName: String { "\(link.name) (\(peer?.uri ?? "no certificate"))" }

  override func start() {
    if isClient {
      outward.send(.open)
    } else {
      outward.send(.accepted)
      state = .open
      peer = link.clientIdentity
      owner?.transportIsReady(peer?.uri)
    }
  }

  /// Receives the other end's parcels in order. Called on the loop.
  func receive(_ parcel: Parcel) {
    switch parcel {
    case .open: preconditionFailure("a link is opened once, and before it has a server's end")
    case .accepted:
      guard state == .connecting else { return }
      state = .open
      peer = link.serverIdentity
      owner?.transportIsReady(peer?.uri)
    case .bytes(let bytes): received(bytes)
    case .taken(let count):
      bytesInFlight -= count
      precondition(bytesInFlight >= 0, "\(-bytesInFlight) bytes more were read than sent")
      if pendingBytes > 0 { flushAtRoundEnd() }
    case .end:
      fail(TransportError(.peerClosed, "the peer closed the connection"))
    case .failed(let error): fail(error)
    }
  }

  private func received(_ bytes: [UInt8]) {
    guard state == .open || state == .lingering else { return }
    bytes.withUnsafeBytes { bytes in
      var position = 0
      // The owner may close the transport in any of these calls.
      while position < bytes.count, state == .open, let owner {
        if owner.transportWantsFilling {
          owner.transportFill { room in
            let piece = bytes[position..<min(position + room.count, bytes.count)]
            room.copyMemory(from: UnsafeRawBufferPointer(rebasing: piece))
            position += piece.count
            return piece.count
          }
        } else {
          let piece = bytes[position..<min(position + Self.pieceBytes, bytes.count)]
          position += piece.count
          owner.transportReceived(UnsafeRawBufferPointer(rebasing: piece))
        }
        loop.runReadyJobs()
      }
    }
    if state != .closed { outward.send(.taken(bytes.count)) }
  }

  override func flush() {
    guard state == .open || state == .lingering else { return }
    while pendingBytes > 0, bytesInFlight < Self.capacityBytes {
      let count = min(pendingBytes, Self.pieceBytes, Self.capacityBytes - bytesInFlight)
      let piece = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
        let room = UnsafeMutableRawBufferPointer(buffer)
        while filled < count {
          _ = takeOutput(limit: count - filled) { bytes, _ in
            UnsafeMutableRawBufferPointer(rebasing: room[filled...]).copyMemory(from: bytes)
            filled += bytes.count
          }
        }
      }
      bytesInFlight += count
      outward.send(.bytes(piece))
    }
    owner?.transportHasRoom()
    endIfLingering()
  }

  override func closeAfterFlush() {
    guard state == .open else {
      close()
      return
    }
    owner = nil
    state = .lingering
    linger()
    flush()
  }

  /// Sends the end when all output was sent. The other end then closes, and so does this one.
  private func endIfLingering() {
    guard state == .lingering, pendingBytes == 0 else { return }
    sendEnd()
  }

  private func sendEnd() {
    guard !endIsSent else { return }
    endIsSent = true
    outward.send(.end)
  }

  override func close() {
    guard state != .closed else { return }
    state = .closed
    owner = nil
    sendEnd()
    link.endIsClosed(isClient: isClient)
    super.close()
  }

  private func fail(_ error: TransportError) {
    guard state != .closed else { return }
    let owner = owner
    close()
    owner?.transportClosed(error)
  }
}
