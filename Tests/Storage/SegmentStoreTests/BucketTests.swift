import Base
import SegmentStore
import Simulator
import TestScheduling
import TestSupport
import Testing

@Suite(.computes) struct BucketTests {
  let bucket = SimulatedBucket()
  let clock = ManualClock()
  let all = 1..<13

  func store(
    on disk: SimulatedDisk = SimulatedDisk(), in other: SimulatedBucket? = nil,
    owner: String = "test/scs-1", keepLocal: Duration = .zero
  ) throws(SegmentStoreError) -> (store: SegmentStore, report: RecoveryReport) {
    var options = BucketOptions(other ?? bucket, owner: owner)
    options.clock = clock
    options.keepLocal = keepLocal
    var configuration = smallConfiguration()
    configuration.bucket = options
    return try open(disk, configuration)
  }

  /// Twelve records in three segments, which only the bucket has.
  func uploaded(on disk: SimulatedDisk = SimulatedDisk(), in other: SimulatedBucket? = nil)
    async throws -> SegmentStore
  {
    let store = try store(on: disk, in: other).store
    try await store.fill(all, payloadBytes: 700)
    try await store.synchronizeBucket()
    return store
  }

  func present(in store: SegmentStore) async throws -> [Int] {
    var numbers: [Int] = []
    for number in 1..<40 {
      guard let found = try await store.read(key: bytes("key-\(number)")) else { continue }
      #expect(found == payload(number, 700))
      numbers.append(number)
    }
    return numbers
  }

  func presentAfterRebuild(of other: SimulatedBucket? = nil) async throws -> [Int] {
    let (store, report) = try store(in: (other ?? bucket).copy())
    #expect(report.damages == [])
    let numbers = try await present(in: store)
    await store.close()
    return numbers
  }

  private func segments(on disk: SimulatedDisk) -> Int {
    disk.paths.count { $0.hasSuffix(".segment") }
  }

  func problem(of store: SegmentStore) async -> String {
    _ = try? await store.synchronizeBucket()
    return store.bucketStatus?.problem ?? ""
  }

  @Test func segmentsLeaveTheDiskByAgeAndAfterADelay() async throws {
    let disk = SimulatedDisk()
    let store = try store(on: disk, keepLocal: .seconds(3600)).store
    try await store.synchronizeBucket()
    try await store.fill(all, payloadBytes: 700)
    try await store.synchronizeBucket()
    #expect(try await presentAfterRebuild() == Array(1...10))
    #expect(store.bucketStatus?.backlogBytes ?? 0 > 1400)
    clock.advance(seconds: 600)
    try await store.synchronizeBucket()
    #expect(try await presentAfterRebuild() == Array(all))
    #expect(store.bucketStatus?.backlogBytes == 0 && segments(on: disk) == 4)
    clock.advance(seconds: 3600)
    try await store.synchronizeBucket()
    #expect(segments(on: disk) == 1)
    await store.close()
    let before = bucket.requests
    let again = try self.store(on: disk).store
    #expect(bucket.requests == before)
    #expect(try await present(in: again) == Array(all))
    #expect(try await again.readUnverified(key: bytes("key-3"), range: 5..<9) == [3, 3, 3, 3])
    // Before the first sweep, the first read of each segment looks for the store's own version.
    #expect(bucket.requests == before + 13 + 3)
    await again.close()
    #expect(try SegmentInspector(directory: folder, disk: disk).damages == [])
    #expect(await failure { try open(disk) }?.description.contains("[bucket]") == true)
  }

  @Test func adjacentRangesOfAPayloadShareARequest() async throws {
    let store = try store().store
    let values = [0, 1].map { _ in SystemEntropy().bytes(700) }
    for (number, value) in values.enumerated() {
      _ = try await store.append(key: bytes("own-\(number)"), payload: value)
    }
    try await store.fill(all, payloadBytes: 700)
    try await store.synchronizeBucket()
    #expect(try await store.read(key: bytes("own-0")) == values[0])
    let wanted: [(number: Int, range: Range<Int>?)] = [
      (0, 10..<20), (0, 300..<400), (1, 20..<30), (0, 0..<10), (0, 400..<700), (1, nil),
    ]
    let before = bucket.requests
    let found = await store.readFirst(of: wanted.map { (bytes("own-\($0.number)"), $0.range) })
    #expect(found == wanted.map { Array(values[$0.number][$0.range ?? 0..<700]) })
    #expect(bucket.requests == before + 4)
    await store.close()
  }

