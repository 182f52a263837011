import Base
import Raft
import SegmentStore
import Simulator
import TestScheduling
import Testing

@testable import Consensus

let threeNodes = Membership([
  Voter(id: "a", role: .data), Voter(id: "b", role: .data), Voter(id: "w", role: .witness),
])

private func configuration() -> SegmentStoreConfiguration {
  var configuration = WriteAheadLog.configuration(isStepped: true)
  configuration.maximumSegmentSizeBytes = 4096
  configuration.makeStoreIdentifier = { [UInt8](repeating: 7, count: 16) }
  return configuration
}

private func create(_ disk: SimulatedDisk) throws -> WriteAheadLog {
  try WriteAheadLog.create(
    directory: "/log", disk: disk, cluster: "c", node: "a", membership: threeNodes,
    configuration: configuration()
  ).0
}

private func open(
  _ disk: SimulatedDisk, cluster: String = "c", node: NodeID = "a"
) throws -> (WriteAheadLog, StoredLog) {
  try WriteAheadLog.open(
    directory: "/log", disk: disk, cluster: cluster, node: node, configuration: configuration())
}

/// Returns an entry that contains its index. A few of them fill a segment.
private func entry(_ index: Index, term: Term = 1) -> Entry {
  Entry(term: term, payload: .command([UInt8](repeating: UInt8(index), count: 600)))
}

extension WriteAheadLog {
  /// Performs the queued write. Returns false if the disk failed.
  fileprivate func write() -> Bool {
    let outcome = Locked<Result<Written, SegmentStoreError>?>(nil)
    flush { result in outcome.withLock { $0 = result } }
    performWaitingWrites()
    guard case .success(let written) = outcome.withLock({ $0 }) else { return false }
    wrote(written)
    performWaitingWrites()
    return true
  }

  fileprivate func append(_ first: Index, _ entries: [Entry], term: Term = 1) -> Bool {
    write(
      Persist(number: first, hardState: HardState(term: term), first: first, entries: entries))
    return write()
  }
}

@Suite(.computes) struct WriteAheadLogTests {
  @Test func theLogOfAnotherNodeIsRefused() throws {
    let disk = SimulatedDisk()
    _ = try create(disk)
    #expect(throws: WriteAheadDamage.self) { try open(disk.copy(), node: "b") }
    #expect(throws: WriteAheadDamage.self) { try open(disk.copy(), cluster: "d") }
    #expect(try open(disk.copy()).1 == StoredLog(base: LogBase(membership: threeNodes)))
  }

  @Test func aMissingLogIsRefused() {
    let damage = #expect(throws: WriteAheadDamage.self) { try open(SimulatedDisk()) }
    #expect(damage?.description.contains("there is no node") == true)
  }

  @Test func aLogIsNotOverwritten() throws {
    let disk = SimulatedDisk()
    _ = try create(disk)
    #expect(throws: WriteAheadDamage.self) { try create(disk.copy()) }
  }

  @Test func aFlippedBitIsDamage() throws {
    let disk = SimulatedDisk()
    let writeAheadLog = try create(disk)
    for index in 1...4 as ClosedRange<Index> {
      #expect(writeAheadLog.append(index, [entry(index)]))
    }
    let path = disk.paths.first { $0.hasSuffix(".segment") }!
    let bytes = disk.content(path)!
    // The last write may be torn, but not the earlier ones.
    for place in stride(from: 0, to: bytes.count / 2, by: 7) {
      let copy = disk.copy()
      var flipped = bytes
      flipped[place] ^= 4
      copy.setContent(path, flipped)
      #expect(throws: WriteAheadDamage.self, "byte \(place)") { try open(copy) }
      #expect(copy.paths == disk.paths && copy.content(path) == flipped, "byte \(place)")
    }
  }

  @Test func aDamagedManifestIsNotWrittenAgain() throws {
    let original = SimulatedDisk()
    _ = try create(original)
    let disk = original.copy()
    let path = try #require(disk.paths.first { $0.hasSuffix(".manifest") })
    let flipped = try #require(disk.content(path)).map { $0 ^ 1 }
    disk.setContent(path, flipped)
    let damage = #expect(throws: WriteAheadDamage.self) { try open(disk) }
    #expect(damage?.description.hasSuffix("see the runbook voter-restored") == true)
    #expect(disk.content(path) == flipped)
  }

  @Test func compactionDropsSegments() throws {
    let disk = SimulatedDisk()
    let writeAheadLog = try create(disk)
    for index in 1...40 as ClosedRange<Index> {
      #expect(writeAheadLog.append(index, [entry(index)]))
    }
    let before = disk.paths.count { $0.hasSuffix(".segment") }
    let position = Position(term: 1, index: 38)
    writeAheadLog.compact(to: LogBase(position: position, membership: threeNodes))
    #expect(writeAheadLog.write())
    #expect(before > 5)
    #expect(disk.paths.count { $0.hasSuffix(".segment") } <= 3)
    let stored = try open(disk.copy()).1
    #expect(stored.base.position == position)
    #expect(stored.entries == [entry(39), entry(40)])
    #expect(stored.hardState == HardState(term: 1))
  }

