import Base
import Foundation
import Logging
import Messages
import Raft
import TestScheduling
import TestSupport
import Testing

@testable import Consensus

/// Tests the driver with one voter, a real write-ahead log and a controllable state machine.
@Suite(.calls) struct DriverTests {
  /// Answers each command with its length.
  actor Counter: ReplicatedStateMachine {
    struct Broken: Error {}
    private var applied: Index = 0
    private var isBroken = false
    private(set) var commands: [[UInt8]] = []

    func apply(_ entries: [Entry], first: Index) throws -> [Int?] {
      if isBroken { throw Broken() }
      #expect(first == applied + 1)
      applied += UInt64(entries.count)
      return entries.map { entry in
        guard case .command(let bytes) = entry.payload else { return nil }
        commands.append(bytes)
        return bytes.count
      }
    }

    func fail() { isBroken = true }
    func commit() {}
    func checkpoint() -> Index { applied }
    func writeSnapshot(to path: String) throws -> LogBase { throw Broken() }

    private var installation: CheckedContinuation<Bool, Never>?
    var isInstalling: Bool { installation != nil }

    func install(_ path: String, base: LogBase) async throws {
      guard await withCheckedContinuation({ installation = $0 }) else { throw Broken() }
      applied = base.position.index
    }

    func finishInstallation(succeeds: Bool) {
      installation?.resume(returning: succeeds)
      installation = nil
    }
  }

  final class SilentTransport: PeerTransport {
    func send(_ messages: [Message], to node: NodeID, _ voter: Voter?) {}
    func sendSnapshot(
      _ path: String, base: LogBase, term: Term, to node: Voter,
      done: @escaping @Sendable (Index?) -> Void
    ) { done(nil) }
    func close() {}
  }

  /// Records the messages that are sent.
  final class RecordingTransport: PeerTransport {
    let sent = Locked<[Message]>([])
    let lastThread = Locked<pthread_t>(0)
    func send(_ messages: [Message], to node: NodeID, _ voter: Voter?) {
      sent.withLock { $0 += messages }
      lastThread.withLock { $0 = pthread_self() }
    }
    func sendSnapshot(
      _ path: String, base: LogBase, term: Term, to node: Voter,
      done: @escaping @Sendable (Index?) -> Void
    ) { done(nil) }
    func close() {}
  }

  private struct SingleVoter {
    let directory: TemporaryDirectory
    let machine = Counter()
    let driver: ReplicaDriver<Counter>
    let halts = Locked<[String]>([])

    init(voters: [String] = ["a"]) throws {
      directory = try TemporaryDirectory("driver")
      let membership = Membership(voters.map { Voter(id: NodeID($0), role: .data) })
      let (writeAheadLog, stored) = try WriteAheadLog.create(
        directory: directory.path("raft"), disk: SystemDisk(), cluster: "test", node: "a",
        membership: membership)
      var configuration = RaftConfiguration()
      configuration.electionTicks = 100
      let raft = Raft(
        id: "a", configuration: configuration, base: stored.base, applied: 0,
        now: Runtime.bootClock.monotonicNanoseconds() / 1_000_000)
      driver = ReplicaDriver(
        replica: Replica(raft), writeAheadLog: writeAheadLog, machine: machine,
        directory: directory.path,
        logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
        onHalt: { [halts] reason in halts.withLock { $0.append(reason) } })
    }

    func lead() async {
      driver.start(SilentTransport())
      await eventually { (try? await driver.read()) != nil }
    }
  }

  private func failure<Value>(
    _ body: () async throws(ConsensusFailure) -> Value
  ) async -> ConsensusFailure? {
    do throws(ConsensusFailure) {
      _ = try await body()
      return nil
    } catch { return error }
  }

  @Test func proposalsAreAppliedInOrderAndAnswered() async throws {
    let voter = try SingleVoter()
    await voter.lead()
    try await withThrowingTaskGroup(of: Void.self) { group in
      for length in 1...200 {
        group.addTask {
          let answer = try await voter.driver.propose([UInt8](repeating: 1, count: length))
          #expect(answer == length)
        }
      }
      try await group.waitForAll()
    }
    #expect(await voter.machine.commands.count == 200)
    try await voter.driver.read()
    #expect(await voter.driver.status().applied == 201)
    await voter.driver.stop()
  }

