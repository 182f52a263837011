import Base
import Logging
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import RPCTesting

/// A server and a client in simulated time.
private final class SimulatedPair: @unchecked Sendable {
  static let address = Address(host: "server", port: 1)
  let time: SimulatedTime
  let network: SimulatedNetwork
  let loops: EventLoopGroup
  let server: Server
  let channel: Channel
  private let logger = Logger(label: "simulation") { _ in SwiftLogNoOpLogHandler() }

  init(
    limits: ConnectionLimits = ConnectionLimits(), bytesPerSecond: UInt64 = 0,
    routes: (inout Router, SimulatedTime) -> Void
  ) {
    time = SimulatedTime(random: SplitMix64(seed: 1))
    var conditions = SimulatedNetwork.Conditions()
    // A fixed delay, so that tests can calculate times.
    conditions.delayNanoseconds = 10_000_000...10_000_000
    conditions.bytesPerSecond = bytesPerSecond
    network = SimulatedNetwork(time: time, conditions: conditions)
    loops = time.makeLoops(count: 2)
    var configuration = ServerConfiguration(address: Self.address, cluster: "test")
    configuration.permissions = Harness.permissions
    configuration.limits = limits
    var router = Router()
    routes(&router, time)
    server = Server(inProcess: configuration, router: router, group: loops, logger: logger)
    channel = network.channel(
      from: "client", as: Identity(cluster: "test", role: .master, node: "mcs-1"),
      to: Self.address, expecting: PeerExpectation(cluster: "test", role: .slave), group: loops,
      logger: logger, limits: limits)
    do {
      try network.listen(
        server, as: Identity(cluster: "test", role: .slave, node: "scs-1")!, at: Self.address)
    } catch {
      preconditionFailure("\(error)")
    }
  }

  deinit { time.end() }

  /// The result of a task and the time when it ended.
  final class Answer<Value: Sendable>: @unchecked Sendable {
    fileprivate(set) var value: Value?
    fileprivate(set) var error: RPCError?
    fileprivate(set) var nanoseconds: UInt64?
  }

  func begin<Value: Sendable>(
    _ body: @escaping @Sendable (Channel) async throws -> Value
  ) -> Answer<Value> {
    let answer = Answer<Value>()
    Task(executorPreference: loops.loops[0]) { [self] in
      do { answer.value = try await body(channel) } catch { answer.error = error as? RPCError }
      answer.nanoseconds = time.nowNanoseconds
    }
    return answer
  }

  func status(_ timeout: Duration, waits: Bool = false) -> Answer<SlaveStatusReply> {
    begin { channel in
      var options = CallOptions(timeout: timeout)
      options.waitsForReady = waits
      return try await channel.unary(SlaveCloudMethods.slaveStatus, Empty(), options)
    }
  }

  func advance(seconds: UInt64) { time.advance(nanoseconds: seconds * 1_000_000_000) }

  static func statusRoute(_ router: inout Router, _ time: SimulatedTime) {
    router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply() }
  }
}

