import TestScheduling
import Testing

@testable import Raft

/// Bugs that other implementations had. Some are also told step by step in `Transcripts`.
@Suite(.computes) struct KnownBugsTests {
  private func position(_ term: Term, _ index: Index) -> Position {
    Position(term: term, index: index)
  }

  /// Runs a script and returns the final state of the cluster.
  private func run(_ commands: String) throws -> TestCluster {
    var script = Script()
    for line in commands.split(separator: "\n") { try script.perform(String(line)) }
    return script.cluster
  }

  private let voters = "new a b w(witness)\nelect a\n"

  /// Leaders committed entries of earlier terms by counting replicas: logcabin #44, canonical/raft
  /// #220, raftscope PR #15; figure 8 of the paper.
  @Test func entriesOfEarlierTermsDoNotCommitByCounting() {
    var node = SingleNode("a", terms: [1, 2])
    node.lead()
    node.receive(.appended(.matched(2)), from: "b", term: 3)
    node.receive(.appended(.matched(2)), from: "w", term: 3)
    #expect(node.raft.commit == 0)
    node.receive(.appended(.matched(3)), from: "w", term: 3)
    #expect(node.raft.commit == 3)
  }

  /// The witness had acknowledged more than the remaining data node, so no node could win an
  /// election: dragonboat #106, tikv/rfcs PR #31, braft PR #398.
  @Test func aWitnessAheadOfEveryDataNodeLeadsTemporarily() throws {
    let cluster = try run(
      voters + "isolate b\npropose a x\ndeliver\ncrash a\nheal\nrun 900\npropose b y\nrun 40")
    #expect(cluster.raft("b").role == .leader)
    #expect(cluster.nodes["b"]!.state.commands == [Array("x".utf8), Array("y".utf8)])
  }

  /// A follower asked a leading witness for a snapshot, which it did not have: braft PR #398
  /// (review), TiKV PR 12972. Here the witness transfers leadership to a data node, which sends it.
  @Test func aLeadingWitnessSendsNoSnapshot() throws {
    var script = Script()
    let commands =
      "set step 1\n" + voters
        + """
        propose a x
        run 100
        add d
        replace a b by d
        deliver a->b
        deliver a->w
        cut a->b
        propose a y
        deliver a->w
        crash a
        drop
        heal
        run 2000
        """
    for line in commands.split(separator: "\n") { try script.perform(String(line)) }
    let lines = script.cluster.trace!.lines
    #expect(lines.contains { $0.contains("w is leader") })
    #expect(!lines.contains { $0.contains("w sends a snapshot") })
    #expect(lines.contains { $0.contains("b sends a snapshot to d") })
    #expect(script.cluster.nodes["d"]!.state.commands == [Array("x".utf8), Array("y".utf8)])
  }

  /// A scheduler kept transferring leadership to a witness: tikv #14268.
  @Test func leadershipIsNotTransferredToAWitness() {
    var node = SingleNode("a")
    node.lead()
    for voter in ["b", "w"] as [NodeID] {
      node.receive(.appended(.matched(1)), from: voter, term: 1)
    }
    #expect(node.step(.transfer(to: "w")).isEmpty)
    node.step(.propose(id: 1, command: []))
    #expect(node.actions.contains(.accepted(id: 1, position: position(1, 2))))
    var witness = SingleNode("w")
    witness.heartbeat(from: "a", term: 1)
    witness.receive(.timeoutNow, from: "a", term: 1)
    #expect(witness.raft.role == .follower)
  }

