import Base
import CSystem
import Glibc

/// A TCP socket, with or without TLS.
final class SocketTransport: ByteTransport, DescriptorHandler {
  private enum State: Equatable {
    /// The socket is not registered with the loop.
    case created(isConnected: Bool)
    /// The TCP handshake is in progress.
    case connecting
    /// The TLS handshake is in progress.
    case handshaking
    case open
    /// The owner has closed the transport, and the last output is still being sent.
    case lingering
    case closed
  }

  private let stream: SocketStream
  /// The same object as `stream` if the connection uses TLS; otherwise nil.
  private let tls: TLSStream?
  private var descriptor: Int32 { stream.descriptor }
  private var state: State
  private var wantsWritable = false
  private var isPaused = false
  private var isWarm = false
  private var recentEvents = 0
  private var readIsScheduled = false
  private var lastContact: Contact?
  private lazy var name = Self.peerName(descriptor)
  #if FAULT_INJECTION
    private var held = HeldBytes()
  #endif

  /// The most reads in one turn, so that a fast peer does not block the loop's other connections.
  private static let readsPerTurn = 64
  /// The most bytes that are passed to the stream at once.
  private static let pieceBytes = 64 << 10

  /// Creates a transport over a socket.
  ///
  /// - Parameter connecting: whether the TCP handshake is still in progress.
  init(loop: EventLoop, stream: SocketStream, connecting: Bool) {
    self.stream = stream
    tls = stream as? TLSStream
    state = .created(isConnected: !connecting)
    super.init(loop: loop)
  }

  deinit {
    switch state {
    case .created, .closed: break
    default: preconditionFailure("a socket was released without close(): \(state)")
    }
  }

  /// Whether decrypted data can be read and output can be written.
  private var isEstablished: Bool { state == .open || state == .lingering }

  override var pendingBytes: Int { output.count + stream.unsentBytes }
  override var isConnecting: Bool { state == .connecting }

  /// The first timeout of a connection attempt takes a second. Later, two take at least 0.6 s.
  override var contact: Contact {
    if let lastContact { return lastContact }
    let known = Contact(of: descriptor, lostAfter: isConnecting ? 1 : 2)
    return known == .acknowledged && pendingBytes > 0 ? .awaited : known
  }

  override var peerName: String { name }
  override var isResumed: Bool { tls?.isResumed == true }

  /// The peer's address and port.
  static func peerName(_ descriptor: Int32) -> String { name(of: descriptor, by: sfm_peer_name) }