@Suite(.calls) struct SimulatedNetworkTests {
  @Test func simulatedDeadlinesPassWithoutWaiting() {
    let pair = SimulatedPair { router, time in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in
        try await time.sleep(nanoseconds: .max / 4)
        return SlaveStatusReply()
      }
    }
    let begin = pair.time.nowNanoseconds
    let answer = pair.status(.seconds(3600))
    pair.advance(seconds: 3599)
    #expect(answer.nanoseconds == nil && pair.server.runningCalls == 1)
    pair.advance(seconds: 2)
    #expect(answer.error?.code == .deadlineExceeded)
    #expect(answer.nanoseconds == begin + 3600 * 1_000_000_000)
    #expect(pair.server.runningCalls == 0)
  }

  /// Neither draining nor the end of the server cuts off an answer that takes long to arrive.
  @Test func shutdownWaitsForSlowOutput() {
    let pair = SimulatedPair(bytesPerSecond: 100_000) { router, _ in
      router.unary(SlaveCloudMethods.listShadows) { _, _ in
        ListShadowsReply(names: [[UInt8](repeating: 7, count: 800_000)])
      }
    }
    let answer = pair.begin { try await $0.unary(SlaveCloudMethods.listShadows) }
    pair.advance(seconds: 1)
    #expect(answer.nanoseconds == nil)
    let stopping = pair.begin { [server = pair.server] _ in
      await server.shutdown(graceMilliseconds: 30_000)
    }
    pair.advance(seconds: 20)
    #expect(answer.value?.names.first?.count == 800_000, "\(answer.error as Any)")
    // The last 2.6 seconds of the answer are already in flight, and the server does not wait for
    // them.
    #expect(stopping.nanoseconds ?? 0 >= (answer.nanoseconds ?? .max) - 3_000_000_000)
    #expect(pair.server.connectionCount == 0)
  }

  @Test func aCutHoldsBytesUntilItIsHealed() {
    let pair = SimulatedPair(routes: SimulatedPair.statusRoute)
    let first = pair.status(.seconds(5))
    pair.advance(seconds: 1)
    #expect(first.value != nil)
    // The request arrives, but the answer does not.
    pair.network.cut(from: "server", to: "client")
    let second = pair.status(.seconds(50))
    pair.advance(seconds: 5)
    #expect(second.nanoseconds == nil)
    pair.network.heal(from: "server", to: "client")
    pair.advance(seconds: 1)
    #expect(second.value != nil)
    #expect(pair.network.openConnections == [1])
  }

  /// Only the client receives nothing. Its keepalive closes the connection, and the server then
  /// sees the end.
  @Test func aLongCutEndsTheConnection() {
    let pair = SimulatedPair(routes: SimulatedPair.statusRoute)
    _ = pair.status(.seconds(5))
    pair.advance(seconds: 1)
    pair.network.cut(from: "server", to: "client")
    let lost = pair.status(.seconds(500))
    pair.advance(seconds: 31)
    #expect(lost.error?.reason == .silent)
    #expect(pair.server.connectionCount == 0)
    pair.network.healAll()
    let found = pair.status(.seconds(20), waits: true)
    pair.advance(seconds: 10)
    #expect(found.value != nil)
  }

  @Test(arguments: SimulatedNetwork.Witness.allCases)
  func bothSidesDetectABrokenConnection(_ witness: SimulatedNetwork.Witness) {
    let pair = SimulatedPair(routes: SimulatedPair.statusRoute)
    _ = pair.status(.seconds(5))
    pair.advance(seconds: 1)
    pair.network.breakConnection(1, seenBy: witness)
    pair.advance(seconds: 1)
    #expect(pair.server.connectionCount == (witness == .client ? 1 : 0))
    let next = pair.status(.seconds(60))
    pair.advance(seconds: 31)
    // A client that sees the end makes a new connection. Otherwise it has to wait for the
    // keepalive.
    #expect((next.value != nil) == (witness != .server))
    #expect(pair.server.connectionCount == (witness == .server ? 0 : 1))
  }

  @Test func aCallThatWaitsForReadyRetriesAHostThatRefuses() {
    let pair = SimulatedPair(routes: SimulatedPair.statusRoute)
    pair.network.setRefusing("server", true)
    let impatient = pair.status(.seconds(60))
    let patient = pair.status(.seconds(60), waits: true)
    pair.advance(seconds: 5)
    #expect(impatient.error?.code == .unavailable)
    #expect(patient.nanoseconds == nil)
    pair.network.setRefusing("server", false)
    pair.advance(seconds: 10)
    #expect(patient.value != nil)
  }

  // MARK: bugs that simulations found

  /// The old connection closes while the new one is being made.
  @Test func theEndOfAnOldConnectionDoesNotFailTheNewOne() {
    let pair = SimulatedPair(limits: .init { $0.maximumAgeMilliseconds = 1000 }) { router, time in
      router.unary(SlaveCloudMethods.listShadows) { _, _ in
        try await time.sleep(nanoseconds: 4_000_000_000)
        return ListShadowsReply()
      }
      SimulatedPair.statusRoute(&router, time)
    }
    let long = pair.begin { try await $0.unary(SlaveCloudMethods.listShadows) }
    // The server drains the connection after one second. It stays open for its call, whose answer
    // arrives after 4.04 seconds.
    pair.time.advance(nanoseconds: 4_035_000_000)
    #expect(long.nanoseconds == nil)
    // Connecting takes 0.02 seconds, so the old connection closes during that time.
    let next = pair.status(.seconds(20))
    pair.advance(seconds: 1)
    #expect(long.value != nil)
    #expect(next.error == nil && next.value != nil)
  }

  /// Data that the handler does not read must not stay charged to the connection.
  @Test func anEarlyAnswerReturnsTheCreditOfTheRequest() {
    let pair = SimulatedPair { router, time in
      router.streaming(SlaveCloudMethods.putShadow) { call in
        _ = try await call.receiveMessage()
        try await time.sleep(nanoseconds: 1_000_000_000)
        try await call.send(PutShadowReply())
      }
    }
    // Together three times the connection's window.
    let count = 3 * ConnectionLimits().connectionWindowBytes / ConnectionLimits().streamWindowBytes
    let answer = pair.begin { channel in
      for _ in 0..<count {
        let call = try await channel.open(
          SlaveCloudMethods.putShadow, CallOptions(timeout: .seconds(10)))
        try await call.send(PutShadowHeader())
        // This does not fit into the window and waits until the call ends.
        try? await call.send(
          bulk: [UInt8](repeating: 1, count: ConnectionLimits().streamWindowBytes))
        _ = try await call.receiveOnly()
      }
      return count
    }
    pair.advance(seconds: 1000)
    #expect(answer.value == count)
    #expect(pair.server.unreadBytes == 0)
  }

  @Test func aRequestCanBeEndedAfterItsAnswer() {
    let pair = SimulatedPair { router, _ in
      router.streaming(SlaveCloudMethods.putShadow) { call in
        _ = try await call.receiveMessage()
        try await call.send(PutShadowReply())
      }
    }
    let answer = pair.begin { channel in
      let call = try await channel.open(
        SlaveCloudMethods.putShadow, CallOptions(timeout: .seconds(10)))
      try await call.send(PutShadowHeader())
      _ = try await call.receiveOnly()
      try await call.finishSending()
      return (try? await call.send(bulk: [1])) == nil
    }
    pair.advance(seconds: 1)
    #expect(answer.value == true)
  }

  @Test func noBytesAreDueAfterTheEndOfTheRequest() {
    let pair = SimulatedPair { router, time in
      router.streaming(SlaveCloudMethods.putShadow) { call in
        _ = try await call.receiveMessage()
        while try await call.receivePiece() != nil {}
        try await time.sleep(nanoseconds: 100_000_000_000)
        try await call.send(PutShadowReply())
      }
    }
    let answer = pair.begin { [time = pair.time] channel in
      let call = try await channel.open(
        SlaveCloudMethods.putShadow, CallOptions(timeout: .seconds(600)))
      try await call.send(PutShadowHeader())
      try await call.send(bulk: [1, 2, 3])
      // The end arrives while the handler waits for the next piece.
      try await time.sleep(nanoseconds: 1_000_000_000)
      try await call.finishSending()
      return try await call.receiveOnly()
    }
    pair.advance(seconds: 200)
    #expect(answer.value != nil, "\(answer.error as Any)")
  }

  /// Collects the parcels that are sent.
  private final class KeepingLane: Lane, @unchecked Sendable {
    private(set) var parcels: [Parcel] = []
    override func send(_ parcel: Parcel) { parcels.append(parcel) }
  }

  @Test func outputBeforeCloseIsSent() {
    let time = SimulatedTime(random: SplitMix64(seed: 1))
    let loop = time.makeLoops(count: 1).loops[0]
    let lane = KeepingLane()
    let link = InProcessLink(
      name: "kept", clientIdentity: nil, clientLoop: loop, toServer: lane, toClient: Lane()
    ) { nil }
    loop.execute {
      let transport = link.makeClient()
      let connection = Connection(
        loop: loop, side: .client, transport: transport, limits: ConnectionLimits(),
        logger: Logger(label: "kept") { _ in SwiftLogNoOpLogHandler() })
      connection.start()
      transport.receive(.accepted)
      connection.close(RPCError(.cancelled, "enough"))
    }
    time.run()
    guard lane.parcels.count == 3, case .open = lane.parcels[0],
      case .bytes = lane.parcels[1], case .end = lane.parcels[2]
    else {
      Issue.record("\(lane.parcels)")
      return
    }
    time.end()
  }
}
