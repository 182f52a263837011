import Base
import Enrollment
import Keys
import Logging
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls, .teardown) struct MasterServiceTests {
  @Test func aStoredImageIsReturnedUnchanged() async throws {
    let harness = try await MasterHarness()
    for (seed, bytes) in [(1, 16), (2, 511), (3, 512), (4, 70_000), (5, 1_500_000)] {
      let image = TestImage(seed: UInt64(seed), bytes: bytes)
      let reply = try await image.put(on: harness.owner)
      #expect(!reply.existed)
      #expect((3...5).contains(reply.shadows))
      let (record, sealed) = try await fetch(image.record.objectID, on: harness.user)
      #expect(sealed == image.sealed)
      #expect(record.owner == "mo-1")
      #expect(record.wrappedDataKey == image.record.wrappedDataKey)
      #expect(record.storedAtMilliseconds > 0)
    }
    let status = try await harness.status()
    #expect(status.images == 5)
    #expect(try await harness.shadowsOnSlaves() == status.shadows)
  }

  @Test func anImageIsStoredOnlyOnce() async throws {
    let harness = try await MasterHarness()
    let image = TestImage(seed: 1, bytes: 10_000)
    // Store the image four times concurrently and once afterwards.
    let replies = try await withThrowingTaskGroup(of: PutObjectReply?.self) { group in
      for _ in 0..<4 {
        group.addTask {
          do {
            return try await image.put(on: harness.owner)
          } catch {
            // The epochs of two uploads may collide. The caller then repeats the call.
            #expect((error as? RPCError)?.code == .aborted)
            return nil
          }
        }
      }
      return try await group.reduce(into: [PutObjectReply?]()) { $0.append($1) }
    }
    #expect(replies.compactMap { $0 }.filter { !$0.existed }.count == 1)
    #expect(try await image.put(on: harness.owner).existed)
    #expect(try await harness.status().images == 1)
    // The shadows of the losing uploads are deleted.
    try await harness.work {
      try await harness.shadowsOnSlaves() == harness.status().shadows
    }
  }

  /// The image is larger than the window of a call, so the sender waits until the master reads.
  @Test func aMasterThatHasTheImageAnswersBeforeItReadsTheBytes() async throws {
    let harness = try await MasterHarness()
    let image = TestImage(seed: 1, bytes: 3 << 20)
    #expect(image.sealed.count > ConnectionLimits().streamWindowBytes)
    #expect(try await !image.put(on: harness.owner).existed)
    #expect(try await image.put(on: harness.owner).existed)
  }

  @Test func anIDBelongsToTheOwnerWhoStoredIt() async throws {
    let harness = try await MasterHarness()
    let image = try await harness.store(TestImage(seed: 1, bytes: 1000))
    let other = try harness.channel(.imageOwner, "mo-2")
    // "Already stored" would be wrong, because the other owner's file is not stored.
    let error = await rpcError { try await image.put(on: other) }
    #expect(error?.code == .alreadyExists && error?.reason == .idTaken)
    let request = HasFilesRequest(objectIDs: [image.record.objectID])
    let reply = try await other.unary(
      MasterCloudMethods.hasFiles, request, CallOptions(timeout: .seconds(30)))
    #expect(reply.stored == [false])
  }

  @Test func uploadsAvoidASlaveThatCrashed() async throws {
    let harness = try await MasterHarness(
      slaves: 5, sharing: Sharing(threshold: 2, shadowCount: 4))
    // The master still considers this slave reachable when the uploads begin.
    await harness.slaves[1].kill()
    for seed in 1...8 {
      let image = TestImage(seed: UInt64(seed), bytes: 30_000)
      #expect(try await image.put(on: harness.owner).shadows == 4)
      #expect(try await harness.returns(image))
    }
  }

  /// Otherwise a master that was away for long could return images that were deleted long ago.
  @Test func theMaximumAgeOfAReadIsOneDay() async throws {
    let harness = try await MasterHarness(slaves: 3)
    let image = try await harness.store(TestImage(seed: 1, bytes: 1000))
    let found = try await fetch(image.record.objectID, on: harness.user, maximumAge: 86_400_000)
    #expect(found.bytes == image.sealed)
    let refusal = await rpcError {
      try await fetch(image.record.objectID, on: harness.user, maximumAge: 86_400_001)
    }
    #expect(refusal?.code == .invalidArgument)
  }

  @Test func anUploadReportsTooFewSlaves() async throws {
    let harness = try await MasterHarness(
      slaves: 4, sharing: Sharing(threshold: 3, shadowCount: 4))
    await harness.slaves[0].kill()
    let error = await rpcError { try await TestImage(seed: 1, bytes: 1000).put(on: harness.owner) }
    #expect(error?.code == .unavailable && error?.reason == .notEnoughSlaves)
    #expect(try await harness.status().images == 0)
  }

  @Test func imagesCanBeReadUntilTooManySlavesAreLost() async throws {
    let harness = try await MasterHarness(
      slaves: 5, sharing: Sharing(threshold: 3, shadowCount: 5))
    let image = try await harness.store(TestImage(seed: 1, bytes: 200_000))
    for lost in 0..<2 {
      await harness.slaves[lost].kill()
      #expect(try await harness.returns(image))
    }
    await harness.slaves[2].kill()
    let error = await rpcError { try await fetch(image.record.objectID, on: harness.user) }
    #expect(error?.reason == .notEnoughShadows)
    // The slaves may come back, so the image is not lost.
    #expect(error?.code == .unavailable)
  }

  @Test func aReadIsHedgedIfASlaveDoesNotAnswer() async throws {
    let authority = try TestAuthority()
    let slow = try SlowSlave("scs-9", authority)
    let harness = try await MasterHarness(
      slaves: 3, extra: [slow], sharing: Sharing(threshold: 3, shadowCount: 4),
      authority: authority)
    let image = try await harness.store(TestImage(seed: 1, bytes: 50_000))
    // Three of four slaves are asked at random. Repeat until the silent one was among them.
    try await eventually("a read that asks the silent slave") {
      let isReturned = try await harness.returns(image)
      #expect(isReturned)
      return slow.asked.withLock { $0 } > 0
    }
  }

  @Test func readsAskALateSlaveLastForAWhile() async throws {
    let (authority, clock) = (try TestAuthority(), ManualClock())
    let harness = try await MasterHarness(
      slaves: 3, extra: [SlowSlave("scs-9", authority)],
      sharing: Sharing(threshold: 3, shadowCount: 4), authority: authority, clock: clock)
    let image = try await harness.store(TestImage(seed: 1, bytes: 1000))
    let (master, id) = (harness.master, image.record.objectID)
    let placements = try #require(try await master.state.image(id)).placements
    func lastSlaves() -> Set<String?> {
      Set((0..<100).map { _ in master.reader.order(placements).last?.slave })
    }
    // Each read asks three of the four slaves at random.
    for _ in 0..<50 where !master.slaves.isLate("scs-9") {
      #expect(try await harness.returns(image))
    }
    #expect(lastSlaves() == ["scs-9"])
    clock.advance(seconds: 20)
    #expect(lastSlaves().count == 4)
  }

  static var quietLogger: Logger {
    var logger = Logger(label: "quiet")
    logger.logLevel = .critical
    return logger
  }

  @Test func aRepeatedDeletionGetsTheFirstAnswer() async throws {
    let harness = try await MasterHarness()
    let image = try await harness.store(TestImage(seed: 1, bytes: 2000))
    var request = DeleteImageRequest(
      objectID: image.record.objectID, client: [UInt8](repeating: 3, count: 16), sequence: 1)
    for _ in 0..<2 { #expect(try await harness.owner.delete(request)) }
    request.sequence = 2
    #expect(try await !harness.owner.delete(request))
    request.client = [1, 2, 3]
    let error = await rpcError { [request] in try await harness.owner.delete(request) }
    #expect(error?.code == .invalidArgument)
  }

  @Test func aDeletedImageIsGoneAndItsShadowsAreDeleted() async throws {
    let harness = try await MasterHarness()
    let stranger = try harness.channel(.imageOwner, "mo-2")
    let image = try await harness.store(TestImage(seed: 1, bytes: 5000, code: 0xbeef))
    let request = DeleteImageRequest(objectID: image.record.objectID)
    #expect(await rpcError { try await stranger.delete(request) }?.code == .permissionDenied)
    #expect(try await harness.owner.delete(request))
    #expect(try await !harness.owner.delete(request))
    let missing = await rpcError { try await fetch(image.record.objectID, on: harness.user) }
    #expect(missing?.code == .notFound)
    #expect(try await Self.search(0xbeef, 5, on: harness.user).isEmpty)
    try await harness.work { try await harness.shadowsOnSlaves() == 0 }
    // The same image can be stored again.
    #expect(try await !image.put(on: harness.owner).existed)
    #expect(try await harness.returns(image))
  }

  static func search(
    _ code: UInt64, _ count: UInt32, on user: Channel
  ) async throws(RPCError) -> [SearchResult] {
    let request = SearchCodesRequest(codes: [MaskedCode(test: code)], count: count)
    let call = try await user.open(
      MasterCloudMethods.searchCodes, CallOptions(timeout: .seconds(60)))
    try await call.sendLast(request)
    var results: [SearchResult] = []
    while let result = try await call.receiveMessage() { results.append(result) }
    return results
  }

  @Test func searchRanksByDistanceThenID() async throws {
    let harness = try await MasterHarness()
    let codes: [UInt64] = [0x0000, 0x0001, 0x0003, 0x0001, 0xffff, 0x8000]
    var images: [TestImage] = []
    for (index, code) in codes.enumerated() {
      images.append(TestImage(seed: UInt64(index + 10), bytes: 20_000, code: code))
      _ = try await images[index].put(on: harness.owner)
    }
    let expected = images.sorted {
      let (left, right) = ($0.code, $1.code)
      return (left.nonzeroBitCount, ObjectID($0.record.objectID)!)
        < (right.nonzeroBitCount, ObjectID($1.record.objectID)!)
    }
    let results = try await Self.search(0, 5, on: harness.user)
    #expect(results.map(\.record?.objectID) == expected.prefix(5).map(\.record.objectID))
    #expect(results.map(\.distance) == [0, 1, 1, 1, 2])
    #expect(results.map(\.rank) == [1, 2, 3, 4, 5])
  }

  @Test func theStateSurvivesARestart() async throws {
    let harness = try await MasterHarness()
    let images = (1...4).map { TestImage(seed: UInt64($0), bytes: 9000, code: UInt64($0)) }
    for image in images { _ = try await image.put(on: harness.owner) }
    let again = try await harness.restart()
    for image in images { #expect(try await again.returns(image)) }
    #expect(try await Self.search(1, 10, on: again.user).count == 4)
  }

  @Test func aWrongThresholdKeyCannotReadImages() async throws {
    let harness = try await MasterHarness()
    let image = try await harness.store(TestImage(seed: 1, bytes: 4000))
    let wrong = KeyRing.master(seed: 8)
    let again = try await harness.restart(keys: .unchanging(wrong))
    let error = await rpcError { try await fetch(image.record.objectID, on: again.user) }
    #expect(error?.code == .dataLoss && error?.reason == .thresholdUnreadable)
  }

  @Test func invalidRecordsAreRefused() async throws {
    let harness = try await MasterHarness()
    let changes: [@Sendable (inout TestImage) -> Void] = [
      { $0.record.objectID = [1, 2, 3] },
      { $0.record.collection = "" }, { $0.record.collection = "a:b" },
      { $0.record.patientToken = [1] },
      { ($0.record.withheld, $0.record.collection) = (true, "research") },
      { $0.record.pictures[0].code?.bits = 17 },
      { $0.record.pictures[0].code?.code = 1 << 16 },
      { $0.record.pictures[0].code?.codeSpace = "No Name" },
      { $0.record.pictures[0].code?.codeSpace = "" },
      { $0.record.pictures[0].sealedDescriptor[0] = 2 },
      { $0.record.pictures[0].sealedDescriptor.append(0) },
      { $0.record.pictures[0].sealedDescriptor = [1] },
      { $0.record.pictures[0].sealedRegions = [UInt8](repeating: 1, count: 2145) },
      { $0.record.pictures[0].sealedEmbedding = [UInt8](repeating: 1, count: 801) },
      { $0.record.pictures += $0.record.pictures },
      { image in
        image.record.pictures = (0...64).map { frame in
          var picture = image.record.pictures[0]
          picture.frame = UInt32(frame)
          return picture
        }
      },
      { $0.record.wrappedDataKey = [] },
      { $0.record.sealedTags = [UInt8](repeating: 0, count: 70_000) },
      { $0.record.sealedTag = [] },
      { $0.record.sealedTag[0] ^= 1 },
      { $0.record.sealedBytes = 5 << 20 },
      { $0.record.sealedBytes += 1 },
    ]
    for (index, change) in changes.enumerated() {
      var image = TestImage(seed: 3, bytes: 1000)
      change(&image)
      let error = await rpcError { [image] in try await image.put(on: harness.owner) }
      #expect(
        error?.code == .invalidArgument || error?.code == .resourceExhausted, "change \(index)")
    }
    #expect(try await harness.status().images == 0)
    #expect(try await harness.shadowsOnSlaves() == 0)
  }
}
