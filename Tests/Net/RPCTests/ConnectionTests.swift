import Base
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import Transport

@Suite(.calls, .stopsServers) struct ConnectionTests {
  private func statusError(_ channel: Channel) async -> RPCError? {
    await failure { try await channel.unary(SlaveCloudMethods.slaveStatus) }
  }

  @Test func onlyCertificatesOfTheClusterAreAccepted() async throws {
    let harness = try Harness(routes: Harness.statusRoute)
    #expect(await statusError(try harness.channel()) == nil)

    let otherAuthority = try TestAuthority()
    let foreign = try otherAuthority.credentials(.master, "node-1")
    // The client trusts the server's authority but has a certificate of another one.
    let mixed = Credentials(
      certificatePEM: foreign.certificatePEM, privateKeyPEM: foreign.privateKeyPEM,
      authorityPEM: try harness.authority.credentials(.master, "x").authorityPEM)
    let refused = await statusError(try harness.channel(credentials: mixed))
    #expect(refused?.code == .unavailable || refused?.code == .unauthenticated)

    // The client does not trust the server.
    let distrusted = await statusError(try harness.channel(credentials: foreign))
    #expect(distrusted?.code == .unauthenticated)
    #expect(distrusted?.message.contains("certificate refused") == true)

    let expired = try harness.authority.expiredCredentials(.master, "node-1")
    let late = await statusError(try harness.channel(credentials: expired))
    #expect(late?.code == .unavailable || late?.code == .unauthenticated)

    let anonymous = harness.channel(
      tls: try .anonymous(authorityPEM: harness.authority.certificatePEM))
    #expect(await statusError(anonymous) != nil)
  }

  @Test func aCertificateOfAnotherClusterIsRefusedWithAReason() async throws {
    let harness = try Harness(routes: Harness.statusRoute)
    let identity = try #require(Identity(cluster: "elsewhere", role: .master, node: "node-1"))
    let credentials = try harness.authority.credentials(
      for: identity, validFrom: -60, validTo: 3600)
    let error = await statusError(try harness.channel(credentials: credentials))
    #expect(error?.code == .unauthenticated)
    #expect(error?.message.contains("cluster 'elsewhere'") == true)
  }

  @Test func aServerWithAnExpiredCertificateIsRefused() async throws {
    let authority = try TestAuthority()
    let harness = try Harness(
      authority: authority, credentials: try authority.expiredCredentials(.slave, "scs-1"),
      routes: Harness.statusRoute)
    let error = await statusError(try harness.channel())
    #expect(error?.code == .unauthenticated)
    #expect(error?.message.contains("expired") == true)
  }

  @Test func theClientChecksTheServersIdentity() async throws {
    let harness = try Harness(routes: Harness.statusRoute)
    let wrongRole = await statusError(try harness.channel(expecting: .keyControl))
    #expect(wrongRole?.code == .unauthenticated)
    let wrongNode = await statusError(try harness.channel(node: "scs-2"))
    #expect(wrongNode?.message.contains("expected sfmedir://test/main/scs/scs-2") == true)
    #expect(await statusError(try harness.channel(node: "scs-1")) == nil)
  }

  @Test func rolesAndMethodsAreChecked() async throws {
    let harness = try Harness(allowsAnonymousClients: true, routes: Harness.statusRoute)
    #expect(await statusError(try harness.channel(role: .imageUser))?.code == .permissionDenied)
    let nobody = Method<Empty, Empty>(
      "sfmedir.v1.Nobody/Knows", clientStreams: false, serverStreams: false)
    let unknown = await failure { try await harness.channel().unary(nobody) }
    #expect(unknown?.code == .unimplemented)
    let anonymous = harness.channel(
      tls: try .anonymous(authorityPEM: harness.authority.certificatePEM))
    #expect(await statusError(anonymous)?.code == .unauthenticated)
  }

