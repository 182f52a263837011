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

/// The installation of a restored state at a master.
@Suite(.calls) struct RecoveryTests {
  private func recovery(of harness: MasterHarness) throws -> MasterRecovery {
    try MasterRecovery(
      directory: harness.directory.path, cluster: harness.authority.cluster, node: "mcs-1",
      voters: [])
  }

  @Test(arguments: 0...moves.count)
  func aCrashAfterTheDecisionIsCompletedAtTheNextStart(doneMoves: Int) async throws {
    let harness = try await MasterHarness(slaves: 3, background: false)
    let object = try await harness.store(SampleObject(1))
    await harness.stop()
    let directory = harness.directory
    try directory.write("built.sqlite", directory.read("state.sqlite"))
    try directory.write("state.sqlite-wal", [1])
    try await recovery(of: harness).install(stateAt: directory.path("built.sqlite"))
    for (source, target) in (moves.dropFirst(doneMoves) + [("recovery", "recovery.old")]).reversed()
    {
      try Runtime.disk.rename(directory.path(target), to: directory.path(source))
    }

    let again = try await harness.restart(background: false)
    #expect(try await again.returns(object))
    #expect(!Runtime.disk.exists(directory.path("recovery")))
    for name in ["state.sqlite", "state.sqlite-wal", "raft"] {
      #expect(Runtime.disk.exists(directory.path("recovery.old/" + name)))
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
    let error = #expect(throws: RPCError.self) { try recovery(of: harness) }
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
    let stored = try #require(try await state.object(objects[0].objectID))
    let old = stored.placements[0]
    let holders = Set(stored.placements.map(\.slave))
    let free = try #require(harness.slaves.first { !holders.contains($0.node) }?.node)
    let context = CallContext(
      method: "", caller: nil,
      deadlineNanoseconds: SystemClock().monotonicNanoseconds() + 60_000_000_000)
    let sharing = try await OpenedSharing(stored, keys: harness.keys)
    guard
      case .shadow(let shadow) = await harness.master.reader.read(
        .init(placement: old, sharing: sharing, stripes: sharing.layout.stripes), within: context)
    else {
      Issue.record("the shadow cannot be read")
      return
    }
    let name = ShadowName(id: stored.id, site: "main", slave: free).make()
    let options = CallOptions(timeout: .seconds(60))
    try await ShadowWriter(slaves: harness.master.slaves).write(
      ShadowBody(shadow.body), named: name, to: free, options)
    // Its old slave is gone, and a thief has deleted it on the new one.
    _ = try await harness.master.slaves.channel(to: free).unary(
      SlaveCloudMethods.deleteShadows, ShadowNames(names: [name]), options)
    let decision = SetSlaveConditionRequest(slave: old.slave, condition: .lost)
    try await harness.channel(.operator, "alice").ask(
      MasterCloudMethods.changeSlave,
      ChangeSlaveRequest(change: .setCondition(decision)))

    try await harness.repairRound()
    let place = try #require(
      try await state.object(objects[0].objectID)?.placements.first { $0.index == old.index }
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

}
