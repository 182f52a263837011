import TestScheduling
import Testing

@testable import Raft

@Suite(.computes) struct MembershipChangeTests {
  private static let pair = [Voter(id: "a", role: .data), Voter(id: "w", role: .witness)]

  @Test(arguments: [
    MembershipChange(), .init(old: "x"), .init(old: "a"), .init(new: pair[0]),
    .init(new: Voter(id: "v", role: .witness)), .init(new: Voter(id: "gone", role: .data)),
    .init(old: "w", new: Voter(id: "b", role: .data)),
  ])
  func impossibleChangesAreRefused(_ change: MembershipChange) {
    #expect(Membership(Self.pair, removed: ["gone"]).joint(change) == nil)
  }

  @Test func theHealthyVoterBesideASilentOneIsNotRemoved() throws {
    var script = Script()
    for line in ["new a b w(witness)", "elect a", "crash b", "run 1000"] {
      try script.perform(line)
    }
    for (id, old) in [(1, "w"), (2, "b")] as [(UInt64, NodeID)] {
      script.cluster.submit(.change(id: id, .init(old: old)), to: "a")
    }
    try script.perform("run 1000")
    #expect(script.cluster.raft("a").membership == Membership(Self.pair, removed: ["b"]))
  }

  @Test func aNewLeaderCountsOnlyVotersThatHaveAnswered() {
    var node = SingleNode("a", terms: [1])
    node.lead()
    node.receive(.appended(.matched(2)), from: "w", term: 2)
    node.step(.change(id: 1, .init(old: "w")))
    #expect(node.actions == [.refused(id: 1, .changeLosesQuorum)])
  }

  /// The other voter has only the joint entry. It needs this node's vote, and cannot get it with a
  /// shorter log.
  @Test(arguments: [false, true]) func aNodeCampaignsUntilItsRemovalCommits(isCommitted: Bool) {
    let before = Membership([Voter(id: "a", role: .data), Voter(id: "b", role: .data)])
    let joint = before.joint(.init(old: "b"))!
    var node = Raft(
      id: "b", configuration: RaftConfiguration(), hardState: HardState(term: 1),
      base: LogBase(membership: before),
      entries: [joint, joint.afterChange].map { Entry(term: 1, payload: .membership($0)) },
      applied: isCommitted ? 2 : 1, now: 0)
    _ = node.step(.tick, at: 1000)
    #expect(node.role == (isCommitted ? .follower : .preCandidate))
  }
}