  @Test func aRebuildHasDeletionsAndTheNoteAndFencesTheOldDisk() async throws {
    let old = try await uploaded()
    try await old.delete(key: bytes("key-1"))
    try await old.save(note: [7])
    clock.advance(seconds: 600)
    try await old.synchronizeBucket()
    let (new, report) = try store()
    #expect(report.rebuiltSegments == 4 && new.note() == [7])
    try await new.fill(13..<14, payloadBytes: 700)
    try await new.synchronizeBucket()
    let keys = bucket.keys
    try await old.delete(key: bytes("key-2"))
    #expect(await failure { try await old.purge() }?.description.contains("taken it over") == true)
    #expect(bucket.keys == keys && old.bucketStatus?.isFenced == true)
    #expect(try await presentAfterRebuild() == Array(2...13))
    for store in [old, new] { await store.close() }
  }

  @Test func anotherSlaveOrAnOlderDiskChangesNothing() async throws {
    let disk = SimulatedDisk()
    let store = try await uploaded(on: disk)
    let copy = disk.copy()
    try await store.fill(13..<20, payloadBytes: 700)
    try await store.synchronizeBucket()
    await store.close()
    let keys = bucket.keys
    let refusal = await failure { try self.store(owner: "test/scs-2") }
    #expect(refusal?.description.contains("belongs to \"test/scs-1\"") == true)
    let older = try self.store(on: copy).store
    try await older.fill(20..<30, payloadBytes: 700)
    #expect(await problem(of: older).contains("newer than this disk"))
    await older.close()
    #expect(bucket.keys == keys)
  }

  @Test func aWrongPrefixIsNoDamage() async throws {
    let disk = SimulatedDisk()
    await (try await uploaded(on: disk)).close()
    let store = try store(on: disk, in: SimulatedBucket()).store
    #expect(await problem(of: store).contains("check the url and the prefix"))
    #expect(await failure { try await store.read(key: bytes("key-1")) }?.isBucket == true)
    await store.close()
  }

  @Test func aDiskThatHasLostFilesDeletesNothing() async throws {
    let disk = SimulatedDisk()
    await (try await uploaded(on: disk)).close()
    disk.removeFile("\(folder)/0000000000000002.uploaded")
    let store = try store(on: disk).store
    #expect(try await store.purge().bucketRemarks.count == 1)
    await store.close()
    #expect(try await presentAfterRebuild() == Array(all))
  }

  @Test func anOutageIsNoDamageAndHealsByItself() async throws {
    let store = try await uploaded()
    try await store.delete(key: bytes("key-1"))
    bucket.state.withLock { $0.failsFrom = 0 }
    try await store.fill(13..<20, payloadBytes: 700)
    #expect(await failure { try await store.read(key: bytes("key-2")) }?.isBucket == true)
    #expect(await failure { try await store.scrubAll(maximumBytes: 1000) }?.isBucket == true)
    #expect(await failure { try await store.purge() }?.isBucket == true)
    #expect(try await store.read(key: bytes("key-13")) != nil)
    clock.advance(seconds: 900)
    #expect(await problem(of: store).contains("503") && store.bucketStatus?.backlogSeconds == 900)
    #expect(await failure { try self.store() }?.isBucket == true)
    bucket.state.withLock { $0.failsFrom = .max }
    #expect(await problem(of: store) == "" && store.bucketStatus?.backlogSeconds == 0)
    #expect(try await store.purge().damagedFiles == [] && store.statistics().damagedReads == 0)
    #expect(try await presentAfterRebuild() == Array(2...19))
    await store.close()
  }