  /// The kernel of a machine that hangs still accepts connections, but no data follows.
  @Test func aCancelledCallDoesNotWaitForTheHandshake() async throws {
    let harness = try Harness(routes: Harness.statusRoute)
    let addresses = try Address(host: "127.0.0.1", port: 0).resolve(passive: true)
    var address = addresses[0]
    let silent = listenSocket(&address)
    defer { closeSocket(silent) }
    // Longer than the time limit of the test, which would fail if the call waited for the
    // handshake.
    let patient = ConnectionLimits { $0.handshakeMilliseconds = 3_600_000 }
    let channel = Channel(
      address: Address(host: "127.0.0.1", port: localPort(silent)),
      tls: try .client(harness.authority.credentials(.master, "node-1")),
      expecting: PeerExpectation(cluster: "test", role: .slave), group: harness.group,
      logger: harness.logger, limits: patient)
    let call = Task {
      try await channel.unary(
        SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: .seconds(3000)))
    }
    // The connection is accepted, so the call waits for the handshake.
    await eventually { acceptSocket(silent) >= 0 }
    call.cancel()
    await #expect(throws: RPCError.self) { try await call.value }
  }

  @Test func aChannelReconnectsToARestartedServer() async throws {
    let authority = try TestAuthority()
    let first = try Harness(authority: authority, routes: Harness.statusRoute)
    let port = first.server.port
    let channel = try first.channel()
    #expect(await statusError(channel) == nil)
    await first.stop()
    // The server is stopped, so no server listens.
    let away = await statusError(channel)
    #expect(away?.code == .unavailable)
    let waiting = Task {
      var options = CallOptions(timeout: .seconds(60))
      options.waitsForReady = true
      return try await channel.unary(SlaveCloudMethods.slaveStatus, Empty(), options)
    }
    let second = try Harness(authority: authority, port: port, routes: Harness.statusRoute)
    _ = try await waiting.value
    await second.stop()
  }

  @Test func drainingLetsRunningCallsFinish() async throws {
    let started = Gate()
    let finish = Gate()
    let harness = try Harness { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in
        await started.open()
        await finish.wait()
        return SlaveStatusReply(shadows: 42)
      }
    }
    let channel = try harness.channel()
    let running = Task {
      try await channel.unary(SlaveCloudMethods.slaveStatus)
    }
    await started.wait()
    let stopping = Task { await harness.server.shutdown(graceMilliseconds: 60_000) }
    // After the go-away the client needs a new connection, which no server accepts.
    var refused: RPCError?
    while refused == nil {
      refused = await failure { try await channel.unary(SlaveCloudMethods.listShadows) }
      if refused?.code == .unimplemented { refused = nil }
    }
    #expect(refused?.code == .unavailable)
    await finish.open()
    #expect(try await running.value.shadows == 42)
    await stopping.value
    #expect(harness.server.connectionCount == 0)
  }

  @Test func keepaliveClosesAConnectionThatDoesNotAnswer() async throws {
    var limits = ConnectionLimits()
    limits.handshakeMilliseconds = 100_000
    limits.keepaliveMilliseconds = 100
    limits.keepaliveTimeoutMilliseconds = 100
    let harness = try Harness(limits: limits, routes: Harness.statusRoute)
    let raw = try RawPeer(harness)
    await raw.send(helloFrame())
    _ = await raw.waitUntilClosed()
    #expect(raw.frames().contains { $0.header.type == .ping })
  }

  @Test func aViolationClosesOnlyItsConnection() async throws {
    let harness = try Harness(routes: CallTests.echoRoutes)
    // ViolationTests and Tests/Interop have an example of each violation.
    for bytes in [
      headerFrame(ImageUserMethods.queryImages.name, stream: 1),
      SeededEntropy(seed: 99).bytes(4096),
      helloFrame() + frame(FrameType.bulk.rawValue, stream: 1, length: 0x7fff_ffff),
    ] {
      let raw = try RawPeer(harness)
      await raw.send(bytes)
      #expect(await raw.waitUntilClosed() != nil, "\(bytes.prefix(20))")
    }
    // The server still answers.
    let reply = try await harness.channel().unary(SlaveCloudMethods.listShadows)
    #expect(reply.names.count == 2)
    await harness.stop()
    #expect(harness.server.connectionCount == 0)
  }

  @Test func callsAboveTheLimitAreRefused() async throws {
    let blocked = Gate()
    let harness = try Harness(limits: .init { $0.maximumStreams = 4 }) { router in
      router.streaming(SlaveCloudMethods.putShadow) { _ in await blocked.wait() }
    }
    let raw = try RawPeer(harness)
    var bytes = helloFrame()
    for stream in 1...6 {
      bytes += headerFrame(SlaveCloudMethods.putShadow.name, stream: UInt32(stream))
    }
    await raw.send(bytes)
    await eventually { raw.frames().filter { $0.header.type == .trailer }.count >= 2 }
    let refused = raw.frames().filter { $0.header.type == .trailer }
    #expect(refused.map(\.header.stream) == [5, 6])
    for trailer in refused {
      #expect(
        try Trailer(decoding: trailer.payload).status == StatusCode.resourceExhausted.rawValue)
    }
    #expect(harness.server.connectionCounters["CallTooManyCalls"] == 2)
    await blocked.open()
  }
}
