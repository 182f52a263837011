import TestScheduling
import Testing

@testable import Raft

/// A node whose peers are controlled by the test.
private struct TestReplica {
  var replica: Replica
  /// Late enough for the first checkpoint.
  var now: Tick = 5000
  private var persisted: UInt64 = 0

  init(
    _ configuration: Replica.Configuration = .init(), id: NodeID = "a", role: Voter.Role = .data,
    usesLease: Bool = false
  ) {
    var raft = RaftConfiguration()
    raft.readsUseLease = usesLease
    raft.compactionStep = 2
    replica = Replica(
      Raft(
        id: id, role: role, configuration: raft, base: LogBase(membership: threeNodes), applied: 0,
        now: 0),
      configuration: configuration)
  }

  /// Processes an event. Writes complete at once.
  mutating func step(_ event: Event) -> [Replica.Effect] {
    var effects = replica.step(event, at: now)
    while let number = effects.compactMap(\.persistNumber).last, number > persisted {
      persisted = number
      effects += replica.step(.persisted(number: number), at: now)
    }
    return effects
  }

  mutating func receive(_ body: Message.Body, from node: NodeID = "w", term: Term)
    -> [Replica.Effect]
  {
    step(.received(Message(from: node, to: replica.raft.id, term: term, body: body)))
  }

  mutating func completed(_ work: Replica.Completion) -> [Replica.Effect] {
    replica.completed(work, at: now)
  }

  mutating func lead() {
    now += 1000
    _ = step(.tick)
    let term = replica.raft.hardState.term + 1
    _ = receive(.vote(.init(isPreVote: true, isGranted: true)), term: term)
    _ = receive(.vote(.init(isPreVote: false, isGranted: true)), term: term)
    #expect(replica.raft.role == .leader)
  }

  /// Lets b lead in term 5.
  mutating func follow(commit: Index) -> [Replica.Effect] {
    let heartbeat = Message.Heartbeat(
      commit: commit, matched: 0, round: 1, answered: 0, retained: 0)
    return receive(.heartbeat(heartbeat), from: "b", term: 5)
  }

  /// Commits all entries with the witness's acknowledgement.
  mutating func acknowledge() -> [Replica.Effect] {
    let raft = replica.raft
    return receive(.appended(.matched(raft.lastPosition.index)), term: raft.hardState.term)
  }

  /// Proposes and commits commands, and applies them in one batch.
  mutating func apply(_ count: Int) -> [Replica.Effect] {
    for id in 0..<UInt64(count) { _ = step(.propose(id: 1000 + id, command: [])) }
    _ = acknowledge()
    #expect(replica.nextBatch() != nil)
    return completed(.batch)
  }
}

extension Replica.Effect {
  fileprivate var persistNumber: UInt64? {
    if case .persist(let persist) = self { persist.number } else { nil }
  }
}

/// Describes the effects, except for messages and writes.
private func text(_ effects: [Replica.Effect]) -> [String] {
  effects.compactMap { effect in
    switch effect {
    case .failed(let id, .refused): "\(id) refused"
    case .failed(let id, let failure): "\(id) \(failure)"
    case .readable(let id): "\(id) readable"
    case .commit: "commit"
    case .checkpoint: "checkpoint"
    case .writeSnapshot: "write snapshot"
    case .sendSnapshot(let base, let voter, _): "send \(base.position) to \(voter.id)"
    case .rewrite(let base, _): "rewrite after \(base.position.index)"
    case .deleteSnapshot: "delete snapshot"
    case .installSnapshot(let base): "install \(base.position)"
    case .discardSnapshot: "discard snapshot"
    case .halt(let reason): "halt: \(reason)"
    case .send, .persist, .compact, .leadership: nil
    }
  }
}

private func text(_ batch: Replica.Batch?) -> [String] {
  (batch?.proposals ?? []).map { "\($0.id) at \(batch!.first + UInt64($0.offset))" }
}

