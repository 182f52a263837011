import TestScheduling
import Testing

@testable import Raft

/// Messages from nodes outside the cluster, and absurd numbers from voters, do no harm.
@Suite(.computes) struct HostileVoterTests {
  private static let addresses: [NodeID: String] = ["a": "h:1", "b": "h:2", "w": "h:3"]

  private static func follower() -> SingleNode {
    var configuration = RaftConfiguration()
    configuration.addresses = addresses
    return SingleNode("a", terms: [1, 1, 2], configuration: configuration)
  }

  private static let bodies: [Message.Body] = [
    .requestVote(.init(last: Position(term: 9, index: 9), isPreVote: false)),
    .requestVote(.init(last: Position(term: 9, index: 9), isPreVote: false, isTransfer: true)),
    .vote(.init(isPreVote: false, isGranted: false)),
    .append(.init(previous: .zero, entries: [], commit: 9)),
    .appended(.matched(9)),
    .heartbeat(.init(commit: 9, matched: 0, round: 1, answered: 0, retained: 9)),
    .heartbeatAnswer(.init(round: 1, stamp: 1)),
    .timeoutNow,
  ]

  @Test(arguments: bodies) func messagesOfNonvotersAreIgnored(body: Message.Body) {
    var node = Self.follower()
    #expect(node.receive(body, from: "stranger", term: 3).isEmpty)
    #expect(node.raft.hardState == HardState(term: 2))
    #expect(node.actions.isEmpty)
  }

  @Test(arguments: bodies) func termsFarAheadAreIgnored(body: Message.Body) {
    for term in [2 + RaftConfiguration.maximumTermStep + 1, 1 << 62, .max - 1, .max] {
      var node = Self.follower()
      #expect(node.receive(body, from: "b", term: term).isEmpty)
      #expect(node.raft.hardState == HardState(term: 2))
    }
    var node = Self.follower()
    node.receive(body, from: "b", term: 2 + RaftConfiguration.maximumTermStep)
    #expect(node.raft.hardState.term > 2)
  }

  @Test func aReplacedNodeIsNeverAdmittedAgain() throws {
    let new = Voter(id: "c", role: .data)
    let joint = try #require(Membership(SingleNode.trio).joint(.init(old: "b", new: new)))
    #expect(joint.admits("b", configured: nil))
    let completed = joint.afterChange
    #expect(completed.removed == ["b"])
    // Configuration files may still name the replaced node.
    #expect(!completed.admits("b", configured: Self.addresses))
    #expect(completed.joint(.init(old: "c", new: Voter(id: "b", role: .data))) == nil)
    // A log that is behind may lack a new voter which the configuration has.
    #expect(Membership(SingleNode.trio).admits("c", configured: ["c": "h:4"]))
    #expect(!Membership(SingleNode.trio).admits("c", configured: Self.addresses))
  }

  @Test func addressesComeFromTheConfiguration() {
    let old = [Voter(id: "a", role: .data, address: "old:1"), Voter(id: "b", role: .data)]
    var configuration = RaftConfiguration()
    configuration.addresses = ["a": "new:1"]
    let node = SingleNode("a", voters: old, configuration: configuration)
    #expect(node.raft.membership.voter("a")?.address == "new:1")
  }

  /// The disk was replaced by an older copy. Other voters know what this node had acknowledged.
  @Test func aVoterThatLostEntriesNeitherVotesNorStands() {
    var node = Self.follower()
    let last = Position(term: 2, index: 3)
    for (acknowledged, votes) in [(Index(4), nil), (3, true)] as [(Index, Bool?)] {
      let answer = node.receive(
        .requestVote(.init(last: last, isPreVote: false, acknowledged: acknowledged)), from: "b",
        term: 3)
      let vote: Bool? = if case .vote(let vote) = answer.first?.body { vote.isGranted } else { nil }
      #expect(vote == votes)
    }
    #expect(node.raft.lostEntriesThrough == 4)
    #expect(!node.raft.isHalted)
    node.now += 1000
    #expect(node.step(.tick).isEmpty)
    // A new leader knows the acknowledged index too, though it was acknowledged to another one.
    node.receive(
      .heartbeat(
        .init(
          commit: 4, matched: 0, round: 1, answered: 0, retained: 0, acknowledged: ["a": 4])),
      from: "w", term: 4)
    #expect(node.raft.isHalted)
  }

