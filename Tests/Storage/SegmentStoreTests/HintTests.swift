import Base
import Foundation
import SegmentStore
import Simulator
import TestScheduling
import Testing

@Suite(.computes) struct HintTests {
  private func hintPath(_ identifier: UInt64) -> String {
    segmentPath(identifier).replacingOccurrences(of: ".segment", with: ".hint")
  }

  /// A store with five segments, four of them rolled.
  private func makeStore() async throws -> SimulatedDisk {
    let disk = SimulatedDisk()
    let (store, report) = try open(disk)
    #expect(report.createdStore)
    try await store.fill(0..<18, payloadBytes: 900)
    try await store.delete(key: bytes("key-3"))
    #expect(store.statistics().segments == 5 && store.statistics().hintFailures == 0)
    await store.close()
    return disk
  }

  private func check(_ store: SegmentStore) async throws {
    #expect(store.statistics().keys == 17)
    for number in 0..<18 where number != 3 {
      #expect(try await store.read(key: bytes("key-\(number)")) == payload(number, 900))
    }
  }

  @Test func aStartWithHintsReadsNoRolledSegment() async throws {
    let disk = try await makeStore()
    // Makes the payloads unreadable, which shows that they are not read.
    for identifier in 1...4 as ClosedRange<UInt64> {
      disk.flip(segmentPath(identifier), at: 300)
    }
    let (store, report) = try open(disk, smallConfiguration(verifiesAtOpen: false))
    #expect(report.hintedSegments == 4 && report.damages == [] && report.rebuiltHints == [])
    #expect((report.valueRecords, report.tombstones) == (18, 1))
    #expect(report.nextSequence == 20)
    let error = await failure { try await store.read(key: bytes("key-0")) }
    #expect(error?.damage != nil)
    // The scrub finds all four, with the keys of the damaged records.
    let steps = try await store.scrubAll(maximumBytes: 1500)
    let findings = steps.flatMap(\.findings)
    #expect(findings.map(\.damage.segmentIdentifier) == [1, 2, 3, 4])
    #expect(findings.allSatisfy { $0.damage.kind == .payload && $0.keys.count == 1 })
    #expect(steps.map(\.records).reduce(0, +) >= 15)
    await store.close()
  }

