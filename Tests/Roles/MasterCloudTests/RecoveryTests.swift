import Base
import Consensus
import Enrollment
import Foundation
import Messages
import RPC
import Raft
import SQLite
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// The moves after the decision, in their order.
private let moves = [
  ("state.sqlite-wal", "recovery/state.sqlite-wal"), ("state.sqlite", "recovery/state.sqlite"),
  ("recovery/state.new.sqlite", "state.sqlite"), ("raft", "recovery/raft"),
  ("recovery/raft.new", "raft"),
]

/// The recovery of a cluster from what one master has.
@Suite(.calls) struct RecoveryTests {
  private static let voters = [Voter(id: "mcs-1", role: .data)]

  private static func start(_ harness: MasterHarness) async throws -> MasterHarness {
    try await MasterHarness(
      authority: harness.authority, directory: harness.directory, reusing: harness.slaves,
      keys: harness.keys, background: false)
  }

  /// A stopped master with two objects, and a copy of its state that has only the first one.
  private struct Stopped {
    let objects = [SampleObject(seed: 1, bytes: 3000), SampleObject(seed: 2, bytes: 3000)]
    let harness: MasterHarness
    let copies: TemporaryDirectory
    /// Keeps the write-ahead log in place, as a crash does.
    let reader: Database

    init() async throws {
      let before = try await MasterHarness(background: false)
      _ = try await objects[0].put(on: before.channel(.imageOwner, "mo-1"))
      await before.stop()
      copies = try TemporaryDirectory("copies")
      try FileManager.default.copyItem(
        atPath: before.directory.path("state.sqlite"), toPath: copies.path("state.sqlite"))
      harness = try await RecoveryTests.start(before)
      _ = try await objects[1].put(on: harness.channel(.imageOwner, "mo-1"))
      reader = try Database(path: harness.directory.path("state.sqlite"))
      await harness.stop()
    }

    func recovery(node: String = "mcs-1", in directory: String? = nil) throws -> MasterRecovery {
      try MasterRecovery(
        directory: directory ?? harness.directory.path, cluster: harness.authority.cluster,
        node: node)
    }

    func expectObjects(_ count: Int, after harness: MasterHarness) async throws {
      let user = try harness.channel(.imageUser, "mu-1")
      for object in objects.prefix(count) {
        #expect(try await fetch(object.fileID, on: user).bytes == object.sealed)
      }
      #expect(try await harness.master.state.counts().files == UInt64(count))
    }
  }

  @Test func aSurvivorContinuesWithAllObjectsAndANewLog() async throws {
    let stopped = try await Stopped()
    let recovery = try stopped.recovery()
    let plan = try await recovery.prepare(from: nil, log: nil, voters: Self.voters)
    #expect(plan.files == 2)
    #expect(plan.hasOwnLog)
    #expect(plan.before.voters.map(\.id) == ["mcs-1"])
    try await recovery.commit(insteadOf: nil)
    let again = try await Self.start(stopped.harness)
    try await stopped.expectObjects(2, after: again)
    let membership = await again.master.voter.driver.status().membership
    #expect(membership.logIdentity > Membership.firstLogIdentity)
    await again.stopAll()
  }

  @Test func aDiscardedRecoveryChangesNothing() async throws {
    let stopped = try await Stopped()
    let recovery = try stopped.recovery()
    let plan = try await recovery.prepare(
      from: stopped.copies.path("state.sqlite"), log: nil, voters: Self.voters)
    // The master's own log continues the copy.
    #expect(plan.files == 2)
    #expect(plan.applied > 0)
    try await recovery.discard()
    let again = try await Self.start(stopped.harness)
    try await stopped.expectObjects(2, after: again)
    let membership = await again.master.voter.driver.status().membership
    #expect(membership.logIdentity == Membership.firstLogIdentity)
    await again.stopAll()
  }

  /// The log of another voter, as from the witness, has what the backup lacks.
  @Test(arguments: [false, true]) func aNewMasterStartsFromABackupAndALog(
    hasLog: Bool
  ) async throws {
    let stopped = try await Stopped()
    let new = try TemporaryDirectory("new")
    let log = stopped.copies.path("raft")
    try FileManager.default.copyItem(atPath: stopped.harness.directory.path("raft"), toPath: log)
    let recovery = try stopped.recovery(node: "mcs-3", in: new.path)
    let plan = try await recovery.prepare(
      from: stopped.copies.path("state.sqlite"), log: hasLog ? log : nil,
      voters: [Voter(id: "mcs-3", role: .data)])
    #expect(plan.files == (hasLog ? 2 : 1))
    #expect(!plan.hasOwnLog)
    try await recovery.commit(insteadOf: nil)
    let state = try ClusterState(path: new.path("state.sqlite"))
    let base = try await state.base()
    #expect(base.position == plan.last)
    #expect(base.membership.voters.map(\.id) == ["mcs-3"])
    #expect(base.membership.removed == ["mcs-1"])
    let (journal, stored) = try Journal.open(
      directory: new.path("raft"), disk: SystemDisk(), cluster: stopped.harness.authority.cluster,
      node: "mcs-3")
    await journal.close()
    #expect(stored.base == base)
    #expect(stored.hardState.term > base.position.term)
    for slave in stopped.harness.slaves { await slave.kill() }
  }

