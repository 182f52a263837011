import Base
import TestScheduling
import Testing

@testable import RPC

@Suite(.calls) struct RetryLoopTests {
  private func context(seconds: UInt64) -> CallContext {
    CallContext(
      method: "m", caller: nil,
      deadlineNanoseconds: SystemClock().monotonicNanoseconds() + seconds * 1_000_000_000,
      metadata: [])
  }

  private let shortBackoff = Backoff(first: .milliseconds(1), longest: .milliseconds(1))

  private func attempts(
    _ backoff: Backoff, atMost limit: Int = .max, seconds: UInt64, failingWith errors: [RPCError]
  ) async -> (count: Int, error: RPCError?) {
    let count = Locked(0)
    do {
      try await context(seconds: seconds).retrying(attempts: limit, backoff: backoff) {
        let index = count.withLock { count in
          count += 1
          return count - 1
        }
        if index < errors.count { throw errors[index] }
      }
      return (count.withLock { $0 }, nil)
    } catch {
      return (count.withLock { $0 }, error as? RPCError)
    }
  }

  @Test func onlyTransientErrorsAreRepeated() async {
    let away = RPCError(.unavailable, "away")
    let passing = [
      away, RPCError(.aborted, "conflict"),
      RPCError(.overloaded, "busy"),
    ]
    #expect(await attempts(shortBackoff, seconds: 3600, failingWith: passing) == (4, nil))
    for error in [
      RPCError(.invalidArgument, "no"), RPCError(.resourceExhausted, "no"),
      RPCError(.deadlineExceeded, "no"), RPCError(.dataLoss, "no"), RPCError(.cancelled, "no"),
    ] {
      #expect(await attempts(shortBackoff, seconds: 3600, failingWith: [error]) == (1, error))
    }
  }

  /// For instance if there are too few slaves, waiting for ten minutes does not help.
  @Test func errorsThatNeedAnOperatorAreRepeatedOnlyBriefly() async {
    let few = RPCError(.slavesAway, "two slaves")
    let (count, error) = await attempts(
      .ofCalls, seconds: 3600, failingWith: Array(repeating: few, count: 1000))
    #expect(error == few && count > 1)
    let halted = RPCError(.unavailable, "stopped", reason: .halted)
    #expect(await attempts(shortBackoff, seconds: 3600, failingWith: [halted]) == (1, halted))
  }

  @Test func anElectionDoesNotLengthenLaterPauses() async {
    let steep = Backoff(first: .milliseconds(1), longest: .seconds(9000), factor: 1e7)
    let errors = [RPCError.notLeader(term: 1), RPCError(.overloaded, "busy")]
    #expect(await attempts(steep, seconds: 3600, failingWith: errors) == (3, nil))
  }

  @Test func attemptsAndDeadlineLimitTheRetries() async {
    let away = RPCError(.unavailable, "away")
    let always = Array(repeating: away, count: 1000)
    #expect(
      await attempts(shortBackoff, atMost: 3, seconds: 3600, failingWith: always) == (3, away))
    let slow = Backoff(first: .seconds(60), longest: .seconds(60))
    #expect(await attempts(slow, seconds: 1, failingWith: always) == (1, away))
  }
}