  private static func name(
    of descriptor: Int32, by read: (Int32, UnsafeMutablePointer<CChar>, Int) -> Void
  ) -> String {
    var name = [CChar](repeating: 0, count: 80)
    read(descriptor, &name, name.count)
    return String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  override func start() {
    guard case .created(let isConnected) = state else { return }
    state = isConnected ? .handshaking : .connecting
    let events = EPOLLIN.rawValue | (isConnected ? 0 : EPOLLOUT.rawValue)
    wantsWritable = !isConnected
    guard loop.add(descriptor, events: events, self) else {
      fail(TransportError(.noResources, "epoll has no room for another socket"))
      return
    }
    guard isConnected else { return }
    // After a reset, the kernel no longer names the peer.
    _ = name
    handshake()
  }

  override func close() {
    let previous = state
    guard previous != .closed else { return }
    lastContact = lastContact ?? Contact(of: descriptor, lostAfter: 1)
    state = .closed
    if previous == .open || previous == .lingering { tls?.shutdown() }
    if case .created = previous {} else { loop.remove(descriptor) }
    // Logs ask for the name later, when another connection may have the descriptor.
    _ = name
    sfm_close(descriptor)
    owner = nil
    super.close()
  }

  override func closeAfterFlush() {
    guard isEstablished else {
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
    guard state == .lingering, pendingBytes == 0 else { return }
    tls?.shutdown()
    sfm_shutdown_writing(descriptor)
  }

  private func fail(_ error: TransportError) {
    guard state != .closed else { return }
    let owner = owner
    close()
    owner?.transportClosed(error)
  }

  private static let peerClosed = TransportError(.peerClosed, "the peer closed the connection")

  func descriptorIsReady(_ events: UInt32) {
    if state == .connecting {
      let result = sfm_connect_result(descriptor)
      if result < 0 {
        lastContact = result == -ECONNREFUSED ? .acknowledged : .lost
        fail(TransportError(.unreachable, "cannot connect: \(systemMessage(result))"))
        return
      }
      guard events & (EPOLLOUT.rawValue | EPOLLIN.rawValue) != 0 else { return }
      state = .handshaking
    }
    tls?.socketIsReadable()
    if state == .handshaking {
      handshake()
      return
    }
    // These events cannot be turned off, and would wake the loop again and again.
    if isPaused, events & (EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 {
      fail(Self.peerClosed)
      return
    }
    recentEvents += 1
    if recentEvents >= Self.busyEvents, !isWarm {
      isWarm = true
      tls?.keepBuffers(true)
      loop.keepWarm(self)
    }
    // Read first. If the peer has closed the connection, its last frames contain the reason, and a
    // write would fail.
    if events & ~EPOLLOUT.rawValue != 0 { read() }
    if events & EPOLLOUT.rawValue != 0 {
      flush()
      endOutputIfLingering()
    }
  }

  func loopEnds() {
    fail(TransportError(.loopEnded, "the event loop ended"))
  }

  /// The number of events since the last check from which a connection counts as busy.
  private static let busyEvents = 16

  /// Returns whether the transport is still busy, and releases its TLS buffers if not. The loop
  /// calls it several times a second.
  func staysWarm() -> Bool {
    let isBusy = state != .closed && recentEvents >= Self.busyEvents
    recentEvents = 0
    if !isBusy, state != .closed { tls?.keepBuffers(false) }
    isWarm = isBusy
    return isBusy
  }

  private func handshake() {
    switch stream.handshake() {
    case .done:
      state = .open
      wantWritable(stream.unsentBytes > 0)
      switch stream.peer() {
      case .anonymous: owner?.transportIsReady(nil)
      case .uri(let uri): owner?.transportIsReady(uri)
      case .unreadable(let why): fail(TransportError(.handshakeFailed, why))
      }
      // The first frames may have arrived with the end of the handshake, and no event would report
      // them.
      if state != .closed, tls != nil { read() }
    case .wantsRead: wantWritable(false)
    case .wantsWrite: wantWritable(true)
    case .closed:
      fail(TransportError(.handshakeAborted, "the peer closed during the TLS handshake"))
    case .failed(let why):
      fail(TransportError(.handshakeFailed, "TLS handshake failed: \(why.message)"))
    }
  }

  private func read() {
    for _ in 0..<Self.readsPerTurn {
      if state == .closed || isPaused { return }
      var outcome = SocketStream.Outcome.wantsRead
      if let owner, owner.transportWantsFilling {
        owner.transportFill { destination in
          outcome = stream.read(into: destination)
          if case .done(let count) = outcome { return count }
          return 0
        }
        if case .done = outcome { continue }
      } else {
        outcome = stream.read(into: loop.buffers.read)
      }
      switch outcome {
      case .done(let count):
        owner?.transportReceived(
          UnsafeRawBufferPointer(start: loop.buffers.read.baseAddress, count: count))
        loop.runReadyJobs()
        // The peer can work on the first answers while this side produces the next ones.
        if output.fillsRecord { flush() }
        // Without TLS, epoll reports the rest. So an answer leaves before the peer's end is read.
        if tls == nil { return }
      case .wantsRead:
        sendAnswersOfTLS()
        return
      case .wantsWrite:
        wantWritable(true)
        return
      case .closed:
        fail(Self.peerClosed)
        return
      case .failed(let why):
        fail(tls == nil ? why : TransportError(.tlsFailed, "TLS failed: \(why.message)"))
        return
      }
    }
    sendAnswersOfTLS()
    scheduleRead()
  }

  /// Schedules another read, because OpenSSL may hold more data, which epoll does not report.
  private func scheduleRead() {
    guard !readIsScheduled else { return }
    readIsScheduled = true
    _ = loop.schedule(afterMilliseconds: 0) { [weak self] in
      self?.readIsScheduled = false
      self?.read()
    }
  }

  /// Sends what TLS answers to received data, such as a key update.
  private func sendAnswersOfTLS() {
    if state != .closed, stream.unsentBytes > 0 { flush() }
  }

  /// The number of output bytes that may be sent now.
  private func releasedBytes() -> Int {
    #if FAULT_INJECTION
      guard let faults = TransportFaults.ofProcess else { return .max }
      let now = loop.nowNanoseconds()
      held.release(now: now)
      let delay = faults.delay(to: name, now: now).map { delay in
        let jitter = loop.jitter(in: 0...1) * Double(delay.jitterMilliseconds)
        return UInt64((Double(delay.milliseconds) + jitter) * 1e6)
      }
      if let due = held.hold(total: output.count, now: now, delayNanoseconds: delay) {
        _ = loop.schedule(atNanoseconds: due) { [weak self] in
          self?.flush()
          self?.endOutputIfLingering()
        }
      }
      return held.released
    #else
      .max
    #endif
  }

  override func flush() {
    guard isEstablished else { return }
    var failure: SocketStream.Outcome?
    var mayLeave = releasedBytes()
    repeat {
      let sent = stream.send()
      guard case .done = sent else {
        failure = sent
        break
      }
    } while mayLeave > 0
      && output.takeNext(
        limit: min(Self.pieceBytes, mayLeave),
        { bytes, more in
          let outcome = stream.write(bytes, more: more && mayLeave > bytes.count)
          mayLeave -= bytes.count
          #if FAULT_INJECTION
            held.took(bytes.count)
          #endif
          if case .done = outcome {} else { failure = outcome }
        })
      && failure == nil
    switch failure {
    case nil: wantWritable(false)
    case .wantsWrite: wantWritable(true)
    case .failed(let why):
      fail(tls == nil ? why : TransportError(.tlsFailed, "TLS failed: \(why.message)"))
      return
    case .closed, .done, .wantsRead:
      fail(Self.peerClosed)
      return
    }
    owner?.transportHasRoom()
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
    if !isPaused { scheduleRead() }
  }

  override func acknowledgeNow() {
    var one: Int32 = 1
    if state == .open { setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_QUICKACK, &one, 4) }
  }

  override func peerHasName(_ name: String) -> Bool {
    isEstablished && tls?.peerHasName(name) == true
  }

  override func localPlace(isClient: Bool) -> LocalPlace? {
    let own = Self.name(of: descriptor, by: sfm_own_name)
    guard isEstablished, host(in: own) == host(in: name),
      case let network = sfm_network_number(descriptor), network != 0
    else { return nil }
    return LocalPlace(
      client: isClient ? own : name, network: network, bootNanoseconds: sfm_boot_nanoseconds())
  }

  override var peerKey: PeerKey? {
    guard let tls, let end = tls.peerExpiresAtMilliseconds else { return nil }
    return PeerKey(digest: tls.peerKey, expiresAtMilliseconds: end)
  }

  override func peerRefusal() -> TransportError? {
    guard isEstablished, tls?.peerWasRevoked() == true else { return nil }
    return TransportError(.certificateRevoked, "the peer's key was revoked")
  }
}

/// The IP address of a socket's peer, without its port.
package func peerHost(of descriptor: Int32) -> String {
  host(in: SocketTransport.peerName(descriptor))
}

private func host(in name: String) -> String {
  name[..<(name.lastIndex(of: ":") ?? name.endIndex)].filter { $0 != "[" && $0 != "]" }
}
