import TestScheduling
import Testing

@testable import Raft

/// One test for each rule of figure 2 of "In Search of an Understandable Consensus Algorithm"
/// (Ongaro and Ousterhout, extended version, 2014), in its order. Where this implementation differs
/// (pre-votes, refusals with a hint), the test checks the rule's purpose.
@Suite(.computes) struct PaperTests {
  private func position(_ term: Term, _ index: Index) -> Position {
    Position(term: term, index: index)
  }

  // MARK: state: "updated on stable storage before responding to RPCs"

  @Test func persistentState() {
    var raft = SingleNode("b").raft
    let request = Message(
      from: "a", to: "b", term: 3,
      body: .requestVote(.init(last: .zero, isPreVote: false)))
    let actions = raft.step(.received(request), at: 1000)
    let vote = HardState(term: 3, vote: "a")
    #expect(actions.contains(.persist(Persist(number: 1, hardState: vote))))
    #expect(!actions.contains { if case .send = $0 { true } else { false } })
    let answer = Message(
      from: "b", to: "a", term: 3, body: .vote(.init(isPreVote: false, isGranted: true)))
    #expect(raft.step(.persisted(number: 1), at: 1000).contains(.send(answer)))
  }

  // MARK: AppendEntries, receiver

  @Test func appendEntries1_refuseAnEarlierTerm() {
    var node = SingleNode("b", terms: [1], term: 3)
    let sent = node.append(term: 2, behind: position(1, 1), [2])
    #expect(node.terms == [1])
    // The sender needs only the newer term.
    #expect(sent.map(\.term) == [3])
    #expect(sent.answers.isEmpty)
  }

