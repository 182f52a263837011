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
  }

  /// Other bytes under the id of the image.
  private var replacement: TestImage {
    var other = TestImage(2)
    other.record.imageID = image.id
    return other
  }

  /// Works on the order from its beginning, as a new leader does.
  private func carryOut(_ order: ErasureOrder) async throws -> ErasureOutcome? {
    for announced in [nil, order] { _ = await harness.master.leaderReport(erasure: announced) }
    try await harness.master.upkeep.carryOutOrder()
    return await harness.master.leaderReport(erasure: order)?.erasure
  }

  @Test func anErasedInstanceReturnsOnlyIfItsUploadNamesItself() async throws {
    var copy = TestImage(2)
    copy.record.tokens = StudyTokens(instance: [UInt8](repeating: 7, count: 16))
    _ = try await copy.put(on: harness.owner)
    _ = try await carryOut(ErasureOrder(number: 1, site: "main", imageIDs: [copy.id]))
    let record = copy.record
    let reasons = try await harness.master.state.read {
      [
        try $0.tokenTable.instanceRefusal(of: record, replacing: [])?.reason,
        try $0.tokenTable.instanceRefusal(of: record, replacing: record.imageID)?.reason,
      ]
    }
    #expect(reasons == [.instanceErased, nil])
  }

  @Test func aRemovedImageIsInvisibleOnEveryPathUntilItIsRestored() async throws {
    #expect(try await harness.owner.delete(image.removal))
    #expect(try await harness.user.paths(to: image) == [])
    try await harness.master.sweeper.sweep()
    let again = try await harness.restart { $0.undoDays = 14 }
    // The new record says that it is not removed.
    try await again.owner.ask(MasterCloudMethods.resealImage, image.resealing())
    #expect(try await again.user.paths(to: image) == [])
    let has = HasImagesRequest(imageIDs: [image.id])
    #expect(try await again.owner.ask(MasterCloudMethods.hasImages, has).stored == [false])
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

  @Test func anOrderErasesOnlyImagesOfItsSiteAndEachIDOnce() async throws {
    let foreign = TestImage(2)
    _ = try await foreign.put(on: harness.channel(.imageOwner, "north/mo-1"))
    let order = ErasureOrder(number: 5, site: "main", imageIDs: [image.id, foreign.id, image.id])
    var expected = ErasureOutcome(
      number: 5, erasedImages: 1, unknownIDs: [foreign.id],
      awaitedSlaves: harness.slaves.map(\.node))
    #expect(try await carryOut(order) == expected)
    #expect(try await harness.master.state.image(image.id) == nil)
    try await eventually {
      try await harness.master.sweeper.sweep()
      return try await harness.master.state.counts().pendingDeletions == 0
    }
    _ = try await harness.store(image)
    expected.awaitedSlaves = []
    #expect(try await carryOut(order) == expected)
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
    #expect(refusals.map { $0?.reason } == [.notOwner, .noSuchImage, .idTaken])
    let token = [UInt8](repeating: 7, count: 16)
    var other = TestImage(2)
    other.record.patientToken = token
    _ = try await other.put(on: harness.owner)
    for (caller, count) in [(stranger, 0), (harness.owner, 1)] {
      let lists = try await [
        caller.ask(MasterCloudMethods.listRecords, .init(selection: .imageID(image.id))),
        caller.ask(MasterCloudMethods.listRecords, .init(selection: .token(token))),
        caller.ask(MasterCloudMethods.listImages, .init(removed: true)),
      ]
      #expect(lists.map(\.records.count) == [count, count, count])
    }
  }
}
