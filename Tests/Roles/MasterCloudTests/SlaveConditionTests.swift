import Base
import Messages
import RPC
import Shadows
import SlaveCloud
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Conditions of slaves that operators set, failure domains, and free space.
extension RepairTests {
  // MARK: Draining, replacement and return

  @Test func drainingCopiesAllShadowsAndRebuildsNone() async throws {
    let harness = try await Self.harness(slaves: 5, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await Self.put(10, on: harness)
    let held = try await harness.master.state.shadowCount(on: "scs-2")
    try await Self.set("scs-2", .draining, on: harness)
    #expect(try await harness.status().slaves[1].placedShadows == UInt64(held))
    // The slave still serves its shadows but gets no new ones.
    let user = try harness.channel(.imageUser, "mu-1")
    #expect(try await fetch(objects[0].fileID, on: user).bytes == objects[0].sealed)
    let more = try await Self.put(5, on: harness, seed: 2)
    #expect(try await harness.master.state.shadowCount(on: "scs-2") == held)
    try await harness.repairRound()
    try await Self.expectWhole(objects + more, on: harness, shadows: 3)
    let progress = harness.master.repair.progress.status
    #expect(progress.copiedShadows == UInt64(held))
    #expect(progress.rebuiltShadows == 0)
    try await harness.master.sweeper.sweep()
    #expect(try await harness.shadows(on: harness.slaves[1]) == 0)
    let status = try await harness.status()
    #expect(status.slaves[1].condition == .draining)
    #expect(status.slaves[1].placedShadows == 0)
    // The slave can be used again.
    try await Self.set("scs-2", .active, on: harness)
    #expect(harness.accepts("scs-2", for: .upload))
    await harness.stopAll()
  }

  @Test func theReplacementGetsTheShadowsOfALostSlave() async throws {
    let harness = try await Self.harness(slaves: 6, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await Self.put(12, on: harness)
    // Placement is random, so the first object selects both slaves.
    let first = try #require(try await harness.master.state.object(objects[0].objectID))
    let holds = (1...6).map { number in first.placements.contains { $0.slave == "scs-\(number)" } }
    let victim = try #require(holds.firstIndex(of: true))
    let spare = try #require(holds.firstIndex(of: false))
    let lost = "scs-\(victim + 1)"
    let replacement = "scs-\(spare + 1)"
    var had: Set<ObjectID> = []
    for object in objects {
      let stored = try #require(try await harness.master.state.object(object.objectID))
      let holders = stored.placements.map(\.slave)
      if holders.contains(lost), !holders.contains(replacement) {
        had.insert(object.objectID)
      }
    }
    #expect(!had.isEmpty)
    await harness.slaves[victim].kill()
    try await Self.set(lost, .lost, replacement: replacement, on: harness)
    try await harness.master.poller.poll()
    try await harness.repairRound()
    try await Self.expectWhole(objects, on: harness, shadows: 3)
    for id in had {
      let stored = try #require(try await harness.master.state.object(id))
      #expect(stored.placements.contains { $0.slave == replacement })
    }
    await harness.stopAll()
  }

  @Test func surplusShadowsOfAReturningSlaveAreDeleted() async throws {
    let harness = try await Self.harness(slaves: 5, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await Self.put(10, on: harness)
    let slave = harness.slaves[0]
    let held = try await harness.shadows(on: slave)
    #expect(held > 0)
    await slave.kill()
    try await harness.master.poller.poll()
    try await harness.repairRound()
    try await harness.master.sweeper.sweep()
    try await Self.restart(slave, on: harness)
    #expect(try await harness.shadows(on: slave) == held)
    try await harness.master.sweeper.sweep()
    #expect(try await harness.shadows(on: slave) == 0)
    #expect(try await harness.shadowsOnSlaves() == UInt64(3 * objects.count))
    try await Self.expectWhole(objects, on: harness, shadows: 3)
    await harness.stopAll()
  }

  @Test func aSlaveCanBeRemovedOnlyAfterItsShadowsMoved() async throws {
    let harness = try await Self.harness(slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3))
    _ = try await Self.put(4, on: harness)
    let channel = try harness.channel(.operator, "operator-1")
    let request = ChangeSlaveRequest(change: .remove("scs-1"))
    let options = CallOptions(timeout: .seconds(60))
    func remove() async -> RPCError? {
      await rpcError {
        try await channel.unary(MasterCloudMethods.changeSlave, request, options)
      }
    }
    #expect(await remove()?.reason == .slaveInUse)
    await harness.slaves[0].kill()
    try await harness.master.poller.poll()
    // The slave may only be restarting.
    #expect(await remove()?.reason == .slaveInUse)
    try await Self.set("scs-1", .lost, on: harness)
    try await harness.master.poller.poll()
    #expect(await remove()?.reason == .slaveInUse)
    try await harness.repairRound()
    #expect(try await !harness.master.state.garbage(on: "scs-1", limit: 10).isEmpty)
    // Garbage on a lost slave does not count as a pending deletion.
    #expect(try await harness.status().pendingDeletions == 0)
    #expect(await remove() == nil)
    #expect(try await harness.master.state.garbage(on: "scs-1", limit: 10).isEmpty)
    await harness.stopAll()
  }

  @Test func decisionsAboutUnknownSlavesAreRefused() async throws {
    let harness = try await Self.harness(slaves: 3, sharing: nil)
    for (slave, replacement, code) in [
      ("scs-9", "", StatusCode.notFound), ("scs-1", "scs-9", .notFound),
      ("scs-1", "scs-1", .invalidArgument),
    ] {
      let error = await rpcError {
        try await Self.set(slave, .draining, replacement: replacement, on: harness)
      }
      #expect(error?.code == code)
    }
    let error = await rpcError {
      try await Self.set("scs-1", SlaveCondition(rawValue: 7), on: harness)
    }
    #expect(error?.code == .invalidArgument)
    await harness.stopAll()
  }

  // MARK: Failure domains and free space

  @Test func uploadsAndRepairsSpreadOverZones() async throws {
    let authority = try TestAuthority()
    let group = EventLoopGroup(count: 2)
    let logger = MasterServiceTests.quietLogger
    let slaves = try (1...9).map { number in
      try TestSlave(
        "scs-\(number)", authority, group, logger,
        location: SlaveLocation(host: "h-\(number)", zone: "z-\((number - 1) / 3)"))
    }
    let harness = try await MasterHarness(
      sharing: Sharing(threshold: 2, shadowCount: 4), authority: authority, reusing: slaves,
      background: false,
      change: {
        Self.repairAtOnce(&$0)
        $0.placement.surviveLossOf = .zone
      })
    let objects = try await Self.put(15, on: harness)
    func expectSpread() async throws {
      for object in objects {
        let explained = try await Self.explain(object, on: harness)
        #expect(explained.mostInAZone == 2)
        #expect(explained.mostOnAHost == 1)
      }
    }
    try await expectSpread()
    await slaves[4].kill()
    try await harness.master.poller.poll()
    try await harness.repairRound()
    try await Self.expectWhole(objects, on: harness, shadows: 4)
    try await expectSpread()
    // No object is lost with a whole zone.
    for slave in slaves[6...8] { await slave.kill() }
    try await harness.master.poller.poll()
    let user = try harness.channel(.imageUser, "mu-1")
    for object in objects {
      #expect(try await fetch(object.fileID, on: user).bytes == object.sealed)
    }
    await harness.stopAll()
  }

  /// Slaves whose disks report the given free space.
  private static func slavesWithDisks(
    _ free: [UInt64], _ authority: TestAuthority, reserve: UInt64
  ) throws -> [(slave: TestSlave, disk: FillableDisk)] {
    let group = EventLoopGroup(count: 2)
    var maintenance = MaintenanceConfiguration()
    maintenance.reserveBytes = reserve
    return try free.enumerated().map { index, bytes in
      let disk = FillableDisk()
      disk.freeBytes = bytes
      let slave = try TestSlave(
        "scs-\(index + 1)", authority, group, MasterServiceTests.quietLogger, disk: disk,
        maintenance: maintenance)
      return (slave, disk)
    }
  }

  @Test func onlyRepairMayUseTheReserveOfAFullSlave() async throws {
    let authority = try TestAuthority()
    let reserve: UInt64 = 100 << 20
    let all = try Self.slavesWithDisks(
      [1 << 30, 1 << 30, 1 << 30, reserve, 1 << 30], authority, reserve: reserve)
    let harness = try await MasterHarness(
      sharing: Sharing(threshold: 2, shadowCount: 3), authority: authority,
      reusing: all.map(\.slave), background: false, change: Self.repairAtOnce)
    let objects = try await Self.put(6, on: harness)
    #expect(try await harness.shadows(on: all[3].slave) == 0)
    let status = try await harness.status()
    #expect(status.slaves[3].freeBytes <= status.slaves[3].reserveBytes)
    #expect(status.slaves[3].message.contains("nearly full"))
    // Two more slaves fill up, so uploads are refused for lack of slaves.
    for index in [0, 1] { all[index].disk.freeBytes = reserve }
    try await harness.master.poller.poll()
    let owner = try harness.channel(.imageOwner, "mo-1")
    let error = await rpcError {
      try await SampleObject(seed: 77, bytes: 100).put(on: owner)
    }
    #expect(error?.reason == .notEnoughSlaves)
    // Repair may use half of the reserve, new objects none of it.
    await all[4].slave.kill()
    try await harness.master.poller.poll()
    try await harness.repairRound()
    try await Self.expectWhole(objects, on: harness, shadows: 3)
    // Below half of the reserve the slave stores nothing.
    all[3].disk.freeBytes = reserve / 2
    try await harness.master.poller.poll()
    #expect(!harness.accepts("scs-4", for: .repair))
    let refusal = await rpcError {
      try await ShadowWriter(slaves: harness.master.slaves).write(
        ShadowBody([1]), named: [UInt8](repeating: 8, count: 16),
        to: "scs-4",
        CallOptions(timeout: .seconds(60)))
    }
    #expect(refusal?.reason == .diskNearlyFull)
    await harness.stopAll()
  }

  @Test func balanceFillsAnEmptySlave() async throws {
    let authority = try TestAuthority()
    // The free space is close to the stored bytes, so that usage differs clearly.
    let all = try Self.slavesWithDisks(
      [400_000, 400_000, 400_000, 1 << 40], authority, reserve: 0)
    let harness = try await MasterHarness(
      sharing: Sharing(threshold: 2, shadowCount: 3), authority: authority,
      reusing: all.map(\.slave), background: false,
      change: {
        Self.repairAtOnce(&$0)
        $0.repair.retryAfter = .zero
      })
    // The fourth slave drains during the uploads, so it is empty afterwards.
    try await Self.set("scs-4", .draining, on: harness)
    let objects = try await Self.put(40, on: harness, bytes: 10_000)
    try await Self.set("scs-4", .active, on: harness)
    all[3].disk.freeBytes = 625_000
    for disk in all[0...2].map(\.disk) { disk.freeBytes = 400_000 }
    for _ in 0..<40 {
      // Set the free space that the stored shadows leave.
      try await harness.master.poller.poll()
      try await harness.repairRound()
      try await harness.master.sweeper.sweep()
      for (slave, disk) in all {
        let stored = UInt64(try await harness.master.state.shadowCount(on: slave.node)) * 5_700
        disk.freeBytes = 625_000 - min(stored, 600_000)
      }
    }
    let counts = try await [1, 2, 3, 4].asyncMap {
      try await harness.master.state.shadowCount(on: "scs-\($0)")
    }
    #expect(counts.reduce(0, +) == 120)
    #expect(counts[3] >= 15, "\(counts)")
    #expect(counts.allSatisfy { $0 >= 15 && $0 <= 40 }, "\(counts)")
    try await Self.expectWhole(objects, on: harness, shadows: 3)
    #expect(try await harness.shadowsOnSlaves() == 120)
    #expect(harness.master.repair.progress.status.balancingShadows == 0)
    await harness.stopAll()
  }

  /// Four slaves are in one zone and one is in another, so three of any four shadows are in one
  /// zone.
  @Test(arguments: [Sharing(threshold: 2, shadowCount: 4), nil])
  func objectsThatWouldNotSurviveTheLossOfAZoneAreRefused(_ sharing: Sharing?) async throws {
    let authority = try TestAuthority()
    let slaves = try (1...5).map { number in
      try TestSlave(
        "scs-\(number)", authority, EventLoopGroup(count: 1), MasterServiceTests.quietLogger,
        location: SlaveLocation(host: "h-\(number)", zone: number < 5 ? "a" : "b"))
    }
    let harness = try await MasterHarness(
      sharing: sharing, authority: authority, reusing: slaves, background: false,
      change: { $0.placement.surviveLossOf = .zone })
    let owner = try harness.channel(.imageOwner, "mo-1")
    let error = await rpcError {
      try await SampleObject(seed: 99, bytes: 100).put(on: owner)
    }
    #expect(error?.reason == .notEnoughDomains, "\(String(describing: error))")
    await harness.stopAll()
  }
}

extension Array {
  fileprivate func asyncMap<Value>(
    _ transform: (Element) async throws -> Value
  ) async rethrows -> [Value] {
    var values: [Value] = []
    for element in self { values.append(try await transform(element)) }
    return values
  }
}
