import Base
import Enrollment
import Foundation
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Damage in single stripes of an object with five files, on three slaves of which any two restore
/// a stripe.
@Suite(.calls, .teardown) struct StripeDamageTests {
  private static let sharing = Sharing(threshold: 2, shadowCount: 3)

  private let object: SampleObject
  private var ids: [[UInt8]] { object.record.files.map(\.fileID) }

  init() {
    object = SampleObject(seed: 1, contents: (0..<5).map { SystemEntropy().bytes(900 + $0) })
  }

  private func harness(slaves: Int = 3) async throws -> MasterHarness {
    let harness = try await RepairTests.harness(slaves: slaves, sharing: Self.sharing) {
      $0.undoDays = 14
    }
    _ = try await harness.store(object)
    try await harness.repairRound()
    return harness
  }

  private func placements(_ harness: MasterHarness) async throws -> [ShadowPlacement] {
    try #require(try await harness.master.state.object(object.objectID)).placements
  }

  private func holders(_ harness: MasterHarness) async throws -> [TestSlave] {
    try await placements(harness).map { place in harness.slaves.first { $0.node == place.slave }! }
  }

  /// Flips a bit in a part of a slave's first shadow, and lets the slave find that.
  private func flip(part: Int, on slave: TestSlave, _ harness: MasterHarness) async throws {
    let layout = try StripeLayout(parts: object.record.partBytes, threshold: 2)
    // The headers of segment and record and the shadow's name come first.
    let offset = 64 + 32 + 16 + layout.bodyRange(of: layout.stripes(ofPart: part)).lowerBound
    await slave.kill()
    try damageSegments(in: slave.directory.path("segments"), from: offset, every: 1 << 30)
    try await RepairTests.restart(slave, on: harness)
  }

  private func wipe(_ slave: TestSlave, _ harness: MasterHarness) async throws {
    await slave.kill()
    try FileManager.default.removeItem(atPath: slave.directory.path("segments"))
    try await RepairTests.restart(slave, on: harness)
  }

  private func intact(_ harness: MasterHarness) async -> [Int] {
    var numbers: [Int] = []
    for (number, id) in ids.enumerated()
    where (try? await fetch(id, on: harness.user).bytes) == object.contents[number] {
      numbers.append(number)
    }
    return numbers
  }

  private func lostFiles(_ harness: MasterHarness) async throws -> [[UInt8]] {
    let named = try await RepairTests.endangered(on: harness, lostOnly: true).flatMap(\.lostFileIDs)
    #expect(try await harness.status().repair?.lostFiles == UInt64(named.count))
    return named
  }

  private func repair(_ harness: MasterHarness) async throws {
    for _ in 1...3 { try await harness.repairRound() }
  }

  @Test func threeDamagedShadowsMendEachOther() async throws {
    let harness = try await harness()
    for (slave, part) in zip(harness.slaves, [1, 6, 9]) {
      try await flip(part: part, on: slave, harness)
    }
    #expect(await intact(harness) == [0, 1, 2, 3, 4])
    #expect(try await lostFiles(harness).isEmpty)
    try await harness.repairRound()
    #expect(try await lostFiles(harness).isEmpty)
    try await RepairTests.expectWhole([object], on: harness, shadows: 3)
  }

  /// Part 2 is the description of the third file, and part 7 its content.
  @Test(arguments: [2, 7]) func aLostStripeCostsOnlyItsFile(part: Int) async throws {
    let harness = try await harness()
    try await flip(part: part, on: harness.slaves[0], harness)
    try await wipe(harness.slaves[2], harness)
    try await repair(harness)
    #expect(try await lostFiles(harness) == [ids[2]])
    let stored = try await harness.owner.ask(MasterCloudMethods.hasFiles, .init(names: ids)).stored
    #expect(stored == [true, true, false, true, true])
    let error = await #expect(throws: RPCError.self) { try await fetch(ids[2], on: harness.user) }
    #expect(error?.code == .dataLoss)
    let listed = try await harness.owner.ask(MasterCloudMethods.listFiles, .init())
    #expect(listed.records.flatMap(\.files).count { $0.sealed == nil } == (part == 2 ? 1 : 0))
    await harness.slaves[1].kill()
    #expect(await intact(harness) == [0, 1, 3, 4])
  }

