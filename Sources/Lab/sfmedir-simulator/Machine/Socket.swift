import Base
import CSystem
import Glibc

/// A port of a host, with the connections that its process has not accepted.
final class ListeningSocket: Descriptor {
  var backlog: [Socket] = []
  let port: UInt16
  private let host: Host

  init(on host: Host, port: UInt16) {
    self.host = host
    self.port = port
  }

  override var events: UInt32 { backlog.isEmpty ? 0 : EPOLLIN.rawValue }

  override func close() {
    host.listeners[port] = nil
    for socket in backlog { socket.close() }
  }
}

/// One end of a TCP connection. Segments arrive in order, and lost ones are sent again with
/// backoff. Its buffers have no limit.
final class Socket: Descriptor {
  private enum Segment {
    case accepted, end, reset
    case open(port: UInt16)
    case bytes([UInt8])
  }

  let remote: Host
  /// The `errno` with which the connection has failed, or 0.
  private(set) var error: Int32 = 0

  private let host: Host
  private var peer: Socket?
  private var isConnected = false
  private var isClosed = false
  private var hasPeerEnded = false
  private var input: [UInt8] = []
  /// The segments that have not reached the peer. Invariant: a transmission is scheduled while this
  /// list is not empty.
  private var output: [Segment] = []

  /// The number of retransmissions after which a connection fails, as on Linux.
  private static let maximumLosses = 15

  private init(on host: Host, to remote: Host) {
    self.host = host
    self.remote = remote
  }

  static func connect(from host: Host, to remote: Host, port: UInt16) -> Socket {
    let socket = Socket(on: host, to: remote)
    socket.send(.open(port: port))
    return socket
  }

  override var events: UInt32 {
    let isReadable = !input.isEmpty || hasPeerEnded || error != 0
    return (isReadable ? EPOLLIN.rawValue : 0) | (isConnected ? EPOLLOUT.rawValue : 0)
  }

  /// Moves received bytes into the buffer. Returns their number, or -1 and sets `errno`.
  func read(into buffer: UnsafeMutableRawBufferPointer) -> Int {
    guard !input.isEmpty || hasPeerEnded else {
      errno = error == 0 ? EAGAIN : error
      return -1
    }
    let count = min(buffer.count, input.count)
    buffer.copyBytes(from: input[..<count])
    input.removeFirst(count)
    return count
  }

  /// Sends bytes to the peer. Returns their number, or -1 and sets `errno`.
  func write(_ bytes: UnsafeRawBufferPointer) -> Int {
    guard error == 0 else {
      errno = EPIPE
      return -1
    }
    trace.addToFingerprint(UInt64(bytes.count))
    send(.bytes(Array(bytes)))
    return bytes.count
  }

  func shutDownWriting() { send(.end) }

  override func close() {
    isClosed = true
    watch = nil
    if host.isOn, isConnected { send(.end) } else { output = [] }
  }

  private func send(_ segment: Segment) {
    guard !host.disk.isWithoutPower else { return }
    output.append(segment)
    guard output.count == 1 else { return }
    let delay = scheduler.random.next() % max(host.networkDelay, remote.networkDelay)
    scheduler.post(afterNanoseconds: delay, in: nil) { self.transmit(afterLosses: 0) }
  }

  private func transmit(afterLosses losses: Int) {
    guard host.isOn, !output.isEmpty else { return output.removeAll() }
    guard host.reaches(remote) else {
      guard losses < Self.maximumLosses else { return fail(ETIMEDOUT) }
      let timeout: UInt64 = min((isConnected ? 200 : 1000) << losses, 120_000)
      return scheduler.post(afterNanoseconds: timeout * 1_000_000, in: nil) {
        self.transmit(afterLosses: losses + 1)
      }
    }
    for segment in exchange(&output, with: []) {
      if peer == nil {
        peer = Socket(on: remote, to: host)
        peer?.peer = self
      }
      peer?.receive(segment)
    }
  }

  private func receive(_ segment: Segment) {
    switch segment {
    case .reset: fail(isConnected ? ECONNRESET : ECONNREFUSED)
    case .end: hasPeerEnded = true
    case _ where isClosed: send(.reset)
    case .bytes(let bytes): input += bytes
    case .accepted: isConnected = true
    case .open(let port):
      guard let listener = host.listeners[port] else { return send(.reset) }
      isConnected = true
      send(.accepted)
      listener.backlog.append(self)
      listener.notify()
    }
    notify()
  }

  private func fail(_ code: Int32) {
    error = code
    output = []
    notify()
  }
}