  @Test func anUploadThatReadsBackWrongIsNotCommitted() async throws {
    let disk = SimulatedDisk()
    let store = try store(on: disk).store
    try await store.fill(all, payloadBytes: 700)
    bucket.state.withLock { $0.damagesUploads = true }
    #expect(await problem(of: store).contains("other bytes") && segments(on: disk) == 4)
    bucket.state.withLock { $0.damagesUploads = false }
    #expect(await problem(of: store) == "")
    #expect(bucket.keys.count { $0.hasSuffix(".segment") } == 3)
    await store.close()
  }

  @Test(arguments: [true, false]) func aLostObjectIsUploadedAgainOrScrubbed(isLocal: Bool)
    async throws
  {
    let store = try store(keepLocal: isLocal ? .seconds(200_000) : .zero).store
    try await store.fill(all, payloadBytes: 700)
    try await store.synchronizeBucket()
    #expect(try await store.scrubAll(maximumBytes: 100).flatMap(\.findings) == [])

    bucket.state.withLock { $0.objects.removeAll { $0.key.hasPrefix("0000000000000002-") } }
    clock.advance(seconds: 86_400)
    #expect(try await store.synchronizeBucket())
    try await store.synchronizeBucket()
    let lost = try await store.scrubAll(maximumBytes: 100).flatMap(\.findings).flatMap(\.keys)
    #expect(Set(lost) == Set(isLocal ? [] : (6...10).map { bytes("key-\($0)") }))
    if isLocal { #expect(try await presentAfterRebuild() == Array(all)) }
    for key in lost { try await store.delete(key: key) }
    #expect(try await store.purge().damagedFiles == [])
    await store.close()
  }

  @Test(arguments: [true, false]) func aScrubFindsOneChangedByteAnywhereInTheBucket(isLocal: Bool)
    async throws
  {
    let places = stride(from: 20, to: 3700, by: 367).map { (".segment", $0) }
    for (suffix, offset) in places + [(".hint", 20), (".hint", 200)] {
      let bucket = SimulatedBucket()
      let store = try store(in: bucket, keepLocal: isLocal ? .seconds(3600) : .zero).store
      try await store.fill(all, payloadBytes: 700)
      try await store.synchronizeBucket()
      let place = try #require(bucket.keys.firstIndex { $0.hasSuffix(suffix) })
      bucket.state.withLock { $0.objects[place].bytes[offset] ^= 1 }
      let findings = try await store.scrubAll(maximumBytes: 1000).flatMap(\.findings)
      try await store.synchronizeBucket()
      await store.close()
      let canHeal = isLocal || suffix == ".hint"
      #expect(findings.count == (canHeal ? 0 : 1), "\(suffix) at \(offset)")
      if canHeal { #expect(try await presentAfterRebuild(of: bucket) == Array(all)) }
    }
  }

  @Test func locksAreExtendedOnlyForObjectsInUse() async throws {
    let store = try await uploaded()
    let before = bucket.requests
    try await store.extendLocks(days: 14)
    #expect(bucket.requests == before + 1)
    lock(forDays: 1)
    let replaced = bucket.keys.filter { $0.hasPrefix("0000000000000001-") }
    try await store.delete(key: bytes("key-1"))
    _ = try await store.purge()
    try await store.extendLocks(days: 14)
    let extensions = bucket.state.withLock { $0.extensions }
    #expect(Set(bucket.keys).subtracting(extensions.keys) == Set(replaced))
    #expect(Set(extensions.values) == [clock.wallMilliseconds() + 14 * 86_400_000])
    await store.close()
  }

  @Test func aLostMarkIsStoredAgain() async throws {
    let store = try await uploaded()
    bucket.state.withLock { $0.objects.removeAll { $0.key.hasSuffix(".hint") } }
    clock.advance(seconds: 86_400)
    #expect(try await !store.synchronizeBucket())
    #expect(try await presentAfterRebuild() == Array(all))
    await store.close()
  }

  @Test func anUploadedDeletionSurvivesARebuildAndTakesNoDeletedByteAlong() async throws {
    let store = try await uploaded()
    try await store.fill(13..<15, payloadBytes: 700)
    for number in [1, 13] { try await store.delete(key: bytes("key-\(number)")) }
    bucket.state.withLock { $0.lockedUntil = Timestamp(milliseconds: 1_893_456_000_000) }
    _ = try await store.purge()
    #expect(try await presentAfterRebuild() == Array(2...12) + [14])
    #expect(!bucket.contains(payload(13, 32)))
    await store.close()
  }

  @Test func aPurgeNamesALockAndNoticesIgnoredDeletions() async throws {
    let store = try await uploaded()
    try await store.delete(key: bytes("key-1"))
    bucket.state.withLock { $0.lockedUntil = Timestamp(milliseconds: 1_893_456_000_000) }
    #expect(
      try await store.purge().bucketRemarks == [
        "bucket simulated keeps deleted shadows until 2030-01-01T00:00:00Z"
      ])
    #expect(try await presentAfterRebuild() == Array(2...12))
    bucket.state.withLock {
      $0.lockedUntil = nil
      $0.ignoresDeletions = true
    }
    #expect(await failure { try await store.purge() }?.description.contains("keeps") == true)
    bucket.state.withLock { $0.ignoresDeletions = false }
    #expect(try await store.purge().bucketRemarks == [] && !bucket.contains(payload(1, 32)))
    await store.close()
  }

  /// The replaced record is the danger: its old value must stay until the bucket has the new one.
  @Test(arguments: [true, false]) func aCrashAtAnyStepLosesNothing(ofTheDisk: Bool) async throws {
    for cut in 0..<1000 {
      let disk = SimulatedDisk()
      let bucket = SimulatedBucket()
      let store = try await uploaded(on: disk, in: bucket)
      try await store.delete(key: bytes("key-1"))
      try await store.fill(7..<8, payloadBytes: 700)
      if ofTheDisk {
        disk.cutPower(atOperation: disk.operations + cut)
      } else {
        bucket.state.withLock { $0.failsFrom = $0.calls + UInt64(cut) }
      }
      let error = await failure { try await store.purge() }
      await store.close()
      #expect(try await presentAfterRebuild(of: bucket).drop { $0 == 1 } == Array(2...12)[...])
      var random = SplitMix64(seed: UInt64(cut))
      for model in CrashModel.allCases {
        let healed = bucket.copy()
        let (again, report) = try self.store(on: disk.afterCrash(model, &random), in: healed)
        #expect(try await again.purge().bucketRemarks == [] && report.damages == [], "\(cut)")
        #expect(try await present(in: again) == Array(2...12), "\(cut), \(model)")
        #expect(!healed.contains(payload(1, 32)), "\(cut), \(model)")
        await again.close()
      }
      if error == nil { return }
    }
    Issue.record("no purge succeeded")
  }

  @Test func aRebuildContinuesAfterAPowerFailure() async throws {
    await (try await uploaded()).close()
    for cut in 0..<1000 {
      let disk = SimulatedDisk()
      let bucket = bucket.copy()
      disk.cutPower(atOperation: cut)
      await (try? store(on: disk, in: bucket))?.store.close()
      var random = SplitMix64(seed: UInt64(cut))
      let again = try store(on: disk.afterCrash(.dropAll, &random), in: bucket).store
      #expect(try await present(in: again) == Array(all), "\(cut)")
      #expect(await problem(of: again) == "", "\(cut)")
      await again.close()
      if !disk.isWithoutPower { return }
    }
    Issue.record("no rebuild succeeded")
  }

  @Test func olderSegmentsAreOpenedOnDemand() async throws {
    var configuration = smallConfiguration()
    configuration.maximumOpenSegments = 1
    let (disk, store) = try newStore(configuration)
    try await store.fill(all, payloadBytes: 700)
    try await store.delete(key: bytes("key-1"))
    _ = try await store.purge()
    #expect(try await present(in: store) == Array(2...12))
    // An open file would outlive its name.
    disk.removeFile(segmentPath(2))
    #expect(await failure { try await store.read(key: bytes("key-7")) }?.disk != nil)
    await store.close()
  }
}

extension SegmentStoreError {
  fileprivate var isBucket: Bool { if case .bucket = self { true } else { false } }
}