@Suite(.computes) struct ReplicaTests {
  @Test func aReadNeedsNoStepOnlyUnderALeaseAndWithAllEntriesApplied() {
    var node = TestReplica(usesLease: true)
    node.lead()
    _ = node.receive(.heartbeatAnswer(.init(round: 1, stamp: 0)), term: 1)
    #expect(node.replica.raft.hasLease && node.replica.readableUntil == 0)
    _ = node.acknowledge()
    #expect(node.replica.readableUntil == 0)
    _ = node.apply(0)
    #expect(node.replica.readableUntil == node.now + 180)

    var halted = node
    _ = halted.replica.halt("a test")
    #expect(halted.replica.readableUntil == 0)
    var deposed = node
    _ = deposed.follow(commit: 1)
    #expect(deposed.replica.readableUntil == 0)
    _ = node.receive(.appended(.matched(1)), from: "b", term: 1)
    _ = node.step(.transfer(to: "b"))
    #expect(node.replica.readableUntil == 0)
  }

  @Test func proposalsBelongToTheirEntries() {
    var node = TestReplica()
    #expect(text(node.step(.propose(id: 1, command: [1]))) == ["1 refused"])
    node.lead()
    _ = node.step(.propose(id: 2, command: [2]))
    _ = node.step(.propose(id: 3, command: [3]))
    _ = node.acknowledge()
    // The leader's first entry has no proposal.
    #expect(text(node.replica.nextBatch()) == ["2 at 2", "3 at 3"])
    _ = node.completed(.batch)
    _ = node.step(.propose(id: 4, command: [4]))
    _ = node.acknowledge()
    #expect(text(node.replica.nextBatch()) == ["4 at 4"])
  }

  @Test func aDeposedLeaderDoesNotKnowTheOutcome() {
    var node = TestReplica()
    node.lead()
    _ = node.acknowledge()
    _ = node.step(.propose(id: 7, command: [7]))
    _ = node.step(.propose(id: 8, command: [8]))
    #expect(text(node.follow(commit: 1)) == ["7 unknown", "8 unknown"])
    // The new leader's entries replace the proposals, which are not answered again.
    let append = Message.Append(
      previous: Position(term: 1, index: 1),
      entries: [Entry(term: 5, payload: .nothing), Entry(term: 5, payload: .command([9]))],
      commit: 3)
    #expect(text(node.receive(.append(append), from: "b", term: 5)) == [])
    #expect(node.replica.raft.applied == 3)
    #expect(text(node.replica.nextBatch()) == [])
  }

  @Test func readsWaitForTheStateMachine() {
    var configuration = Replica.Configuration()
    configuration.maximumBatch = 1
    var node = TestReplica(configuration)
    #expect(text(node.step(.read(id: 1))) == ["1 refused"])
    node.lead()
    #expect(text(node.step(.read(id: 2))) == ["2 refused"], "its first entry is not committed")
    _ = node.step(.propose(id: 3, command: [3]))
    _ = node.acknowledge()
    #expect(text(node.step(.read(id: 4))) == [])
    // A quorum confirms the read, but the state machine has applied nothing yet.
    let answer = Message.HeartbeatAnswer(round: 9, stamp: 1)
    #expect(text(node.receive(.heartbeatAnswer(answer), term: 1)) == [])
    #expect(node.replica.nextBatch()?.first == 1)
    #expect(text(node.completed(.batch)) == [])
    #expect(node.replica.nextBatch()?.first == 2)
    #expect(text(node.completed(.batch)).contains("4 readable"))
  }

  @Test func aConfirmedReadSurvivesTheLeadership() {
    var node = TestReplica()
    node.lead()
    _ = node.acknowledge()
    _ = node.step(.read(id: 1))
    _ = node.receive(.heartbeatAnswer(.init(round: 9, stamp: 1)), term: 1)
    _ = node.step(.read(id: 2))
    // No quorum has confirmed the second read.
    #expect(text(node.follow(commit: 1)) == ["2 refused"])
    #expect(node.replica.nextBatch() != nil)
    #expect(text(node.completed(.batch)) == ["1 readable"])
  }

  /// An older copy of the disk stays one after a restart. After an I/O error a restart may help,
  /// even if the node had lost entries before.
  @Test func onlyAnOlderDiskMakesARestartUseless() {
    var node = TestReplica()
    let request = Message.RequestVote(
      last: Position(term: 1, index: 9), isPreVote: true, acknowledged: 9)
    _ = node.receive(.requestVote(request), from: "b", term: 2)
    #expect(node.replica.raft.hasLostEntries)
    var failing = node
    #expect(text(failing.replica.halt("disk")) == ["halt: disk"])
    #expect(failing.replica.canRestart)
    let heartbeat = Message.Heartbeat(commit: 9, matched: 9, round: 1, answered: 0, retained: 0)
    #expect(text(node.receive(.heartbeat(heartbeat), from: "b", term: 2)).count == 1)
    #expect(node.replica.haltReason != nil && !node.replica.canRestart)
  }

