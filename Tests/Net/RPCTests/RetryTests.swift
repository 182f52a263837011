import Base
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// Retries over real connections. RetryPlanTests checks the rules without connections.
@Suite(.calls, .stopsServers) struct RetryTests {
  /// Each layer repeats only its own calls. When two layers repeated the same call, it took ten
  /// minutes.
  @Test func theCommandLineRepeatsOnlyWhatNoDaemonAnswered() {
    for (code, reason) in [
      (StatusCode.unavailable, Reason.slavesFailed), (.resourceExhausted, .overloaded),
      (.resourceExhausted, .queueFull),
    ] {
      var error = RPCError(code, "busy", reason: reason)
      #expect(RetryRules.isWorthRepeatingForPeople(error))
      error.standing = .answer
      #expect(!RetryRules.isWorthRepeatingForPeople(error), "\(reason)")
      error.standing = .refused
      #expect(RetryRules.isWorthRepeatingForPeople(error))
    }
  }

  @Test func aRetryGetsTheRemainingTime() async throws {
    let seen = Locked<[Duration]>([])
    let cluster = try Cluster(1) { _, context in
      let attempts = seen.withLock { seen in
        seen.append(context.remaining)
        return seen.count
      }
      guard attempts > 1 else { throw RPCError(.unavailable, "once") }
      return reply(7)
    }
    var configuration = ServiceClient.Configuration()
    configuration.retries.backoff = Backoff(first: .milliseconds(300), longest: .seconds(2))
    let client = try cluster.client(configuration)
    let timeout = Duration.seconds(50)
    #expect(try await client.ask(idempotentMethod, CallOptions(timeout: timeout)) == 7)
    let remaining = seen.withLock { $0 }
    try #require(remaining.count == 2)
    // The delay was at least 240 milliseconds.
    #expect(remaining[1] <= timeout - .milliseconds(240))
  }

  @Test func aCallThatIsNotIdempotentIsNotRepeated() async throws {
    let calls = Locked(0)
    let cluster = try Cluster(2) { _, _ in
      calls.withLock { $0 += 1 }
      throw RPCError(.unavailable, "unknown outcome")
    }
    let client = try cluster.client()
    let error = await failure { try await client.ask(nonIdempotentMethod) }
    #expect(error?.code == .unavailable)
    #expect(calls.withLock { $0 } == 1)
  }

  @Test func aRefusedCallMovesToAnotherServer() async throws {
    let calls = Locked<[Int]>([])
    let cluster = try Cluster(2) { index, _ in
      let isFirst = calls.withLock { calls in
        calls.append(index)
        return calls.count == 1
      }
      if isFirst { throw RPCError(.draining, "leaving").asRefusal }
      return reply(index)
    }
    // A delay would exceed the deadline, so the second attempt must have moved to the other server.
    let client = try cluster.client(endlessDelays)
    let answer = try await client.ask(nonIdempotentMethod)
    let asked = calls.withLock { $0 }
    #expect(asked.count == 2 && asked[0] != asked[1] && asked[1] == answer)
  }

  private var endlessDelays: ServiceClient.Configuration {
    var configuration = ServiceClient.Configuration()
    configuration.retries.backoff = Backoff(first: .seconds(1000), longest: .seconds(1000))
    return configuration
  }

  @Test func cancellingTheTaskEndsAttemptsAndDelays() async throws {
    let started = Gate()
    let ended = Gate()
    let fails = Locked(false)
    let failed = Locked(0)
    let cluster = try Cluster(1) { _, _ in
      await started.open()
      if fails.withLock({ $0 }) {
        failed.withLock { $0 += 1 }
        throw RPCError(.unavailable, "later")
      }
      try await hang(ended)
      return reply(0)
    }
    let client = try cluster.client(endlessDelays)
    let options = CallOptions(timeout: .seconds(3000))
    let inAttempt = Task { try await client.ask(idempotentMethod, options) }
    await started.wait()
    inAttempt.cancel()
    await #expect(throws: RPCError(.cancelled, "the caller cancelled")) {
      try await inAttempt.value
    }
    await ended.wait()

    fails.withLock { $0 = true }
    let inWait = Task { try await client.ask(idempotentMethod, options) }
    await eventually { failed.withLock { $0 } == 1 && client.callsInFlight == 0 }
    inWait.cancel()
    await #expect(throws: RPCError(.cancelled, "the caller cancelled")) { try await inWait.value }
  }

  /// All servers fail. 16 concurrent callers make 480 calls.
  @Test func theBudgetLimitsRetriesOfConcurrentCalls() async throws {
    let arrived = Locked(0)
    let cluster = try Cluster(3) { _, _ in
      arrived.withLock { $0 += 1 }
      throw RPCError(.unavailable, "trouble")
    }
    var configuration = ServiceClient.Configuration()
    configuration.retries.backoff = Backoff(first: .milliseconds(1), longest: .seconds(2))
    let client = try cluster.client(configuration)
    let calls = 480
    let failed = await withTaskGroup(of: Int.self) { group in
      for _ in 0..<16 {
        group.addTask {
          var failed = 0
          for _ in 0..<calls / 16 {
            let error = await failure { try await client.ask() }
            if error?.code == .unavailable { failed += 1 }
          }
          return failed
        }
      }
      return await group.reduce(0, +)
    }
    #expect(failed == calls / 16 * 16)
    let allowance = Double(failed) * 1.1 + configuration.retries.budgetTokens
    let attempts = arrived.withLock { $0 }
    #expect(attempts > failed && Double(attempts) <= allowance)
  }

  @Test func aStreamOpensAtAReachableServer() async throws {
    let authority = try TestAuthority()
    let harnesses = try (0..<2).map { _ in
      try Harness(authority: authority, routes: CallTests.echoRoutes)
    }
    let client = ServiceClient(
      harnesses.map {
        ServiceClient.Endpoint(Address(host: "127.0.0.1", port: $0.server.port))
      },
      tls: try .client(authority.credentials(.master, "node-1")),
      expecting: PeerExpectation(cluster: "test", role: .slave), group: harnesses[0].group,
      logger: harnesses[0].logger, entropy: SeededEntropy(seed: 3))
    await harnesses[0].stop()
    for round in 0..<10 {
      let call = try await client.open(ImageUserMethods.queryImages, .patient)
      try await call.send(QueryImagesHeader(fileBytes: UInt64(round)))
      try await call.finishSending()
      #expect(try await call.receiveMessage()?.result?.fileBytes == UInt64(round))
      #expect(try await call.receiveMessage() == nil)
    }
    #expect(client.callsInFlight == 0)
    // A stream that is dropped is no longer counted.
    do {
      let call = try await client.open(ImageUserMethods.queryImages, .patient)
      try await call.send(QueryImagesHeader())
      #expect(client.callsInFlight == 1)
    }
    await eventually { client.callsInFlight == 0 }
    client.close()
    await harnesses[1].stop()
  }
}
