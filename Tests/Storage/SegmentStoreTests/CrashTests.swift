import Base
import Foundation
import SegmentStore
import Simulator
import TestScheduling
import Testing

/// The values that a recovered store may return for each key.
///
/// An acknowledged write allows only its value. A write that failed or was never answered adds its
/// value.
struct Expectation {
  private(set) var allowed: [[UInt8]: Set<[UInt8]?>] = [:]

  mutating func begin(_ key: [UInt8], _ payload: [UInt8]?) {
    allowed[key, default: [nil]].insert(payload)
  }
  mutating func acknowledge(_ key: [UInt8], _ payload: [UInt8]?) { allowed[key] = [payload] }
}

@discardableResult
private func runWorkload(
  _ store: SegmentStore, seed: UInt64, steps: Int, _ expectation: inout Expectation
) async -> Int {
  var random = SplitMix64(seed: seed)
  var failedCompactions = 0
  let settings = CompactionSettings(garbageFraction: 0.2)
  for step in 0..<steps {
    let key = bytes("key-\(Int.random(in: 0..<9, using: &random))")
    switch Int.random(in: 0..<10, using: &random) {
    case 0..<5:
      let payload = random.bytes(Int.random(in: 0...1300, using: &random))
      expectation.begin(key, payload)
      if await failure({ try await store.append(key: key, payload: payload) }) == nil {
        expectation.acknowledge(key, payload)
      }
    case 5..<7:
      expectation.begin(key, nil)
      if await failure({ try await store.delete(key: key) }) == nil {
        expectation.acknowledge(key, nil)
      }
    default:
      let records = (0..<Int.random(in: 2...5, using: &random)).map { part in
        let size = Int.random(in: 0...700, using: &random)
        return (key: bytes("group-\(step % 4)-\(part)"), payload: random.bytes(size))
      }
      for record in records { expectation.begin(record.key, record.payload) }
      if await failure({ try await store.append(records) }) == nil {
        for record in records { expectation.acknowledge(record.key, record.payload) }
      }
    }
    if step % 6 == 5 {
      if await failure({ try await store.compact(settings) }) != nil { failedCompactions += 1 }
    }
  }
  return failedCompactions
}

/// Runs a workload without faults, to count its operations.
private func dryRun(seed: UInt64, steps: Int) async throws -> SimulatedDisk {
  let (disk, store) = try newStore()
  var ignored = Expectation()
  await runWorkload(store, seed: seed, steps: steps, &ignored)
  await store.close()
  return disk
}

/// Compares a recovered store with the allowed values and returns the differences.
private func mismatches(_ store: SegmentStore, _ expectation: Expectation) async -> [String] {
  var wrong: [String] = []
  for (key, allowed) in expectation.allowed {
    do throws(SegmentStoreError) {
      let payload = try await store.read(key: key)
      if !allowed.contains(payload) {
        let size = payload.map { "\($0.count) bytes" } ?? "nothing"
        wrong.append("\(String(decoding: key, as: UTF8.self)): \(size) is not allowed")
      }
    } catch { wrong.append("\(String(decoding: key, as: UTF8.self)): \(error)") }
  }
  return wrong
}

/// Whether a compaction wrote the segment file: its header counts compactions at byte 56.
private func isCompacted(_ path: String, _ disk: SimulatedDisk) -> Bool {
  path.hasSuffix(".segment") && (disk.content(path) ?? []).dropFirst(56).prefix(4).max() != 0
}

@Suite(.computes) struct CrashTests {
  /// Cuts the power at every operation of a workload.
  ///
  /// After each cut and each way to lose unsynchronized bytes, the store must open and return every
  /// acknowledged record. It may have no damage except for holes in the last batch.
  @Test(arguments: [1, 2, 3] as [UInt64])
  func everyPowerFailureKeepsAcknowledgedRecords(seed: UInt64) async throws {
    let steps = 24
    let dryDisk = try await dryRun(seed: seed, steps: steps)
    #expect(dryDisk.paths.filter { $0.hasSuffix(".segment") }.count > 1)
    // Compactions have replaced files.
    #expect(dryDisk.paths.contains { isCompacted($0, dryDisk) })

    var states = 0
    for cut in 0..<dryDisk.operations {
      let disk = SimulatedDisk()
      disk.cutPower(atOperation: cut)
      var expectation = Expectation()
      if let (store, _) = try? open(disk) {
        await runWorkload(store, seed: seed, steps: steps, &expectation)
        await store.close()
      }
      for (number, model) in CrashModel.allCases.enumerated() {
        var random = SplitMix64(seed: seed &* 1_000_003 &+ UInt64(cut * 8 + number))
        let image = disk.afterCrash(model, &random)
        let place = "seed \(seed), cut \(cut), \(model)"
        try await checkRecovery(image, expectation, place)
        states += 1
      }
    }
    print("crash states tried with seed \(seed): \(states)")
  }