  /// A transfer without a target goes to a data node, even if the witness has a longer log.
  @Test func aTransferWithoutTargetGoesToADataNode() {
    var node = SingleNode("a")
    node.lead(by: "w")
    node.receive(.appended(.matched(1)), from: "w", term: 1)
    #expect(node.step(.transfer(to: nil)).isEmpty)
    #expect(
      node.receive(.appended(.matched(1)), from: "b", term: 1).contains {
        $0.to == "b" && $0.body == .timeoutNow
      })
  }

  /// Entries that a lagging peer needed were compacted: tikv #12876, kvproto PR #999. The witness
  /// keeps all entries that a data node lacks; a leader keeps them up to its limit.
  @Test func theWitnessKeepsWhatALaggingDataNodeNeeds() throws {
    let cluster = try run(
      "set step 1\nset retainedBytes 1\n" + voters
        + "isolate b\npropose a x\npropose a y\nrun 200")
    #expect(cluster.raft("a").firstIndex == 4)
    #expect(cluster.raft("w").firstIndex == 2)
    let restarted = try run(
      "set step 1\nset retainedBytes 1\n" + voters
        + "isolate b\npropose a x\npropose a y\nrun 200\nrestart w\nrun 300")
    #expect(restarted.raft("w").firstIndex == 2)
  }

  /// A witness lost its state in a restart: dragonboat PR #92. Here it answers only after its vote
  /// and log are durable.
  @Test func aWitnessAnswersAfterItsWriteIsDurable() throws {
    let cluster = try run(voters + "hold w\ncrash b\npropose a x\nrun 100")
    #expect(cluster.raft("a").commit == 1)
    #expect(cluster.raft("w").lastPosition.index == 2)
    #expect(cluster.nodes["w"]!.disk.lastIndex == 1)
  }

  /// An empty witness counted towards the quorum before it had the entries that the old one
  /// protected: tarantool #12973. Here a new node votes and acknowledges with its own log only, and
  /// the old majority must agree to the replacement.
  @Test func aNewNodeCountsOnlyForWhatItHas() throws {
    var script = Script()
    let commands =
      voters
      + "isolate b\npropose a x\ndeliver\nadd v(witness)\ncut a->w\ncut a->b\nreplace a w by "
      + "v(witness)\nrun 200"
    for line in commands.split(separator: "\n") { try script.perform(String(line)) }
    // a and v have the entry: a majority of the new voters, but not of the old ones.
    #expect(script.cluster.raft("v").lastPosition.index == 3)
    #expect(script.cluster.raft("a").commit == 2)
    // v does not acknowledge entries that it lacks. b is behind and does not get v's vote.
    var newNode = SingleNode("v", voters: [])
    #expect(
      newNode.append(term: 1, behind: position(1, 3), [1]).answers
        == [.mismatched(previous: 3, hint: .zero)])
    newNode.append(term: 1, [1, 1, 1])
    newNode.now += 300
    #expect(newNode.vote(for: "b", term: 2, last: position(1, 1)) == false)
  }

  /// A returning follower stalled all writes until it had caught up: extended-raft, discussion.tex.
  @Test func aReturningNodeStallsNoWrites() throws {
    var script = Script()
    let commands =
      "set appendBytes 1\nset flight 1\n" + voters
      + "isolate b\n"
      + (1...50).map { "propose a \($0)\n" }.joined()
      + "run 100\nheal\nhold b\nrun 60\npropose a new\nonce a->w"
    for line in commands.split(separator: "\n") { try script.perform(String(line)) }
    try script.perform("run 10")
    #expect(script.cluster.raft("a").applied == 52)
    #expect(script.cluster.raft("b").applied < 52)
  }

  /// Without check-quorum, a leader that receives no messages kept some of its followers: cockroach
  /// PR 104042. A node that does not hear the leader disrupted the others, because voters did not
  /// ignore candidates while they heard a leader.
  @Test func partialPartitionsNeitherDisruptNorStall() throws {
    let undisturbed = try run(voters + "cut a-b\nrun 3000\npropose a x\nrun 40")
    #expect(undisturbed.raft("a").role == .leader)
    #expect(undisturbed.raft("a").hardState.term == 1)
    #expect(undisturbed.raft("a").applied == 2)
    // The others receive a's messages, but a receives none: it must step down.
    let replaced = try run(voters + "cut b->a\ncut w->a\nrun 1000\npropose b x\nrun 40")
    #expect(replaced.raft("a").role != .leader)
    #expect(replaced.raft("b").applied == 3)
  }

  /// The log was truncated before the snapshot's state was installed: tikv #11746. Here the state
  /// comes first.
  @Test func aSnapshotIsInstalledBeforeTheLogIsReset() {
    var node = SingleNode("b", terms: [1])
    node.heartbeat(term: 2)
    let base = LogBase(position: position(2, 9), membership: Membership(SingleNode.trio))
    node.step(.snapshotArrived(from: "a", term: 2, base: base))
    #expect(node.actions.first == .installSnapshot(base))
    #expect(node.actions.contains(.persist(Persist(number: 2, reset: base, first: 10))))
    #expect(node.sent.answers == [.matched(9)])
    // A snapshot that is not newer than the log is discarded.
    node.step(.snapshotArrived(from: "a", term: 2, base: base))
    #expect(node.actions == [.discardSnapshot])
  }

  /// A leader changed the voters before it knew whether the previous change had committed:
  /// raft-dev, "bug in single-server membership changes", 2015.
  @Test func noReplacementBeforeTheFirstEntryCommits() {
    var node = SingleNode("a", terms: [1])
    node.lead()
    let new = Voter(id: "d", role: .data)
    node.step(.change(id: 1, .init(old: "b", new: new)))
    #expect(node.actions == [.refused(id: 1, .notReady)])
    node.receive(.appended(.matched(2)), from: "b", term: 2)
    node.step(.change(id: 2, .init(old: "b", new: new)))
    #expect(node.actions.contains(.accepted(id: 2, position: position(2, 3))))
  }

  /// A leader served stale reads before its first entry had committed: Ongaro's dissertation,
  /// section 6.4.
  @Test func noReadBeforeTheFirstEntryCommits() {
    var node = SingleNode("a", terms: [1])
    node.lead()
    node.receive(.heartbeatAnswer(.init(round: 1, stamp: 0)), from: "b", term: 2)
    #expect(node.raft.hasLease)
    node.step(.read(id: 1))
    #expect(node.actions == [.refused(id: 1, .notReady)])
  }

  /// A lease was counted from the answer instead of the heartbeat: Ongaro's dissertation, section
  /// 6.4.1.
  @Test func aLeaseStartsWhenTheHeartbeatIsSent() {
    var node = SingleNode("a")
    node.lead()
    node.receive(.appended(.matched(1)), from: "b", term: 1)
    node.now += 150
    node.receive(.heartbeatAnswer(.init(round: 1, stamp: 0)), from: "b", term: 1)
    node.now += 29
    node.step(.read(id: 1))
    #expect(node.actions == [.readable(id: 1, index: 1)])
    node.now += 1
    node.step(.read(id: 2))
    #expect(!node.actions.contains(.readable(id: 2, index: 1)))
    #expect(!node.raft.hasLease)
  }

  /// Answers of an earlier term counted for the current one: Howard et al., "Raft Refloated", 2015.
  @Test func answersOfEarlierTermsDoNotCount() {
    var node = SingleNode("a", terms: [1])
    node.lead()
    node.receive(.appended(.matched(2)), from: "b", term: 1)
    node.receive(.heartbeatAnswer(.init(round: 1, stamp: 0)), from: "b", term: 1)
    #expect(node.raft.commit == 0)
    #expect(!node.raft.hasLease)
  }
}
