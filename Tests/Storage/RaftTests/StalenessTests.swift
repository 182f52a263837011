import TestScheduling
import Testing

@testable import Raft

/// The age of a follower's state. A follower must never underestimate it.
@Suite(.computes) struct StalenessTests {
  @Test func anAnswerDatesTheLeadersNextHeartbeat() {
    var node = SingleNode("b")
    #expect(node.raft.staleness(at: 0) == nil)
    node.append(term: 1, [1], commit: 1)
    node.heartbeat(term: 1, commit: 1, matched: 1, round: 1)
    #expect(node.raft.staleness(at: 1000) == nil)
    node.now = 1040
    node.heartbeat(term: 1, commit: 1, matched: 1, round: 2, answered: 1)
    let known = node.raft.staleness(at: 1050)
    #expect(known?.ticks == 50)
    #expect(known?.index == 1)
  }

  /// The leader repeats the stamp of the answer from 1000, not of the answer to the duplicate or
  /// late heartbeat at 1100.
  @Test(arguments: [1, 2] as [UInt64])
  func duplicateAndLateHeartbeatsDoNotReduceTheAge(_ first: UInt64) {
    var node = SingleNode("b")
    node.append(term: 1, [1], commit: 1)
    node.heartbeat(term: 1, commit: 1, matched: 1, round: first)
    node.now = 1100
    node.heartbeat(term: 1, commit: 1, matched: 1, round: 1)
    node.heartbeat(term: 1, commit: 1, matched: 1, round: first + 1, answered: 1)
    #expect(node.raft.staleness(at: 1100)?.ticks == 100)
  }

  /// The other three of five may have elected another leader.
  @Test func aLeaderAndOneFollowerMustBeAQuorum() {
    let voters = ["a", "b", "c", "d", "e"].map { Voter(id: NodeID($0), role: .data) }
    var node = SingleNode("b", voters: voters)
    node.append(term: 1, [1], commit: 1)
    node.heartbeat(term: 1, commit: 1, matched: 1, round: 1)
    node.heartbeat(term: 1, commit: 1, matched: 1, round: 2, answered: 1)
    #expect(node.raft.staleness(at: 1000) == nil)
  }
}
