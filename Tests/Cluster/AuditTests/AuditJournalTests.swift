import Base
import Dispatch
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import Audit

@Suite(.calls) struct AuditJournalTests {
  private let directory: TemporaryDirectory
  private let folder: AuditFolder
  private let clock = ManualClock()

  init() throws {
    directory = try TemporaryDirectory()
    folder = AuditFolder(directory.path)
  }

  /// Opens the journal, appends entries and closes it. A segment takes three entries.
  private func write(
    _ count: Int, action: String = "a", clock other: ManualClock? = nil,
    then body: (AuditJournal) async throws -> Void = { _ in }
  ) async throws {
    let journal = AuditJournal(folder, node: "n", clock: other ?? clock, segmentBytes: 250)
    for _ in 0..<count { #expect(await journal.append(AuditEntry(action: action), .flushed)) }
    try await body(journal)
    journal.close()
    try await eventually { try folder.disk.lock(directory.path("lock")) != nil }
  }

  private func findings(_ files: [[UInt8]]) -> [ChainVerifier.Finding] {
    var verifier = ChainVerifier()
    for (number, bytes) in zip(UInt64(1)..., files) {
      verifier.add(AuditSegment(number: number, bytes: bytes))
    }
    return verifier.findings
  }

  private func files() throws -> [[UInt8]] {
    try folder.numbers().map { try folder.read($0).bytes }
  }

  @Test func everyFlippedByteIsLocated() async throws {
    try await write(4)
    try await write(5)
    let files = try files()
    #expect(files.count == 3 && findings(files) == [])
    for (index, number) in try folder.numbers().enumerated() {
      for record in try folder.read(number).records() {
        let expected = ChainVerifier.Finding(
          file: AuditSegment.name(number), entry: record.tip.sequence,
          offset: record.range.lowerBound, problem: .changed)
        for offset in record.range {
          var changed = files
          changed[index][offset] ^= 1 << (offset % 8)
          #expect(findings(changed) == [expected], "byte \(offset)")
        }
      }
    }
  }

  @Test func removedReorderedAndReplacedEntriesAreLocated() async throws {
    try await write(9)
    let all = try files()
    #expect(findings([all[0], all[2]]).map(\.entry) == [4])
    #expect(findings([all[0], all[2], all[1]]).first?.problem == .misplaced)
    #expect(findings([all[1], all[2]]).map(\.problem) == [.startMissing])
    let records = try folder.read(1).records()
    var changed = all[0]
    var tip = records[0].tip
    changed.removeSubrange(records[1].range)
    #expect(findings([changed]).map(\.entry) == [2])
    changed.insert(
      contentsOf: AuditSegment.encode(AuditEntry(), after: &tip), at: records[1].range.lowerBound)
    #expect(findings([changed]).map(\.problem) == [.unlinked])
  }

  @Test func theRememberedTipRevealsATruncatedOrRecomputedChain() async throws {
    try await write(5)
    let tip = try folder.verified().tip
    try await write(1)
    #expect(try folder.verified(remembered: tip).findings == [])
    try folder.disk.remove(folder.path(of: 2))
    #expect(try folder.verified(remembered: tip).findings.map(\.problem) == [.truncated])
    try await write(4, action: "b")
    #expect(try folder.verified(remembered: tip).findings.map(\.problem) == [.rewritten])
  }

  @Test(arguments: [(1, 0), (90, 0), (40, 4096)])
  func aTornTailIsKeptAndRecorded(missing: Int, zeros: Int) async throws {
    try await write(2)
    let torn = Array(try files()[0].dropLast(missing)) + [UInt8](repeating: 0, count: zeros)
    try Runtime.disk.write(torn, to: folder.path(of: 1))
    #expect(try folder.verified().findings.map(\.problem) == [.incomplete])
    try await write(1)
    #expect(try folder.entries().map(\.action) == ["a", "journal torn", "a"])
    #expect(try files()[0] == torn && folder.verified().findings == [])
  }

  @Test func damageIsKeptAndRaisesAnAlarm() async throws {
    try await write(2)
    var damaged = try files()[0]
    damaged[60] ^= 1
    try Runtime.disk.write(damaged, to: folder.path(of: 1))
    try await write(1)
    #expect(try folder.entries().filter(\.alarm).map(\.action) == ["journal damaged"])
    #expect(try files()[0] == damaged && folder.verified().findings.map(\.entry) == [1])
  }

  @Test(arguments: [(UInt64.max, 7), (2, 4)] as [(UInt64, UInt64)])
  func oldSegmentsExpireOnceExported(kept: UInt64, first: UInt64) async throws {
    try await write(7)
    clock.advance(seconds: 10)
    try await write(4) {
      try await $0.expire(
        before: clock.wallTime(), keeping: kept)
    }
    #expect(try folder.entries().first?.sequence == first && folder.verified().findings == [])
  }

  @Test(arguments: [(0, 1), (6, 7)] as [(Int, UInt64)])
  func entriesFromTheFutureExpireWithTheirSuccessors(successors: Int, first: UInt64) async throws {
    let now = clock.wallMilliseconds()
    try await write(4, clock: ManualClock(wallMilliseconds: 2 * now))
    let later = Timestamp(milliseconds: now + 1)
    try await write(successors) {
      try await $0.expire(before: later, at: later, keeping: 3)
    }
    #expect(try folder.entries().first?.sequence == first)
  }
}
