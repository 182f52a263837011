import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// One identity cannot use what others need.
@Suite(.calls, .stopsServers) struct CallerLimitTests {
  @Test func oneCallerCannotUseAllConnections() async throws {
    let target = try AttackedServer(configure: {
      $0.maximumConnections = 12
      $0.maximumConnectionsOfCaller = 4
    })
    let tls = try target.attacker()
    let peers = try (0..<10).map { _ in try RawPeer(target.harness, tls: tls) }
    for peer in peers { await peer.send(helloFrame()) }
    await target.ended(.tooManyConnectionsOfCaller, 6)
    await eventually { target.server.connectionCount <= 4 }
    try await target.expectService()
    for peer in peers { peer.close() }
    // Its places are free again.
    await eventually { target.server.connectionCount == 0 }
    let again = try RawPeer(target.harness, tls: tls)
    await again.exchangeHellos()
    again.close()
    try await target.expectRecovery()
  }

  @Test func theLastConnectionsAreReservedForSomeRoles() async throws {
    let target = try AttackedServer(configure: {
      $0.maximumConnections = 16
      $0.rolesWithReservedConnections = [.master]
    })
    let user = try TLSContext.client(target.harness.authority.credentials(.imageUser, "mu-1"))
    var peers: [RawPeer] = []
    for _ in 0..<14 {
      let peer = try RawPeer(target.harness, tls: user)
      await peer.exchangeHellos()
      peers.append(peer)
    }
    let late = try RawPeer(target.harness, tls: user)
    await late.send(helloFrame())
    await target.ended(.tooManyConnections, 1)
    try await target.expectService()
    for peer in peers + [late] { peer.close() }
    try await target.expectRecovery()
  }

  /// A node that joins the cluster has no certificate yet, so others without one must not use all
  /// places.
  @Test func anonymousPeersAreCountedByNetwork() {
    let places = PlacesByNetwork()
    let network = PlacesByNetwork.network(ofHost:)
    #expect(places.take(from: network("[2001:db8:1:2::7]"), atMost: 3, ofNetwork: 2))
    #expect(places.take(from: network("[2001:db8:1:2:ffff::8]"), atMost: 3, ofNetwork: 2))
    #expect(!places.take(from: network("[2001:db8:1:2::9]"), atMost: 3, ofNetwork: 2))
    #expect(places.take(from: network("[2001:db8:1:3::9]"), atMost: 3, ofNetwork: 2))
    #expect(!places.take(from: network("10.0.0.1"), atMost: 3, ofNetwork: 2))
    places.giveBack(from: network("[2001:db8:1:2::9]"))
    #expect(places.take(from: network("10.0.0.1"), atMost: 3, ofNetwork: 2))
    #expect(network("[::ffff:10.0.0.1]") == "10.0.0.1")
    #expect(network("10.0.0.1") != network("10.0.0.2"))
  }

  @Test func oneCallerCannotUseAllCalls() async throws {
    let target = try AttackedServer(configure: { $0.maximumRunningCallsOfCaller = 3 })
    let channel = Channel(
      address: Address(host: "127.0.0.1", port: target.server.port),
      tls: try target.attacker(), expecting: PeerExpectation(cluster: "test", role: .slave),
      group: target.harness.group, logger: target.harness.logger)
    let outcomes = Locked<[RPCError?]>([])
    let calls = (0..<5).map { _ in
      Task {
        let error = await failure { try await channel.unary(AbuseMethods.stuckOnce) }
        outcomes.withLock { $0.append(error) }
      }
    }
    await eventually { outcomes.withLock { $0.count } == 2 }
    #expect(outcomes.withLock { $0.allSatisfy { $0?.reason == .overloaded } })
    try await target.expectService()
    await target.release.open()
    for call in calls { await call.value }
    channel.close()
    try await target.expectRecovery()
  }

  /// Otherwise a caller that announces a large body and sends nothing would occupy memory and a
  /// place. The same holds for a handler that receives the bytes piece by piece.
  @Test(arguments: [true, false]) func aCallEndsIfAnnouncedBytesDoNotArrive(
    _ isWhole: Bool
  ) async throws {
    let harness = try Harness(limits: .init { $0.slowSenderMilliseconds = 200 }) { router in
      router.streaming(SlaveCloudMethods.putShadow) { call in
        let header = try await call.receiveMessage()
        if isWhole {
          _ = try await call.receiveBulk(count: header.bodyBytes, maximum: 1 << 30)
        } else {
          while try await call.receivePiece() != nil {}
        }
        try await call.send(PutShadowReply())
      }
    }
    let channel = try harness.channel()
    let call = try await channel.open(SlaveCloudMethods.putShadow)
    let error = await failure {
      try await call.send(PutShadowHeader(bodyBytes: 100 << 20))
      try await call.send(bulk: [UInt8](repeating: 1, count: 1000))
      return try await call.receiveOnly()
    }
    #expect(error?.code == .aborted && error?.reason == .slowSender)
  }

