import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// Which calls are repeated and when, without sockets or clocks.
@Suite(.calls) struct RetryPlanTests {
  @Test func onlySafeCallsAreRepeated() {
    let notFound = RPCError(.notFound, "gone").answered
    let full = RPCError(.fileTooLarge, "too large").answered
    let aborted = RPCError(.aborted, "conflict").answered
    let late = RPCError(.deadlineExceeded, "late").answered
    let refused = RPCError(.unauthenticated, "bad certificate").asUnsent
    // Each error, whether an idempotent call is repeated after it, and whether any other call is.
    let cases: [(RPCError, Bool, Bool)] = [
      (unavailable, true, false), (aborted, true, false), (overloaded, true, false),
      (connectionLost, true, false), (draining, true, true), (unreachable, true, true),
      (overloaded.retry(afterMilliseconds: 5), true, false),
      (RPCError(.resourceExhausted, "full").asUnsent, true, true),
      (notFound, false, false), (full, false, false), (late, false, false),
      (refused, false, false),
    ]
    for (error, asQuestion, asOnce) in cases {
      for (idempotency, expected) in [
        (Idempotency.noSideEffects, asQuestion), (.idempotent, asQuestion), (.unknown, asOnce),
      ] {
        var script = PlanScript(endpoints: 1, idempotency: idempotency)
        script.fail(error)
        #expect((script.waitsUntil != nil) == expected, "\(error) \(idempotency)")
        #expect(script.endings == (expected ? [] : [.failure(error)]), "\(error) \(idempotency)")
      }
    }
  }

  @Test func attemptsAreBounded() {
    var script = PlanScript(endpoints: 1)
    for _ in 0..<3 {
      script.fail(unavailable)
      script.elapse()
    }
    script.fail(unavailable)
    #expect(script.begun.count == 4)
    #expect(script.endings == [.failure(unavailable)])
  }

  @Test func delaysGrowWithJitter() throws {
    var script = PlanScript(endpoints: 1)
    var waits: [Double] = []
    for _ in 0..<3 {
      script.fail(unavailable)
      waits.append(try #require(script.waitMilliseconds))
      script.elapse()
    }
    for (wait, middle) in zip(waits, [50.0, 100, 200]) {
      #expect(wait >= 0.8 * middle && wait <= 1.2 * middle)
    }
    // Two clients choose different delays.
    #expect(Backoff.ofCalls.delay(afterFailures: 1) != Backoff.ofCalls.delay(afterFailures: 1))
    #expect(Backoff.ofCalls.delay(afterFailures: .max, jitter: 0.5) == .seconds(2))
  }

  @Test func attemptsAndDelaysStayWithinTheDeadline() throws {
    var script = PlanScript(endpoints: 1, timeoutMilliseconds: 100)
    #expect(script.begun[0].timeoutNanoseconds == 100 * PlanScript.millisecond)
    script.now += 20 * PlanScript.millisecond
    script.fail(unavailable)
    let wait = try #require(script.waitMilliseconds)
    script.elapse()
    #expect(
      script.begun[1].timeoutNanoseconds
        == 80 * PlanScript.millisecond - UInt64(wait * 1_000_000))
    // The next delay would be at least 80 milliseconds. The error tells more than a timeout.
    script.fail(overloaded)
    #expect(script.waitsUntil == nil)
    #expect(script.endings == [.failure(overloaded)])
  }

  @Test func aTimeoutAlsoReportsThePreviousError() throws {
    var script = PlanScript(endpoints: 1)
    script.fail(unavailable)
    script.elapse()
    script.fail(RPCError(.deadlineExceeded, "the deadline passed"))
    let error = try #require(script.error)
    #expect(error.code == .deadlineExceeded)
    #expect(error.message.contains("UNAVAILABLE: trouble"))
  }

  @Test func noAttemptBeginsAfterTheDeadline() {
    let script = PlanScript(timeoutMilliseconds: 0)
    #expect(script.begun.isEmpty)
    #expect(script.error?.code == .deadlineExceeded)
  }

  @Test func theServersRetryDelayIsRespected() throws {
    var script = PlanScript(endpoints: 1)
    script.fail(overloaded.retry(afterMilliseconds: 700))
    let wait = try #require(script.waitMilliseconds)
    #expect(wait >= 700 && wait <= 840)
    // The server cannot shorten the client's own delay.
    script.elapse()
    script.fail(overloaded.retry(afterMilliseconds: 0))
    #expect(try #require(script.waitMilliseconds) >= 80)
    // If the delay exceeds the deadline, the call fails at once.
    script.elapse()
    script.fail(overloaded.retry(afterMilliseconds: .max))
    #expect(script.endings.count == 1)
  }

