import Base
import Simulator
import TestScheduling
import TestSupport
import Testing

@testable import Gateway

@Suite(.calls) struct SpoolBatchTests {
  private let disk = SimulatedDisk()

  /// Opens a spool whose batches are full with 64 KiB.
  private func open(_ disk: SimulatedDisk) throws -> (spool: Spool, entries: [SpoolEntry]) {
    let spool = try Spool("/spool", quotaBytes: 1 << 20, reserveBytes: 0, disk: disk)
    return (spool, try spool.recover())
  }

  private func content(_ number: Int, size: Int = 5000) -> [UInt8] {
    [UInt8](repeating: UInt8(number), count: size)
  }

  @discardableResult
  private func add(_ number: Int, size: Int = 5000, to spool: Spool) throws -> SpoolEntry {
    let draft = try Spool.Draft(in: spool)
    try draft.finish(with: content(number, size: size))
    return try draft.commit(.object, title: "\(number)", instanceUID: "\(number)")
  }

  private func read(_ entry: SpoolEntry, in spool: Spool) throws -> [UInt8] {
    try spool.open(entry).read(at: 0, count: 1 << 20)
  }

  private func batches(on disk: SimulatedDisk) -> [String] {
    disk.paths.filter { $0.hasSuffix(SpoolBatches.ending) }
  }

  @Test func anObjectCostsTwoWritesAndOneFlush() throws {
    let spool = try open(disk).spool
    try add(0, to: spool)
    let operations = disk.operations
    let flushes = disk.synchronizations
    let entries = try (1...5).map { try add($0, to: spool) }
    #expect(disk.operations - operations == 15 && disk.synchronizations - flushes == 5)
    try spool.remove(entries)
    #expect(disk.synchronizations - flushes == 6 && batches(on: disk).count == 1)
  }

  @Test(arguments: [0, SpoolCipher.chunkBytes - 1, SpoolCipher.chunkBytes, 200_000])
  func anObjectOfAnySizeIsReadAsItWasWritten(size: Int) throws {
    try add(7, size: size, to: open(disk).spool)
    let (spool, entries) = try open(disk.copy())
    #expect(try entries.map { try read($0, in: spool) } == [content(7, size: size)])
  }

