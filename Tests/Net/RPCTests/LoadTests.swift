import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// The server's limits hold in whatever order a peer sends its frames.
@Suite(.calls, .stopsServers) struct LoadTests {
  private static let echo = SlaveCloudMethods.listShadows.name

  @Test func theHandlerLimitHoldsIfAllHeadersArriveFirst() async throws {
    let gate = Gate()
    let harness = try Harness(
      configure: { $0.maximumRunningCalls = 2 },
      routes: { router in
        router.unary(SlaveCloudMethods.listShadows) { _, _ in
          await gate.wait()
          return ListShadowsReply()
        }
      })
    let peer = try RawPeer(harness)
    let calls: ClosedRange<UInt32> = 1...6
    await peer.send(helloFrame() + calls.flatMap { headerFrame(Self.echo, stream: $0) })
    await peer.send(calls.flatMap { frame(FrameType.message.rawValue, stream: $0, flags: 1) })
    await eventually { peer.frames().filter { $0.header.type == .trailer }.count >= 4 }
    #expect(harness.server.runningCalls == 2)
    let refused = peer.frames().filter { $0.header.type == .trailer }
    for frame in refused {
      let trailer = try Trailer(decoding: frame.payload)
      #expect(trailer.status == StatusCode.resourceExhausted.rawValue && trailer.notStarted)
    }
    await gate.open()
    await eventually { peer.frames().filter { $0.header.type == .trailer }.count == 6 }
    await eventually { harness.server.runningCalls == 0 }
  }

  /// It also keeps its credit, so the windows bound its memory.
  @Test func incompleteRequestsAreCounted() async throws {
    let harness = try Harness { router in
      router.unary(SlaveCloudMethods.listShadows) { _, _ in ListShadowsReply() }
    }
    let peer = try RawPeer(harness)
    let request = ListShadowsRequest(after: [UInt8](repeating: 1, count: 100_000))
    let calls: ClosedRange<UInt32> = 1...8
    let bytes = calls.flatMap {
      headerFrame(Self.echo, stream: $0)
        + frame(FrameType.message.rawValue, stream: $0, request.encoded())
    }
    await peer.send(helloFrame() + bytes)
    await eventually { harness.server.unreadBytes >= 8 * 100_000 }
    await peer.send(calls.flatMap { frame(FrameType.bulk.rawValue, stream: $0, flags: 1) })
    await eventually { peer.frames().filter { $0.header.type == .trailer }.count == 8 }
    #expect(harness.server.unreadBytes == 0)
  }

  @Test func aChannelKeepsItsEventLoopsAlive() async throws {
    let harness = try Harness { router in
      router.unary(SlaveCloudMethods.listShadows) { _, _ in ListShadowsReply() }
    }
    let channel = Channel(
      address: Address(host: "127.0.0.1", port: harness.server.port),
      tls: try .client(harness.authority.credentials(.master, "node-1")),
      expecting: PeerExpectation(cluster: "test", role: .slave), group: EventLoopGroup(count: 1),
      logger: harness.logger)
    _ = try await channel.unary(SlaveCloudMethods.listShadows)
  }

  /// They are also closed after a short time.
  @Test func connectionsWithoutACertificateAreLimited() async throws {
    let harness = try Harness(
      limits: .init { $0.anonymousAgeMilliseconds = 1000 }, allowsAnonymousClients: true,
      configure: { $0.maximumAnonymousConnections = 2 },
      routes: { _ in })
    let tls = try TLSContext.anonymous(authorityPEM: harness.authority.certificatePEM)
    let peers = try (0..<3).map { _ in try RawPeer(harness, tls: tls) }
    for peer in peers { await peer.send(helloFrame()) }
    // One is refused, unless an earlier one was closed already. All are closed in the end.
    for peer in peers { _ = await peer.waitUntilClosed() }
    let refused = peers.filter { $0.frames().first?.header.type == .goAway }.count
    #expect(
      harness.server.connectionCounters["TooManyAnonymousConnections", default: 0]
        == UInt64(refused))
    #expect(refused <= 1)
    await eventually { harness.server.connectionCount == 0 }
  }

  /// The call fails at once, not at its deadline, because no credit would ever suffice.
  @Test func aMessageAboveThePeersWindowIsRefusedByItsSender() async throws {
    let harness = try Harness(limits: .init { $0.streamWindowBytes = 32 << 10 }) { router in
      router.unary(SlaveCloudMethods.listShadows) { _, _ in ListShadowsReply() }
    }
    let channel = try harness.channel()
    var request = ListShadowsRequest(after: [UInt8](repeating: 1, count: 40_000))
    let error = await failure {
      try await channel.unary(
        SlaveCloudMethods.listShadows, request, CallOptions(timeout: .seconds(3000)))
    }
    #expect(error?.code == .resourceExhausted)
    request.after = [UInt8](repeating: 1, count: 20_000)
    _ = try await channel.unary(SlaveCloudMethods.listShadows, request)
  }
}