  @Test func appendEntries2_refuseWithoutThePreviousEntry() {
    var node = SingleNode("b", terms: [1, 1, 2])
    #expect(
      node.append(term: 5, behind: position(4, 7), [5]).answers
        == [.mismatched(previous: 7, hint: position(2, 3))])
    #expect(
      node.append(term: 5, behind: position(3, 3), [5]).answers
        == [.mismatched(previous: 3, hint: position(2, 3))])
    // An entry of a later term than the leader's entry cannot be in the leader's log.
    #expect(
      node.append(term: 5, behind: position(1, 3), [5]).answers
        == [.mismatched(previous: 3, hint: position(1, 2))])
    #expect(node.terms == [1, 1, 2])
  }

  @Test func appendEntries3_removeConflictingEntries() {
    var node = SingleNode("b", terms: [1, 1, 2, 2, 2])
    #expect(node.append(term: 3, behind: position(1, 2), [3]).answers == [.matched(3)])
    #expect(node.terms == [1, 1, 3])
  }

  @Test func appendEntries4_appendMissingEntries() {
    var node = SingleNode("b", terms: [1])
    #expect(node.append(term: 2, behind: position(1, 1), [2, 2]).answers == [.matched(3)])
    #expect(node.append(term: 2, behind: position(2, 2), [2, 2]).answers == [.matched(4)])
    #expect(node.terms == [1, 2, 2, 2])
    // A delayed message removes nothing.
    #expect(node.append(term: 2, behind: position(1, 1), [2]).answers == [.matched(2)])
    #expect(node.append(term: 2, behind: position(1, 1)).answers == [.matched(1)])
    #expect(node.terms == [1, 2, 2, 2])
  }

  @Test func appendEntries5_commitNoMoreThanTheLastNewEntry() {
    var node = SingleNode("b", terms: [1, 1, 1])
    node.append(term: 2, behind: position(1, 1), commit: 3)
    #expect(node.raft.commit == 1)
    node.append(term: 2, behind: position(1, 1), [1], commit: 3)
    #expect(node.raft.commit == 2)
    // A heartbeat names no entry, so it does not commit entries that may differ from the leader's.
    node.heartbeat(term: 2, commit: 3)
    #expect(node.raft.commit == 2)
    node.append(term: 2, behind: position(1, 2), [1])
    node.heartbeat(term: 2, commit: 3)
    #expect(node.raft.commit == 3)
  }

  // MARK: RequestVote, receiver

  @Test func requestVote1_refuseAnEarlierTerm() {
    var node = SingleNode("b", term: 3)
    #expect(node.vote(for: "a", term: 2, last: position(9, 9)) == false)
    #expect(node.raft.hardState == HardState(term: 3))
  }

  @Test func requestVote2_oneVoteATerm() {
    var node = SingleNode("b")
    #expect(node.vote(for: "a", term: 1, last: .zero) == true)
    #expect(node.vote(for: "w", term: 1, last: .zero) == false)
    #expect(node.vote(for: "a", term: 1, last: .zero) == true)
    #expect(node.vote(for: "w", term: 2, last: .zero) == true)
  }

  @Test func requestVote2_theVoteSurvivesARestart() {
    var node = SingleNode("b", term: 1, vote: "a")
    #expect(node.vote(for: "w", term: 1, last: .zero) == false)
    #expect(node.vote(for: "a", term: 1, last: .zero) == true)
  }

  @Test(arguments: [
    (Position(term: 2, index: 3), true), (Position(term: 2, index: 2), false),
    (Position(term: 2, index: 4), true), (Position(term: 1, index: 9), false),
    (Position(term: 3, index: 1), true),
  ]) func requestVote2_onlyForALogThatIsUpToDate(_ last: Position, _ isGranted: Bool) {
    var node = SingleNode("b", terms: [1, 1, 2])
    #expect(node.vote(for: "a", term: 4, last: last) == isGranted)
    // The node adopts the term in any case.
    #expect(node.raft.hardState.term == 4)
    #expect(node.vote(for: "a", term: 5, last: last, isPreVote: true) == isGranted)
  }

  // MARK: rules for all servers

  @Test func allServers1_applyCommittedEntriesInOrder() {
    var node = SingleNode("b")
    node.append(term: 1, [1, 1, 1], commit: 0)
    #expect(node.raft.applied == 0)
    node.append(term: 1, behind: position(1, 3), commit: 2)
    #expect(node.actions.contains(.apply(first: 1, entries: SingleNode.entries([1, 1]))))
    node.append(term: 1, behind: position(1, 3), commit: 3)
    #expect(node.actions.contains(.apply(first: 3, entries: SingleNode.entries([1]))))
    node.append(term: 1, behind: position(1, 3), commit: 3)
    #expect(!node.actions.contains { if case .apply = $0 { true } else { false } })
  }

  @Test(arguments: [
    Message.Body.append(.init(previous: .zero, entries: [], commit: 0)),
    .appended(.matched(0)), .heartbeatAnswer(.init(round: 1, stamp: 0)),
    .vote(.init(isPreVote: false, isGranted: false)), .timeoutNow,
    .requestVote(.init(last: .zero, isPreVote: false, isTransfer: true)),
  ]) func allServers2_aLaterTermMakesAFollower(_ body: Message.Body) {
    var node = SingleNode("a")
    node.lead()
    #expect(node.raft.role == .leader)
    node.receive(body, from: "b", term: 5)
    #expect(node.raft.role == .follower)
    #expect(node.hardState.term == 5)
  }

  // MARK: followers

  @Test func followers1_answer() {
    var node = SingleNode("b")
    #expect(!node.append(term: 1, [1]).isEmpty)
    #expect(!node.heartbeat(term: 1, matched: 1).isEmpty)
    node.now += 300
    #expect(node.vote(for: "a", term: 2, last: position(1, 1)) != nil)
  }

  @Test func followers2_startAnElectionWithoutALeader() {
    var node = SingleNode("b")
    node.heartbeat(term: 1)
    node.now += 199
    #expect(node.step(.tick).isEmpty)
    node.heartbeat(term: 1)
    node.now += 199
    #expect(node.step(.tick).isEmpty)
    node.now += 101
    #expect(node.step(.tick).count == 2)
    #expect(node.raft.role == .preCandidate)
  }

  @Test func followers2_aGrantedVotePostponesTheNextElection() {
    var node = SingleNode("b")
    #expect(node.vote(for: "a", term: 1, last: .zero) == true)
    node.now += 199
    #expect(node.step(.tick).isEmpty)
  }

  // MARK: candidates

  @Test func candidates1_startAnElection() {
    var node = SingleNode("a", terms: [1])
    node.step(.tick)
    node.receive(.vote(.init(isPreVote: true, isGranted: true)), from: "b", term: 2)
    #expect(node.raft.role == .candidate)
    #expect(node.hardState == HardState(term: 2, vote: "a"))
    let request = Message.Body.requestVote(.init(last: position(1, 1), isPreVote: false))
    #expect(node.sent.map(\.body) == [request, request])
    #expect(node.sent.map(\.to) == ["b", "w"])
    node.now += 199
    #expect(node.step(.tick).isEmpty)
  }

  @Test func candidates2_leadWithAMajority() {
    let voters = ["a", "b", "c", "d", "e"].map { Voter(id: NodeID($0), role: .data) }
    var node = SingleNode("a", voters: voters)
    node.step(.tick)
    for voter in ["b", "c"] {
      node.receive(.vote(.init(isPreVote: true, isGranted: true)), from: NodeID(voter), term: 1)
    }
    let granted = Message.Body.vote(.init(isPreVote: false, isGranted: true))
    node.receive(granted, from: "b", term: 1)
    node.receive(granted, from: "b", term: 1)
    node.receive(granted, from: "stranger", term: 1)
    #expect(node.raft.role == .candidate)
    node.receive(granted, from: "e", term: 1)
    #expect(node.raft.role == .leader)
  }

  @Test func candidates3_followANewLeader() {
    var node = SingleNode("a")
    node.step(.tick)
    node.receive(.vote(.init(isPreVote: true, isGranted: true)), from: "b", term: 1)
    #expect(node.raft.role == .candidate)
    node.heartbeat(from: "b", term: 1)
    #expect(node.raft.role == .follower)
    #expect(node.raft.leader == "b")
  }

  @Test func candidates4_startANewElectionAfterATimeout() {
    var node = SingleNode("a")
    node.step(.tick)
    node.receive(.vote(.init(isPreVote: true, isGranted: true)), from: "b", term: 1)
    node.now += 300
    node.step(.tick)
    #expect(node.raft.role == .preCandidate)
    node.receive(.vote(.init(isPreVote: true, isGranted: true)), from: "b", term: 2)
    #expect(node.hardState == HardState(term: 2, vote: "a"))
  }

  // MARK: leaders

  @Test func leaders1_sendHeartbeatsAtOnceAndRegularly() {
    var node = SingleNode("a")
    let sent = node.lead()
    for other in ["b", "w"] as [NodeID] {
      #expect(
        sent.to(other).contains { if case .heartbeat = $0.body { true } else { false } })
    }
    node.now += 40
    #expect(node.step(.tick).count == 2)
  }

  @Test func leaders2_appendAndApplyAfterCommit() {
    var node = SingleNode("a")
    node.lead()
    node.step(.propose(id: 7, command: [1]))
    #expect(node.actions.contains(.accepted(id: 7, position: position(1, 2))))
    #expect(node.raft.applied == 0)
    node.receive(.appended(.matched(2)), from: "b", term: 1)
    #expect(node.raft.applied == 2)
  }

  @Test func leaders3_sendEntriesFromNextIndex() {
    var node = SingleNode("a", terms: [1, 1])
    let first = node.lead().to("b").appends
    #expect(first.map(\.previous) == [position(1, 2)])
    #expect(first.map(\.entries.count) == [1])
    node.receive(.appended(.matched(3)), from: "b", term: 2)
    let second = node.step(.propose(id: 1, command: [1])).to("b").appends
    #expect(second.map(\.previous) == [position(2, 3)])
    // The leader does not wait for the answer.
    let third = node.step(.propose(id: 2, command: [2])).to("b").appends
    #expect(third.map(\.previous) == [position(2, 4)])
  }

  @Test func leaders3_aRefusalDecrementsNextIndex() {
    var node = SingleNode("a", terms: [1, 1, 1, 2])
    node.lead()
    let sent = node.receive(
      .appended(.mismatched(previous: 4, hint: position(1, 2))), from: "b", term: 3)
    #expect(sent.appends.map(\.previous) == [position(1, 2)])
    #expect(sent.appends.map(\.entries.count) == [3])
    // A delayed answer to an earlier append changes nothing.
    #expect(
      node.receive(
        .appended(.mismatched(previous: 4, hint: position(1, 2))), from: "b", term: 3
      ).isEmpty)
  }

  @Test func leaders4_commitByMajorityInTheirOwnTermOnly() {
    var node = SingleNode("a", terms: [1, 1])
    node.lead()
    node.receive(.appended(.matched(2)), from: "b", term: 2)
    #expect(node.raft.commit == 0)
    node.receive(.appended(.matched(3)), from: "b", term: 2)
    #expect(node.raft.commit == 3)
  }

  @Test func leaders4_countThemselvesOnceTheEntryIsDurable() {
    var node = SingleNode("a")
    node.lead()
    node.receive(.appended(.matched(1)), from: "b", term: 1)
    var raft = node.raft
    _ = raft.step(.propose(id: 1, command: [1]), at: node.now)
    let matched = Message(from: "b", to: "a", term: 1, body: .appended(.matched(2)))
    _ = raft.step(.received(matched), at: node.now)
    #expect(raft.commit == 1)
    _ = raft.step(.persisted(number: 3), at: node.now)
    #expect(raft.commit == 2)
  }

  @Test func leaders_neverDeleteEntries() {
    var node = SingleNode("a", terms: [1, 1])
    node.lead()
    node.append(from: "b", term: 2, behind: .zero, [2])
    // Two leaders in one term: the node halts.
    #expect(node.raft.isHalted)
    #expect(node.terms == [1, 1, 2])
  }
}
