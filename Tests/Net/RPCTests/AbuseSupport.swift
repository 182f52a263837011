import Base
import Glibc
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import Transport

/// Methods that exist only in tests.
enum AbuseMethods {
  /// Succeeds without reading or sending anything.
  static let nothing = Method<Empty, Empty>(
    "test/Nothing", clientStreams: true, serverStreams: true)
  /// Reads nothing and ignores cancellation until it is released.
  static let stuck = Method<Empty, Empty>("test/Stuck", clientStreams: true, serverStreams: true)
  /// The same as a unary call.
  static let stuckOnce = Method<Empty, Empty>(
    "test/StuckOnce", clientStreams: false, serverStreams: false)
  /// Takes a message that can be small on the wire and large in memory.
  static let swell = Method<ListFilesReply, Empty>(
    "test/Swell", clientStreams: false, serverStreams: false)
  /// Answers with 100,000 bytes.
  static let large = Method<Empty, ListShadowsReply>(
    "test/Large", clientStreams: false, serverStreams: false)

  static let permissions = PermissionTable(
    Dictionary(
      uniqueKeysWithValues: [
        nothing.name, stuck.name, stuckOnce.name, swell.name, large.name,
        SlaveCloudMethods.listShadows.name,
        SlaveCloudMethods.putShadow.name, SlaveCloudMethods.getShadow.name,
        ImageUserMethods.queryImages.name,
      ].map { ($0, [.master]) }))

  /// - Parameter release: releases the stuck handlers.
  static func routes(_ router: inout Router, release: Gate) {
    CallTests.echoRoutes(&router)
    router.streaming(nothing) { _ in }
    router.streaming(stuck) { _ in await Task { await release.wait() }.value }
    router.unary(stuckOnce) { _, _ in
      await Task { await release.wait() }.value
      return Empty()
    }
    router.unary(swell) { _, _ in Empty() }
    router.unary(large) { _, _ in ListShadowsReply(names: [[UInt8](repeating: 1, count: 100_000)]) }
  }
}

/// A server under attack, with its log and its counters.
final class AttackedServer: Sendable {
  let harness: Harness
  let log = CapturedLog()
  /// Releases the stuck handlers.
  let release: Gate

  /// A long handshake timeout, because the machine may be busy. Tests of the timeout set their own.
  static let limits = ConnectionLimits { $0.handshakeMilliseconds = 120_000 }

  init(
    limits: ConnectionLimits = AttackedServer.limits,
    configure: (inout ServerConfiguration) -> Void = { _ in }
  ) throws {
    let release = Gate()
    self.release = release
    harness = try Harness(limits: limits, log: log) { configuration in
      configuration.permissions = AbuseMethods.permissions
      configure(&configuration)
    } routes: {
      AbuseMethods.routes(&$0, release: release)
    }
  }

  var server: Server { harness.server }

  func count(_ counter: String) -> UInt64 { server.connectionCounters[counter, default: 0] }

  func attacker() throws -> TLSContext {
    try .client(harness.authority.credentials(.master, "attacker"))
  }

  /// Waits until this number of connections have ended for this reason, also according to the log.
  func ended(_ counter: String, _ number: UInt64) async {
    await eventually { self.count(counter) >= number }
    #expect(count(counter) == number)
    await eventually { self.log.contains("counter=\(counter)") }
  }

  func ended(_ reason: Reason, _ number: UInt64) async { await ended(reason.rawValue, number) }

  func count(_ reason: Reason) -> UInt64 { count(reason.rawValue) }

  /// Checks that another client is served.
  func expectService() async throws {
    let channel = try harness.channel()
    let reply = try await channel.unary(SlaveCloudMethods.listShadows)
    #expect(reply.names.count == 2)
    channel.close()
  }