  /// A server whose handler receives bodies through the gate and answers whether `check` is true.
  private func harness(
    _ gate: AdmissionGate, _ check: @escaping @Sendable ([UInt8]) -> Bool
  ) throws -> Harness {
    try Harness { router in
      router.streaming(SlaveCloudMethods.putShadow) { call in
        let header = try await call.receiveMessage()
        let (bytes, pass) = try await call.receiveBulk(
          count: header.bodyBytes, maximum: 1 << 30, entering: gate,
          workBytes: Int(header.bodyBytes))
        defer { pass.leave() }
        try await call.send(PutShadowReply(existed: check(bytes)))
      }
    }
  }

  /// Bodies of several sizes enter a gate that counts bytes when they arrive. Callers that only
  /// announce bytes use hardly any memory.
  @Test func bodiesArriveWhileOthersAreOnlyAnnounced() async throws {
    let gate = AdmissionGate(name: "bodies", places: 16, bytes: 8 << 20, queueLimit: 16)
    let body = SeededEntropy(seed: 1).bytes(5_000_001)
    let harness = try harness(gate) { $0 == Array(body.prefix($0.count)) }
    let channel = try harness.channel()
    func begin(_ count: Int) async throws -> ClientCall<PutShadowHeader, PutShadowReply> {
      let call = try await channel.open(SlaveCloudMethods.putShadow)
      try await call.send(PutShadowHeader(bodyBytes: UInt64(count)))
      return call
    }
    var silent: [ClientCall<PutShadowHeader, PutShadowReply>] = []
    for _ in 0..<4 { silent.append(try await begin(6 << 20)) }
    await eventually { gate.arrivals.takenBytes == 4 * ArrivalBudget.firstStepBytes }
    #expect(gate.load == (0, 0, 0))
    for count in [1, 65_535, 65_536, 65_537, 262_144, 262_145, 1 << 20, 5_000_001] {
      let call = try await begin(count)
      try await call.send(bulk: Array(body.prefix(count)))
      try await call.finishSending()
      #expect(try await call.receiveOnly().existed, "\(count)")
    }
    for call in silent { call.cancel() }
    await eventually { gate.arrivals.takenBytes == 0 && gate.load == (0, 0, 0) }
  }

  /// Only one body fits at a time.
  @Test func concurrentBodiesDoNotDeadlock() async throws {
    let gate = AdmissionGate(name: "bodies", places: 16, bytes: 1 << 20, queueLimit: 100)
    let harness = try harness(gate) { _ in gate.load.bytes <= 1 << 20 }
    let channel = try harness.channel()
    try await withThrowingTaskGroup(of: Void.self) { group in
      for number in 0..<40 {
        group.addTask {
          let call = try await channel.open(SlaveCloudMethods.putShadow)
          let body = [UInt8](repeating: 1, count: 20_000 * (number + 1))
          try await call.send(PutShadowHeader(bodyBytes: UInt64(body.count)))
          try await call.send(bulk: body)
          try await call.finishSending()
          #expect(try await call.receiveOnly().existed, "the gate holds too many bytes")
        }
      }
      try await group.waitForAll()
    }
    #expect(gate.arrivals.takenBytes == 0 && gate.load == (0, 0, 0))
  }

  /// The state of a large cluster has so many bytes that the time in nanoseconds could overflow 64
  /// bits.
  @Test func theTimeForLargeBodiesDoesNotOverflow() async {
    let group = EventLoopGroup(count: 1)
    let loop = group.nextLoop()
    let remaining = await withCheckedContinuation { (done: CheckedContinuation<UInt64, Never>) in
      loop.execute {
        var announced = AnnouncedBytes()
        announced.beginWaiting(at: loop)
        let due = announced.dueNanoseconds(received: 256 << 30, ConnectionLimits())
        done.resume(returning: due - loop.nowNanoseconds())
      }
    }
    // 256 GiB at 64 KiB a second.
    #expect(remaining / 1_000_000_000 >= 4 << 20)
  }
}
