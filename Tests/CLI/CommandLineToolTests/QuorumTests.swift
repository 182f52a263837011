import ClusterClient
import Messages
import TestScheduling
import Testing

@Suite(.computes) struct QuorumTests {
  /// The two late voters could promote the standby, which lacks the change too.
  @Test func aMasterThatIsNoVoterDoesNotConfirmForTheVoters() {
    var nodes = [
      NodeProgress(node: "kce-1", role: "kce", reports: true, isCurrent: true),
      NodeProgress(node: "kce-2", role: "kce"),
      NodeProgress(node: "mcs-1", role: "mcs", reports: true, isCurrent: true, isVoter: true),
      NodeProgress(node: "mcs-2", role: "mcs", isVoter: true),
      NodeProgress(node: "witness-1", role: "witness", isVoter: true),
      NodeProgress(node: "mcs-3", role: "mcs", reports: true, isCurrent: true),
    ]
    #expect(Quorum.anyDaemon.missing(nodes) == ["mcs-2", "witness-1"])
    nodes[4].isCurrent = true
    #expect(Quorum.anyDaemon.missing(nodes).isEmpty)
  }

  @Test func onlyAMasterConfirmsThatTheSlavesHaveAChange() {
    var nodes = [NodeProgress(node: "scs-1", role: "scs", reports: true, isCurrent: true)]
    #expect(Quorum.durable.missing(nodes) == ["a master"])
    nodes.append(NodeProgress(node: "mcs-1", role: "mcs"))
    #expect(Quorum.durable.missing(nodes) == ["mcs-1"])
    nodes[1].isCurrent = true
    #expect(Quorum.durable.missing(nodes).isEmpty && Quorum.durable.missing([]).isEmpty)
  }
}
