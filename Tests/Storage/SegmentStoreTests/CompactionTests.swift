import Base
import Foundation
import Simulator
import TestScheduling
import TestSupport
import Testing

@testable import SegmentStore

@Suite(.computes) struct CompactionTests {
  private static let eager = CompactionSettings(garbageFraction: 0.05)

  private func compactAll(
    _ store: SegmentStore, _ settings: CompactionSettings = eager
  ) async throws -> [CompactionResult] {
    var results: [CompactionResult] = []
    while let result = try await store.compact(settings) { results.append(result) }
    return results
  }

  @Test func compactionReclaimsSpaceAndChangesNothingElse() async throws {
    let (disk, store) = try newStore()
    var kept: [[UInt8]: [UInt8]] = [:]
    try await store.fill(0..<40, payloadBytes: 700)
    for number in 0..<40 {
      let key = bytes("key-\(number)")
      if number % 4 == 0 {
        kept[key] = payload(number, 700)
      } else {
        #expect(try await store.delete(key: key))
      }
    }
    let before = store.statistics()
    let results = try await compactAll(store)
    let after = store.statistics()
    #expect(results.map(\.recordsKept).reduce(0, +) >= 10)
    #expect(after.totalSizeBytes < before.totalSizeBytes / 2, "\(before) \(after)")
    #expect(after.segments < before.segments)
    #expect((after.keys, after.liveSizeBytes) == (before.keys, before.liveSizeBytes))
    #expect(after.nextSequence == before.nextSequence)
    let files = disk.paths.filter { $0.hasSuffix(".segment") }
    #expect(files.count == after.segments)
    #expect(
      files.reduce(0) { $0 + UInt64((disk.content($1) ?? []).count) } == after.totalSizeBytes)
    try await expect(store, kept)
    await store.close()
    for verifies in [true, false] {
      let (again, report) = try open(disk.copy(), smallConfiguration(verifiesAtOpen: verifies))
      #expect(report.damages == [] && report.damagedHints == [] && report.rebuiltHints == [])
      #expect(report.removedFiles == [] && report.unknownFiles == [])
      #expect(report.nextSequence == after.nextSequence)
      #expect(report.hintedSegments == (verifies ? 0 : after.segments - 1))
      #expect(again.statistics().liveSizeBytes == after.liveSizeBytes)
      try await expect(again, kept)
      await again.close()
    }
  }

  private func expect(_ store: SegmentStore, _ kept: [[UInt8]: [UInt8]]) async throws {
    var pages: [[UInt8]] = []
    while true {
      let page = store.keys(after: pages.last, limit: 7)
      pages += page
      if page.count < 7 { break }
    }
    #expect(pages == kept.keys.sorted { $0.lexicographicallyPrecedes($1) })
    for (key, payload) in kept { #expect(try await store.read(key: key) == payload) }
    #expect(try await store.read(key: bytes("absent")) == nil)
  }

  /// The value is in an earlier segment than its tombstone, so the tombstone has to stay.
  @Test func deletedKeysStayDeleted() async throws {
    let (disk, store) = try newStore()
    func fill(_ name: String, _ size: Int) async throws {
      _ = try await store.append(key: bytes(name), payload: payload(1, size))
    }
    // Most of the first segment is live, most of the second is garbage.
    try await fill("gone", 500)
    try await fill("stays", 3000)
    try await fill("garbage", 3000)
    #expect(try await store.delete(key: bytes("gone")))
    #expect(try await store.delete(key: bytes("garbage")))
    try await fill("next", 3900)
    try await fill("last", 3900)
    let settings = CompactionSettings(garbageFraction: 0.6)
    let result = try #require(try await store.compact(settings))
    #expect(result.segments == [2] && result.recordsKept >= 1)
    #expect(try await store.compact(settings) == nil)
    await store.close()
    for verifies in [true, false] {
      let (again, report) = try open(disk.copy(), smallConfiguration(verifiesAtOpen: verifies))
      #expect(report.damages == [])
      #expect(
        again.keys(limit: 10).map { String(decoding: $0, as: UTF8.self) }
          == ["last", "next", "stays"])
      await again.close()
    }
  }

  /// A slave destroys the blocks of each checkpoint, and its first segment stays for good.
  @Test func tombstonesGoWithTheirValues() async throws {
    let (disk, store) = try newStore()
    _ = try await store.append(key: bytes("stays"), payload: payload(1, 3900))
    var settings = CompactionSettings()
    settings.promptSegmentBytes = 8192
    for round in 0..<4 {
      let numbers = 200 * round..<200 * (round + 1)
      try await store.fill(numbers, payloadBytes: 20)
      for number in numbers { try await store.delete(key: bytes("key-\(number)")) }
      _ = try await compactAll(store, settings)
    }
    #expect(store.statistics().totalSizeBytes < 3 * 4096)
    await store.close()
    let (again, report) = try open(disk.copy())
    #expect(report.damages == [] && report.tombstones < 100)
    #expect(again.keys(limit: 10) == [bytes("stays")])
    await again.close()
  }

  @Test func aKeyThatIsDeletedDuringItsCompactionStaysDeleted() async throws {
    let (disk, store) = try newStore()
    for (name, size) in [("gone", 100), ("stays", 2000), ("garbage", 1000), ("filler", 3000)] {
      _ = try await store.append(key: bytes(name), payload: payload(1, size))
    }
    try await store.delete(key: bytes("garbage"))
    let gate = Monitor(false)
    let next = disk.synchronizations + 1
    disk.onSynchronize { if $0 == next { gate.wait { $0 ? () : nil } } }
    let first = Task { try await store.compact(Self.eager) }
    await eventually { disk.synchronizations == next }
    try await store.delete(key: bytes("gone"))
    gate.withLockSignalling { $0 = true }
    #expect(try await first.value?.segments == [1])
    try await store.delete(key: bytes("filler"))
    _ = try await store.append(key: bytes("last"), payload: payload(1, 3900))
    #expect(try await compactAll(store, CompactionSettings()).map(\.segments) == [[2]])
    await store.close()
    let (again, _) = try open(disk.copy())
    #expect(again.keys(limit: 10) == [bytes("last"), bytes("stays")])
    await again.close()
  }

  /// Performs random operations on a store and a dictionary, and compares them.
  @Test(arguments: 1...12 as ClosedRange<UInt64>)
  func aStoreBehavesLikeADictionary(seed: UInt64) async throws {
    var random = SplitMix64(seed: seed)
    let disk = SimulatedDisk()
    var (store, _) = try open(disk)
    var model: [[UInt8]: [UInt8]] = [:]
    var compacted = 0
    for step in 0..<400 {
      let place = "seed \(seed), step \(step)"
      let key = bytes("key-\(Int.random(in: 0..<24, using: &random))")
      switch Int.random(in: 0..<20, using: &random) {
      case 0..<9:
        let payload = random.bytes(Int.random(in: 0...1200, using: &random))
        _ = try await store.append(key: key, payload: payload)
        model[key] = payload
      case 9..<14:
        #expect(try await store.delete(key: key) == (model[key] != nil), "\(place)")
        model[key] = nil
      case 14..<18:
        let fraction = Double.random(in: 0.05...1, using: &random)
        let result = try await store.compact(CompactionSettings(garbageFraction: fraction))
        if result != nil { compacted += 1 }
      default:
        let before = store.statistics()
        await store.close()
        let report: RecoveryReport
        (store, report) = try open(
          disk, smallConfiguration(verifiesAtOpen: Bool.random(using: &random)))
        #expect(report.damages == [] && report.damagedHints == [], "\(place): \(report)")
        #expect(report.tailCut == nil && report.removedFiles == [], "\(place): \(report)")
        #expect(!report.createdStore && report.nextSequence == before.nextSequence, "\(place)")
        #expect(store.statistics().liveSizeBytes == before.liveSizeBytes, "\(place)")
      }
      #expect(store.statistics().keys == model.count, "\(place)")
    }
    try await expect(store, model)
    let live = model.reduce(0) { $0 + UInt64(32 + $1.key.count + $1.value.count) }
    #expect(store.statistics().liveSizeBytes == live)
    #expect(compacted > 5, "seed \(seed): \(compacted) compactions")
    await store.close()
  }

  @Test func readsAndWritesContinueDuringACompaction() async throws {
    let disk = SimulatedDisk()
    let (store, _) = try open(disk, smallConfiguration(segmentBytes: 64 << 10))
    try await store.fill(0..<400, payloadBytes: 900)
    for number in 0..<400 where number % 3 != 0 {
      try await store.delete(key: bytes("key-\(number)"))
    }
    func readAndWrite(_ round: Int) async throws {
      let number = round * 3 % 399
      #expect(try await store.read(key: bytes("key-\(number)")) == payload(number, 900))
      _ = try await store.append(key: bytes("new-\(round)"), payload: bytes("\(round)"))
    }
    // Hold the first compaction when it synchronizes its new file.
    let gate = Monitor((isReached: false, isOpen: false))
    let next = disk.synchronizations + 1
    disk.onSynchronize { number in
      guard number == next else { return }
      gate.withLock { $0.isReached = true }
      gate.wait { $0.isOpen ? () : nil }
    }
    async let results = compactAll(store)
    do {
      defer { gate.withLockSignalling { $0.isOpen = true } }
      await eventually { gate.withLock { $0.isReached } }
      for round in 0..<133 { try await readAndWrite(round) }
      #expect(disk.paths.contains { $0.hasSuffix(".segment.new") })
    }
    // These calls race with the replacement of the segments.
    for round in 133..<400 { try await readAndWrite(round) }
    #expect(try await results.count >= 2)
    for round in 0..<400 {
      #expect(try await store.read(key: bytes("new-\(round)")) == bytes("\(round)"))
    }
    await store.close()
  }

  /// 30 MB at 10 MB/s take three seconds. Without a limit, nothing sleeps.
  @Test func throttledWorkKeepsItsRate() {
    let clock = ManualClock()
    let throttle = Throttle(bytesPerSecond: 10_000_000, clock: clock)
    for _ in 0..<3000 { throttle.spend(bytes: 10_000) }
    #expect((2_980_000_000...3_000_000_001).contains(clock.monotonicNanoseconds()))
    let still = ManualClock()
    let free = Throttle(bytesPerSecond: 0, clock: still)
    free.spend(bytes: 1 << 40)
    #expect(still.monotonicNanoseconds() == 1)
  }

  @Test func damagedSegmentsStayAsEvidence() async throws {
    let (disk, store) = try newStore()
    try await store.fill(0..<12, payloadBytes: 1000)
    for number in 0..<3 { try await store.delete(key: bytes("key-\(number)")) }
    disk.flip(segmentPath(1), at: 200)
    let content = disk.content(segmentPath(1))
    let error = await failure { try await store.compact(Self.eager) }
    let damage = try #require(error?.damage)
    #expect(damage.segmentIdentifier == 1 && damage.kind == .payload)
    #expect(disk.content(segmentPath(1)) == content)
    #expect(!disk.paths.contains { $0.hasSuffix(".new") })
    // The damaged segment is not tried again and does not prevent other compactions.
    _ = try await compactAll(store)
    #expect(disk.content(segmentPath(1)) == content)
    #expect(store.status == .readWrite)
    await store.close()
  }

  @Test func aCompactionWithoutSpaceChangesNothing() async throws {
    let (disk, store) = try newStore()
    try await store.fill(0..<12, payloadBytes: 1000)
    for number in 0..<6 { try await store.delete(key: bytes("key-\(number)")) }
    let before = store.statistics()
    disk.limitCapacity(1)
    let error = await failure { try await store.compact(Self.eager) }
    #expect(error?.disk?.code == ENOSPC)
    #expect(store.status == .readWrite && store.statistics() == before)
    #expect(!disk.paths.contains { $0.hasSuffix(".new") })
    disk.limitCapacity(.max)
    #expect(try await store.compact(Self.eager) != nil)
    await store.close()
  }

  /// A compaction that ends while the store closes either takes effect completely or not at all.
  @Test func closingEndsACompaction() async throws {
    for _ in 0..<20 {
      let (disk, store) = try newStore()
      for number in 0..<30 {
        _ = try await store.append(
          key: bytes("key-\(number % 7)"), payload: payload(number, 900))
      }
      async let compaction = failure { try await store.compact(Self.eager) }
      await store.close()
      if let error = await compaction { #expect(error == .closed) }
      let (again, report) = try open(disk, smallConfiguration(verifiesAtOpen: true))
      #expect(report.damages == [])
      for number in 23..<30 {
        #expect(try await again.read(key: bytes("key-\(number % 7)")) == payload(number, 900))
      }
      await again.close()
    }
  }
}
