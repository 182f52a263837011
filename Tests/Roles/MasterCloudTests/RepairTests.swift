import Base
import Foundation
import Messages
import RPC
import Shadows
import SlaveCloud
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Repair, draining and the return of slaves. The tests run each step themselves, so nothing
/// depends on time.
@Suite(.calls, .teardown) struct RepairTests {
  static let repairAtOnce: @Sendable (inout MasterConfiguration) -> Void = {
    $0.repair.repairAfter = .zero
    $0.repair.bytesPerSecond = 0
    $0.repair.shareWhenBusy = 1
  }

  static func harness(
    slaves: Int, sharing: Sharing?,
    _ change: @escaping (inout MasterConfiguration) -> Void = { _ in }
  ) async throws -> MasterHarness {
    try await MasterHarness(
      slaves: slaves, sharing: sharing, background: false,
      change: {
        repairAtOnce(&$0)
        change(&$0)
      })
  }

  static func put(
    _ count: Int, on harness: MasterHarness, bytes: Int = 3000, seed: UInt64 = 1
  ) async throws -> [SampleObject] {
    let objects = (0..<count).map {
      SampleObject(seed: seed * 1000 + UInt64($0), bytes: bytes + $0)
    }
    for object in objects { _ = try await object.put(on: harness.owner) }
    return objects
  }