  @Test func acknowledgedIndicesReachAllVoters() throws {
    var leader = Self.follower()
    leader.lead()
    let index = leader.raft.lastPosition.index
    leader.receive(.appended(.matched(index)), from: "b", term: leader.raft.hardState.term)
    leader.now += 40
    let sent = leader.step(.tick).to("w").compactMap {
      if case .heartbeat(let heartbeat) = $0.body { heartbeat.acknowledged } else { nil }
    }
    #expect(sent == [["a": index, "b": index, "w": 0]])
    var follower = Self.follower()
    follower.receive(
      .heartbeat(
        .init(
          commit: 3, matched: 3, round: 1, answered: 0, retained: 0,
          acknowledged: ["b": 3, "w": 9, "stranger": 7])), from: "b", term: 3)
    #expect(follower.raft.acknowledged == ["b": 3, "w": 9])
    // w's log is longer than this node's, but shorter than what w acknowledged.
    #expect(follower.vote(for: "w", term: 4, last: Position(term: 3, index: 8)) == nil)
    follower.now += 1000
    var acknowledged: [NodeID: Index] = [:]
    for message in follower.step(.tick) {
      if case .requestVote(let request) = message.body {
        acknowledged[message.to] = request.acknowledged
      }
    }
    #expect(acknowledged == ["b": 3, "w": 9])
  }

  /// After any message of a voter, the node goes on or halts, and its log can be read back.
  @Test func noNumberFromAVoterIsFatal() {
    let numbers: [UInt64] = [
      0, 1, 2, 3, 4, 1 << 31, 1 << 32, (1 << 61) - 1, 1 << 63, .max - 1, .max,
    ]
    let positions = numbers.filter { $0 < 1 << 61 }
    var messages: [Message.Body] = []
    for number in numbers {
      messages += [
        .appended(.matched(number)), .heartbeatAnswer(.init(round: number, stamp: number)),
        .append(.init(previous: Position(term: 2, index: 3), entries: [], commit: number)),
        .heartbeat(
          .init(commit: number, matched: 0, round: number, answered: number, retained: number)),
        .heartbeat(.init(commit: 0, matched: number, round: 0, answered: 0, retained: 0)),
        .heartbeat(
          .init(
            commit: 0, matched: 0, round: 0, answered: 0, retained: 0,
            acknowledged: ["a": 1, "b": number])),
        .requestVote(
          .init(last: Position(term: 9, index: 9), isPreVote: false, acknowledged: number)),
      ]
      for position in positions {
        let place = Position(term: number, index: position)
        let old = [Entry(term: 1, payload: .nothing), Entry(term: 1, payload: .nothing)]
        messages += [
          .appended(.mismatched(previous: number, hint: place)),
          .requestVote(.init(last: place, isPreVote: false, isTransfer: true)),
          .installBase(LogBase(position: place, membership: Membership(SingleNode.trio))),
          .append(
            .init(
              previous: place, entries: [Entry(term: number, payload: .nothing)], commit: number)),
          .append(.init(previous: Position(term: 1, index: position), entries: old, commit: 0)),
        ]
      }
    }
    // The last two logs were compacted.
    let nodes = [
      Self.follower(), SingleNode("w", terms: [1, 1, 2]),
      SingleNode("a", terms: [2, 2], base: Position(term: 2, index: 2)),
      SingleNode("w", terms: [2], base: Position(term: 2, index: 3)),
    ]
    for body in messages {
      for (leads, term) in [(false, 2), (false, 3), (true, 3), (true, 4)] as [(Bool, Term)] {
        for var node in nodes where !leads || node.raft.id == "a" {
          if leads { node.lead() }
          Self.checkSurvival(body, term, &node)
        }
      }
    }
  }

  private static func checkSurvival(_ body: Message.Body, _ term: Term, _ node: inout SingleNode) {
    node.receive(body, from: "b", term: term)
    node.step(.snapshotSent(to: "b", installed: .max))
    node.now += 1000
    node.step(.tick)
    node.step(.tick)
    #expect(node.raft.hardState.term < 10, "\(body)")
    restart(node.raft)
  }

  /// Traps if the node's stored state cannot be loaded.
  private static func restart(_ raft: Raft) {
    let entries = stride(from: raft.firstIndex, through: raft.lastPosition.index, by: 1).compactMap
    { raft.entry(at: $0) }
    _ = Raft(
      id: raft.id, configuration: raft.configuration, hardState: raft.hardState, base: raft.base,
      entries: entries, applied: raft.base.position.index, now: 0)
  }
}
