import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Removal, restoration and erasure.
@Suite(.calls, .teardown) struct RemovalTests {
  private let harness: MasterHarness
  private let object = SampleObject(1)
  private let everywhere = ReadPath.allCases

  init() async throws {
    harness = try await MasterHarness(
      slaves: 3, keys: .unchanging(.master(versions: 2)), background: false
    ) { $0.undoDays = 14 }
    try await harness.master.state.fillIndex()
    _ = try await harness.store(object)
    for slave in harness.slaves { slave.follow(harness.authority.bulletin()) }
  }

  /// Works on a stage from its beginning, as a new leader does, and sweeps.
  private func carryOut(
    _ order: ErasureOrder, _ stage: ErasureStage = .hiding, after last: ErasureOutcome? = nil
  ) async throws -> ErasureOutcome? {
    let erasure = Erasure(order: order, outcome: last, stage: stage)
    for announced in [nil, erasure] { _ = await harness.master.leaderReport(erasure: announced) }
    try await harness.master.erasures.carryOut()
    try await harness.master.sweeper.sweep()
    return await harness.master.leaderReport(erasure: erasure)?.erasure
  }

  @Test func anErasureWaitsForTheRewriteTheSweepAndTheSlavesUndoDays() async throws {
    let pair = try await harness.store(SampleObject(2, files: 2))
    let order = ErasureOrder(number: 1, site: "main", subjectIDs: [pair.fileID])
    _ = try await carryOut(order)
    #expect(try await carryOut(order, .deleting)?.awaitedObjects == [pair.id])
    try await harness.master.log.propose(.erase(pair.record.files[1].fileID)).check()
    #expect(try await carryOut(order, .deleting)?.awaitedSlaves.count == 3)
    let deleted = try await carryOut(order, .deleting)
    #expect(deleted?.awaitedSlaves == [] && deleted?.deletions.count == 3)
    #expect(try await carryOut(order, .waiting, after: deleted)?.awaitedSlaves.count == 3)
  }

  @Test func anErasureDuringARepairLeavesNoBadShadow() async throws {
    let slow = try SlowSlave("scs-9", harness.authority)
    let other = try await MasterHarness(
      slaves: 3, extra: [slow], authority: harness.authority, background: false
    ) { $0.repair.retryAfter = .zero }
    let master = other.master
    let id = try await other.store(object).id
    let place = try #require(try await master.state.object(object.objectID)).placements[0]
    master.slaves.reportMissing(place.name, on: place.slave)
    slow.whenSearched.withLock { $0 = { _ = try await master.log.propose(.erase(id)) } }
    for _ in 0..<2 {
      try await master.repair.round()
      other.clock.advance(seconds: 60)
    }
    #expect(try await master.state.object(object.objectID) == nil)
    #expect(try await other.status().slaves.allSatisfy { $0.badShadows == 0 })
  }

  @Test func aRemovedObjectIsInvisibleOnEveryPathUntilItIsRestored() async throws {
    try await harness.owner.remove(object)
    #expect(try await harness.user.paths(to: object) == [])
    try await harness.master.sweeper.sweep()
    let again = try await harness.restart { $0.undoDays = 14 }
    #expect(try await again.user.paths(to: object) == [])
    let has = HasFilesRequest(names: [object.fileID])
    #expect(try await again.owner.ask(MasterCloudMethods.hasFiles, has).stored == [false])
    try await again.owner.remove(object, files: [])
    #expect(try await again.user.paths(to: object) == everywhere)
  }

  private func expire(at runningTime: UInt64) async throws {
    try await harness.master.log.propose(.tick(Tick(runningMilliseconds: runningTime))).check()
    try await harness.master.expiry.run()
  }