  /// Expects that every object can be fetched and has all shadows, each on another good slave.
  static func expectWhole(
    _ objects: [SampleObject], on harness: MasterHarness, shadows: Int? = nil
  ) async throws {
    for object in objects {
      let stored = try #require(try await harness.master.state.object(object.objectID))
      let holders = stored.placements.map(\.slave)
      if let shadows { #expect(holders.count == shadows) }
      #expect(Set(holders).count == holders.count, "two shadows of an object on one slave")
      for holder in holders { #expect(harness.master.slaves.availability(of: holder) == .good) }
      #expect(try await harness.returns(object))
    }
    for object in objects {
      let explained = try await explain(object, on: harness, verify: true)
      #expect(explained.shadows.allSatisfy { $0.state == .good })
      #expect(explained.plan.isEmpty)
    }
  }

  /// Restarts a slave and polls until the master reaches it, because the channel reconnects after a
  /// pause.
  static func restart(
    _ slave: TestSlave, verifying: Bool = false, on harness: MasterHarness
  ) async throws {
    try slave.restart(verifying: verifying)
    try await eventually("the master to reach \(slave.node)") {
      try await harness.master.poller.poll()
      return harness.master.slaves.isReachable(slave.node)
    }
  }

  static func explain(
    _ object: SampleObject, on harness: MasterHarness, verify: Bool = false
  ) async throws -> ExplainObjectReply {
    let request = ExplainObjectRequest(id: object.record.objectID, verify: verify)
    return try await harness.channel(.operator, "operator-1").unary(
      MasterCloudMethods.explainObject, request, CallOptions(timeout: .seconds(120)))
  }

  static func set(
    _ slave: String, _ condition: SlaveCondition, replacement: String = "",
    on harness: MasterHarness
  ) async throws(RPCError) {
    let decision = SetSlaveConditionRequest(
      slave: slave, condition: condition, replacement: replacement)
    let request = ChangeSlaveRequest(change: .setCondition(decision))
    let channel: Channel
    do { channel = try harness.channel(.operator, "operator-1") } catch {
      throw RPCError(.internalError, "\(error)")
    }
    _ = try await channel.unary(
      MasterCloudMethods.changeSlave, request, CallOptions(timeout: .seconds(120)))
  }

  static func endangered(
    on harness: MasterHarness, lostOnly: Bool = false
  ) async throws -> [EndangeredObject] {
    var request = ListEndangeredRequest(limit: 3, lostOnly: lostOnly)
    var objects: [EndangeredObject] = []
    while true {
      let reply = try await harness.channel(.operator, "operator-1").unary(
        MasterCloudMethods.listEndangered, request, CallOptions(timeout: .seconds(120)))
      objects += reply.objects
      guard reply.more else { return objects }
      request.after = reply.scannedThrough
    }
  }

  @Test func aNewLeadershipSurveysAgain() async throws {
    let harness = try await Self.harness(slaves: 3, sharing: nil)
    let repair = harness.master.repair
    for _ in 1...2 { try await repair.round() }
    #expect(repair.progress.status.passes == 1)
    let workers = Workers(clock: ManualClock(), logger: CapturedLog().logger)
    await repair.start(on: workers)
    try await repair.round()
    #expect(repair.progress.status.passes > 1)
    await workers.stop()
  }

  @Test func shadowsOfALostSlaveAreRebuiltOnOtherSlaves() async throws {
    let harness = try await Self.harness(
      slaves: 6, sharing: Sharing(threshold: 2, shadowCount: 4))
    let objects = try await Self.put(12, on: harness)
    let before = try await harness.master.state.shadowCount(on: "scs-1")
    await harness.slaves[0].kill()
    try await harness.master.poller.poll()
    #expect(try await Self.endangered(on: harness).count == before)
    #expect(try await Self.explain(objects[0], on: harness).shadows.count == 4)
    try await harness.repairRound()
    try await Self.expectWhole(objects, on: harness, shadows: 4)
    #expect(try await harness.master.state.shadowCount(on: "scs-1") == 0)
    #expect(try await Self.endangered(on: harness).isEmpty)
    let progress = harness.master.repair.progress.status
    #expect(progress.rebuiltShadows == UInt64(before))
    #expect(progress.pendingShadows == 0)
    #expect(progress.doneShadows == UInt64(before))
    // A second round finds nothing to do.
    try await harness.repairRound()
    #expect(harness.master.repair.progress.status.rebuiltShadows == UInt64(before))
    // The objects survive as many losses as before.
    for slave in harness.slaves[1...2] { await slave.kill() }
    try await harness.master.poller.poll()
    for object in objects { #expect(try await harness.returns(object)) }
  }

  @Test func repairWaitsForASlaveThatIsBrieflyAway() async throws {
    let harness = try await Self.harness(slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3))
    { $0.repair.repairAfter = .seconds(3600) }
    let objects = try await Self.put(4, on: harness)
    await harness.slaves[0].kill()
    try await harness.master.poller.poll()
    try await harness.repairRound()
    #expect(harness.master.repair.progress.status.rebuiltShadows == 0)
    let endangered = try await Self.endangered(on: harness)
    #expect(endangered.count == (try await harness.master.state.shadowCount(on: "scs-1")))
    #expect(endangered.allSatisfy { $0.good == 2 && $0.shadows == 3 && $0.lossesSurvived == 0 })
    // An operator may declare the slave lost earlier.
    try await Self.set("scs-1", .lost, on: harness)
    try await harness.repairRound()
    try await Self.expectWhole(objects, on: harness, shadows: 3)
  }

  @Test func theMostEndangeredObjectsAreRepairedFirst() async throws {
    let harness = try await Self.harness(
      slaves: 8, sharing: Sharing(threshold: 2, shadowCount: 4))
    let objects = try await Self.put(30, on: harness)
    for slave in harness.slaves[0...1] { await slave.kill() }
    try await harness.master.poller.poll()
    let findings = try await harness.master.survey.run()
    var expected: [ObjectID: Int] = [:]
    for object in objects {
      let stored = try #require(try await harness.master.state.object(object.objectID))
      let lost = stored.placements.filter { ["scs-1", "scs-2"].contains($0.slave) }.count
      if lost > 0 { expected[try #require(ObjectID(object.record.objectID))] = 2 - lost }
    }
    #expect(Set(findings.items.map(\.id)) == Set(expected.keys))
    #expect(findings.items.allSatisfy { expected[$0.id] == $0.margin })
    // The last item is repaired first, so margins must grow in this order.
    let order = findings.items.reversed().map(\.margin)
    #expect(order == order.sorted())
    #expect(Set(order).count == 2, "no object lost two shadows, so this test proves nothing")
  }

  @Test func lostObjectsAreListedUntilASlaveReturns() async throws {
    let harness = try await Self.harness(slaves: 3, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await Self.put(7, on: harness)
    for slave in harness.slaves[0...1] { await slave.kill() }
    try await harness.master.poller.poll()
    try await harness.repairRound()
    let lost = try await Self.endangered(on: harness, lostOnly: true)
    #expect(Set(lost.map(\.objectID)) == Set(objects.map(\.record.objectID)))
    #expect(lost.allSatisfy { $0.missing == 1 && $0.lossesSurvived == 0 })
    var progress = harness.master.repair.progress.status
    #expect(progress.lostFiles == 7)
    #expect(progress.waitingShadows == 14)
    let explained = try await Self.explain(objects[0], on: harness)
    #expect(explained.missing == 1)
    #expect(explained.plan.contains("nothing can be done"))
    // One slave returns: all objects can be read, and one shadow of each still waits for a slave.
    try await Self.restart(harness.slaves[1], on: harness)
    try await harness.repairRound()
    progress = harness.master.repair.progress.status
    #expect(progress.lostFiles == 0)
    #expect(progress.waitingShadows == 7)
    #expect(try await Self.endangered(on: harness, lostOnly: true).isEmpty)
    #expect(try await harness.returns(objects[0]))
    #expect(
      try await Self.explain(objects[0], on: harness).lastProblem.contains("no slave without"))
  }

  @Test func filesAreNotLostWhileTheirSlavesMayStillBeStarting() async throws {
    let first = try await Self.harness(slaves: 3, sharing: Sharing(threshold: 2, shadowCount: 3))
    _ = try await Self.put(2, on: first)
    for slave in first.slaves[0...1] { await slave.kill() }
    let harness = try await first.restart(background: false)
    try await harness.master.repair.round(isForced: true)
    #expect(harness.master.repair.progress.status.lostFiles == 0)
    harness.clock.advance(by: SlaveDirectory.startAllowance)
    try await harness.master.repair.round()
    #expect(harness.master.repair.progress.status.lostFiles == 2)
  }

  @Test func lostFilesAreCountedAgainAsSoonAsASlaveReturns() async throws {
    let harness = try await Self.harness(slaves: 3, sharing: Sharing(threshold: 2, shadowCount: 3))
    { $0.repair.repairAfter = .seconds(3600) }
    _ = try await Self.put(2, on: harness)
    for slave in harness.slaves[0...1] { await slave.kill() }
    try await harness.master.poller.poll()
    try await harness.master.repair.round(isForced: true)
    #expect(harness.master.repair.progress.status.lostFiles == 2)
    try await Self.restart(harness.slaves[1], on: harness)
    try await harness.master.repair.round()
    #expect(harness.master.repair.progress.status.lostFiles == 0)
  }

  @Test func aRaisedToleranceIsNotPromisedForOlderObjects() async throws {
    let first = try await Self.harness(slaves: 5, sharing: Sharing(threshold: 2, shadowCount: 4))
    _ = try await Self.put(2, on: first)
    // Without its workers, the master does not read the objects.
    let second = try await first.restart(background: false) { $0.placement.minimumTolerance = 3 }
    #expect(try await second.status().toleratedSlaves == 1)
    let third = try await second.restart { $0.placement.minimumTolerance = 3 }
    try await third.work { try await third.status().toleratedSlaves > 1 }
    #expect(try await third.status().toleratedSlaves == 2)
  }

  @Test func aCorruptShadowFoundByAFetchIsRepaired() async throws {
    let harness = try await Self.harness(slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await Self.put(6, on: harness)
    let slave = harness.slaves[0]
    let held = try await harness.master.state.shadowCount(on: "scs-1")
    #expect(held > 0)
    // Damage the files while the store is open.
    try damageSegments(in: slave.directory.path("segments"), from: 200, every: 1000)
    // Reads with an old record must not blame the slaves.
    for _ in 0..<10 {
      for object in objects {
        let found = try await fetch(object.fileID, on: harness.user, maximumAge: 60_000)
        #expect(found.bytes == object.sealed)
      }
    }
    #expect(harness.master.bad.all.isEmpty)
    for _ in 0..<30 where harness.master.bad.count(on: "scs-1") < held {
      for object in objects { #expect(try await harness.returns(object)) }
    }
    #expect(harness.master.bad.count(on: "scs-1") == held)
    let status = try await harness.status()
    #expect(status.slaves[0].badShadows == UInt64(held))
    #expect(status.slaves[0].corruptShadows == UInt64(held))
    try await harness.repairRound()
    try await Self.expectWhole(objects, on: harness, shadows: 3)
    #expect(harness.master.bad.all.isEmpty)
  }

  @Test func shadowsReportedAsUnreadableAreRebuiltAndDeleted() async throws {
    let harness = try await Self.harness(slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await Self.put(6, on: harness)
    let slave = harness.slaves[0]
    let held = try await harness.master.state.shadowCount(on: "scs-1")
    await slave.kill()
    try damageSegments(in: slave.directory.path("segments"), from: 200, every: 1000)
    try await Self.restart(slave, verifying: true, on: harness)
    // No client reads these objects. The slave's own report or the reconciliation finds the damage.
    try await harness.repairRound()
    #expect(harness.master.repair.progress.status.rebuiltShadows == UInt64(held))
    try await Self.expectWhole(objects, on: harness, shadows: 3)
    try await harness.master.sweeper.sweep()
    try await harness.master.poller.poll()
    #expect(harness.master.slaves.ownBadShadows(of: "scs-1") == 0)
  }

  @Test func theReconcilerFindsThatASlaveCameBackEmpty() async throws {
    let harness = try await Self.harness(slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await Self.put(8, on: harness)
    let slave = harness.slaves[0]
    let held = try await harness.master.state.shadowCount(on: "scs-1")
    // The first reconciliation finds no problem.
    try await harness.repairRound()
    #expect(harness.master.bad.all.isEmpty)
    await slave.kill()
    try await harness.master.poller.poll()
    try FileManager.default.removeItem(atPath: slave.directory.path("segments"))
    try await Self.restart(slave, on: harness)
    try await harness.repairRound()
    #expect(harness.master.repair.progress.status.rebuiltShadows == UInt64(held))
    try await Self.expectWhole(objects, on: harness, shadows: 3)
  }

  @Test func unknownShadowsAreCountedButNotDeleted() async throws {
    let harness = try await Self.harness(slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3))
    _ = try await Self.put(2, on: harness)
    let before = try await harness.shadows(on: harness.slaves[0])
    try await ShadowWriter(slaves: harness.master.slaves).write(
      ShadowBody([1, 2, 3]), named: [UInt8](repeating: 9, count: 16),
      to: "scs-1",
      CallOptions(timeout: .seconds(60)))
    try await harness.repairRound()
    #expect(try await harness.status().slaves[0].unknownShadows == 1)
    try await harness.master.sweeper.sweep()
    #expect(try await harness.shadows(on: harness.slaves[0]) == before + 1)
  }
}