  @Test(arguments: 0...moves.count) func aCrashAfterTheDecisionIsCompletedAtTheNextStart(
    doneMoves: Int
  ) async throws {
    let stopped = try await Stopped()
    let recovery = try stopped.recovery()
    _ = try await recovery.prepare(from: nil, log: nil, voters: Self.voters)
    let (directory, files) = (stopped.harness.directory, FileManager.default)
    try files.moveItem(
      atPath: directory.path("recovery.new"), toPath: directory.path("recovery"))
    try await recovery.discard()
    for (source, target) in moves.prefix(doneMoves)
    where files.fileExists(atPath: directory.path(source)) {
      try files.moveItem(atPath: directory.path(source), toPath: directory.path(target))
    }
    let again = try await Self.start(stopped.harness)
    try await stopped.expectObjects(2, after: again)
    #expect(!files.fileExists(atPath: directory.path("recovery")))
    for name in ["state.sqlite", "raft"] {
      #expect(files.fileExists(atPath: directory.path("recovery.old/" + name)))
    }
    let membership = await again.master.voter.driver.status().membership
    #expect(membership.logIdentity > Membership.firstLogIdentity)
    await again.stopAll()
  }

  @Test func aStoppedMasterIsFreedWithItsStateAndItsLog() async throws {
    weak var state: ClusterState?
    do {
      let harness = try await MasterHarness(slaves: 1)
      state = harness.master.state
      await harness.stopAll()
      #expect(!Runtime.disk.exists(harness.directory.path("state.sqlite-wal")))
      await #expect(throws: DatabaseError.self) { try await harness.master.state.counts() }
    }
    await eventually("the end of the state") { state == nil }
  }

  @Test func aRunningMasterCannotBeRecovered() async throws {
    let harness = try await MasterHarness(slaves: 1, background: false)
    let error = #expect(throws: RPCError.self) {
      try MasterRecovery(
        directory: harness.directory.path, cluster: harness.authority.cluster, node: "mcs-1")
    }
    #expect(error?.reason == .inUse)
    await harness.stopAll()
  }

  @Test func aVoterOfAnotherLogIsRefused() async throws {
    let harness = try await MasterHarness(slaves: 1, background: false)
    let channel = try harness.channel(.master, "mcs-9")
    let call = try await channel.open(
      ConsensusMethods.exchange, CallOptions(timeout: .seconds(30)))
    try await call.sendLast(RaftMessages(from: "mcs-9", to: "mcs-1", logIdentity: 77))
    let error = await rpcError { try await call.receiveOnly() }
    #expect(error?.reason == .otherLog)
    await harness.stopAll()
  }

  /// The copy of the state names a slave from which the shadow has moved since.
  @Test func aShadowThatMovedIsAdoptedByItsTag() async throws {
    let harness = try await RepairTests.harness(
      slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await RepairTests.put(1, on: harness)
    let state = harness.master.state
    let stored = try #require(try await state.object(objects[0].record.objectID))
    let old = stored.placements[0]
    let holders = Set(stored.placements.map(\.slave))
    let free = try #require(harness.slaves.first { !holders.contains($0.node) }?.node)
    let context = CallContext(
      method: "", caller: nil,
      deadlineNanoseconds: SystemClock().monotonicNanoseconds() + 60_000_000_000)
    let sharing = try await OpenedSharing(stored, keys: harness.keys)
    guard
      case .shadow(let shadow) = await harness.master.reader.check(
        old, sharing, within: context)
    else {
      Issue.record("the shadow cannot be read")
      return
    }
    let name = ShadowName(id: stored.record.objectID, site: "main", slave: free).make(
      storedAt: 0)
    let options = CallOptions(timeout: .seconds(60))
    try await ShadowWriter(slaves: harness.master.slaves).write(
      ShadowBody(shadow.body), named: name, contents: ShadowContents(), to: free, options)
    // Its old slave is gone, and a thief has deleted it on the new one.
    _ = try await harness.master.slaves.channel(to: free).unary(
      SlaveCloudMethods.deleteShadows, DeleteShadowsRequest(names: [name]), options)
    try await harness.channel(.operator, "alice").ask(
      MasterCloudMethods.setSlaveCondition,
      SetSlaveConditionRequest(slave: old.slave, condition: .lost))

    try await harness.repairRound()
    let place = try #require(
      try await state.object(objects[0].record.objectID)?.placements.first { $0.index == old.index }
    )
    #expect(place.slave == free)
    #expect(place.name == name)
    #expect(try await state.pendingMoves().isEmpty)
    #expect(
      try await harness.status().slaves.allSatisfy { $0.unknownShadows + $0.deletedShadows == 0 })
    #expect(harness.master.repair.progress.status.rebuiltShadows == 0)
    try await RepairTests.expectWhole(objects, on: harness, shadows: 3)
    await harness.stopAll()
  }

  @Test func theStateIsCopiedWhileTheMasterServes() async throws {
    let harness = try await MasterHarness(background: false)
    _ = try await SampleObject(seed: 1, bytes: 3000).put(on: harness.channel(.imageOwner, "mo-1"))
    let call = try await harness.channel(.operator, "alice").open(
      MasterCloudMethods.copyState, CallOptions(timeout: .seconds(30)))
    try await call.sendLast(Empty())
    let header = try #require(try await call.receiveMessage())
    let bytes = try await call.receiveBulk(count: header.sizeBytes, maximum: 1 << 26)
    #expect(sha256(bytes) == header.digest)
    #expect(header.files == 1)
    let copies = try TemporaryDirectory("copies")
    try copies.write("state.sqlite", bytes)
    #expect(
      try StateMachine(path: copies.path("state.sqlite")).appliedIndex() == header.appliedIndex)
    await harness.stopAll()
  }
}
