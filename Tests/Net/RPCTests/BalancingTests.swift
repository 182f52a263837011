import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

@Suite(.calls) struct BalancerTests {
  private static let second: UInt64 = 1_000_000_000

  private func ready(_ count: Int, _ policy: HealthPolicy = HealthPolicy()) -> Balancer {
    var balancer = Balancer(count: count, policy: policy)
    var random = SplitMix64(seed: 1)
    for endpoint in 0..<count {
      let assignment = balancer.begin(at: endpoint)
      balancer.end(assignment, .good, now: 0, &random)
    }
    return balancer
  }

  @Test func callsAreSpreadEvenly() {
    var balancer = ready(8)
    let entropy = SeededEntropy.announced()
    var random = SplitMix64(seed: entropy.next())
    var most = 0
    var total = 0
    // No call ends. A purely random choice would spread the calls less evenly.
    for _ in 0..<8000 {
      let assignment = balancer.begin(at: balancer.pick(avoiding: [], &random))
      most = max(most, balancer.endpoints[assignment.endpoint].callsInFlight)
      total += 1
    }
    #expect(most <= 1000 + 10)
    #expect(balancer.endpoints.allSatisfy { $0.callsInFlight >= 1000 - 40 })
  }

  @Test func equalSeedsChooseEqualAddresses() {
    let balancer = ready(5)
    func choices(_ seed: UInt64) -> [Int] {
      var random = SplitMix64(seed: seed)
      return (0..<50).map { _ in balancer.pick(avoiding: [], &random) }
    }
    #expect(choices(7) == choices(7))
    #expect(choices(7) != choices(8))
    #expect(Set(choices(7)) == [0, 1, 2, 3, 4])
  }

  @Test func triedAddressesAreAvoidedIfThereAreOthers() {
    var balancer = ready(3)
    var random = SplitMix64(seed: 1)
    for _ in 0..<50 {
      #expect(balancer.pick(avoiding: [0, 2], &random) == 1)
      #expect(balancer.pick(avoiding: [0, 1, 2], strictly: true, &random) < 3)
    }
    // A ready address that was tried comes before one that is out, unless the call must move.
    balancer.end(balancer.begin(at: 1), .unreachable, now: 5, &random)
    for _ in 0..<50 {
      #expect(balancer.pick(avoiding: [0, 2], &random) != 1)
      #expect(balancer.pick(avoiding: [0, 2], strictly: true, &random) == 1)
    }
  }

