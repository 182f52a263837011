import Base
import Messages
import RPC
import Raft
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Commands that share a log entry and a block of the journal.
@Suite(.calls, .teardown) struct CommandGroupTests {
  private let sample: SampleState
  private let objects = (1...8).map { SampleObject(seed: $0, bytes: 10) }

  init() async throws { sample = try await SampleState() }

  private func apply(entry bytes: [UInt8]) async throws -> [LogOutcome] {
    let entry = Entry(term: 1, payload: .command(bytes))
    return try await sample.state.apply([entry], first: sample.state.appliedIndex() + 1)[0] ?? []
  }

  private func group(_ commands: [LogCommand.Command]) -> [UInt8] {
    CommandGroup.encode(commands.map { LogCommand(command: $0).encoded() })
  }

  private func raiseLevel() async throws {
    try await sample.apply(.raiseLevel(RaiseLevel(level: CommandGroup.level))).check()
  }

  private func facts(of state: ClusterState) async throws -> [[Fact]] {
    try await state.read { try $0.blockTable.unsent(limit: .max, bytes: .max) }
      .map { try JournalBlock(decoding: $0.text).facts }
  }

  @Test func aGroupWritesTheFactsOfItsCommandsInOneBlock() async throws {
    try await raiseLevel()
    let outcomes = try await apply(entry: group(objects.flatMap { $0.upload() }))
    #expect(outcomes.map(\.status) == Array(repeating: 0, count: 16))
    let single = try await SampleState()
    for object in objects { try await single.store(object) }
    let shared = try await facts(of: sample.state)
    let separate = try await facts(of: single.state)
    #expect(shared.count == 1 && separate.count == 8)
    #expect(
      Set(shared.joined().map { $0.encoded() }) == Set(separate.joined().map { $0.encoded() }))
    #expect(try await sample.records() == single.records())
  }

  @Test func aRefusedCommandFailsAlone() async throws {
    try await raiseLevel()
    let removal = CommitRows(site: "main", commit: RowCommit([objects[0].removal]))
    let commands = [objects[0], objects[0].copy(9), objects[1]].flatMap { $0.upload() }
    let outcomes = try await apply(entry: group(commands + [.commitRows(removal)]))
    #expect(outcomes.map(\.reason) == [nil, nil, nil, .instanceExists, nil, nil, nil])
    let page = try await sample.state.changes(at: .changes(since: ChangeMark(), through: .max >> 1))
    #expect(Set(page.objectIDs) == [objects[0].objectID, objects[1].objectID])
    #expect(try await sample.state.counts().files == 1)
  }

  @Test func anInvalidGroupChangesNothing() async throws {
    let invalid = [UInt32(StatusCode.invalidArgument.rawValue)]
    let valid = group(objects[0].upload())
    #expect(try await apply(entry: valid).map(\.status) == invalid)
    try await raiseLevel()
    let erasing = group(objects[0].upload() + [.erase(objects[1].id)])
    for entry in [erasing, Array(valid.dropLast()), valid + [0], [0]] {
      #expect(try await apply(entry: entry).map(\.status) == invalid)
    }
    #expect(try await sample.records().isEmpty)
  }

  /// The log answers each command with its number, which is its date.
  @Test(arguments: [(10, [1, 20]), (3000, [1, 10, 10])])
  func commandsThatWaitForARoundShareTheNextEntries(bytes: Int, sizes: [Int]) async throws {
    let gate = Gate()
    let entries = Locked<[Int]>([])
    let groups = ProposalGroups { entry in
      let commands = CommandGroup.decode(entry) ?? [(try? LogCommand(decoding: entry)) ?? .init()]
      entries.withLock { $0.append(commands.count) }
      await gate.wait()
      return .success(commands.map { LogOutcome(epoch: UInt32($0.proposedAtMilliseconds)) })
    }
    await withTaskGroup(of: Void.self) { tasks in
      for number in 0...20 as ClosedRange<UInt32> {
        let quota = SetQuota(site: String(repeating: "a", count: bytes))
        let command = LogCommand(command: .setQuota(quota), proposedAtMilliseconds: UInt64(number))
        tasks.addTask { #expect((try? await groups.propose(command.encoded()))?.epoch == number) }
        await eventually { !entries.withLock { $0.isEmpty } }
      }
      await eventually { groups.waitingCount == 20 }
      await gate.open()
    }
    #expect(entries.withLock { $0 } == sizes)
  }

  @Test func aFailedRoundDoesNotStopTheNextOne() async throws {
    let answers = Locked<[Result<[LogOutcome], RPCError>]>([
      .success([LogOutcome()]), .failure(RPCError(.outcomeUnknown, "lost")),
    ])
    let groups = ProposalGroups { _ in answers.withLock { $0.removeLast() } }
    #expect(await rpcError { try await groups.propose([]) }?.reason == .outcomeUnknown)
    #expect(try await groups.propose([]).status == 0)
  }
}
