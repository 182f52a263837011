import CSystem
import Glibc

/// TCP without encryption, for protocols that only this machine or a trusted network can reach.
final class PlainTransport: ByteTransport, DescriptorHandler {
  private enum State: Equatable {
    /// The socket is not registered with the loop.
    case created
    case open
    /// Closed by its owner; the last output still leaves.
    case lingering
    case closed
  }

  private let descriptor: Int32
  private var state = State.created
  private var wantsWritable = false
  private var isPaused = false
  private lazy var name = SocketTransport.peerName(descriptor)
  /// The rest of a piece that the socket did not accept.
  private var unsent: [UInt8] = []

  /// The most bytes that are passed to the socket at once.
  private static let pieceBytes = 64 << 10

  init(loop: EventLoop, descriptor: Int32) {
    self.descriptor = descriptor
    super.init(loop: loop)
  }

  deinit {
    precondition(
      state == .created || state == .closed, "a socket was released without close(): \(state)")
  }

  override var pendingBytes: Int { output.count + unsent.count }
  override var peerName: String { name }

  override func start() {
    guard state == .created else { return }
    guard loop.add(descriptor, events: EPOLLIN.rawValue, self) else {
      fail(TransportError(.noResources, "epoll has no room for another socket"))
      return
    }
    state = .open
    owner?.transportIsReady(nil)
  }

  override func close() {
    guard state != .closed else { return }
    if state != .created { loop.remove(descriptor) }
    state = .closed
    sfm_close(descriptor)
    owner = nil
    unsent = []
    super.close()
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
    endOutputIfLingering()
  }

  private func endOutputIfLingering() {
    if state == .lingering, pendingBytes == 0 { sfm_shutdown_writing(descriptor) }
  }

  private func fail(_ error: TransportError) {
    guard state != .closed else { return }
    let owner = owner
    close()
    owner?.transportClosed(error)
  }

  func descriptorIsReady(_ events: UInt32) {
    if events & ~EPOLLOUT.rawValue != 0 { read() }
    if events & EPOLLOUT.rawValue != 0 {
      flush()
      endOutputIfLingering()
    }
  }

  func loopEnds() { fail(TransportError(.loopEnded, "the event loop ended")) }

  private static let peerClosed = TransportError(.peerClosed, "the peer closed the connection")

  /// The first read or write of an outgoing connection reports that it could not connect.
  private static func failure(_ code: Int32) -> TransportError {
    code == ECONNRESET || code == EPIPE
      ? peerClosed : TransportError(.unreachable, systemMessage(-code))
  }

  /// Reads once. If there is more, epoll reports it again after other connections had their turn.
  private func read() {
    let buffer = loop.buffers.read
    let count = recv(descriptor, buffer.baseAddress!, buffer.count, 0)
    if count > 0 {
      owner?.transportReceived(UnsafeRawBufferPointer(start: buffer.baseAddress, count: count))
    } else if count == 0 || errno != EAGAIN && errno != EINTR {
      fail(count == 0 ? Self.peerClosed : Self.failure(errno))
    }
  }

  override func flush() {
    guard state == .open || state == .lingering else { return }
    // A copy, because send() replaces `unsent`.
    let rest = unsent
    var failure = rest.isEmpty ? nil : rest.withUnsafeBytes(send)
    var hasOutput = true
    while failure == nil, unsent.isEmpty, hasOutput {
      hasOutput = output.takeNext(limit: Self.pieceBytes) { bytes, _ in failure = send(bytes) }
    }
    if let failure {
      fail(failure)
      return
    }
    wantWritable(!unsent.isEmpty)
    owner?.transportHasRoom()
  }

  /// Keeps in `unsent` what the socket does not accept.
  private func send(_ bytes: UnsafeRawBufferPointer) -> TransportError? {
    let sent = Glibc.send(descriptor, bytes.baseAddress!, bytes.count, Int32(MSG_NOSIGNAL))
    guard sent >= 0 || errno == EAGAIN || errno == EINTR else { return Self.failure(errno) }
    unsent = Array(bytes.dropFirst(max(0, sent)))
    return nil
  }

  private func wantWritable(_ wanted: Bool) {
    guard wanted != wantsWritable, state != .closed else { return }
    wantsWritable = wanted
    updateEvents()
  }

  private func updateEvents() {
    loop.modify(
      descriptor,
      events: (isPaused ? 0 : EPOLLIN.rawValue) | (wantsWritable ? EPOLLOUT.rawValue : 0))
  }

  override func pauseReading(_ isPaused: Bool) {
    guard isPaused != self.isPaused, state == .open else { return }
    self.isPaused = isPaused
    updateEvents()
  }

  override func acknowledgeNow() {
    if state == .open { SocketTransport.acknowledgeNow(descriptor) }
  }
}