  @Test func onlyConsecutiveFailuresEjectAnAddress() {
    var balancer = ready(2)
    var random = SplitMix64(seed: 1)
    for _ in 0..<4 { balancer.end(balancer.begin(at: 0), .failed, now: 1, &random) }
    balancer.end(balancer.begin(at: 0), .good, now: 1, &random)
    for _ in 0..<4 { balancer.end(balancer.begin(at: 0), .failed, now: 1, &random) }
    #expect(balancer.isReady(0))
    // A cancelled call has no effect.
    balancer.end(balancer.begin(at: 0), .none, now: 1, &random)
    balancer.end(balancer.begin(at: 0), .failed, now: 1, &random)
    #expect(!balancer.isReady(0))
    for _ in 0..<50 { #expect(balancer.pick(avoiding: [], &random) == 1) }
  }

  @Test func callsFromBeforeAnEjectionDoNotChangeTheCondition() {
    var balancer = ready(2)
    var random = SplitMix64(seed: 1)
    let assignments = (0..<64).map { _ in balancer.begin(at: 0) }
    balancer.end(assignments[0], .unreachable, now: 1, &random)
    let condition = balancer.endpoints[0].condition
    for assignment in assignments[1..<40] {
      balancer.end(assignment, .unreachable, now: 1, &random)
    }
    #expect(balancer.endpoints[0].condition == condition)
    // Calls that a draining server still finishes do not make its address ready.
    for assignment in assignments[40...] { balancer.end(assignment, .good, now: 1, &random) }
    #expect(!balancer.isReady(0))
    #expect(balancer.endpoints[0].callsInFlight == 0)
  }

  @Test func anAddressReturnsOnTrialAfterAProbe() {
    var balancer = ready(2)
    var random = SplitMix64(seed: 1)
    var now = Self.second
    var delays: [UInt64] = []
    balancer.end(balancer.begin(at: 0), .unreachable, now: now, &random)
    for _ in 0..<9 {
      guard case .out(let until) = balancer.endpoints[0].condition else {
        Issue.record("\(balancer.endpoints[0].condition)")
        return
      }
      delays.append((until - now) / 1_000_000)
      #expect(balancer.dueProbes(besides: 1, now: until - 1) == [])
      now = until
      // An address that gets a call needs no probe.
      #expect(balancer.dueProbes(besides: 0, now: now) == [])
      #expect(balancer.dueProbes(besides: 1, now: now) == [0])
      // Only one probe runs at a time.
      #expect(balancer.dueProbes(besides: 1, now: now) == [])
      balancer.probed(0, connected: false, now: now, &random)
    }
    for (delay, middle) in zip(delays, [200.0, 400, 800, 1600, 3200, 6400, 10_000, 10_000]) {
      #expect(Double(delay) >= 0.79 * middle && Double(delay) <= 1.2 * middle)
    }
    now += 60 * Self.second
    #expect(balancer.dueProbes(besides: 1, now: now) == [0])
    balancer.probed(0, connected: true, now: now, &random)
    #expect(balancer.isReady(0))
    // The address accepts connections, but one failed call ejects it again.
    balancer.end(balancer.begin(at: 0), .failed, now: now, &random)
    #expect(!balancer.isReady(0))
    now += 60 * Self.second
    #expect(balancer.dueProbes(besides: 1, now: now) == [0])
    balancer.probed(0, connected: true, now: now, &random)
    balancer.end(balancer.begin(at: 0), .good, now: now, &random)
    for _ in 0..<4 { balancer.end(balancer.begin(at: 0), .failed, now: now, &random) }
    #expect(balancer.isReady(0))
  }

  @Test func aBrokenConnectionIsProbedAtOnce() {
    var balancer = ready(2)
    var random = SplitMix64(seed: 1)
    balancer.end(balancer.begin(at: 0), .lost, now: 5, &random)
    #expect(balancer.endpoints[0].condition == .out(until: 5))
    #expect(balancer.dueProbes(besides: 1, now: 5) == [0])
    balancer.probed(0, connected: true, now: 6, &random)
    #expect(balancer.isReady(0))
  }

  @Test func anAddressIsChosenEvenIfAllAreOut() {
    var balancer = ready(3)
    var random = SplitMix64(seed: 1)
    for endpoint in 0..<3 {
      balancer.end(balancer.begin(at: endpoint), .unreachable, now: 1, &random)
    }
    #expect(!balancer.hasCandidate(besides: []))
    let chosen = Set((0..<100).map { _ in balancer.pick(avoiding: [], &random) })
    #expect(chosen == [0, 1, 2])
    // A success makes the address ready.
    balancer.end(balancer.begin(at: 2), .good, now: 2, &random)
    #expect(balancer.pick(avoiding: [], &random) == 2)
  }

  @Test func errorsDetermineTheVerdictOnTheirAddress() {
    let cases: [(RPCError, Balancer.Verdict)] = [
      (unavailable, .failed), (overloaded, .failed), (draining, .unreachable),
      (unreachable, .unreachable), (connectionLost, .lost),
      (RPCError.notLeader(term: 1).answered, .good),
      (RPCError(.notFound, "gone").answered, .good),
      (RPCError(.fileTooLarge, "").answered, .good),
      (RPCError(.resourceExhausted, "full").asUnsent, .none),
      (RPCError(.cancelled, "the caller cancelled"), .none),
      (RPCError(.deadlineExceeded, "late"), .failed),
      (RPCError(.internalError, "bug").answered, .failed),
      (RPCError(.unauthenticated, "expired").asUnsent, .unreachable),
    ]
    for (error, verdict) in cases { #expect(ClientCore.verdict(error) == verdict, "\(error)") }
  }
}

@Suite(.calls, .stopsServers) struct BalancingTests {
  @Test func callsAvoidABusyServer() async throws {
    let holds = Locked(false)
    let held = Locked<Int?>(nil)
    let release = Gate()
    let cluster = try Cluster(2) { index, _ in
      let isHeld =
        holds.withLock { $0 }
        && held.withLock { held in
          defer { held = held ?? index }
          return held == nil
        }
      if isHeld { await release.wait() }
      return reply(index)
    }
    let client = try cluster.client()
    try await client.warmUp(servers: 2)
    holds.withLock { $0 = true }
    async let slow = client.ask()
    await eventually { held.withLock { $0 } != nil }
    let busy = try #require(held.withLock { $0 })
    for _ in 0..<50 { #expect(try await client.ask() == 1 - busy) }
    await release.open()
    #expect(try await slow == busy)
  }

  @Test func aStoppedServerIsAvoidedUntilItReturns() async throws {
    let cluster = try Cluster(3) { index, _ in reply(index) }
    var configuration = ServiceClient.Configuration()
    configuration.health.ejection = Backoff(first: .milliseconds(5), longest: .milliseconds(5))
    let client = try cluster.client(configuration)
    try await client.warmUp(servers: 3)
    let port = cluster.harnesses[1].server.port
    await cluster.harnesses[1].stop()
    // No call fails, not even those that are not idempotent.
    for _ in 0..<100 { #expect(try await client.ask(nonIdempotentMethod) != 1) }
    let again = try Harness(
      authority: cluster.authority, port: port,
      credentials: cluster.authority.credentials(.slave, "scs-2")
    ) { router in
      router.unary(idempotentMethod) { _, _ in reply(1) }
    }
    try await client.warmUp(servers: 3)
    client.close()
    await again.stop()
  }

  @Test func aClientWorksWithOneAddress() async throws {
    let calls = Locked(0)
    let cluster = try Cluster(1) { index, _ in
      calls.withLock { $0 += 1 }
      return reply(index + 5)
    }
    let client = try cluster.client()
    for _ in 0..<20 { #expect(try await client.ask() == 5) }
    #expect(calls.withLock { $0 } == 20)
    client.close()
    let error = await failure { try await client.ask() }
    #expect(error?.code == .cancelled)
  }

  @Test func aServerWithAnotherNodeNameIsNotUsed() async throws {
    let cluster = try Cluster(2) { index, _ in reply(index) }
    let client = ServiceClient(
      [
        ServiceClient.Endpoint(cluster.address(0), node: "scs-2"),
        ServiceClient.Endpoint(cluster.address(1), node: "scs-2"),
      ],
      tls: try .client(cluster.authority.credentials(.master, "node-1")),
      expecting: PeerExpectation(cluster: "test", role: .slave),
      group: cluster.harnesses[0].group, logger: cluster.harnesses[0].logger)
    for _ in 0..<20 { #expect(try await client.ask(nonIdempotentMethod) == 1) }
  }

  @Test func aServerOfAnotherSiteIsNotUsed() async throws {
    let cluster = try Cluster(1) { index, _ in reply(index) }
    let client = ServiceClient(
      [ServiceClient.Endpoint(cluster.address(0))],
      tls: try .client(cluster.authority.credentials(.master, "node-1")),
      expecting: PeerExpectation(cluster: "test", role: .slave, site: "elsewhere"),
      group: cluster.harnesses[0].group, logger: cluster.harnesses[0].logger)
    let error = await failure { try await client.ask() }
    #expect(error?.message.contains("elsewhere") == true, "\(String(describing: error))")
  }
}