  @Test func aRemovedObjectIsErasedAfterFourteenDays() async throws {
    let kept = try await harness.store(SampleObject(2))
    try await harness.owner.remove(object)
    try await expire(at: 1)
    // A later version of the row does not change the time.
    try await harness.owner.remove(object)
    try await expire(at: 14 * 86_400_000)
    #expect(try await harness.master.state.counts().removedFiles == 1)
    try await expire(at: 14 * 86_400_000 + 1)
    #expect(
      try await harness.owner.rows(.sinceMilliseconds(0)).map(\.id) == kept.commit.rows.map(\.id))
    #expect(try await harness.master.state.counts().pendingDeletions == 3)
    #expect(try await harness.returns(kept))
  }

  @Test func aFileThatIsStoredAgainIsNotListedAsRemovedAndDoesNotExpire() async throws {
    try await harness.owner.remove(object)
    let copy = try await harness.store(object.copy(2))
    let list = try await harness.owner.ask(MasterCloudMethods.listFiles, .init(removed: true))
    #expect(list.records.isEmpty)
    try await expire(at: 1 << 50)
    #expect(try await harness.master.state.counts().removedFiles == 0)
    #expect(try await harness.returns(copy))
  }

  @Test func anObjectUnderAMissingKeyIsReportedAndNotCalledStored() async throws {
    try await harness.owner.commit([object.commit.rows[0].rewrapped])
    #expect(try await harness.status().missingKeys == [])
    let lost = try await harness.restart(keys: .unchanging(.master()), background: false)
    #expect(try await lost.status().missingKeys.map(\.key?.version) == [2])
    let question = HasFilesRequest(names: [object.fileID])
    #expect(try await lost.owner.ask(MasterCloudMethods.hasFiles, question).stored == [false])
    var replacement = object.copy(2)
    replacement.commit.rows.append(object.removal.next())
    #expect(try await lost.returns(lost.store(replacement)))
    #expect(try await lost.status().missingKeys == [])
  }

  @Test func theReconcilerTakesBackShadowsThatAThiefHasDeleted() async throws {
    let slave = harness.slaves[0]
    let trail = CapturedAudit()
    let thief = try harness.channel(to: slave)
    let names = try await thief.ask(SlaveCloudMethods.listShadows, ListShadowsRequest()).names
    try await thief.ask(SlaveCloudMethods.deleteShadows, ShadowNames(names: names))
    #expect(try await harness.shadows(on: slave) == 0)
    let result = try await harness.reconciler(trail: trail).run(slave.node)
    #expect((result.restored, result.missing) == (1, 0))
    #expect(try await harness.shadows(on: slave) == 1)
    #expect(trail.events.map(\.isAlarm) == [true])
  }

  @Test func aFollowerNoticesWhatAStolenLeaderHides() async throws {
    let trail = CapturedAudit()
    let master = harness.master
    let checks = FollowerChecks(
      reconciler: harness.reconciler(trail: trail), leadership: master.leadership)
    await checks.reconcileSlaves()
    await checks.checkDeletions()
    #expect(trail.alarms == [])
    let stored = try #require(try await master.state.object(object.objectID))
    let slave = try #require(harness.slaves.first { $0.node == stored.placements[0].slave })
    try await harness.channel(to: slave).ask(
      SlaveCloudMethods.deleteShadows, ShadowNames(names: [stored.placements[0].name]))
    await checks.reconcileSlaves()
    #expect(trail.alarms.map(\.action) == ["shadows missing"])
    // The first check may have met a state that is behind.
    await checks.checkDeletions()
    #expect(trail.alarms.count == 1)
    #expect(try await harness.shadows(on: slave) == 0)
    for _ in 0..<2 { await checks.checkDeletions() }
    #expect(trail.alarms.map(\.isLoss) == [true, true])
    #expect(try await harness.shadows(on: slave) == 1, "this master leads, and takes it back")
  }

  @Test func aDeletionThatHasExpiredRaisesTheAlarmAndRequestsAReconciliation() async throws {
    let trail = CapturedAudit()
    let master = harness.master
    let checks = FollowerChecks(
      reconciler: harness.reconciler(trail: trail), leadership: master.leadership)
    let stored = try #require(try await master.state.object(object.objectID))
    let slave = try #require(harness.slaves.first { $0.node == stored.placements[0].slave })
    try await harness.channel(to: slave).ask(
      SlaveCloudMethods.deleteShadows, ShadowNames(names: [stored.placements[0].name]))
    try await slave.emptyTrash()
    let arrivals = master.slaves.arrivals(of: slave.node)
    for _ in 0..<2 { await checks.checkDeletions() }
    #expect(trail.alarms.map(\.action) == ["shadows missing"])
    #expect(master.slaves.arrivals(of: slave.node) > arrivals)
  }

  @Test func anOrderErasesOnlyObjectsOfItsSiteAndEachIDOnce() async throws {
    let foreign = SampleObject(2)
    _ = try await foreign.put(on: harness.channel(.imageOwner, "north/mo-1"))
    let order = ErasureOrder(
      number: 5, site: "main", subjectIDs: [object.series, foreign.fileID, object.series])
    let expected = ErasureOutcome(
      number: 5, erasedFiles: 1, unknownIDs: [foreign.fileID], undoDays: 14, keepsTombstones: true)
    #expect(try await carryOut(order) == expected)
    #expect(try await harness.master.state.object(object.objectID) == nil)
    #expect(try await harness.shadowsOnSlaves() == 3)
    var copy = object.copy(3)
    copy.record.files[0].instanceToken = []
    let refusal = await rpcError { try await harness.store(copy) }
    #expect(refusal?.reason == .instanceErased)
    #expect(
      await rpcError { try await harness.store(object.sibling(5)) }?.reason == .instanceErased)
    let later = SampleObject(4)
    _ = try await harness.store(later)
    #expect(try await carryOut(order) == expected)
    #expect(try await harness.returns(later))
    #expect(try await harness.master.state.counts().files == 2)
  }

  @Test func erasingASiteIncludesItsRemovedObjectsAndSparesOtherSites() async throws {
    try await harness.owner.commit([object.objection, SealedRow(.list, object.id)])
    try await harness.owner.remove(harness.store(SampleObject(2)))
    _ = try await SampleObject(3).put(on: harness.channel(.imageOwner, "north/mo-1"))
    #expect(
      try await carryOut(ErasureOrder(number: 1, site: "main", wholeSite: true))?.erasedFiles == 2)
    #expect(try await harness.owner.rows(.sinceMilliseconds(0)) == [])
    #expect(try await harness.shadowsOnSlaves() == 3)
    #expect(
      try await harness.channel(.imageUser, "north/mu-1").paths(to: SampleObject(3)) == everywhere)
  }

  @Test func anOwnerReachesAllObjectsOfItsSiteAndNoOthers() async throws {
    let outsider = try harness.channel(.imageOwner, "north/mo-1")
    let colleague = try harness.channel(.imageOwner, "mo-2")
    for rows in [[object.removal], object.commit.rows] {
      #expect(await rpcError { try await outsider.commit(rows) }?.reason == .rowChanged)
    }
    try await colleague.remove(object)
    let names = [object.id, object.fileID, object.consent]
    for (caller, count) in [(outsider, 0), (colleague, 1)] {
      let lists = try await [
        caller.collect(MasterCloudMethods.lookup, .init(names: names)).flatMap(\.records),
        caller.ask(MasterCloudMethods.listFiles, .init(removed: true, names: names)).records,
        caller.ask(MasterCloudMethods.listFiles, .init(removed: true)).records,
      ]
      #expect(lists.map(\.count) == [count, count, count])
    }
  }
}
