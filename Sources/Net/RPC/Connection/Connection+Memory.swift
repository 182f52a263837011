import Base
import Messages

/// The shared memory of one connection (docs/design/rpc.md#shared-memory).
struct ConnectionMemory {
  enum Sending {
    /// Nothing was offered yet, and so many bytes of bulk were sent.
    case counting(bytes: Int)
    case offered(Mailbox)
    case shared(SharedRing)
    case never
  }

  fileprivate(set) var sending = Sending.counting(bytes: 0)
  fileprivate(set) var receiving: SharedRing?
  fileprivate var hasAnswered = false
  /// Whether a piece was written since the timer of ``Connection/discardWhenIdle()`` was set, or
  /// nil if none is set.
  fileprivate var wasUsed: Bool?

  /// The bulk after which shared memory is worth its cost.
  fileprivate static let offeredAfterBytes = 256 << 10
  /// The smallest piece that is cheaper in shared memory than in TLS.
  fileprivate static let smallestPieceBytes = 16 << 10
  fileprivate static let idleMilliseconds: UInt64 = 5000
}

extension Connection {
  /// Whether this side takes part. A server decides for all its clients.
  var sharesMemory: Bool { side == .client || limits.sharesMemory }

  // MARK: sending

  /// Sends `count` bytes of bulk through shared memory. Returns false if they must go through the
  /// transport.
  func share(_ stream: UInt32, _ flags: UInt8, _ bytes: [UInt8], _ start: Int, _ count: Int) -> Bool
  {
    guard count >= ConnectionMemory.smallestPieceBytes, case .shared(let ring) = memory.sending,
      let offset = bytes.withUnsafeBytes({ ring.write(.init(rebasing: $0[start..<start + count])) })
    else { return false }
    room(.sharedBulk, flags, stream, 8)
      .storeBytes(of: (UInt64(offset) << 32 | UInt64(count)).bigEndian, as: UInt64.self)
    if exchange(&memory.wasUsed, with: true) == nil { discardWhenIdle() }
    return true
  }

  /// Counts bulk that goes through the transport, and offers shared memory once it is much.
  func noteUnshared(_ count: Int) {
    guard case .counting(let bytes) = memory.sending else { return }
    memory.sending = .counting(bytes: bytes + count)
    guard bytes + count >= ConnectionMemory.offeredAfterBytes else { return }
    memory.sending = .never
    guard sharesMemory, peerHello?.sharesMemory == true,
      let place = transport.localPlace(isClient: side == .client), let mailbox = Mailbox()
    else { return }
    memory.sending = .offered(mailbox)
    MemoryOffer(
      mailbox: mailbox.name, token: mailbox.token, client: place.client, network: place.network,
      bootNanoseconds: UInt64(bitPattern: place.bootNanoseconds)
    ).encode { room(.memoryOffer, 0, 0, $0) }
  }

  func receiveMemoryAnswer() throws(ProtocolViolation) {
    guard case .offered(let mailbox) = memory.sending else {
      throw ProtocolViolation("an answer without an offer of memory")
    }
    memory.sending = .never
    nonisolated(unsafe) let own = mailbox
    BlockingQueue().submit { [self] in
      nonisolated(unsafe) let ring = own.ring()
      loop.execute { [self] in if let ring, !isClosed { memory.sending = .shared(ring) } }
    }
  }

  /// Frees the ring's pages at intervals while it is used, so that it keeps no bytes of a file.
  private func discardWhenIdle() {
    memory.wasUsed = false
    _ = loop.schedule(afterMilliseconds: ConnectionMemory.idleMilliseconds) { [weak self] in
      guard let self, case .shared(let ring) = memory.sending else { return }
      if ring.discard(), memory.wasUsed == false { memory.wasUsed = nil } else { discardWhenIdle() }
    }
  }

  // MARK: receiving

  func receive(_ offer: MemoryOffer) throws(ProtocolViolation) {
    guard sharesMemory, peerHello?.sharesMemory == true, !exchange(&memory.hasAnswered, with: true)
    else {
      throw ProtocolViolation("an offer of memory that is not allowed")
    }
    let other = LocalPlace(
      client: offer.client, network: offer.network,
      bootNanoseconds: Int64(bitPattern: offer.bootNanoseconds))
    // Elsewhere, any process could have a mailbox of that name.
    if transport.localPlace(isClient: side == .client)?.isOtherEnd(of: other) == true {
      memory.receiving = SharedRing(sendingTo: offer.mailbox, token: offer.token)
    }
    send(.memoryAnswer, stream: 0)
  }

  /// Passes the piece that a frame names on as a frame of bulk.
  func receiveSharedBulk(_ header: FrameHeader, _ payload: FramePayload) throws(ProtocolViolation) {
    let place = try payload.withBytes { (bytes) throws(ProtocolViolation) in
      bytes.count == 8 ? UInt64(bigEndian: bytes.loadUnaligned(as: UInt64.self)) : 0
    }
    guard let ring = memory.receiving,
      let piece = ring.piece(at: Int(place >> 32), count: Int(place & 0xFFFF_FFFF)),
      piece.count <= limits.maximumFrameBytes
    else { throw ProtocolViolation("bulk outside the shared memory") }
    defer { ring.finishPiece() }
    var bulk = header
    bulk.type = .bulk
    bulk.payloadBytes = piece.count
    try receive(bulk, .borrowed(piece))
  }
}
