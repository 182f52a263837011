import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

@Suite(.calls) struct LeaderPlanTests {
  private func denial(_ term: UInt64, _ node: String = "") -> RPCError {
    RPCError.notLeader(node: node, term: term).answered
  }

  private func script(
    idempotency: Idempotency = .unknown, timeoutMilliseconds: UInt64 = 60_000
  ) -> PlanScript {
    PlanScript(
      idempotency: idempotency, timeoutMilliseconds: timeoutMilliseconds, followsLeader: true)
  }

  @Test func callsFollowTheLeaderAndLaterOnesStartThere() {
    var script = script()
    let leader = (script.begun[0].endpoint + 1) % 3
    script.fail(denial(4, "b"), hinted: leader)
    #expect(script.begun.count == 2 && script.begun[1].endpoint == leader)
    script.succeed()
    for _ in 0..<20 {
      script.next(idempotency: .unknown)
      #expect(script.begun[0].endpoint == leader)
      script.succeed()
    }
    #expect(script.core.budget.tokens == script.core.policy.budgetTokens)
  }

  @Test func theNotLeaderErrorOfANestedCallIsNotFollowed() {
    // It has the detail but not the flag, so this server has begun the call.
    var passedOn = RPCError.notLeader(node: "b", term: 4)
    passedOn.standing = .answer
    var script = script()
    script.fail(passedOn, hinted: (script.begun[0].endpoint + 1) % 3)
    #expect(script.begun.count == 1 && script.endings == [.failure(passedOn)])
    #expect(script.core.leadership == Leadership())
  }

  @Test func withoutALeaderTheCallWaitsAndTriesAnotherServer() {
    var script = script()
    var waits: [Double] = []
    for _ in 0..<8 {
      script.fail(denial(1))
      waits.append(script.waitMilliseconds ?? 0)
      script.elapse()
    }
    #expect(waits[0] >= 40 && waits[0] <= 60 && waits[5] >= 1280)
    for (left, right) in zip(script.begun, script.begun.dropFirst()) {
      #expect(left.endpoint != right.endpoint)
    }
    script.fail(denial(1))
    #expect(script.endings == [.failure(denial(1))])
  }

  @Test func redirectsBetweenTwoServersAreBounded() {
    var script = script()
    var steps = 0
    while script.endings.isEmpty, steps < 1000 {
      steps += 1
      if script.running == nil { script.elapse() }
      if let attempt = script.running {
        script.fail(denial(5, "x"), hinted: attempt.endpoint == 0 ? 1 : 0)
      }
    }
    let policy = script.core.policy
    #expect(script.begun.count <= (1 + policy.maximumLeaderWaits) * (1 + policy.maximumRedirects))
    #expect(script.endings.count == 1)
  }

  @Test func waitingForALeaderEndsBeforeTheDeadline() {
    var script = script(timeoutMilliseconds: 300)
    let start = script.now
    while script.endings.isEmpty {
      script.fail(denial(1))
      if script.waitsUntil != nil { script.elapse() }
    }
    #expect(script.now - start < 300 * PlanScript.millisecond)
    #expect(script.error == denial(1))
  }

  @Test func aLeaderThatIsNotReadyIsAwaitedLikeAnElection() throws {
    var script = script()
    let leader = (try #require(script.running).endpoint + 1) % 3
    script.fail(denial(1), hinted: leader)
    let notReady = RPCError(.leadershipChanges, "leadership is changing").asRefusal.answered
    for _ in 0..<FailoverPolicy().maximumLeaderWaits {
      script.fail(notReady)
      script.elapse()
      #expect(script.running?.endpoint == leader)
    }
    #expect(script.core.leadership.endpoint == leader && script.endings.isEmpty)
    script.fail(notReady)
    #expect(script.error == notReady)
  }

  @Test func theHigherTermWins() {
    var leadership = Leadership()
    #expect(leadership.denied(by: 0, hinted: 1, term: 5) == 1)
    // Answers with a lower term have no effect.
    #expect(leadership.denied(by: 2, hinted: 2, term: 4) == 1)
    #expect(leadership.denied(by: 2, hinted: 0, term: 4) == 1)
    #expect(leadership.denied(by: 2, hinted: nil, term: 5) == 1)
    // A higher term without a leader has one.
    #expect(leadership.denied(by: 2, hinted: nil, term: 6) == nil)
    #expect(leadership.denied(by: 2, hinted: 0, term: 6) == 0)
    leadership.unreachable(1)
    #expect(leadership.endpoint == 0)
    leadership.unreachable(0)
    #expect(leadership.endpoint == nil)
    // A server cannot name itself.
    #expect(leadership.denied(by: 2, hinted: 2, term: 7) == nil)
  }

  @Test func aRestoredClusterIsFollowedAlthoughItsTermIsLower() {
    var leadership = Leadership()
    #expect(leadership.denied(by: 0, hinted: 1, term: 50) == 1)
    leadership.unreachable(1)
    #expect(leadership.denied(by: 0, hinted: 1, term: 3) == 1)
  }

  @Test func aForgedTermIsForgotten() {
    var leadership = Leadership()
    #expect(leadership.denied(by: 0, hinted: 1, term: .max) == 1)
    // Server 1 does not know this term. After its answer true terms count again.
    #expect(leadership.denied(by: 1, hinted: 2, term: 9) == 2)
    #expect(leadership.denied(by: 0, hinted: 1, term: 10) == 1)
  }

  @Test func anUnreachableLeaderIsForgotten() {
    var script = script()
    let leader = (script.begun[0].endpoint + 1) % 3
    script.fail(denial(4, "b"), hinted: leader)
    script.fail(unreachable)
    #expect(script.begun.count == 3 && script.begun[2].endpoint != leader)
    #expect(script.core.leadership.endpoint == nil)
  }

  @Test func aClientThatDoesNotFollowLeadersTriesAnotherAddress() {
    var script = PlanScript(idempotency: .unknown)
    script.fail(denial(4, "b"), hinted: nil)
    #expect(script.begun.count == 2 && script.waitsUntil == nil)
    #expect(script.core.leadership == Leadership())
  }
}

@Suite(.calls, .stopsServers) struct LeaderTests {
  private let leader = Locked<Int?>(nil)
  /// The servers that were called, in order.
  private let asked = Locked<[Int]>([])