  /// Recovers, checks and uses the store; then interrupts the recovery itself and checks again.
  private func checkRecovery(
    _ image: SimulatedDisk, _ expectation: Expectation, _ place: String
  ) async throws {
    let before = image.copy()
    // The first start uses hint files, as a slave does. The second one reads everything.
    let (store, report) = try open(image, smallConfiguration(verifiesAtOpen: false))
    #expect(store.status == .readWrite, "\(place)")
    #expect(report.damages.allSatisfy { $0.kind == .unprovenBatch }, "\(place): \(report.damages)")
    #expect(report.damagedHints == [] && report.hintError == nil, "\(place): \(report)")
    #expect(await mismatches(store, expectation) == [], "\(place)")
    var later = expectation
    let payload = bytes("after the crash")
    _ = try await store.append(key: bytes("later"), payload: payload)
    later.acknowledge(bytes("later"), payload)
    await store.close()
    let (again, second) = try open(image)
    #expect(second.damages == [] && second.tailCut == nil, "\(place), second start: \(second)")
    #expect(await mismatches(again, later) == [], "\(place), second start")
    await again.close()

    guard report.tailCut != nil || !report.damages.isEmpty else { return }
    // A second power failure during the recovery.
    var random = SplitMix64(seed: UInt64(before.paths.count))
    for cut in 0..<4 {
      let disk = before.copy()
      disk.cutPower(atOperation: cut)
      if let (store, _) = try? open(disk) { await store.close() }
      let (store, _) = try open(disk.afterCrash(.anySectors, &random))
      #expect(await mismatches(store, expectation) == [], "\(place), recovery cut at \(cut)")
      await store.close()
    }
  }

  @Test func everyFailingOperationIsReportedAndLosesNothing() async throws {
    let seed: UInt64 = 11
    let dryDisk = try await dryRun(seed: seed, steps: 16)
    for operation in 0..<dryDisk.operations {
      for code in [EIO, ENOSPC, EROFS] {
        let disk = SimulatedDisk()
        disk.fail(operation: operation, code: code)
        let place = "operation \(operation), errno \(code)"
        var expectation = Expectation()
        do throws(SegmentStoreError) {
          let (store, _) = try open(disk)
          let failed = await runWorkload(store, seed: seed, steps: 16, &expectation)
          await store.close()
          // A failure that only costs time later, of hint files or a compaction, does not make the
          // store read-only.
          #expect(
            store.status != .readWrite || failed > 0 || store.statistics().hintFailures > 0,
            "\(place) was not reported")
        } catch {
          guard case .disk = error else { throw error }
        }
        // The program starts again on the running machine, then the machine loses power.
        let (store, report) = try open(disk)
        #expect(report.damages.allSatisfy { $0.kind == .unprovenBatch }, "\(place): \(report)")
        #expect(await mismatches(store, expectation) == [], "\(place)")
        for key in expectation.allowed.keys {
          expectation.acknowledge(key, try await store.read(key: key))
        }
        await store.close()
        var random = SplitMix64(seed: UInt64(operation))
        let (last, _) = try open(disk.afterCrash(.dropAll, &random))
        #expect(await mismatches(last, expectation) == [], "\(place), then a power failure")
        await last.close()
      }
    }
  }

  @Test func interruptedRemovalsAreCompletedAndRestoreNothing() async throws {
    func fill(_ store: SegmentStore) async throws -> UInt64 {
      try await store.fill(0..<12, payloadBytes: 1000)
      return try await store.append(key: bytes("new"), payload: bytes("kept")).sequence
    }
    let dryDisk = SimulatedDisk()
    let (dryStore, _) = try open(dryDisk)
    let last = try await fill(dryStore)
    let firstCut = dryDisk.operations
    #expect(try await dryStore.dropSegments(throughSequence: last) > 1)
    let endCut = dryDisk.operations
    await dryStore.close()
    for cut in firstCut..<endCut {
      for (number, model) in CrashModel.allCases.enumerated() {
        let disk = SimulatedDisk()
        disk.cutPower(atOperation: cut)
        let (store, _) = try open(disk)
        _ = try await fill(store)
        _ = await failure { try await store.dropSegments(throughSequence: last) }
        await store.close()
        var random = SplitMix64(seed: UInt64(cut * 16 + number))
        let image = disk.afterCrash(model, &random)
        let (again, report) = try open(image)
        #expect(report.damages == [], "cut \(cut), \(model)")
        #expect(try await again.read(key: bytes("new")) == bytes("kept"))
        let keys = again.keys(limit: 100).count
        await again.close()
        let (third, thirdReport) = try open(image)
        #expect(third.keys(limit: 100).count == keys && thirdReport.damages == [])
        await third.close()
      }
    }
  }
}