  @Test func requestsToAStoppedNodeFailAtOnce() async throws {
    let voter = try SingleVoter()
    await voter.lead()
    await voter.driver.stop()
    let stopped = ConsensusFailure.halted("the node has stopped")
    #expect(
      await failure { () throws(ConsensusFailure) in try await voter.driver.read() } == stopped)
    #expect(
      await failure { () throws(ConsensusFailure) in try await voter.driver.propose([1]) }
        == stopped)
    #expect(
      await failure { () throws(ConsensusFailure) in
        try await voter.driver.change(.init(old: "b", new: Voter(id: "c", role: .data)))
      } == stopped)
    #expect(await voter.driver.status().applied == 1)
    let path = voter.directory.path("arrived")
    try Data([1]).write(to: URL(fileURLWithPath: path))
    let installed = await voter.driver.snapshotArrived(
      from: "b", term: 1, base: LogBase(position: Position(term: 1, index: 9)), path: path)
    #expect(installed == nil)
    #expect(!FileManager.default.fileExists(atPath: path))
    await voter.driver.stop()
  }

  @Test func aNodeWithoutAQuorumRefuses() async throws {
    let voter = try SingleVoter(voters: ["a", "b", "c"])
    voter.driver.start(SilentTransport())
    #expect(
      await failure { () throws(ConsensusFailure) in try await voter.driver.propose([1]) }
        == .notLeader(leader: nil, term: 0))
    #expect(
      await failure { () throws(ConsensusFailure) in
        try await voter.driver.read(noOlderThan: 60_000)
      }
        == .tooStale)
    await voter.driver.stop()
  }

  /// A follower that lacks committed entries can only get them from a leader. Without one, the read
  /// fails.
  @Test func staleReadsDoNotWaitWithoutALeader() async throws {
    let voter = try SingleVoter(voters: ["a", "b", "c"])
    let transport = RecordingTransport()
    voter.driver.start(transport)
    func receive(_ round: UInt64, answered: UInt64) {
      let heartbeat = Message.Heartbeat(
        commit: 5, matched: 0, round: round, answered: answered, retained: 0)
      voter.driver.receive([Message(from: "b", to: "a", term: 1, body: .heartbeat(heartbeat))])
    }
    func stamp(of round: UInt64) async -> UInt64 {
      var stamp: UInt64?
      await eventually("the answer to heartbeat \(round)") {
        for message in transport.sent.withLock({ $0 }) {
          if case .heartbeatAnswer(let answer) = message.body, answer.round == round {
            stamp = answer.stamp
          }
        }
        return stamp != nil
      }
      return stamp ?? 0
    }
    receive(1, answered: 0)
    receive(2, answered: await stamp(of: 1))
    _ = await stamp(of: 2)
    #expect(
      await failure { () throws(ConsensusFailure) in
        try await voter.driver.read(noOlderThan: 60_000)
      } == .tooStale)
    #expect(await voter.driver.status().leadership.leader == nil)
    await voter.driver.stop()
  }

  @Test func aHeartbeatIsAnsweredOnTheThreadThatBringsIt() async throws {
    let voter = try SingleVoter(voters: ["a", "b", "c"])
    let transport = RecordingTransport()
    voter.driver.start(transport)
    var round: UInt64 = 0
    // The first answer waits for the new term's write, and a timer's step may be running.
    await eventually {
      round += 1
      let heartbeat = Message.Heartbeat(
        commit: 0, matched: 0, round: round, answered: 0, retained: 0)
      transport.lastThread.withLock { $0 = 0 }
      voter.driver.receive([Message(from: "b", to: "a", term: 1, body: .heartbeat(heartbeat))])
      return transport.lastThread.withLock { $0 } == pthread_self()
    }
    await voter.driver.stop()
  }

  /// After any message from a voter, the write-ahead log can be read back.
  @Test func noMessageFromAVoterBreaksTheLog() async throws {
    var messages: [RaftMessage] = []
    let entries = RaftAppend(entries: EntryCodec.encode([Entry(term: 1, payload: .command([1]))]))
    let base = RaftBase(
      membership: MembershipCodec.encode(Membership([Voter(id: "b", role: .data)])))
    for body: RaftMessage.Body in [
      .requestVote(RaftRequestVote()), .vote(RaftVote()), .append(entries),
      .appended(RaftAppended()), .heartbeat(RaftHeartbeat()),
      .heartbeatAnswer(RaftHeartbeatAnswer()), .installBase(base), .timeoutNow(Empty()),
    ] {
      let message = RaftMessage(term: 1, body: body)
      messages += [message] + message.extremes()
    }
    while !messages.isEmpty {
      let voter = try SingleVoter(voters: ["a", "b", "c"])
      voter.driver.start(SilentTransport())
      // A node may halt after a message. A new one continues with the rest.
      while let message = messages.popLast() {
        guard let decoded = MessageCodec.decode(message, from: "b", to: "a") else { continue }
        voter.driver.receive([decoded])
        if await voter.driver.status().haltReason != nil { break }
      }
      let status = await voter.driver.status()
      await voter.driver.stop()
      let (writeAheadLog, stored) = try WriteAheadLog.open(
        directory: voter.directory.path("raft"), disk: SystemDisk(), cluster: "test", node: "a")
      _ = Raft(
        id: "a", configuration: RaftConfiguration(), hardState: stored.hardState,
        base: stored.base, entries: stored.entries, applied: stored.base.position.index, now: 0)
      #expect(stored.hardState.term < 1 << 30 && status.leadership.term < 1 << 30)
      await writeAheadLog.close()
    }
  }

  /// The messages of other peers arrive even if one peer floods the node.
  @Test func aFloodingPeerDoesNotBlockOthers() async throws {
    let voter = try SingleVoter(voters: ["a", "b", "c"])
    func heartbeat(_ from: NodeID, term: Term) -> Message {
      Message(
        from: from, to: "a", term: term,
        body: .heartbeat(.init(commit: 0, matched: 0, round: 1, answered: 0, retained: 0)))
    }
    // The thread has not started, so nothing is read yet.
    for _ in 0..<200 {
      voter.driver.receive([Message](repeating: heartbeat("b", term: 1), count: 1000))
    }
    #expect(voter.driver.unreadCount(of: "b") < 10_000)
    voter.driver.receive([heartbeat("c", term: 2)])
    voter.driver.start(SilentTransport())
    await eventually { await voter.driver.status().leadership.term == 2 }
    await voter.driver.stop()
  }

  /// After the answer the sender may overwrite the file, so the answer waits for the installation.
  @Test(arguments: [true, false])
  func aHaltDoesNotAnswerASnapshotThatIsBeingInstalled(succeeds: Bool) async throws {
    let voter = try SingleVoter(voters: ["a", "b", "c"])
    voter.driver.start(SilentTransport())
    func receive(matched: Index) {
      let heartbeat = Message.Heartbeat(
        commit: 0, matched: matched, round: 1, answered: 0, retained: 0)
      voter.driver.receive([Message(from: "b", to: "a", term: 1, body: .heartbeat(heartbeat))])
    }
    receive(matched: 0)
    let base = LogBase(
      position: Position(term: 1, index: 9),
      membership: await voter.driver.status().membership)
    let path = voter.directory.path("arrived")
    try Data([1]).write(to: URL(fileURLWithPath: path))
    async let installed = voter.driver.snapshotArrived(from: "b", term: 1, base: base, path: path)
    await eventually { await voter.machine.isInstalling }
    // The log ends at 9, so the node halts.
    receive(matched: 10)
    await eventually { await voter.driver.status().haltReason != nil }
    #expect(FileManager.default.fileExists(atPath: path))
    await voter.machine.finishInstallation(succeeds: succeeds)
    #expect(await installed == (succeeds ? 9 : nil))
    #expect(voter.halts.withLock { $0 } == [], "a restart does not bring the entries back")
    await voter.driver.stop()
  }

  /// Waiting callers and the daemon learn that the state machine has failed.
  @Test func aFailingStateMachineHaltsTheNode() async throws {
    let voter = try SingleVoter()
    await voter.lead()
    await voter.machine.fail()
    let outcome = await failure { () throws(ConsensusFailure) in try await voter.driver.propose([1])
    }
    guard case .halted(let reason)? = outcome else {
      Issue.record("\(String(describing: outcome))")
      return
    }
    #expect(await voter.driver.status().haltReason == reason)
    #expect(voter.halts.withLock { $0 } == [reason])
    #expect(
      await failure { () throws(ConsensusFailure) in try await voter.driver.read() }
        == .halted(reason))
    await voter.driver.stop()
  }
}
