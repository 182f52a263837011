import Base
import Simulator
import TestSupport
import Testing

@testable import SegmentStore

/// What others do to a bucket, and its Object Lock.
extension BucketTests {
  enum Cover: CaseIterable {
    case marker, zeros, largeObject
  }

  func lock(forDays days: Int) {
    bucket.state.withLock { $0.lockedUntil = clock.wallTime() + Duration.days(days) }
  }

  private func coverAll(with cover: Cover) throws {
    for version in try bucket.versions() where version.isCurrent {
      switch cover {
      case .marker: bucket.hide(version.key)
      case .zeros: try bucket.put(version.key, .init(repeating: 0, count: Int(version.sizeBytes)))
      case .largeObject: try bucket.put(version.key, .init(repeating: 7, count: 300_000))
      }
    }
  }

  private func copy() throws -> StoreCopy {
    try #require(try StoreCopy(.bucket(bucket), counting: Locked(0)))
  }

  private func payloads(in copy: StoreCopy) throws -> [[UInt8]] {
    try copy.files.flatMap { file in
      try copy.records(of: file).compactMap(\.payload).map { try copy.read($0, of: file) }
    }
  }

  @Test(arguments: Cover.allCases) func eachReaderFindsTheOwnVersions(below cover: Cover)
    async throws
  {
    let disk = SimulatedDisk()
    let running = try await uploaded(on: disk)
    #expect(try copy().hiddenObjects == 0 && running.takeHiddenObjects() == 0)
    try coverAll(with: cover)
    #expect(try await present(in: running) == Array(all))
    await running.close()
    let copy = try copy()
    #expect(try payloads(in: copy) == all.map { payload($0, 700) })
    #expect(try copy.files.flatMap(copy.damage).isEmpty)
    #expect(copy.hiddenObjects == (cover == .marker ? 6 : 3))
    #expect(try await presentAfterRebuild() == Array(all))

    lock(forDays: 1)
    let restarted = try store(on: disk).store
    #expect(try await present(in: restarted) == Array(all))
    try await restarted.extendLocks(days: 14)
    #expect(bucket.state.withLock { Set($0.extensions.keys) } == Set(bucket.keys))
    #expect(await problem(of: restarted) == "")
    #expect(restarted.takeHiddenObjects() == copy.hiddenObjects + 1)
    clock.advance(seconds: 86_400)
    #expect(await problem(of: restarted) == "" && restarted.takeHiddenObjects() == 0)
    #expect(try self.copy().hiddenObjects == (cover == .marker ? 0 : 3))
    // An overwrite goes when its own lock has ended.
    bucket.state.withLock { $0.lockedUntil = nil }
    clock.advance(seconds: 86_400)
    #expect(await problem(of: restarted) == "")
    #expect(try self.copy().hiddenObjects == 0)
    #expect(try payloads(in: self.copy()) == all.map { payload($0, 700) })
    await restarted.close()
  }

  @Test(arguments: [true, false])
  func onlyOtherBytesHideASegmentIfDigestsSayNothing(isRepetition: Bool) async throws {
    bucket.state.withLock { $0.hasOpaqueDigests = true }
    let disk = SimulatedDisk()
    await (try await uploaded(on: disk)).close()
    let key = try #require(bucket.keys.first { $0.hasSuffix(".segment") })
    var bytes = try #require(try bucket.contents(of: key, maximumBytes: 1 << 20))
    if !isRepetition { bytes[bytes.count - 1] ^= 1 }
    try bucket.put(key, bytes)
    #expect(try copy().hiddenObjects == (isRepetition ? 0 : 1))
    let restarted = try store(on: disk).store
    #expect(await problem(of: restarted) == "")
    #expect(restarted.takeHiddenObjects() == (isRepetition ? 0 : 1))
    await restarted.close()
  }

  @Test func aForeignObjectWithAHigherRevisionReplacesNoSegment() async throws {
    await (try await uploaded()).close()
    let other = SimulatedBucket()
    await (try await uploaded(in: other)).close()
    let foreign = other.state.withLock { $0.objects.first { $0.key.hasSuffix(".segment") }?.bytes }
    try bucket.put("0000000000000001-00000000000000ff-0000000000000001.segment", foreign ?? [])
    try bucket.put("0000000000000002-00000000000000ff-0000000000000001.segment", payload(9, 900))
    #expect(try payloads(in: copy()) == all.map { payload($0, 700) })
  }

  @Test func aRefusedReadIsNeitherDamageNorAnEmptyStore() async throws {
    await (try await uploaded()).close()
    let first = try #require(bucket.keys.first { $0.hasSuffix(".segment") })
    bucket.state.withLock { $0.forbidden = [first] }
    let copy = try copy()
    #expect(copy.files.map(copy.isUnreadable) == [true, false, false] && !copy.hasGaps)
    #expect(copy.readFailure?.description == "bucket simulated: it answers 403")
    #expect(throws: DiskError.self) { try copy.damage(in: copy.files[0]) }
    bucket.state.withLock { $0.forbidden = [".segment", ".hint"] }
    #expect(throws: DiskError.self) { try StoreCopy(.bucket(bucket), counting: Locked(0)) }
  }

