import Base
import SegmentStore
import Simulator
import TestScheduling
import Testing

/// Changes every byte of a small store, one at a time.
@Suite(.computes) struct FlipTests {
  private struct Sample {
    let disk: SimulatedDisk
    /// All values that a key had, the latest last. Nil is a deletion.
    let history: [[UInt8]: [[UInt8]?]]
  }

  private func makeSample(isClosed: Bool) async throws -> Sample {
    let (disk, store) = try newStore()
    var random = SplitMix64(seed: 5)
    var history: [[UInt8]: [[UInt8]?]] = [:]
    func put(_ name: String, _ size: Int) async throws {
      let payload = random.bytes(size)
      _ = try await store.append(key: bytes(name), payload: payload)
      history[bytes(name), default: []].append(payload)
    }
    for (name, size) in [("a", 900), ("b", 1), ("a", 700), ("c", 0), ("d", 1500), ("e", 900)] {
      try await put(name, size)
    }
    #expect(try await store.delete(key: bytes("b")))
    history[bytes("b")]!.append(nil)
    try await put("f", 300)
    let group = [
      (key: bytes("g"), payload: bytes("one")), (key: bytes("h"), payload: bytes("two")),
    ]
    _ = try await store.append(group)
    for record in group { history[record.key, default: []].append(record.payload) }
    let image = isClosed ? nil : disk.copy()
    await store.close()
    return Sample(disk: image ?? disk.copy(), history: history)
  }

  /// With a start that reads everything, and with one that uses hint files followed by a scrub.
  @Test(arguments: [true, false], [true, false])
  func everyFlipAtRestIsDetectedAndNoWrongPayloadIsServed(
    isClosed: Bool, verifiesAtOpen: Bool
  ) async throws {
    let sample = try await makeSample(isClosed: isClosed)
    var random = SplitMix64(seed: 17)
    var flips = 0
    for path in sample.disk.paths {
      let content = try #require(sample.disk.content(path))
      for position in content.indices {
        let mask = UInt8.random(in: 1...255, using: &random)
        let disk = sample.disk.copy()
        disk.flip(path, at: position, mask: mask)
        try await checkDetected(
          disk, sample, verifiesAtOpen, "\(path) byte \(position) mask \(mask)")
        flips += 1
      }
    }
    print("bytes flipped and detected: \(flips)")
    #expect(flips > 4000)
  }

  private func checkDetected(
    _ disk: SimulatedDisk, _ sample: Sample, _ verifiesAtOpen: Bool, _ place: String
  ) async throws {
    let store: SegmentStore
    let report: RecoveryReport
    do throws(SegmentStoreError) {
      (store, report) = try open(disk, smallConfiguration(verifiesAtOpen: verifiesAtOpen))
    } catch {
      Issue.record("\(place): the store did not open: \(error)")
      return
    }
    // One record in each step, so that most steps begin inside a segment.
    let findings = try await store.scrubAll(maximumBytes: 1).flatMap(\.findings)
    let atStart =
      !report.damages.isEmpty || report.tailCut != nil || !report.damagedHints.isEmpty
    #expect(atStart || !findings.isEmpty, "\(place) was not detected")
    // After a start that reads everything, the scrub finds nothing new first.
    if verifiesAtOpen { #expect(atStart, "\(place) was not detected at the start") }
    // The store was closed and ends with a commit record. Only that record can be cut, and it
    // contains no data.
    if let cut = report.tailCut {
      #expect(cut.sizeBytes == 32 && cut.keys == [], "\(place): \(cut)")
    }
    var lost = 0
    for (key, versions) in sample.history {
      do throws(SegmentStoreError) {
        let payload = try await store.read(key: key)
        #expect(payload == nil || versions.contains(payload), "\(place): wrong payload")
        if payload != versions.last! { lost += 1 }
      } catch {
        #expect(error.damage?.key == key, "\(place): \(error)")
      }
    }
    // If a latest record is lost and its key unknown, the reported damage has its sequence number.
    if verifiesAtOpen {
      let missing = report.damages.compactMap(\.missingSequences).reduce(0) { $0 + $1.count }
      #expect(lost <= missing, "\(place): \(lost) lost, \(missing) reported missing")
    }
    await store.close()
  }

  @Test func readsDetectEveryFlipUnderARunningStore() async throws {
    let (disk, store) = try newStore()
    let key = bytes("key")
    var random = SplitMix64(seed: 1)
    let payload = random.bytes(100)
    let location = try await store.append(key: key, payload: payload)
    let content = try #require(disk.content(segmentPath(1)))
    let start = Int(location.offsetBytes)
    for position in start..<(start + 32 + key.count + payload.count) {
      for bit in 0..<8 {
        disk.flip(segmentPath(1), at: position, mask: 1 << bit)
        let error = await failure { try await store.read(key: key) }
        disk.setContent(segmentPath(1), content)
        let damage = try #require(error?.damage, "byte \(position) bit \(bit)")
        #expect(damage.segmentIdentifier == 1 && damage.offsetBytes == location.offsetBytes)
      }
    }
    #expect(try await store.read(key: key) == payload)
    #expect(store.statistics().damagedReads == UInt64(135 * 8))
    await store.close()
  }
}
