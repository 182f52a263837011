import Base
import Glibc
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// Attacks below the protocol: handshakes, sockets, and the number of connections.
@Suite(.calls, .serialized) struct AbuseTests {
  private static let quickHandshake = ConnectionLimits { $0.handshakeMilliseconds = 300 }

  @Test func slowHandshakesTimeOut() async throws {
    let target = try AttackedServer(limits: Self.quickHandshake)
    let tls = try target.attacker()
    let hello = try clientHello(tls)
    let port = target.server.port
    // No data at all; a ClientHello byte by byte that is never complete; half of one; TLS without
    // hello.
    let silent = try RawSocket(port: port)
    let slow = try RawSocket(port: port)
    let half = try RawSocket(port: port)
    half.send(hello.prefix(hello.count / 2))
    let withoutHello = try RawPeer(target.harness, tls: tls)
    var next = 0
    await eventually {
      if next < hello.count - 1 {
        slow.send(hello[next..<next + 1])
        next += 1
      }
      return slow.isClosedByPeer()
    }
    await eventually { silent.isClosedByPeer() && half.isClosedByPeer() }
    #expect(await withoutHello.waitUntilClosed() != nil)
    await target.ended(.handshakeTimeout, 4)
    #expect(target.count("Ready") == 0)
    withoutHello.close()
    for socket in [silent, slow, half] { socket.close() }
    try await target.expectRecovery(serving: false)
  }

  @Test func invalidTLSEndsTheHandshake() async throws {
    let target = try AttackedServer(limits: Self.quickHandshake)
    let entropy = SeededEntropy.announced()
    let hello = try clientHello(target.attacker())
    var attempts: [[UInt8]] = [Array("GET / HTTP/1.1\r\n\r\n".utf8), entropy.bytes(5000)]
    for _ in 0..<20 {
      var broken = hello
      // Keep the header of the TLS record, so that its content is parsed.
      for _ in 0..<8 {
        let place = 5 + Int(entropy.uniform(below: UInt64(hello.count - 5)))
        broken[place] ^= 1 << UInt8(entropy.uniform(below: 8))
      }
      attempts.append(broken)
    }
    for bytes in attempts {
      let socket = try RawSocket(port: target.server.port)
      socket.send(bytes[...])
      // The changed ClientHello may still be valid. A second one instead of the Finished message
      // never is.
      socket.send(hello[...])
      await eventually { socket.isClosedByPeer() }
      socket.close()
    }
    // If the bytes look like the beginning of a ClientHello, the server waits for the rest until
    // the timeout.
    var ends: UInt64 { target.count(.handshakeFailed) + target.count(.handshakeTimeout) }
    await eventually { ends >= attempts.count }
    #expect(ends == attempts.count && target.count(.handshakeFailed) >= 2)
    try await target.expectRecovery(serving: false)
  }

  /// Cuts the connection in the ClientHello, in a certificate, and in the middle of a record.
  @Test func aResetAtAnyPointEndsTheConnection() async throws {
    let target = try AttackedServer()
    let tls = try target.attacker()
    let call = headerFrame(ImageUserMethods.queryImages.name, stream: 1)
    let bulk = frame(FrameType.bulk.rawValue, stream: 1, [UInt8](repeating: 3, count: 40_000))
    let limits = [1, 100, 400, 900, 1500, 10_000, 30_000, 40_000]
    for (index, limit) in limits.enumerated() {
      let relay = try Relay(to: target.server.port, after: limit, .reset)
      let peer = try RawPeer(target.harness, tls: tls, port: relay.port)
      let sending = Task {
        // The last three are cut long after hello.
        if limit >= 10_000 { await peer.exchangeHellos() } else { await peer.send(helloFrame()) }
        await peer.send(call + bulk + bulk)
      }
      await eventually { target.count("Accepted") == index + 1 }
      if limit >= 10_000 { await sending.value }
      relay.fail()
      #expect(await peer.waitUntilClosed() != nil)
      await sending.value
      relay.stop()
      await eventually { target.server.connectionCount == 0 }
    }
    #expect(target.count("Ready") >= 3)
    // The server counts the reason of an end after it has dropped the connection.
    var ends: UInt64 {
      [Reason.peerClosed, .handshakeFailed, .tlsFailed].reduce(0) { $0 + target.count($1) }
    }
    await eventually("the reasons of all ends") { ends >= 8 }
    #expect(ends == 8, "\(target.server.connectionCounters)")
    try await target.expectRecovery()
  }

  @Test func aPeerThatStopsAnsweringIsDisconnected() async throws {
    var limits = ConnectionLimits()
    limits.keepaliveMilliseconds = 300
    limits.keepaliveTimeoutMilliseconds = 300
    limits.handshakeMilliseconds = 60_000
    let target = try AttackedServer(limits: limits)
    // Stops forwarding in the middle of a bulk frame, without FIN or reset.
    let relay = try Relay(to: target.server.port, after: 20_000, .vanish)
    let peer = try RawPeer(target.harness, tls: target.attacker(), port: relay.port)
    await peer.send(
      helloFrame() + headerFrame(ImageUserMethods.queryImages.name, stream: 1)
        + frame(FrameType.bulk.rawValue, stream: 1, [UInt8](repeating: 3, count: 100_000)))
    await eventually { target.count("Ready") == 1 }
    await target.ended(.silent, 1)
    relay.stop()
    peer.close()
    try await target.expectRecovery(serving: false)
  }

