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
  private let image = TestImage(1)
  private let everywhere = ReadPath.allCases

  init() async throws {
    harness = try await MasterHarness(
      slaves: 3, keys: .unchanging(.master(versions: 2)), background: false
    ) { $0.undoDays = 14 }
    try await harness.master.state.fillIndex()
    _ = try await harness.store(image)
    for slave in harness.slaves { slave.follow(harness.authority.bulletin()) }
  }

  /// Other bytes under the id of the image.
  private var replacement: TestImage {
    var other = TestImage(2)
    other.record.objectID = image.id
    return other
  }

  /// Works on the order from its beginning, as a new leader does.
  private func carryOut(_ unsigned: ErasureOrder) async throws -> ErasureOutcome? {
    let order = harness.authority.signed(unsigned)
    for announced in [nil, order] { _ = await harness.master.leaderReport(erasure: announced) }
    try await harness.master.erasures.carryOut()
    return await harness.master.leaderReport(erasure: order)?.erasure
  }

  @Test func anErasedInstanceReturnsOnlyIfItsUploadNamesItself() async throws {
    var copy = TestImage(2)
    copy.record.tokens = StudyTokens(instance: [UInt8](repeating: 7, count: 16))
    _ = try await copy.put(on: harness.owner)
    _ = try await carryOut(ErasureOrder(number: 1, site: "main", objectIDs: [copy.id]))
    let record = copy.record
    let reasons = try await harness.master.state.read {
      [
        try $0.tokenTable.instanceRefusal(of: record, replacing: [])?.reason,
        try $0.tokenTable.instanceRefusal(of: record, replacing: record.objectID)?.reason,
      ]
    }
    #expect(reasons == [.instanceErased, nil])
  }

  /// The sweep would move a shadow that returns to the trash, where no receipt names it.
  @Test func anErasureLeavesNothingToTheSweep() async throws {
    _ = try await carryOut(ErasureOrder(number: 1, site: "main", objectIDs: [image.id]))
    for slave in ["scs-1", "scs-2", "scs-3"] {
      #expect(try await harness.master.state.garbageCount(on: slave) == 0)
    }
  }

  @Test func anErasureDuringARepairLeavesNoBadShadow() async throws {
    let slow = try SlowSlave("scs-9", harness.authority)
    let other = try await MasterHarness(
      slaves: 3, extra: [slow], authority: harness.authority, background: false
    ) { $0.repair.retryAfter = .zero }
    let (master, id) = (other.master, try await other.store(image).id)
    let place = try #require(try await master.state.image(id)).placements[0]
    master.slaves.reportMissing(place.name, on: place.slave)
    slow.whenSearched.withLock { $0 = { _ = try await master.log.propose(.erase(id)) } }
    for _ in 0..<2 {
      try await master.repair.round()
      other.clock.advance(seconds: 60)
    }
    #expect(try await master.state.image(id) == nil)
    #expect(try await other.status().slaves.allSatisfy { $0.badShadows == 0 })
  }

  @Test func aRemovedImageIsInvisibleOnEveryPathUntilItIsRestored() async throws {
    #expect(try await harness.owner.delete(image.removal))
    #expect(try await harness.user.paths(to: image) == [])
    try await harness.master.sweeper.sweep()
    let again = try await harness.restart { $0.undoDays = 14 }
    // The new record says that it is not removed.
    try await again.owner.ask(MasterCloudMethods.resealImage, image.resealing())
    #expect(try await again.user.paths(to: image) == [])
    let has = HasFilesRequest(objectIDs: [image.id])
    #expect(try await again.owner.ask(MasterCloudMethods.hasFiles, has).stored == [false])
    #expect(try await again.owner.ask(MasterCloudMethods.restoreImage, image.removal).existed)
    #expect(try await again.user.paths(to: image) == everywhere)
  }

  @Test func aRemovedImageIsErasedAfterFourteenDays() async throws {
    // An owner must not backdate a removal.
    var kept = TestImage(2)
    kept.record.removedAtMilliseconds = 1
    _ = try await harness.store(kept)
    #expect(try await harness.owner.delete(image.removal))
    let removed = try #require(try await harness.master.state.image(image.id)).record
    try await harness.owner.ask(
      MasterCloudMethods.resealImage, image.resealing { $0.removedAtMilliseconds = 1 })
    let end = removed.removedAtMilliseconds + 14 * 86_400_000
    try await harness.master.upkeep.eraseExpired(at: end - 1)
    #expect(try await harness.master.state.counts().removedImages == 1)
    try await harness.master.upkeep.eraseExpired(at: end)
    #expect(try await !harness.owner.ask(MasterCloudMethods.restoreImage, image.removal).existed)
    #expect(try await harness.master.state.counts().pendingDeletions == 3)
    #expect(try await harness.returns(kept))
  }

  @Test func anUploadCannotReplaceARestorableImageEvenIfItsSlavesAreAway() async throws {
    #expect(try await harness.owner.delete(image.removal))
    #expect(await rpcError { try await harness.store(replacement) }?.reason == .imageRemoved)
    for slave in harness.slaves { await slave.kill() }
    #expect(await rpcError { try await harness.store(replacement) }?.code == .unavailable)
    #expect(try await harness.master.state.counts().removedImages == 1)
  }

  @Test func anUploadReplacesARemovedImageOnlyIfTheClusterHasLostItsKey() async throws {
    try await harness.owner.ask(
      MasterCloudMethods.resealImage, image.resealing { $0.imageKeyVersion = 2 })
    #expect(try await harness.owner.delete(image.removal))
    let late = try await harness.restart(
      keys: KeySource(.master()) { _ in .master(versions: 2) }, background: false)
    #expect(await rpcError { try await late.store(replacement) }?.reason == .imageRemoved)
    let lost = try await late.restart(keys: .unchanging(.master()), background: false)
    #expect(try await lost.returns(lost.store(replacement)))
  }

  @Test func anImageUnderAMissingKeyIsReportedAndNotCalledStored() async throws {
    try await harness.owner.ask(
      MasterCloudMethods.resealImage, image.resealing { $0.imageKeyVersion = 2 })
    #expect(try await harness.status().missingKeys == [])
    let lost = try await harness.restart(keys: .unchanging(.master()), background: false)
    #expect(try await lost.status().missingKeys.map(\.key?.version) == [2])
    let question = HasFilesRequest(objectIDs: [image.id])
    #expect(try await lost.owner.ask(MasterCloudMethods.hasFiles, question).stored == [false])
    #expect(try await lost.returns(lost.store(replacement)))
    #expect(try await lost.status().missingKeys == [])
  }

  @Test func theAuditTakesBackShadowsThatAThiefHasDeleted() async throws {
    let (slave, trail) = (harness.slaves[0], CapturedAudit())
    let thief = try harness.channel(to: slave)
    let names = try await thief.ask(SlaveCloudMethods.listShadows, ListShadowsRequest()).names
    try await thief.ask(SlaveCloudMethods.deleteShadows, DeleteShadowsRequest(names: names))
    #expect(try await harness.shadows(on: slave) == 0)
    let result = try await harness.audit(trail: trail).run(slave.node)
    #expect((result.restored, result.missing) == (1, 0))
    #expect(try await harness.shadows(on: slave) == 1)
    #expect(trail.events.map(\.isAlarm) == [true])
  }

  @Test func aFollowerNoticesWhatAStolenLeaderHides() async throws {
    let (trail, master) = (CapturedAudit(), harness.master)
    let checks = FollowerChecks(
      audit: harness.audit(trail: trail), fetches: master.fetches, leadership: master.leadership)
    await checks.auditSlaves()
    try await checks.fetchRandomImage()
    #expect(trail.alarms == [])
    let stored = try #require(try await master.state.image(image.id))
    let slave = try #require(harness.slaves.first { $0.node == stored.placements[0].slave })
    try await harness.channel(to: slave).ask(
      SlaveCloudMethods.deleteShadows, DeleteShadowsRequest(names: [stored.placements[0].name]))
    let garbage = ResealThreshold(
      objectID: image.id, epoch: stored.epoch,
      encryptedThreshold: stored.encryptedThreshold.dropLast(4) + [0, 0, 0, 0])
    try await master.log.propose(.resealThreshold(garbage)).check()
    await checks.auditSlaves()
    try await checks.fetchRandomImage()
    #expect(trail.alarms.map(\.action) == ["shadows missing", "image unreadable"])
    #expect(try await harness.shadows(on: slave) == 0)
  }

  @Test func anOrderErasesOnlyImagesOfItsSiteAndEachIDOnce() async throws {
    let foreign = TestImage(2)
    _ = try await foreign.put(on: harness.channel(.imageOwner, "north/mo-1"))
    let order = ErasureOrder(number: 5, site: "main", objectIDs: [image.id, foreign.id, image.id])
    let expected = ErasureOutcome(number: 5, erasedImages: 1, unknownIDs: [foreign.id])
    #expect(try await carryOut(order) == expected)
    #expect(try await harness.master.state.image(image.id) == nil)
    #expect(try await harness.shadowsOnSlaves() == 3)
    _ = try await harness.store(image)
    #expect(try await carryOut(order) == expected)
    #expect(try await harness.returns(image))
    #expect(try await harness.master.state.counts().images == 2)
  }

  @Test func erasingAnOwnerIncludesItsRemovedImagesAndSparesOtherOwners() async throws {
    #expect(try await harness.owner.delete(harness.store(TestImage(2)).removal))
    _ = try await TestImage(3).put(on: harness.channel(.imageOwner, "mo-2"))
    #expect(
      try await carryOut(ErasureOrder(number: 1, site: "main", owner: "mo-1"))?.erasedImages == 2)
    #expect(try await harness.returns(TestImage(3)))
  }

  @Test func anOwnerCannotRemoveRestoreResealOrListTheImageOfAnother() async throws {
    let stranger = try harness.channel(.imageOwner, "mo-2")
    #expect(await rpcError { try await stranger.delete(image.removal) }?.reason == .notOwner)
    #expect(try await harness.owner.delete(image.removal))
    let reseal = image.resealing { $0.owner = "mo-1" }
    let refusals = await [
      rpcError { try await stranger.ask(MasterCloudMethods.restoreImage, image.removal) },
      rpcError { try await stranger.ask(MasterCloudMethods.resealImage, reseal) },
      rpcError { try await replacement.put(on: stranger) },
    ]
    #expect(refusals.map { $0?.reason } == [.notOwner, .notStored, .idTaken])
    let token = [UInt8](repeating: 7, count: 16)
    var other = TestImage(2)
    other.record.patientToken = token
    _ = try await other.put(on: harness.owner)
    for (caller, count) in [(stranger, 0), (harness.owner, 1)] {
      let lists = try await [
        caller.ask(MasterCloudMethods.listRecords, .init(selection: .objectID(image.id))),
        caller.ask(MasterCloudMethods.listRecords, .init(selection: .token(token))),
        caller.ask(MasterCloudMethods.listFiles, .init(removed: true)),
      ]
      #expect(lists.map(\.records.count) == [count, count, count])
    }
  }
}