  /// Servers of which one leads. The others answer with the error that `named` creates from its
  /// index.
  private func cluster(
    leader first: Int?,
    named: @escaping @Sendable (Int) -> RPCError = {
      .notLeader(node: "scs-\($0 + 1)", address: "far.away:1", term: 3)
    }
  ) throws -> Cluster {
    leader.withLock { $0 = first }
    return try Cluster(3) { [leader, asked] index, _ in
      asked.withLock { $0.append(index) }
      let leader = leader.withLock { $0 }
      if leader == index { return reply(index) }
      throw leader.map(named) ?? .notLeader(term: 3)
    }
  }

  private var following: ServiceClient.Configuration {
    var configuration = ServiceClient.Configuration()
    configuration.followsLeader = true
    configuration.retries.backoff = Backoff(first: .milliseconds(5), longest: .seconds(2))
    return configuration
  }

  /// Calls leaders at any address that a server names.
  private var trusting: ServiceClient.Configuration {
    var configuration = following
    configuration.findLeader = { named in
      Address(named.address).map { ServiceClient.Endpoint($0, node: named.node) }
    }
    return configuration
  }

  @Test func callsGoToTheCurrentLeader() async throws {
    let cluster = try cluster(leader: 2)
    let client = try cluster.client(following)
    #expect(try await client.ask(nonIdempotentMethod) == 2)
    #expect(asked.withLock { $0.count } <= 2)
    asked.withLock { $0 = [] }
    for _ in 0..<20 { #expect(try await client.ask(nonIdempotentMethod) == 2) }
    #expect(asked.withLock { $0 } == Array(repeating: 2, count: 20))
    leader.withLock { $0 = 0 }
    for _ in 0..<20 { #expect(try await client.ask(nonIdempotentMethod) == 0) }
    #expect(asked.withLock { $0.count } == 41)
  }

  @Test func aCallWaitsForAnElection() async throws {
    let cluster = try cluster(leader: nil)
    // The call must last until this test has named a leader.
    var patient = following
    patient.retries.maximumLeaderWaits = 1000
    let client = try cluster.client(patient)
    async let answer = client.ask(nonIdempotentMethod)
    // The second attempt comes after a delay.
    await eventually { asked.withLock { $0.count } > 1 }
    leader.withLock { $0 = 1 }
    #expect(try await answer == 1)
  }

  @Test func aStoppedLeaderIsReplaced() async throws {
    let cluster = try cluster(leader: 0)
    let client = try cluster.client(following)
    #expect(try await client.ask(nonIdempotentMethod) == 0)
    await cluster.harnesses[0].stop()
    // A call that is sent on the old connection must not be repeated. Let another one find its end.
    _ = try? await client.channel(0).unary(
      HealthMethods.check, HealthCheckRequest(), CallOptions(timeout: .seconds(30)))
    leader.withLock { $0 = 1 }
    #expect(try await client.ask(nonIdempotentMethod) == 1)
  }

  /// Otherwise a server could send its clients to any address.
  @Test func anUnknownLeaderAddressIsUsedOnlyIfAllowed() async throws {
    let address = Locked("")
    let cluster = try cluster(leader: 2) { index in
      .notLeader(node: "scs-\(index + 1)", address: address.withLock { $0 }, term: 3)
    }
    address.withLock { $0 = "\(cluster.address(2))" }
    // This client knows only the first two servers.
    let strict = try cluster.client(following, servers: [0, 1])
    let error = await failure {
      try await strict.ask(nonIdempotentMethod, CallOptions(timeout: .milliseconds(500)))
    }
    // The deadline may also pass during an attempt.
    #expect(error?.code == .unavailable || error?.code == .deadlineExceeded)
    #expect(!asked.withLock { $0.contains(2) })
    let client = try cluster.client(trusting, servers: [0, 1])
    #expect(try await client.ask(nonIdempotentMethod) == 2)
    // The server at this address must have the announced node name.
    address.withLock { $0 = "\(cluster.address(1))" }
    let misled = try cluster.client(trusting, servers: [0])
    let refused = await failure {
      try await misled.ask(nonIdempotentMethod, CallOptions(timeout: .milliseconds(500)))
    }
    #expect(refused != nil)
  }

  @Test func aServerCannotAddAddressesWithoutLimit() async throws {
    let port = Locked<UInt16>(1)
    let cluster = try Cluster(1) { _, _ in
      let next = port.withLock { port in
        port += 1
        return port
      }
      throw RPCError.notLeader(node: "n\(next)", address: "127.0.0.1:\(next)", term: UInt64(next))
    }
    let client = try cluster.client(trusting)
    // Five more calls add nothing.
    var callsAfterwards = 0
    while callsAfterwards < 5, !Task.isCancelled {
      if client.endpointCount >= 17 { callsAfterwards += 1 }
      _ = await failure {
        try await client.ask(nonIdempotentMethod, CallOptions(timeout: .milliseconds(200)))
      }
    }
    #expect(client.endpointCount == 17)
  }
}