  @Test func aRemovedFileIsNoLossUntilItsRemovalIsUndone() async throws {
    let first = try await harness()
    for slave in first.slaves[0...1] { try await flip(part: 7, on: slave, first) }
    let before = try await placements(first)
    try await repair(first)
    #expect(try await placements(first) == before, "a rewrite would gain nothing")
    try await first.owner.remove(object, files: [2])
    try await repair(first)
    #expect(try await lostFiles(first).isEmpty)
    #expect(try await first.status().slaves.allSatisfy { $0.badShadows == 0 })
    #expect(try await RepairTests.endangered(on: first).isEmpty)
    try await first.owner.remove(object, files: [])

    // Only the names of the shadows tell the next master of their holes.
    let next = try await first.restart(background: false, change: RepairTests.repairAtOnce)
    try await repair(next)
    #expect(try await lostFiles(next) == [ids[2]])
    #expect(next.master.repair.progress.status.rebuiltShadows == 0)
  }

  @Test func aSilentSlaveKeepsItsShadowWhileThatMayHaveALostStripe() async throws {
    let harness = try await harness(slaves: 4)
    let holders = try await holders(harness)
    let before = try await placements(harness)
    try await flip(part: 7, on: holders[0], harness)
    await holders[2].kill()
    try await harness.master.poller.poll()
    try await repair(harness)
    #expect(try await lostFiles(harness) == [ids[2]])
    #expect(try await placements(harness) == before)
    try await RepairTests.restart(holders[2], on: harness)
    try await repair(harness)
    #expect(await intact(harness) == [0, 1, 2, 3, 4])
    try await RepairTests.expectWhole([object], on: harness, shadows: 3)
  }

  @Test func theShadowOfAReplacedSlaveIsRebuiltAroundALostStripe() async throws {
    let harness = try await harness(slaves: 4)
    let holders = try await holders(harness)
    try await flip(part: 7, on: holders[0], harness)
    await holders[2].kill()
    try await harness.master.poller.poll()
    try await RepairTests.set(holders[2].node, .lost, on: harness)
    try await repair(harness)
    #expect(
      try await placements(harness).map { ShadowName.hasHoles($0.name) } == [false, false, true])
    await holders[1].kill()
    #expect(await intact(harness) == [0, 1, 3, 4])
  }

  @Test func shadowsThatANewDiskLacksDoNotCountAgainstIt() {
    let bad = BadShadows()
    func lose(_ number: UInt8, _ cause: BadShadows.Cause) -> UInt64 {
      bad.insert([number], on: "scs-1", cause)
      return bad.suspiciousLosses(on: "scs-1")
    }
    #expect(lose(1, .absent) == 0 && lose(2, .corrupt) == 1)
    bad.setReconciled("scs-1")
    #expect(lose(3, .absent) == 2 && lose(4, .holes) == 2)
    bad.resetLosses(of: "scs-1")
    #expect(lose(5, .absent) == 0)
  }

  @Test(arguments: 3...7) func fourSlavesKeepUploadsRunningWithoutOne(count: Int) {
    var policy = PlacementPolicy()
    policy.fewestSlavesForSpares = 5
    let slaves = (1...count).map {
      SlaveSnapshot(
        node: "scs-\($0)", location: SlaveLocation(host: "\($0)"), isReachable: $0 > 1,
        freeBytes: 1 << 30)
    }
    #expect(policy.canPlaceNewObject(on: slaves, entropy: SystemEntropy()) == (count >= 4))
  }
}