  /// Checks that others are served after the attack, and that no connection, call or byte is left.
  func expectRecovery(serving: Bool = true) async throws {
    if serving { try await expectService() }
    await eventually { self.server.connectionCount == 0 }
    await eventually { self.server.runningCalls == 0 }
    #expect(server.unreadBytes == 0)
    #expect(server.waitingBytes == 0)
    // Only the listener is left. Connections that sent a go-away stay open for a moment.
    await eventually { openSockets(of: self.server.port) == 1 }
    await harness.stop()
    #expect(openSockets(of: server.port) == 0)
  }
}

/// The number of this process's TCP sockets with this port on either side. Other tests use other
/// TCP ports, but the process also has UDP sockets, whose ports can have the same numbers.
func openSockets(of port: UInt16) -> Int {
  (0..<4096).count { descriptor in
    var kind: Int32 = 0
    var kindBytes = socklen_t(MemoryLayout<Int32>.size)
    getsockopt(Int32(descriptor), SOL_SOCKET, SO_TYPE, &kind, &kindBytes)
    guard kind == Int32(SOCK_STREAM.rawValue) else { return false }
    var address = sockaddr_in()
    for function in [getsockname, getpeername] {
      var length = socklen_t(MemoryLayout<sockaddr_in>.size)
      let result = withUnsafeMutablePointer(to: &address) { pointer in
        pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
          function(Int32(descriptor), $0, &length)
        }
      }
      if result == 0, address.sin_family == AF_INET, UInt16(bigEndian: address.sin_port) == port {
        return true
      }
    }
    return false
  }
}

/// A TCP connection without TLS. Used by one task.
final class RawSocket {
  private var descriptor: Int32

  /// - Parameter receiveBytes: the size of the kernel's receive buffer; 0 for its default.
  init(port: UInt16, receiveBytes: Int32 = 0) throws {
    descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    try #require(descriptor >= 0)
    if receiveBytes > 0 {
      var size = receiveBytes
      setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &size, 4)
    }
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = port.bigEndian
    address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    let result = withUnsafePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
    try #require(result == 0, "connect: \(errno)")
    _ = fcntl(descriptor, F_SETFL, fcntl(descriptor, F_GETFL) | O_NONBLOCK)
  }

  deinit { close() }

  /// The descriptor, for TLS. This object closes it.
  var number: Int32 { descriptor }

  func send(_ bytes: ArraySlice<UInt8>) {
    bytes.withUnsafeBytes {
      _ = Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
    }
  }

  /// Discards received data. True if the peer has closed or reset the connection.
  func isClosedByPeer() -> Bool {
    var buffer = [UInt8](repeating: 0, count: 4096)
    while true {
      let count = recv(descriptor, &buffer, buffer.count, 0)
      if count > 0 { continue }
      return count == 0 || errno != EAGAIN
    }
  }

  func close() {
    if descriptor >= 0 { Glibc.close(descriptor) }
    descriptor = -1
  }

  /// Closes the connection with a reset.
  func reset() {
    var linger = Glibc.linger(l_onoff: 1, l_linger: 0)
    setsockopt(
      descriptor, SOL_SOCKET, SO_LINGER, &linger, socklen_t(MemoryLayout<Glibc.linger>.size))
    close()
  }
}

/// A TLS peer that reads only during the handshake. Used by one task.
final class NonReadingPeer {
  let socket: RawSocket
  private let stream: TLSStream

  /// Performs the TLS handshake.
  init(_ target: AttackedServer, tls: TLSContext, receiveBytes: Int32 = 4096) async throws {
    socket = try RawSocket(port: target.server.port, receiveBytes: receiveBytes)
    stream = try #require(TLSStream(context: tls, descriptor: socket.number))
    var outcome = stream.handshake()
    await eventually { [stream] in
      stream.socketIsReadable()
      outcome = stream.handshake()
      return outcome != .wantsRead && outcome != .wantsWrite
    }
    guard case .done = outcome else {
      Issue.record("no handshake: \(outcome)")
      return
    }
  }

