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
  @Test func aStoredObjectIsReturnedUnchanged() async throws {
    let harness = try await MasterHarness()
    for (seed, bytes) in [(1, 16), (2, 511), (3, 512), (4, 70_000), (5, 1_500_000)] {
      let object = SampleObject(seed: UInt64(seed), bytes: bytes)
      let reply = try await object.put(on: harness.owner)
      #expect((3...5).contains(reply.shadows))
      let (record, sealed) = try await fetch(object.fileID, on: harness.user)
      #expect(sealed == object.sealed)
      #expect(record.site == "main")
      #expect(record.sealedSummary == object.record.sealedSummary)
      #expect(record.storedAtMilliseconds > 0)
    }
    let status = try await harness.status()
    #expect(status.files == 5)
    #expect(try await harness.shadowsOnSlaves() == status.shadows)
  }

  @Test func anObjectIsStoredOnlyOnce() async throws {
    let harness = try await MasterHarness()
    let object = SampleObject(seed: 1, bytes: 10_000)
    // Store the object four times concurrently and once afterwards.
    let replies = try await withThrowingTaskGroup(of: PutObjectReply?.self) { group in
      for _ in 0..<4 {
        group.addTask {
          do {
            return try await object.put(on: harness.owner)
          } catch {
            // The epochs of two uploads may collide. The caller then repeats the call.
            #expect((error as? RPCError)?.code == .aborted)
            return nil
          }
        }
      }
      return try await group.reduce(into: [PutObjectReply?]()) { $0.append($1) }
    }
    let again = try await object.put(on: harness.owner)
    #expect(replies.contains(again) && replies.allSatisfy { $0 == nil || $0 == again })
    #expect(try await harness.status().files == 1)
    // The shadows of the losing uploads are deleted.
    try await harness.work {
      try await harness.shadowsOnSlaves() == harness.status().shadows
    }
  }

  /// The object is larger than the window of a call, so the sender waits until the master reads.
  @Test func aMasterThatHasTheObjectAnswersBeforeItReadsTheBytes() async throws {
    let harness = try await MasterHarness()
    var object = SampleObject(seed: 1, bytes: 3 << 20)
    #expect(object.sealed.count > ConnectionLimits().streamWindowBytes)
    let first = try await object.put(on: harness.owner)
    object.contents[0].removeLast()
    #expect(try await object.put(on: harness.owner) == first)
    object.commit.commitID[0] ^= 1
    #expect(await rpcError { try await object.put(on: harness.owner) }?.reason == .rowChanged)
  }

  @Test func anIDBelongsToTheSiteThatStoredIt() async throws {
    let harness = try await MasterHarness()
    let object = try await harness.store(SampleObject(seed: 1, bytes: 1000))
    let other = try harness.channel(.imageOwner, "north/mo-1")
    // "Already stored" would be wrong, because the other owner's file is not stored.
    let error = await rpcError { try await object.put(on: other) }
    #expect(error?.code == .alreadyExists && error?.reason == .idTaken)
    let request = HasFilesRequest(names: [object.fileID])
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
      let object = SampleObject(seed: UInt64(seed), bytes: 30_000)
      #expect(try await object.put(on: harness.owner).shadows == 4)
      #expect(try await harness.returns(object))
    }
  }

  /// Otherwise a master that was away for long could return objects that were deleted long ago.
  @Test func theMaximumAgeOfAReadIsOneDay() async throws {
    let harness = try await MasterHarness(slaves: 3)
    let object = try await harness.store(SampleObject(seed: 1, bytes: 1000))
    let found = try await fetch(object.fileID, on: harness.user, maximumAge: 86_400_000)
    #expect(found.bytes == object.sealed)
    let refusal = await rpcError {
      try await fetch(object.fileID, on: harness.user, maximumAge: 86_400_001)
    }
    #expect(refusal?.code == .invalidArgument)
  }

  @Test func anUploadReportsTooFewSlaves() async throws {
    let harness = try await MasterHarness(
      slaves: 4, sharing: Sharing(threshold: 3, shadowCount: 4))
    await harness.slaves[0].kill()
    for reason in [Reason.slavesAway, .notEnoughSlaves] {
      let error = await rpcError {
        try await SampleObject(seed: 1, bytes: 1000).put(on: harness.owner)
      }
      #expect(error?.code == .unavailable && error?.reason == reason)
      #expect(error?.message.hasPrefix("scs-1 ") == true)
      try await harness.master.poller.poll()
      harness.clock.advance(seconds: 6)
    }
    #expect(try await harness.status().files == 0)
  }

  @Test func objectsCanBeReadUntilTooManySlavesAreLost() async throws {
    let harness = try await MasterHarness(
      slaves: 5, sharing: Sharing(threshold: 3, shadowCount: 5))
    let object = try await harness.store(SampleObject(seed: 1, bytes: 200_000))
    for lost in 0..<2 {
      await harness.slaves[lost].kill()
      #expect(try await harness.returns(object))
    }
    await harness.slaves[2].kill()
    let error = await rpcError { try await fetch(object.fileID, on: harness.user) }
    #expect(error?.reason == .notEnoughShadows)
    // The slaves may come back, so the object is not lost.
    #expect(error?.code == .unavailable)
  }

  @Test func aReadIsHedgedIfASlaveDoesNotAnswer() async throws {
    let authority = try TestAuthority()
    let slow = try SlowSlave("scs-9", authority)
    let harness = try await MasterHarness(
      slaves: 3, extra: [slow], sharing: Sharing(threshold: 3, shadowCount: 4),
      authority: authority)
    let object = try await harness.store(SampleObject(seed: 1, bytes: 50_000))
    // Three of four slaves are asked at random. Repeat until the silent one was among them.
    try await eventually("a read that asks the silent slave") {
      let isReturned = try await harness.returns(object)
      #expect(isReturned)
      return slow.asked.withLock { $0 } > 0
    }
  }

  @Test func readsAskALateSlaveLastForAWhile() async throws {
    let authority = try TestAuthority()
    let clock = ManualClock()
    let harness = try await MasterHarness(
      slaves: 3, extra: [SlowSlave("scs-9", authority)],
      sharing: Sharing(threshold: 3, shadowCount: 4), authority: authority, clock: clock)
    let object = try await harness.store(SampleObject(seed: 1, bytes: 1000))
    let master = harness.master
    let placements = try #require(try await master.state.object(object.objectID)).placements
    func lastSlaves() -> Set<String?> {
      Set((0..<100).map { _ in master.reader.order([placements])[0].last?.slave })
    }
    // Each read asks three of the four slaves at random.
    for _ in 0..<50 where !master.slaves.isLate("scs-9") {
      #expect(try await harness.returns(object))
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

  @Test func aDeletedObjectIsGoneAndItsShadowsAreDeleted() async throws {
    let harness = try await MasterHarness()
    let object = try await harness.store(SampleObject(seed: 1, bytes: 5000, code: 0xbeef))
    try await harness.owner.remove(object)
    let missing = await rpcError { try await fetch(object.fileID, on: harness.user) }
    #expect(missing?.code == .notFound)
    #expect(try await Self.search(0xbeef, 5, on: harness.user).isEmpty)
    try await harness.work { try await harness.shadowsOnSlaves() == 0 }
    // The same file can be stored again.
    #expect(try await harness.returns(harness.store(object.copy(2))))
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
    var objects: [SampleObject] = []
    for (index, code) in codes.enumerated() {
      objects.append(SampleObject(seed: UInt64(index + 10), bytes: 20_000, code: code))
      _ = try await objects[index].put(on: harness.owner)
    }
    let expected = objects.sorted {
      let left = $0.code
      let right = $1.code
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
    let objects = (1...4).map { SampleObject(seed: UInt64($0), bytes: 9000, code: UInt64($0)) }
    for object in objects { _ = try await object.put(on: harness.owner) }
    let again = try await harness.restart()
    for object in objects { #expect(try await again.returns(object)) }
    #expect(try await Self.search(1, 10, on: again.user).count == 4)
  }

  @Test func aWrongThresholdKeyCannotReadObjects() async throws {
    let harness = try await MasterHarness()
    let object = try await harness.store(SampleObject(seed: 1, bytes: 4000))
    let wrong = KeyRing.master(seed: 8)
    let again = try await harness.restart(keys: .unchanging(wrong))
    let error = await rpcError { try await fetch(object.fileID, on: again.user) }
    #expect(error?.code == .dataLoss && error?.reason == .thresholdUnreadable)
  }

  @Test func invalidRecordsAreRefused() async throws {
    let harness = try await MasterHarness()
    let changes: [@Sendable (inout SampleObject) -> Void] = [
      { $0.record.objectID = [1, 2, 3] },
      { $0.commit.rows[1].move(to: "a:b") }, { $0.record.tokens = [[1]] },
      { $0.commit.rows.removeFirst() }, { $0.record.rows = $0.commit.rows },
      { $0.record.files[0].removedAtMilliseconds = 1 },
      { $0.record.pictures[0].code?.bits = 17 },
      { $0.record.pictures[0].code?.code = 1 << 16 },
      { $0.record.pictures[0].code?.codeSpace = "No Name" },
      { $0.record.pictures[0].code?.codeSpace = "" },
      { $0.record.pictures[0].sealedDescriptor[0] = 2 },
      { $0.record.pictures[0].sealedDescriptor.append(0) },
      { $0.record.pictures[0].sealedDescriptor = [1] },
      { $0.record.pictures[0].sealedRegions = [UInt8](repeating: 1, count: 2141) },
      { $0.record.pictures[0].sealedEmbedding = [UInt8](repeating: 1, count: 797) },
      { $0.record.pictures += $0.record.pictures },
      { object in
        object.record.pictures = (0...64).map { frame in
          var picture = object.record.pictures[0]
          picture.frame = UInt32(frame)
          return picture
        }
      },
      { $0.commit.commitID = [] },
      { $0.record.sharedSummary = [UInt8](repeating: 0, count: 100_000) },
      { $0.record.lastMac = [] },
      { $0.record.lastMac[0] ^= 1 },
      { $0.record.sealedBytes = 5 << 20 },
      { $0.record.sealedBytes += 1 },
    ]
    for (index, change) in changes.enumerated() {
      var object = SampleObject(seed: 3, bytes: 1000)
      change(&object)
      let error = await rpcError { [object] in try await object.put(on: harness.owner) }
      #expect(
        error?.code == .invalidArgument || error?.code == .resourceExhausted, "change \(index)")
    }
    #expect(try await harness.status().files == 0)
    #expect(try await harness.shadowsOnSlaves() == 0)
  }
}
