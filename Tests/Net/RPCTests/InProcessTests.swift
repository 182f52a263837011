import Base
import Logging
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import RPCTesting
@testable import Transport

/// A server and its clients, connected without sockets.
private final class InProcessHarness: Sendable {
  static let address = Address(host: "scs-1", port: 1)
  let network = InProcessNetwork()
  let group: EventLoopGroup
  let server: Server
  let log = CapturedLog()

  init(
    loops: Int = 2, limits: ConnectionLimits = ConnectionLimits(),
    allowsAnonymousClients: Bool = false,
    routes: (inout Router) -> Void = CallTests.echoRoutes
  ) throws {
    group = EventLoopGroup(count: loops)
    server = Self.makeServer(group, log.logger, limits, routes)
    try listen(server, allowsAnonymousClients: allowsAnonymousClients)
  }

  static func makeServer(
    _ group: EventLoopGroup, _ logger: Logger, _ limits: ConnectionLimits = ConnectionLimits(),
    _ routes: (inout Router) -> Void = CallTests.echoRoutes
  ) -> Server {
    var configuration = ServerConfiguration(address: Self.address, cluster: "test")
    configuration.permissions = Harness.permissions
    configuration.limits = limits
    var router = Router()
    routes(&router)
    return Server(inProcess: configuration, router: router, group: group, logger: logger)
  }

  func listen(_ server: Server, allowsAnonymousClients: Bool = false) throws {
    try network.listen(
      server, as: #require(Identity(cluster: "test", role: .slave, node: "scs-1")),
      at: Self.address, allowsAnonymousClients: allowsAnonymousClients)
  }

  func channel(
    cluster: String = "test", role: Role? = .master, node: String? = nil,
    to address: Address = InProcessHarness.address, limits: ConnectionLimits = ConnectionLimits()
  ) -> Channel {
    network.channel(
      to: address, as: role.flatMap { Identity(cluster: cluster, role: $0, node: "node-1") },
      expecting: PeerExpectation(cluster: "test", role: .slave, node: node), group: group,
      logger: log.logger, limits: limits)
  }

  /// Why a call fails; nil if it succeeds.
  func refusal(_ channel: Channel) async -> RPCError? {
    await failure { try await channel.unary(SlaveCloudMethods.listShadows) }
  }

  func stop() async { await server.shutdown(graceMilliseconds: 0) }
}

@Suite(.calls) struct InProcessTests {
  @Test(arguments: [1, 2]) func callsOfEveryShapeWork(_ loops: Int) async throws {
    let harness = try InProcessHarness(loops: loops)
    let channel = harness.channel()
    let request = ListShadowsRequest(after: [1, 2, 3])
    let reply = try await channel.unary(SlaveCloudMethods.listShadows, request)
    #expect(reply.names == [[1, 2, 3], Array("sfmedir://test/main/mcs/node-1".utf8)])
    try await CallTests.checkBulk(channel, uploadBytes: 3_000_000)
    await harness.stop()
    #expect(harness.server.connectionCount == 0)
  }

  @Test func identitiesAreCheckedAsOverTLS() async throws {
    let harness = try InProcessHarness()
    let elsewhere = await harness.refusal(harness.channel(cluster: "elsewhere"))
    #expect(elsewhere?.code == .unauthenticated)
    #expect(elsewhere?.message.contains("cluster 'elsewhere'") == true)
    let otherNode = await harness.refusal(harness.channel(node: "scs-2"))
    #expect(otherNode?.message.contains("expected sfmedir://test/main/scs/scs-2") == true)
    #expect(await harness.refusal(harness.channel(role: .imageUser))?.code == .permissionDenied)
    #expect(await harness.refusal(harness.channel(role: nil))?.code == .unauthenticated)
    await harness.stop()

    let open = try InProcessHarness(allowsAnonymousClients: true)
    let anonymous = await open.refusal(open.channel(role: nil))
    #expect(anonymous?.message.contains("needs a certificate") == true)
    await open.stop()
  }

  @Test func aChannelConnectsOnceAServerListens() async throws {
    let harness = try InProcessHarness()
    let nobody = harness.channel(to: Address(host: "nobody", port: 1))
    #expect(await harness.refusal(nobody)?.message.contains("no server is listening") == true)

    let another = InProcessHarness.makeServer(harness.group, harness.log.logger)
    #expect(throws: RPCError.self) { try harness.listen(another) }
    let channel = harness.channel()
    #expect(await harness.refusal(channel) == nil)
    await harness.stop()
    #expect(await harness.refusal(channel)?.code == .unavailable)
    try harness.listen(another)
    var options = CallOptions(timeout: .seconds(60))
    options.waitsForReady = true
    _ = try await channel.unary(SlaveCloudMethods.listShadows, ListShadowsRequest(), options)
    await another.shutdown(graceMilliseconds: 0)
  }

  /// The other end never reads. As much is sent as the buffers of a socket hold.
  @Test func unreadBytesAreBounded() {
    let time = SimulatedTime(random: SplitMix64(seed: 1))
    let loop = time.makeLoops(count: 1).loops[0]
    let writer = LoneWriter(loop)
    loop.execute { writer.write(1_000_000) }
    time.run()
    let transport = writer.transport
    #expect(transport.bytesInFlight == InProcessTransport.capacityBytes)
    #expect(transport.pendingBytes == 1_000_000 - InProcessTransport.capacityBytes)
    loop.execute { writer.transport.receive(.taken(100_000)) }
    time.run()
    #expect(transport.bytesInFlight == InProcessTransport.capacityBytes)
    #expect(transport.pendingBytes == 900_000 - InProcessTransport.capacityBytes)
    #expect(writer.rooms == 2)
    loop.execute { writer.transport.close() }
    time.run()
    #expect(transport.pendingBytes == 0)
    time.end()
  }
}

/// Owns one end of a link without another end. Confined to its loop.
private final class LoneWriter: TransportOwner, @unchecked Sendable {
  let transport: InProcessTransport
  private(set) var rooms = 0

  init(_ loop: EventLoop) {
    let link = InProcessLink(
      name: "nowhere", clientIdentity: nil, clientLoop: loop, toServer: Lane(), toClient: Lane()
    ) { nil }
    transport = link.makeClient()
  }

  func write(_ count: Int) {
    transport.owner = self
    transport.receive(.accepted)
    for _ in 0..<10 {
      transport.reserve(count / 10).initializeMemory(as: UInt8.self, repeating: 1)
    }
  }

  func transportIsReady(_ peerURI: String?) {}
  func transportReceived(_ bytes: UnsafeRawBufferPointer) {}
  var transportWantsFilling: Bool { false }
  func transportFill(_ read: (UnsafeMutableRawBufferPointer) -> Int) {}
  func transportHasRoom() { rooms += 1 }
  func transportClosed(_ error: TransportError) {}
}