  @Test func aSilentBucketIsNotAskedForEachRead() async throws {
    await (try await uploaded()).close()
    let copy = try copy()
    let before = bucket.requests
    bucket.state.withLock { $0.failsFrom = 0 }
    for _ in 0..<20 {
      #expect(throws: DiskError.self) { try copy.read(0..<10, of: copy.files[0]) }
    }
    #expect(bucket.requests == before + 3)
  }

  @Test(arguments: [true, false])
  func aFailedReadPausesOthersUnlessTheBucketHasAnsweredMeanwhile(hasAnswered: Bool) throws {
    try bucket.put("a", [1])
    var options = BucketOptions(bucket, owner: "test")
    options.clock = clock
    let reader = BucketReader(options)
    func reads() -> Bool {
      var byte = [UInt8(0)]
      return byte.withUnsafeMutableBytes { (try? reader.read("a", into: $0, at: 0)) == 1 }
    }
    bucket.state.withLock {
      $0.forbidden = ["a"]
      $0.beforeRead = { [weak reader] in if hasAnswered { reader?.setVerified(true) } }
    }
    #expect(!reads())
    bucket.state.withLock { $0.forbidden = [] }
    #expect(reads() == hasAnswered)
  }

  @Test func uploadsGoOnDuringASweep() async throws {
    let store = try await uploaded()
    let claim = try #require(try bucket.contents(of: "owner", maximumBytes: 1000))
    for _ in 0..<50 { try bucket.put("owner", claim) }
    clock.advance(seconds: 86_400)
    _ = try await store.synchronizeBucket(sweeps: false)
    try await store.fill(13..<14, payloadBytes: 700)
    let wasUploaded = Locked<[Bool]>([])
    bucket.state.withLock { [bucket, clock] in
      $0.beforeRemoval = { _ in
        clock.advance(seconds: 100)
        wasUploaded.withLock { $0.append(bucket.contains(payload(13, 700))) }
      }
    }
    try await store.synchronizeBucket()
    #expect(wasUploaded.withLock { $0.count >= 50 && $0.firstIndex(of: true) == 6 })
    bucket.state.withLock { $0.beforeRemoval = { _ in } }
    await store.close()
  }

  @Test func aSweepStopsAtTheFirstLockedClaim() async throws {
    let store = try await uploaded()
    let claim = try #require(try bucket.contents(of: "owner", maximumBytes: 1000))
    for _ in 0..<50 { try bucket.put("owner", claim) }
    lock(forDays: 14)
    let attempts = Locked(0)
    bucket.state.withLock { $0.beforeRemoval = { _ in attempts.withLock { $0 += 1 } } }
    _ = try await store.purge()
    #expect(attempts.withLock { $0 } == 1)
    await store.close()
  }

  @Test func aPassThatFailsBeforeItsFirstObjectIsReported() async throws {
    let store = try await uploaded()
    bucket.state.withLock { $0.failsFrom = 0 }
    await #expect(throws: (any Error).self) { try await store.extendLocks(days: 14) }
    #expect(store.bucketStatus?.lock?.fails == true && store.bucketStatus?.lock?.days == 14)
    bucket.state.withLock { $0.failsFrom = .max }
    try await store.extendLocks(days: 14)
    #expect(store.bucketStatus?.lock?.fails == false)
    await store.close()
  }

  @Test func theStatusSaysHowMuchIsNotLockedAndWhy() async throws {
    let store = try await uploaded()
    let uploaded = store.bucketStatus?.uploadedBytes
    #expect(store.bucketStatus?.lock == nil)
    try await store.extendLocks(days: 14)
    var lock = try #require(store.bucketStatus?.lock)
    #expect(lock.problem == "the bucket has no Object Lock" && !lock.fails)
    #expect(lock.unlockedBytes == uploaded && lock.days == 0)
    self.lock(forDays: 1)
    bucket.state.withLock { $0.rule = LockRule(mode: nil, days: 0) }
    try await store.extendLocks(days: 14)
    lock = try #require(store.bucketStatus?.lock)
    #expect(lock.problem == "the bucket has no default retention" && lock.unlockedBytes == uploaded)
    bucket.state.withLock { $0.rule = LockRule(mode: "COMPLIANCE", days: 30) }
    try await store.extendLocks(days: 14)
    #expect(store.bucketStatus?.lock == LockStatus(days: 30))
    await store.close()
  }

  @Test func aFailedExtensionStopsNoOtherAndARestartRepeatsNone() async throws {
    let disk = SimulatedDisk()
    let store = try await uploaded(on: disk)
    let first = try #require(try bucket.versions().first { $0.key.hasSuffix(".segment") })
    lock(forDays: 1)
    bucket.state.withLock { $0.stuck = [first.key] }
    #expect(await failure { try await store.extendLocks(days: 14) } != nil)
    let extended = bucket.state.withLock { $0.extensions }
    #expect(Set(bucket.keys).subtracting(extended.keys) == [first.key])
    let lock = try #require(store.bucketStatus?.lock)
    #expect(lock.fails && lock.unlockedBytes == first.sizeBytes && lock.problem.contains("500"))
    await store.close()

    bucket.state.withLock { $0.stuck = [] }
    clock.advance(seconds: 3600)
    let again = try self.store(on: disk).store
    try await again.extendLocks(days: 14)
    let changed = bucket.state.withLock { $0.extensions }.filter { extended[$0.key] != $0.value }
    #expect(Array(changed.keys) == [first.key] && again.bucketStatus?.lock == LockStatus(days: 14))
    await again.close()
  }
}