  @Test(arguments: [false, true])
  func objectsThatArriveDuringAFlushShareTheNextOne(fails: Bool) async throws {
    let spool = try open(disk).spool
    try add(0, to: spool)
    let flushes = disk.synchronizations
    let mayFlush = Monitor(false)
    disk.onSynchronize { _ in mayFlush.wait { $0 ? () : nil } }
    func send(_ number: Int) -> Task<Bool, Never> {
      Task { await blocking { (try? add(number, to: spool)) != nil } }
    }
    var senders = [send(1)]
    await eventually { disk.synchronizations > flushes }
    senders += (2...5).map(send)
    await eventually { spool.batches.unflushedWrites == 5 }
    if fails { disk.fail(operation: disk.operations, code: 5) }
    mayFlush.withLockSignalling { $0 = true }
    // A failed flush may have lost each of the writes, although the next one succeeds.
    for sender in senders { #expect(await sender.value == !fails) }
    if !fails { #expect(disk.synchronizations - flushes == 2) }
    var random = SplitMix64(seed: 1)
    #expect(try open(disk.afterCrash(.dropAll, &random)).entries.count == (fails ? 1 : 6))
  }

  @Test(arguments: CrashModel.allCases)
  func noPowerFailureLosesAnObjectOrReturnsARemovedOne(model: CrashModel) throws {
    var random = SplitMix64(seed: 1)
    for point in 0... {
      let disk = SimulatedDisk()
      let spool = try open(disk).spool
      disk.cutPower(atOperation: disk.operations + point)
      var kept: [SpoolEntry] = []
      var removed: [String] = []
      var refused: [String] = []
      func removeFirst() throws {
        let first = kept.removeFirst()
        try spool.remove([first])
        removed.append(first.title)
      }
      let run = Result {
        for number in 1...3 { kept.append(try add(number, to: spool)) }
        try removeFirst()
        try spool.refuse(kept[0], because: "why")
        refused.append(kept[0].title)
        try spool.batches.wipe()
        kept.append(try add(4, to: spool))
        for _ in 0..<3 { try removeFirst() }
        kept.append(try add(5, to: spool))
      }
      let after = disk.afterCrash(model, &random)
      let (reopened, found) = try open(after)
      #expect(Set(kept.map(\.name)).isSubset(of: found.map(\.name)), "\(point)")
      #expect(Set(found.map(\.name)).count == found.count, "\(point)")
      #expect(kept.isEmpty || after.stopsFormerVersion, "\(point)")
      for entry in found {
        #expect(!removed.contains(entry.title), "\(point)")
        #expect(entry.refusal == "why" || !refused.contains(entry.title), "\(point)")
        #expect(try read(entry, in: reopened) == content(#require(Int(entry.title))), "\(point)")
      }
      try reopened.remove(found)
      #expect(after.paths.allSatisfy { $0.hasPrefix("/spool/keys/") }, "\(point)")
      #expect(reopened.usedBytes == 0, "\(point)")
      if case .success = run, !disk.isWithoutPower { break }
    }
  }

  @Test(arguments: 0..<5) func aFailedAppendLeavesNothing(operation: Int) throws {
    let spool = try open(disk).spool
    disk.fail(operation: disk.operations + operation, code: 5)
    #expect(throws: DiskError.self) { try add(1, to: spool) }
    #expect(disk.paths.allSatisfy { $0.hasPrefix("/spool/keys/") } && spool.usedBytes == 0)
  }

  @Test func aFullDiskLosesNothingAndStillLetsObjectsLeave() throws {
    let spool = try open(disk).spool
    let entries = try (1...3).map { try add($0, to: spool) }
    // The disk fills after the check of the free space, so the write is cut off.
    let draft = try Spool.Draft(in: spool)
    try draft.finish(with: content(4))
    disk.limitCapacity(disk.usedBytes + 1000)
    #expect(throws: DiskError.self) { try draft.commit(.object, title: "4", instanceUID: "4") }
    try spool.remove([entries[0]])
    try spool.batches.wipe()
    let (reopened, found) = try open(disk.copy())
    #expect(try found.map { try read($0, in: reopened) } == [content(2), content(3)])
    disk.limitCapacity(.max)
    #expect(try read(add(5, to: spool), in: spool) == content(5))
  }

  @Test(arguments: [0, 15, 16, 20, 300, 3000], [2, 3])
  func aDamagedRecordIsReportedAndHidesNoOther(offset: Int, victim: Int) throws {
    let first = try open(disk).spool
    for number in 1...3 { try add(number, to: first) }
    let damaged = disk.copy()
    let path = batches(on: disk)[0]
    var bytes = try #require(disk.content(path))
    bytes[8192 * (victim - 1) + offset] ^= 0xFF
    damaged.setContent(path, bytes)
    let (spool, found) = try open(damaged)
    #expect(found.count == 3)
    let read = found.compactMap { try? self.read($0, in: spool) }
    let others = [1, 5 - victim]
    #expect(others.allSatisfy { read.contains(content($0)) })
    // Without its name, an object could replace its own correction.
    #expect(found.count { $0.refusal != nil } == ([0, 15, 20].contains(offset) ? 1 : 0))
    #expect(read.allSatisfy { (1...3).map { content($0) }.contains($0) })
    let titles = others.map { "\($0)" }
    try spool.remove(found.filter { !titles.contains($0.title) })
    #expect(try open(damaged.copy()).entries.map(\.title) == titles)
  }

  @Test func aRefusalThatIsRepeatedAfterAnyFailureKeepsTheObject() throws {
    for point in 0..<20 {
      let disk = SimulatedDisk()
      let spool = try open(disk).spool
      let entries = try (1...2).map { try add($0, to: spool) }
      disk.fail(operation: disk.operations + point, code: 5)
      for _ in 0..<3 { try? spool.refuse(entries[0], because: "why") }
      #expect(try read(entries[0], in: spool) == content(1), "\(point)")
    }
  }

  @Test func theRecordsOfAnotherBatchDoNotCount() throws {
    try add(1, to: open(disk).spool)
    let other = disk.copy()
    try other.rename(batches(on: disk)[0], to: "/spool/1.batch")
    #expect(try open(other).entries.isEmpty)
  }

  @Test func removedObjectsCountUntilARefusedOneLeavesTheirBatch() throws {
    let spool = try open(disk).spool
    let entries = try (1...3).map { try add($0, to: spool) }
    try spool.remove(Array(entries.dropLast()))
    #expect(spool.usedBytes == 5000 + Spool.overheadBytes + 2 * 8192)
    try spool.refuse(entries[2], because: "why")
    #expect(spool.usedBytes == 5000 + Spool.overheadBytes && batches(on: disk).isEmpty)
    #expect(try read(entries[2], in: spool) == content(3))
  }

  @Test(arguments: [false, true])
  func anErasureLeavesNoByteOfAStoredObject(restarts: Bool) async throws {
    try await Hospital.run { hospital in
      let spool = hospital.gateway.services.context.spool
      let entries = try await blocking { try (1...2).map { try add($0, to: spool) } }
      let path = batches(on: hospital.disk)[0]
      hospital.change { $0.siteError = .init(.unavailable, "no master") }
      try spool.remove([entries[0]])
      if restarts { try await hospital.restart() }
      _ = try await hospital.gateway.purge(through: 0)
      var random = SplitMix64(seed: 1)
      let bytes = try #require(hospital.disk.afterCrash(.dropAll, &random).content(path))
      #expect(bytes[16..<8192].allSatisfy { $0 == 0 } && bytes[8192 + 16] != 0)
    }
  }
}
