import Messages
import RPC
import TestScheduling
import Testing

@testable import ClusterClient

@Suite(.calls) struct LeaderTests {
  /// The number of attempts, and the error of the last one.
  private func outlast(_ errors: [RPCError], for retryWindow: Duration) async -> (Int, RPCError?) {
    var attempts = 0
    do {
      try await Leader.outlastElections(for: retryWindow) {
        attempts += 1
        if attempts <= errors.count { throw errors[attempts - 1] }
      }
      return (attempts, nil)
    } catch { return (attempts, error as? RPCError) }
  }

  @Test func commandsOutlastSeveralElections() async {
    let changing = RPCError(.leadershipChanges, "leadership is changing")
    let errors: [RPCError] = [.notLeader(), changing, .notLeader(node: "mcs-2")]
    #expect(await outlast(errors, for: .seconds(600)) == (4, nil))
  }

  @Test func noAttemptBeginsAfterTheDeadline() async {
    #expect(await outlast([.notLeader()], for: .zero) == (1, .notLeader()))
  }

  @Test func aCommandThatMayHaveTakenEffectIsNotRepeated() async {
    let unknown = RPCError(.outcomeUnknown, "leadership was lost")
    #expect(await outlast([unknown], for: .seconds(600)) == (1, unknown))
  }
}