  @Test func connectionsAboveTheLimitAreRefused() async throws {
    let target = try AttackedServer(configure: { $0.maximumConnections = 4 })
    let tls = try target.attacker()
    var peers: [RawPeer] = []
    for _ in 0..<4 {
      let peer = try RawPeer(target.harness, tls: tls)
      await peer.exchangeHellos()
      peers.append(peer)
    }
    // All connect at once.
    let others = try (0..<20).map { _ in try RawSocket(port: target.server.port) }
    for socket in others { await eventually { socket.isClosedByPeer() } }
    #expect(target.server.connectionCount == 4)
    await target.ended(.tooManyConnections, 20)
    peers[0].close()
    await eventually { target.server.connectionCount == 3 }
    try await target.expectService()
    for peer in peers { peer.close() }
    for socket in others { socket.close() }
    try await target.expectRecovery()
  }

  @Test func handshakesAboveTheLimitAreRefused() async throws {
    let target = try AttackedServer(
      limits: .init { $0.handshakeMilliseconds = 2000 }, configure: { $0.maximumHandshakes = 4 })
    let sockets = try (0..<24).map { _ in try RawSocket(port: target.server.port) }
    await target.ended("TooManyHandshakes", 20)
    // Accepted connections that send nothing time out and free their places.
    for socket in sockets { await eventually { socket.isClosedByPeer() } }
    await target.ended(.handshakeTimeout, 4)
    for socket in sockets { socket.close() }
    try await target.expectRecovery()
  }

  /// Lets one attacker with one certificate use all connections.
  private static func manyConnections(_ configuration: inout ServerConfiguration) {
    configuration.maximumHandshakes = 1024
    configuration.maximumHandshakesOfNetwork = 1024
    configuration.maximumConnectionsOfCaller = 1024
  }

  /// The time limit of a test does not end its own process.
  private static let processSeconds: UInt32 = 600

  /// Runs in its own process, so that other tests do not change the number of descriptors and the
  /// memory.
  @Test func tenThousandConnectionsLeakNothing() async throws {
    await #expect(processExitsWith: .success) {
      alarm(Self.processSeconds)
      try await Self.dropTenThousand(AttackedServer(configure: Self.manyConnections))
      try await eventually { try loopThreads() == 0 }
    }
  }

  private static func dropTenThousand(_ target: AttackedServer) async throws {
    let tls = try target.attacker()
    let hello = try clientHello(tls)
    try await target.expectService()
    await eventually { target.server.connectionCount == 0 }
    let memory = residentBytes()
    for batch in 0..<100 {
      // Close 96 before or during the TLS handshake, and 4 after it or after hello.
      let sockets = try (0..<96).map { _ in try RawSocket(port: target.server.port) }
      for (index, socket) in sockets.enumerated() {
        if index.isMultiple(of: 3) { socket.send(hello[...]) }
        if index.isMultiple(of: 5) { socket.send(hello.prefix(60)) }
      }
      var peers: [RawPeer] = []
      for index in 0..<4 {
        let peer = try RawPeer(target.harness, tls: tls)
        if index.isMultiple(of: 2) { await peer.exchangeHellos() }
        peers.append(peer)
      }
      for (index, socket) in sockets.enumerated() {
        if (index + batch).isMultiple(of: 2) { socket.reset() } else { socket.close() }
      }
      for peer in peers { peer.close() }
      let accepted = UInt64(batch + 1) * 100 + 1
      await eventually { target.count("Accepted") == accepted }
      await eventually { target.server.connectionCount == 0 }
    }
    #expect(target.count("Ready") == 201)
    #expect(target.count("TooManyHandshakes") == 0)
    let grown = residentBytes() - memory
    #expect(grown < 64 << 20 || isSanitized, "\(grown) bytes more")
    try await target.expectRecovery()
  }

  /// The server allocates memory for bytes that have arrived, not for those that were announced.
  @Test func announcedBytesUseNoMemoryBeforeTheyArrive() async throws {
    await #expect(processExitsWith: .success) {
      alarm(Self.processSeconds)
      // On a busy machine the first peer must not time out before the last one has connected.
      var limits = AttackedServer.limits
      limits.keepaliveMilliseconds = 600_000
      limits.slowSenderMilliseconds = 600_000
      try await Self.announceMuch(AttackedServer(limits: limits, configure: Self.manyConnections))
      try await eventually { try loopThreads() == 0 }
    }
  }

  private static func announceMuch(_ target: AttackedServer) async throws {
    let tls = try target.attacker()
    try await target.expectService()
    let put = PutShadowHeader(bodyBytes: 64 << 20)
    let attack =
      headerFrame(SlaveCloudMethods.putShadow.name, stream: 1, seconds: 600)
      + frame(FrameType.message.rawValue, stream: 1, put.encoded())
      // Announces a frame of 1 MiB and sends one byte of it.
      + frame(FrameType.bulk.rawValue, stream: 1, [1], length: 1 << 20)
    let memory = residentBytes()
    var peers: [RawPeer] = []
    for _ in 0..<200 {
      let peer = try RawPeer(target.harness, tls: tls)
      await peer.exchangeHellos()
      await peer.send(attack)
      peers.append(peer)
    }
    await eventually { target.server.runningCalls == 200 }
    let grown = residentBytes() - memory
    // 200 MiB were announced. Both ends of 200 connections may use 64 KiB each.
    #expect(grown < 100 << 20 || isSanitized, "\(grown) bytes more")
    for peer in peers { peer.close() }
    try await target.expectRecovery()
  }
}