  /// False if the server has closed the connection.
  func send(_ bytes: [UInt8]) async -> Bool {
    guard case .done = bytes.withUnsafeBytes({ stream.write($0, more: false) }) else {
      return false
    }
    var outcome = stream.send()
    await eventually { [stream] in
      if outcome == .wantsWrite { outcome = stream.send() }
      return outcome != .wantsWrite
    }
    if case .done = outcome { return true }
    return false
  }
}

/// Returns a client's first bytes, the ClientHello.
func clientHello(_ tls: TLSContext) throws -> [UInt8] {
  var pair: [Int32] = [-1, -1]
  try #require(makeSocketPair(&pair))
  defer { for descriptor in pair { closeSocket(descriptor) } }
  let stream = try #require(TLSStream(context: tls, descriptor: pair[0]))
  _ = stream.handshake()
  var bytes = [UInt8](repeating: 0, count: 8192)
  let count = recv(pair[1], &bytes, bytes.count, 0)
  try #require(count > 100)
  return Array(bytes.prefix(count))
}

/// Forwards bytes between client and server, and injects a fault after a number of bytes from the
/// client.
final class Relay: Sendable {
  enum Fault: Sendable { case reset, vanish }

  let port: UInt16
  private let isOver = Locked(false)
  private let mayFail = Locked(false)

  init(to server: UInt16, after limit: Int, _ fault: Fault) throws {
    var address = try Address(host: "127.0.0.1", port: 0).resolve(passive: true)[0]
    let listener = listenSocket(&address)
    try #require(listener >= 0)
    port = localPort(listener)
    let over = isOver
    let mayFail = mayFail
    let failure = startDetachedThread {
      defer { closeSocket(listener) }
      var client = acceptSocket(listener)
      while client < 0 {
        if over.withLock({ $0 }) { return }
        sleepBriefly()
        client = acceptSocket(listener)
      }
      guard let other = try? RawSocket(port: server) else {
        closeSocket(client)
        return
      }
      Self.carry(client, other, limit, fault, mayFail, over)
      closeSocket(client)
    }
    try #require(failure == 0, "no thread: \(failure)")
  }

  /// Allows the reset. Without this it could overtake bytes that the test has sent and discard
  /// them.
  func fail() { mayFail.withLock { $0 = true } }

  /// Closes both connections.
  func stop() { isOver.withLock { $0 = true } }

  private static func carry(
    _ client: Int32, _ server: RawSocket, _ limit: Int, _ fault: Fault,
    _ mayFail: Locked<Bool>, _ over: Locked<Bool>
  ) {
    var left = limit
    var buffer = [UInt8](repeating: 0, count: 16 << 10)
    while !over.withLock({ $0 }) {
      if left == 0 {
        if fault == .reset, mayFail.withLock({ $0 }) {
          server.reset()
          return
        }
        sleepBriefly()
        continue
      }
      let sent = recv(client, &buffer, min(left, buffer.count), 0)
      if sent == 0 { return }
      if sent > 0 {
        server.send(buffer.prefix(sent))
        left -= sent
      }
      let answered = recv(server.number, &buffer, buffer.count, 0)
      if answered == 0 { return }
      if answered > 0 { _ = Glibc.send(client, buffer, answered, Int32(MSG_NOSIGNAL)) }
      if sent < 0, answered < 0 { sleepBriefly() }
    }
  }
}

/// Yields the processor between two polls of the sockets.
private func sleepBriefly() { usleep(500) }

/// Resident memory of this process, in bytes.
func residentBytes() -> Int {
  (processFacts("VmRSS:", in: "status").first.flatMap { Int($0) } ?? 0) << 10
}

/// Sanitizers use additional memory.
var isSanitized: Bool {
  dlsym(nil, "__asan_init") != nil || dlsym(nil, "__tsan_init") != nil
}

/// The number of event loop threads in this process. They end shortly after their group is
/// released.
func loopThreads() throws -> Int {
  // The kernel answers for /proc from memory.
  try withoutWaiting {
    try SystemDisk().listDirectory("/proc/self/task").count {
      !processFacts("loop-", in: "task/\($0)/comm").isEmpty
    }
  }
}