  @Test func aRewriteRemovesOldEntriesAndSurvivesEveryPowerFailure() throws {
    let base = LogBase(position: Position(term: 1, index: 8), membership: threeNodes)
    func hasOldEntry(_ disk: SimulatedDisk) -> Bool {
      disk.paths.contains { disk.content($0)!.contains([UInt8](repeating: 8, count: 32)) }
    }
    for cut in 0..<1000 {
      let disk = SimulatedDisk()
      let writeAheadLog = try create(disk)
      for index in 1...9 as ClosedRange<Index> {
        #expect(writeAheadLog.append(index, [entry(index)]))
      }
      #expect(hasOldEntry(disk))
      disk.cutPower(atOperation: disk.operations + cut)
      let voted = HardState(term: 2, vote: "b")
      writeAheadLog.write(Persist(number: 10, hardState: voted, first: 10, entries: [entry(10)]))
      writeAheadLog.rewrite(base, [entry(9), entry(10)])
      let isWritten = writeAheadLog.write()
      var random = SplitMix64(seed: UInt64(cut))
      for model in CrashModel.allCases {
        let image = disk.afterCrash(model, &random)
        if writeAheadLog.purgedThrough == 8 { #expect(!hasOldEntry(image)) }
        let stored = try open(image).1
        let isNew =
          stored == StoredLog(hardState: voted, base: base, entries: [entry(9), entry(10)])
        let isOld = stored.entries == (1...9).map { entry($0) }
        #expect(isNew || isOld && !isWritten, "cut \(cut), \(model)")
      }
      if writeAheadLog.purgedThrough == 8 { return }
    }
    Issue.record("no rewrite succeeded")
  }

  /// Cuts the power at every disk operation, and compares what the write-ahead log had confirmed
  /// with what a restart finds.
  @Test func aPowerFailureLosesNothingThatWasConfirmed() throws {
    let whole = SimulatedDisk()
    _ = try run(on: whole)
    var random = SplitMix64(seed: 11)
    for operation in 0..<whole.operations {
      for model in CrashModel.allCases {
        let disk = SimulatedDisk()
        disk.cutPower(atOperation: operation)
        var confirmed = Confirmed()
        do { confirmed = try run(on: disk) } catch {}
        let found = disk.afterCrash(model, &random)
        guard confirmed.isCreated else { continue }
        let stored = try open(found).1
        let comment: Comment = "operation \(operation), \(model)"
        #expect(stored.hardState.term >= confirmed.term, comment)
        #expect(stored.base.position.index <= confirmed.base, comment)
        let last = stored.base.position.index + UInt64(stored.entries.count)
        #expect(last >= confirmed.last, comment)
        for (offset, found) in stored.entries.enumerated() {
          let index = stored.base.position.index + UInt64(offset) + 1
          // Until the replacement is confirmed, either entry may be found.
          let isNew = index >= 20 && (confirmed.last == 25 || found.term == 2)
          #expect(found == entry(index, term: isNew ? 2 : 1), comment)
        }
      }
    }
  }

  private struct Confirmed {
    var isCreated = false
    var term: Term = 0
    var last: Index = 0
    /// Requested, confirmed or not.
    var base: Index = 0
  }

  /// Runs until the first failure: 24 entries with compactions, then replaces those from 20 on by
  /// five of a later term.
  private func run(on disk: SimulatedDisk) throws -> Confirmed {
    var confirmed = Confirmed()
    let writeAheadLog = try create(disk)
    confirmed.isCreated = true
    for index in 1...24 as ClosedRange<Index> {
      guard writeAheadLog.append(index, [entry(index)]) else { return confirmed }
      confirmed.term = 1
      confirmed.last = index
      guard index % 8 == 0 else { continue }
      confirmed.base = index - 5
      writeAheadLog.compact(
        to: LogBase(position: Position(term: 1, index: confirmed.base), membership: threeNodes))
      guard writeAheadLog.write() else { return confirmed }
    }
    // Entries from 20 on are being replaced, so only the earlier ones are certain until the write
    // completes.
    confirmed.last = 19
    let new = (20...25 as ClosedRange<Index>).map { entry($0, term: 2) }
    if writeAheadLog.append(20, new, term: 2) {
      confirmed.term = 2
      confirmed.last = 25
    }
    return confirmed
  }

  @Test func aStateAheadOfTheLogResetsTheLog() throws {
    let disk = SimulatedDisk()
    var writeAheadLog: WriteAheadLog? = try create(disk)
    for index in 1...5 as ClosedRange<Index> {
      #expect(writeAheadLog!.append(index, [entry(index)]))
    }
    writeAheadLog = nil
    let (opened, stored) = try open(disk)
    func state(_ term: Term, _ index: Index) -> LogBase {
      LogBase(position: Position(term: term, index: index), membership: threeNodes)
    }
    // The log contains the state's last entry, or there is no state: nothing changes.
    for state in [state(0, 0), state(1, 3), state(1, 5), nil] {
      #expect(try opened.reconcile(stored, with: state) == stored)
    }
    // The state's last entry is beyond the log, or has another term: a snapshot was installed, but
    // the log was not reset.
    for state in [state(1, 9), state(2, 4)] {
      let disk = disk.copy()
      let (opened, stored) = try open(disk)
      let result = try opened.reconcile(stored, with: state)
      #expect(result.base == state)
      #expect(result.entries.isEmpty)
      #expect(result.hardState.term == max(1, state.position.term))
      #expect(try open(disk.copy()).1 == result)
    }
  }

  @Test func aStateBehindTheLogIsRefused() throws {
    let disk = SimulatedDisk()
    let writeAheadLog = try create(disk)
    for index in 1...5 as ClosedRange<Index> {
      #expect(writeAheadLog.append(index, [entry(index)]))
    }
    let position = Position(term: 1, index: 4)
    writeAheadLog.compact(to: LogBase(position: position, membership: threeNodes))
    #expect(writeAheadLog.write())
    let (opened, stored) = try open(disk.copy())
    let damage = #expect(throws: WriteAheadDamage.self) {
      try opened.reconcile(
        stored,
        with: LogBase(position: Position(term: 1, index: 3), membership: threeNodes))
    }
    #expect(damage?.description.contains("the entries between them are lost") == true)
  }
}
