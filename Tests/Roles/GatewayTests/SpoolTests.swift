import Base
import Simulator
import TestScheduling
import Testing

@testable import Gateway

@Suite(.calls) struct SpoolTests {
  private let content = [UInt8](repeating: 7, count: 600)

  private func open(_ disk: SimulatedDisk) throws -> Spool {
    try Spool("/spool", quotaBytes: 1 << 20, reserveBytes: 0, disk: disk)
  }

  private func files(on disk: SimulatedDisk) -> [String] {
    disk.paths.filter { !$0.hasPrefix("/spool/keys/") }
  }

  private func add(_ uid: String, to spool: Spool) throws -> SpoolEntry {
    let draft = try Spool.Draft(in: spool)
    try draft.append(content)
    try draft.finish(with: content)
    return try draft.commit(.object, title: "../A_B", instanceUID: uid)
  }

  @Test(arguments: CrashModel.allCases)
  func noPowerFailureLosesAnAcknowledgedObject(model: CrashModel) throws {
    var random = SplitMix64(seed: 1)
    for point in 0... {
      let disk = SimulatedDisk()
      let spool = try open(disk)
      _ = try spool.recover()
      disk.cutPower(atOperation: disk.operations + point)
      var kept = [SpoolEntry]()
      var removed = [UInt64]()
      var refused = [UInt64]()
      let run = Result {
        for uid in ["1", "../2", "3"] { kept.append(try add(uid, to: spool)) }
        for entry in kept.prefix(2) {
          try spool.refuse(entry, because: "why")
          refused.append(entry.number)
        }
        let first = kept.removeFirst()
        try spool.remove([first])
        removed.append(first.number)
      }
      let after = disk.afterCrash(model, &random)
      let reopened = try open(after)
      let found = try reopened.recover()
      #expect(Set(kept.map(\.number)).isSubset(of: found.map(\.number)), "\(point)")
      for entry in found {
        #expect(!removed.contains(entry.number) && entry.title == "../A_B")
        #expect(entry.refusal == "why" || !refused.contains(entry.number))
        #expect(try reopened.open(entry).read(at: 0, count: 2000) == content + content)
      }
      try reopened.remove(found)
      #expect(files(on: after).isEmpty && reopened.usedBytes == 0, "\(point)")
      if case .success = run { break }
    }
  }

  @Test(arguments: 0..<6) func aFailedWriteLeavesNothing(operation: Int) async throws {
    let disk = SimulatedDisk()
    let spool = try open(disk)
    _ = try spool.recover()
    disk.fail(operation: disk.operations + operation, code: 5)
    #expect(throws: DiskError.self) { try add("1", to: spool) }
    await spool.removals.run {}
    #expect(files(on: disk).isEmpty && spool.usedBytes == 0)
  }

  @Test func aSeriesWaitsUntilItEndsOrTakesAnEighthOfTheSpool() {
    var backlog = Backlog(spoolBytes: 512 << 20)
    let now = Instant.now
    var number: UInt64 = 0
    func add(_ instance: String, of series: String?, megabytes: UInt64 = 1) {
      number += 1
      let entry = SpoolEntry(
        number: number, kind: .object, title: "", instance: instance, sizeBytes: megabytes << 20,
        series: series)
      backlog.add(entry)
      backlog.expectMore(like: entry, at: now)
    }
    for (instance, series) in [("a", "1"), ("b", "2"), ("c", "1"), ("a", "1"), ("d", nil)] {
      add(instance, of: series)
    }
    #expect(backlog.next().map(\.number) == [5] && backlog.next().isEmpty)
    for slice in 0..<33 { add("e\(slice)", of: "3", megabytes: 2) }
    #expect(backlog.next().count == 32 && backlog.next().isEmpty)
    let isHolding = backlog.endSeries(quietSince: now)
    let first = backlog.next()
    // The second copy of "a" must not overtake the first one.
    #expect(!isHolding && first.map(\.number) == [1, 3])
    #expect(backlog.next().map(\.number) == [2])
    for entry in first { backlog.finish(entry) }
    #expect(backlog.next().map(\.number) == [4])
  }

  @Test func fourRunAtATimeAndCopiesAndNotesKeepTheirOrder() {
    var backlog = Backlog(spoolBytes: 512 << 20)
    let entries = ["a", "a", "note", "b", "c", "d", "e"].enumerated().map {
      SpoolEntry(number: UInt64($0), kind: $1 == "note" ? .note : .object, title: "", instance: $1)
    }
    for entry in entries { backlog.add(entry) }
    func started(after finished: Int...) -> [UInt64] {
      for index in finished { backlog.finish(entries[index]) }
      return (0..<7).compactMap { _ in backlog.next().first?.number }
    }
    #expect(started() == [0, 3, 4, 5])
    #expect(started(after: 3, 4) == [6])
    #expect(started(after: 0) == [1])
    #expect(started(after: 1) == [2])
  }
}