  @Test func missingForeignAndStaleHintsAreReplaced() async throws {
    let disk = try await makeStore()
    disk.removeFile(hintPath(1))
    disk.setContent(hintPath(2), disk.content(hintPath(3))!)
    // The hint file of the same segment in another store with the same layout.
    let (otherDisk, other) = try foreignStore()
    try await other.fill(0..<18, payloadBytes: 900)
    await other.close()
    disk.setContent(hintPath(4), try #require(otherDisk.content(hintPath(4))))
    let (store, report) = try open(disk, smallConfiguration(verifiesAtOpen: false))
    #expect(report.hintedSegments == 1 && report.rebuiltHints == [1, 2, 4])
    #expect(report.damagedHints == [] && report.damages == [])
    try await check(store)
    await store.close()
    let (again, second) = try open(disk, smallConfiguration(verifiesAtOpen: false))
    #expect(second.hintedSegments == 4 && second.rebuiltHints == [])
    try await check(again)
    await again.close()
  }

  /// A slave's index needs no migration (docs/reference/compatibility.md).
  @Test func aHintFileOfAnotherVersionIsReplaced() async throws {
    let disk = try await makeStore()
    var content = try #require(disk.content(hintPath(2)))
    content[8] += 1
    let checksum = Checksum.crc32c(Array(content[..<60]))
    for place in 0..<4 { content[60 + place] = UInt8(truncatingIfNeeded: checksum >> (8 * place)) }
    disk.setContent(hintPath(2), content)
    let (store, report) = try open(disk, smallConfiguration(verifiesAtOpen: false))
    #expect(report.hintedSegments == 3 && report.rebuiltHints == [2])
    #expect(report.damagedHints == [] && report.damages == [])
    try await check(store)
    await store.close()
  }

  @Test func everyFlipInAHintFileIsDetectedAndRepaired() async throws {
    let disk = try await makeStore()
    let good = disk.content(hintPath(2))!
    for position in good.indices {
      let image = disk.copy()
      image.flip(hintPath(2), at: position, mask: 1 << UInt8(position % 8))
      let (store, report) = try open(image, smallConfiguration(verifiesAtOpen: false))
      #expect(report.rebuiltHints == [2] && report.hintedSegments == 3, "byte \(position)")
      // A hint file of a later version is ignored and not reported as damaged.
      if report.damagedHints != [2] { #expect((8..<16).contains(position), "byte \(position)") }
      #expect(image.content(hintPath(2)) == good, "byte \(position)")
      try await check(store)
      await store.close()
    }
    for size in 0..<good.count {
      let image = disk.copy()
      image.setContent(hintPath(2), Array(good[..<size]))
      let (store, report) = try open(image, smallConfiguration(verifiesAtOpen: false))
      #expect(report.damagedHints == [2], "\(size) bytes")
      await store.close()
    }
  }

  @Test func aDamagedSegmentIsReportedAtEveryStart() async throws {
    let disk = try await makeStore()
    disk.flip(segmentPath(2), at: 300)
    disk.removeFile(hintPath(2))
    for _ in 0..<3 {
      let (store, report) = try open(disk, smallConfiguration(verifiesAtOpen: false))
      #expect(report.damages.map(\.kind) == [.payload] && report.rebuiltHints == [])
      #expect(disk.content(hintPath(2)) == nil)
      await store.close()
    }
  }

  @Test func hintsOfRemovedSegmentsAreRemoved() async throws {
    let disk = try await makeStore()
    let stray = disk.content(hintPath(1))!
    let (store, _) = try open(disk)
    #expect(try await store.dropSegments(throughSequence: 12) == 3)
    await store.close()
    #expect(disk.paths.filter { $0.hasSuffix(".hint") } == [hintPath(4)])
    disk.setContent(hintPath(1), stray)
    let (again, report) = try open(disk)
    #expect(report.removedFiles == ["0000000000000001.hint"] && report.unknownFiles == [])
    await again.close()
  }

  @Test func theInspectorDescribesEverySegment() async throws {
    let disk = try await makeStore()
    func inspect() throws -> SegmentInspector {
      try SegmentInspector(directory: folder, disk: disk)
    }
    do {
      let store = try inspect()
      #expect(store.segmentIdentifiers == [1, 2, 3, 4, 5] && store.damages == [])
      let before = disk.operations
      let summaries = try store.segmentIdentifiers.map { try store.read(segment: $0) }
      #expect(summaries.map(\.hints) == [.good, .good, .good, .good, .notDue])
      #expect(summaries.map(\.values).reduce(0, +) == 18)
      #expect(summaries.map(\.tombstones).reduce(0, +) == 1)
      #expect(summaries.allSatisfy { $0.damages == [] && $0.generation == 0 })
      #expect(disk.operations == before, "an inspection changed the disk")
      #expect(throws: SegmentStoreError.alreadyOpen(directory: folder)) { try inspect() }
      disk.removeFile(hintPath(2))
      #expect(try store.read(segment: 2).hints == .missing)
      disk.flip(segmentPath(3), at: 300)
      #expect(try store.read(segment: 3).damages.map(\.kind) == [.payload])
      disk.removeFile(segmentPath(4))
    }
    #expect(try inspect().damages.map(\.kind) == [.missingSegments(through: 4)])
    #expect(throws: SegmentStoreError.identityLost(directory: "/elsewhere")) {
      _ = try disk.createDirectory("/elsewhere")
      _ = try SegmentInspector(directory: "/elsewhere", disk: disk)
    }
  }
}