  @Test func movingToAnotherAddressNeedsNoDelay() {
    // No server has begun the call, so it moves to the other two at once even if it is not
    // idempotent.
    var script = PlanScript(endpoints: 3, idempotency: .unknown)
    script.fail(unreachable)
    script.fail(draining)
    #expect(script.waitsUntil == nil)
    #expect(script.begun.count == 3 && Set(script.begun.map(\.endpoint)) == [0, 1, 2])
    script.succeed()
    #expect(script.endings == [.success(script.begun[2])])
    #expect(script.core.budget.tokens == script.core.policy.budgetTokens)
  }

  @Test func anInvalidCertificateAtOneAddressDoesNotBlockTheOther() {
    var script = PlanScript(endpoints: 2, ready: false, idempotency: .unknown)
    script.fail(RPCError(.unauthenticated, "expired").asUnsent)
    #expect(script.begun.count == 2)
    #expect(script.begun[0].endpoint != script.begun[1].endpoint)
  }

  @Test func waitingForReadyLastsUntilTheDeadline() {
    var script = PlanScript(endpoints: 2, timeoutMilliseconds: 30_000, waitsForReady: true)
    var rounds = 0
    while script.endings.isEmpty, rounds < 1000 {
      script.fail(unreachable)
      if script.waitsUntil != nil { script.elapse() }
      rounds += 1
    }
    #expect(rounds > 15 && rounds < 60)
    #expect(script.error == unreachable)
    #expect(script.core.budget.tokens == script.core.policy.budgetTokens)
  }

  @Test func theBudgetLimitsRetriesWhenManyCallsFail() {
    for successRate in [0, 10, 50] {
      let entropy = SeededEntropy.announced()
      var script = PlanScript(seed: entropy.next())
      var successes = 0
      var retries = 0
      var refused = 0
      for call in 0..<600 {
        if call > 0 { script.next() }
        while script.endings.isEmpty {
          if entropy.uniform(below: 100) < successRate {
            successes += 1
            script.succeed()
          } else {
            script.fail(unavailable)
            if script.waitsUntil != nil { script.elapse() }
          }
        }
        retries += script.begun.count - 1
        let mayRepeat = script.begun.count < script.core.policy.maximumAttempts
        if mayRepeat, script.error != nil { refused += 1 }
      }
      let allowance = 0.1 * Double(successes) + script.core.policy.budgetTokens / 2
      #expect(Double(retries) <= allowance)
      #expect(retries > 0 && refused > 0)
    }
  }

  /// There are few more attempts to connect than calls.
  @Test func fewRetriesAreMadeIfAllServersAreDown() {
    var script = PlanScript(endpoints: 3, ready: false)
    let calls = 150
    var attempts = 0
    for call in 0..<calls {
      if call > 0 { script.next() }
      while script.endings.isEmpty {
        script.fail(unreachable)
        if script.waitsUntil != nil { script.elapse() }
      }
      attempts += script.begun.count
      #expect(script.error == unreachable)
    }
    #expect(attempts >= calls)
    #expect(Double(attempts) <= Double(calls) * 1.1 + script.core.policy.budgetTokens / 2 + 3)
  }

  /// Random events in random order. No address may count a call that has ended.
  @Test func everyCallEndsOnce() {
    let entropy = SeededEntropy.announced()
    let errors = [
      unavailable, overloaded, draining, unreachable, connectionLost,
      overloaded.retry(afterMilliseconds: 40),
      RPCError(.notFound, "gone").answered, RPCError.notLeader(node: "b", term: 3).answered,
      RPCError.notLeader().answered, RPCError(.internalError, "bug").answered,
      RPCError(.deadlineExceeded, "late"), RPCError(.cancelled, "the caller cancelled"),
    ]
    for _ in 0..<600 {
      var script = PlanScript(
        endpoints: 1 + Int(entropy.uniform(below: 4)), ready: entropy.uniform(below: 2) == 0,
        idempotency: [.unknown, .idempotent, .noSideEffects][Int(entropy.uniform(below: 3))],
        timeoutMilliseconds: entropy.uniform(below: 5000), waitsForReady: false,
        followsLeader: entropy.uniform(below: 2) == 0, seed: entropy.next())
      var steps = 0
      while script.endings.isEmpty, steps <= 500 {
        steps += 1
        script.now += entropy.uniform(below: 30) * PlanScript.millisecond
        let choice = entropy.uniform(below: 10)
        if script.running == nil {
          if choice == 0 { script.cancel() } else { script.elapse() }
        } else if choice == 0 {
          script.succeed()
        } else {
          let error = errors[Int(entropy.uniform(below: UInt64(errors.count)))]
          let hinted = Int(entropy.uniform(below: UInt64(script.core.balancer.count)))
          script.fail(error, hinted: hinted)
        }
      }
      #expect(steps <= 500 && script.endings.count == 1)
      #expect(script.running == nil && script.waitsUntil == nil)
      #expect(script.core.balancer.endpoints.allSatisfy { $0.callsInFlight == 0 })
    }
  }
}
