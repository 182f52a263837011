import Base
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Fails after some commands, as if the master had been killed.
actor CrashingLog: ReplicatedLog {
  private let inner: any ReplicatedLog
  private var remaining: Int
  /// If false, the last command is committed, but its proposer gets no answer.
  private let answersLast: Bool

  init(_ inner: any ReplicatedLog, commands: Int, answersLast: Bool = true) {
    self.inner = inner
    remaining = commands
    self.answersLast = answersLast
  }

  func propose(_ command: LogCommand) async throws(RPCError) -> LogOutcome {
    guard remaining > 0 else { throw RPCError(.unavailable, "killed") }
    remaining -= 1
    let outcome = try await inner.propose(command)
    if remaining == 0, !answersLast { throw RPCError(.unavailable, "killed") }
    return outcome
  }

  func readBarrier(noOlderThan milliseconds: UInt64) async throws(RPCError) {
    try await inner.readBarrier(noOlderThan: milliseconds)
  }
  func readBarrier() async throws(RPCError) {}
  func flushJournal() async throws(RPCError) { try await inner.flushJournal() }

  func close() async {}
}

@Suite(.calls, .teardown) struct SweepTests {
  /// The master crashes after the shadows are written and before the placement commits.
  @Test func shadowsOfAnInterruptedUploadAreDeleted() async throws {
    let authority = try TestAuthority()
    let group = EventLoopGroup(count: 2)
    let logger = MasterServiceTests.quietLogger
    let slaves = try (1...4).map { try TestSlave("scs-\($0)", authority, group, logger) }
    let directory = try TemporaryDirectory("master")
    // In the background it would send its marks, and the next master would count as an old copy.
    let harnessKeys = try await MasterHarness(
      authority: authority, directory: try TemporaryDirectory("other"), reusing: slaves,
      background: false)
    var configuration = MasterConfiguration(slaves: slaves.map(\.address))
    configuration.placement.fixedSharing = Sharing(threshold: 2, shadowCount: 4)
    let state = try ClusterState(path: directory.path("state.sqlite"))
    let log = try await LoneVoter.open(directory: directory.path, state: state)
    let directoryOfSlaves = SlaveDirectory(
      slaves.map(\.address), cluster: authority.cluster,
      dialer: TestServers.network.dialer(
        as: try authority.identity(.master, "mcs-1"), group: group, logger: logger),
      repairAfter: .seconds(600), bad: BadShadows(), logger: logger)
    await directoryOfSlaves.poll()
    let object = SampleObject(seed: 5, bytes: 8000)
    let uploads = UploadPipeline(
      configuration: configuration, state: state, log: CrashingLog(log, commands: 1),
      slaves: directoryOfSlaves, keys: harnessKeys.keys, active: ActiveSet(), logger: logger)
    let context = CallContext(
      method: "test", caller: try authority.identity(.imageOwner, "mo-1"),
      deadlineNanoseconds: SystemClock().monotonicNanoseconds() + 60_000_000_000)
    await #expect(throws: RPCError(.unavailable, "killed")) {
      try await uploads.store(
        CommitUpload(record: object.record, commit: object.commit),
        sealed: ArrivingObject(object.parts.flatMap { $0 }), within: context)
    }
    #expect(try await harnessKeys.shadowsOnSlaves() == 4)
    #expect(try await state.pendingUploads().count == 1)
    await log.close()
    await harnessKeys.stop()

    // The next master with this directory finds the intent and deletes the shadows.
    let master = try await MasterHarness(
      authority: authority, directory: directory, reusing: slaves)
    try await master.work { try await master.shadowsOnSlaves() == 0 }
    let status = try await master.status()
    #expect(status.files == 0)
    #expect(status.pendingUploads == 0)
    // The owner can repeat the upload.
    _ = try await object.put(on: master.owner)
  }

  @Test func theSweepDoesNotAbortRunningUploads() async throws {
    let directory = try TemporaryDirectory("master")
    let state = try ClusterState(path: directory.path("state.sqlite"))
    let log = try await LoneVoter.open(directory: directory.path, state: state)
    let begin = BeginUpload(objectID: [UInt8](repeating: 3, count: 16), epoch: 1)
    _ = try await log.propose(LogCommand(command: .beginUpload(begin)))
    let active = ActiveSet<PendingUpload>()
    let upload = PendingUpload(objectID: ObjectID(begin.objectID)!, epoch: 1)
    active.insert(upload)
    let sweeper = Sweeper(
      state: state, log: log,
      slaves: SlaveDirectory(
        [], cluster: "test",
        dialer: TestServers.network.dialer(
          as: nil, group: EventLoopGroup(count: 1), logger: MasterServiceTests.quietLogger),
        repairAfter: .seconds(600), bad: BadShadows(), logger: MasterServiceTests.quietLogger),
      active: active, activeMoves: ActiveSet(), logger: MasterServiceTests.quietLogger)
    try await sweeper.sweep()
    #expect(try await state.pendingUploads() == [upload])
    active.remove(upload)
    try await sweeper.sweep()
    #expect(try await state.pendingUploads().isEmpty)
    await log.close()
  }

  @Test func theSweepDoesNotAbortRunningMoves() async throws {
    let harness = try await MasterHarness(
      slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3), background: false)
    let object = try await harness.store(SampleObject(seed: 6, bytes: 3000))
    let stored = try #require(try await harness.master.state.object(object.objectID))
    let placement = stored.placements[0]
    let target = try #require(
      harness.slaves.map(\.node).first { node in
        !stored.placements.contains { $0.slave == node }
      })
    let name = [UInt8](repeating: 4, count: 16)
    let begin = BeginMove(
      objectID: object.record.objectID, epoch: stored.epoch, index: placement.index,
      oldName: placement.name, slave: target, name: name)
    let command = LogCommand(command: .beginMove(begin))
    #expect(try await harness.master.log.propose(command).status == 0)
    let move = PendingMove(
      objectID: object.objectID, epoch: stored.epoch, index: placement.index, slave: target,
      name: name)
    let active = ActiveSet<PendingMove>()
    active.insert(move)
    let sweeper = Sweeper(
      state: harness.master.state, log: harness.master.log, slaves: harness.master.slaves,
      active: ActiveSet(), activeMoves: active, logger: harness.logger)
    try await sweeper.sweep()
    #expect(try await harness.master.state.pendingMoves() == [move])
    active.remove(move)
    try await sweeper.sweep()
    #expect(try await harness.master.state.pendingMoves().isEmpty)
    #expect(try await harness.master.state.object(object.objectID) == stored)
  }
}