  /// A witness has no state machine that would report the end of a batch.
  @Test func aStaleReadOnAWitnessIsAnswered() {
    var node = TestReplica(id: "w", role: .witness)
    var stamp: UInt64 = 0
    for round in 1...2 as ClosedRange<UInt64> {
      let heartbeat = Message.Heartbeat(
        commit: 1, matched: 0, round: round, answered: stamp, retained: 0)
      _ = node.receive(.heartbeat(heartbeat), from: "a", term: 1)
      stamp = node.replica.raft.lastStamp
    }
    #expect(text(node.replica.read(id: 1, maximumAge: 1000, at: node.now)) == [])
    let append = Message.Append(
      previous: .zero, entries: [Entry(term: 1, payload: .nothing)], commit: 1)
    #expect(text(node.receive(.append(append), from: "a", term: 1)) == ["1 readable"])
  }
}

@Suite(.computes) struct ApplyQueueTests {
  @Test func entriesAreAppliedInOneBatchAtATime() {
    var node = TestReplica()
    node.lead()
    _ = node.acknowledge()
    #expect(node.replica.nextBatch()?.entries.count == 1)
    for id in 1...3 as ClosedRange<UInt64> {
      _ = node.step(.propose(id: id, command: []))
      _ = node.acknowledge()
      #expect(node.replica.nextBatch() == nil)
    }
    _ = node.completed(.batch)
    #expect(node.replica.nextBatch()?.entries.count == 3)
  }

  @Test func oneCommitCoversSeveralBatches() {
    var node = TestReplica()
    node.lead()
    #expect(text(node.apply(1)) == ["checkpoint"])
    node.now += 99
    #expect(text(node.apply(1)) == [])
    #expect(text(node.step(.tick)) == [])
    node.now += 1
    #expect(text(node.step(.tick)) == ["commit"])
    // Entries that are applied during a commit need another one.
    _ = node.apply(1)
    _ = node.completed(.commit)
    node.now += 100
    #expect(text(node.step(.tick)) == ["commit"])
    _ = node.completed(.commit)
    node.now += 100
    #expect(text(node.step(.tick)) == [])
  }

  @Test func aFailedCheckpointIsFollowedByACommit() {
    var node = TestReplica()
    node.lead()
    #expect(text(node.apply(1)) == ["checkpoint"])
    #expect(text(node.completed(.checkpoint(nil))) == ["commit"])
  }

  /// Returns a node that applies a batch, and the arrival of a snapshot from the next leader.
  private func interruptedBatch() -> (TestReplica, Event) {
    var node = TestReplica()
    node.lead()
    _ = node.acknowledge()
    #expect(node.replica.nextBatch() != nil)
    _ = node.follow(commit: 0)
    let base = LogBase(
      position: Position(term: 4, index: 9), membership: node.replica.raft.membership)
    return (node, .snapshotArrived(from: "b", term: 5, base: base))
  }

  @Test func aSnapshotWaitsForTheCurrentBatch() {
    var (node, arrival) = interruptedBatch()
    #expect(node.replica.canWriteLog)
    #expect(text(node.step(arrival)) == [])
    #expect(!node.replica.canWriteLog, "the state must be replaced before the log")
    #expect(text(node.completed(.batch)).contains("install 4/9"))
    #expect(!node.replica.canWriteLog)
    _ = node.completed(.installSnapshot)
    #expect(node.replica.canWriteLog)
    #expect(node.replica.applied == 9)
  }

  @Test func aHaltedNodeDiscardsSnapshots() {
    var (node, arrival) = interruptedBatch()
    _ = node.step(arrival)
    #expect(text(node.replica.halt("disk")) == ["discard snapshot", "halt: disk"])
    #expect(text(node.replica.halt("again")) == [])
    #expect(text(node.step(arrival)) == ["discard snapshot"])
    #expect(text(node.completed(.batch)) == [])
    #expect(node.replica.nextBatch() == nil && node.replica.nextTick == nil)
  }
}
