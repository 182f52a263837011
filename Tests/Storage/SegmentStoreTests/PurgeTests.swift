import Base
import Foundation
import SegmentStore
import Simulator
import TestScheduling
import Testing

@Suite(.computes) struct PurgeTests {
  private let deleted = [1, 7, 12]

  /// Three segments. Each has one deleted payload.
  private func storeWithDeletions() async throws -> (SimulatedDisk, SegmentStore) {
    let (disk, store) = try newStore()
    try await store.fill(1..<13, payloadBytes: 700)
    for number in deleted { try await store.delete(key: bytes("key-\(number)")) }
    return (disk, store)
  }

  /// The numbers whose payloads are in any file.
  private func found(_ numbers: [Int], on disk: SimulatedDisk) -> [Int] {
    let files = disk.paths.compactMap(disk.content)
    return numbers.filter { number in
      files.contains { Data($0).range(of: Data(payload(number, 32))) != nil }
    }
  }

  private func expectPurge(
    of disk: SimulatedDisk, verifies: Bool = false, _ place: Comment? = nil
  ) async throws {
    let (store, _) = try open(disk, smallConfiguration(verifiesAtOpen: verifies))
    let result = try await store.purge()
    #expect(result.damagedFiles == [] && result.unknownFiles == [], place)
    var random = SplitMix64(seed: 1)
    let image = disk.afterCrash(.dropAll, &random)
    await store.close()
    #expect(found(deleted, on: image) == [], place)
    let (again, report) = try open(image)
    #expect(report.damages == [], place)
    for number in 1..<13 {
      let expected = deleted.contains(number) ? nil : payload(number, 700)
      #expect(try await again.read(key: bytes("key-\(number)")) == expected, place)
    }
    await again.close()
  }

  @Test func aPurgeRemovesDeletedAndReplacedPayloadsOnce() async throws {
    let (disk, store) = try await storeWithDeletions()
    _ = try await store.append(key: bytes("key-2"), payload: [])
    #expect(found(deleted + [2], on: disk) == deleted + [2])
    _ = try await store.purge()
    #expect(found(deleted + [2, 3], on: disk) == [3])
    let before = disk.synchronizations
    _ = try await store.purge()
    #expect(disk.synchronizations == before)
    await store.close()
  }

  @Test func aPurgeContinuesAfterAPowerFailureAtAnyOperation() async throws {
    for cut in 0..<1000 {
      let (disk, store) = try await storeWithDeletions()
      disk.cutPower(atOperation: disk.operations + cut)
      let error = await failure { try await store.purge() }
      await store.close()
      var random = SplitMix64(seed: UInt64(cut))
      for model in CrashModel.allCases {
        try await expectPurge(of: disk.afterCrash(model, &random), "cut \(cut), \(model)")
      }
      if error == nil { return }
    }
    Issue.record("no purge succeeded")
  }

  @Test func aPayloadThatIsDeletedDuringItsCompactionIsPurgedNextTime() async throws {
    let (disk, store) = try newStore()
    try await store.fill(1..<13, payloadBytes: 700)
    try await store.delete(key: bytes("key-1"))
    let gate = Monitor(false)
    let next = disk.synchronizations + 1
    disk.onSynchronize { if $0 == next { gate.wait { $0 ? () : nil } } }
    let purge = Task { try await store.purge() }
    await eventually { disk.synchronizations == next }
    #expect(await failure { try await store.delete(key: bytes("key-2")) } == nil)
    purge.cancel()
    gate.withLockSignalling { $0 = true }
    await #expect(throws: CancellationError.self) { try await purge.value }
    #expect(found([1, 2], on: disk) == [2])
    _ = try await store.purge()
    #expect(found([1, 2], on: disk) == [])
    await store.close()
  }

  /// The places are in the header and in the payload of the first record.
  @Test(arguments: [70, 200], [false, true])
  func damagedGarbageIsPurged(place: Int, verifies: Bool) async throws {
    let (disk, store) = try await storeWithDeletions()
    await store.close()
    disk.flip(segmentPath(1), at: place)
    try await expectPurge(of: disk, verifies: verifies)
  }

  @Test func aSegmentWithADamagedLiveRecordIsNamedUntilThatIsDeleted() async throws {
    let (disk, store) = try await storeWithDeletions()
    disk.flip(segmentPath(1), at: 1200)
    disk.setContent(folder + "/copy", [])
    let result = try await store.purge()
    #expect(result.damagedFiles == ["0000000000000001.segment"] && result.unknownFiles == ["copy"])
    #expect(found(deleted, on: disk) == [1])
    try await store.delete(key: bytes("key-2"))
    #expect(try await store.purge().damagedFiles == [])
    #expect(found(deleted + [2], on: disk) == [])
    await store.close()
  }
}
