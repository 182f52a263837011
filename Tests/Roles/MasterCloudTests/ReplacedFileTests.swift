import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// The count of replaced files, and the alarms and the expiry that depend on it.
@Suite(.calls) struct ReplacedFileTests {
  private let sample: SampleState

  init() async throws { sample = try await SampleState() }

  private func replaced() async throws -> UInt64 {
    try await sample.state.read { try $0.replacedFiles.count() }
  }

  private func removal(of object: SampleObject) -> SealedRow {
    object.commit.rows[0].next { $0.removed = object.record.files.map(\.number) }
  }

  /// Stores an object, and then another one with a commit that removes all files of the first.
  @discardableResult
  private func replace(_ files: Int, by others: Int, seed: UInt64 = 1) async throws
    -> (old: SampleObject, new: SampleObject)
  {
    let old = SampleObject(seed, files: files)
    var new = SampleObject(seed + 1000, files: others)
    new.commit.rows.append(removal(of: old))
    try await sample.store(old, new)
    return (old, new)
  }

  @Test func aCorrectionRaisesNoAlarmUnlessItLeavesFewerFiles() async throws {
    let trail = CapturedAudit()
    let alarms = RemovalAlarms(undoDays: 14, audit: trail)
    try await replace(30, by: 30)
    try await alarms.check(sample.state)
    #expect(trail.alarms == [])
    try await replace(30, by: 29, seed: 2)
    try await alarms.check(sample.state)
    #expect(trail.alarms.map(\.action) == ["mass removal"])
    #expect(trail.alarms.first?.detail.hasPrefix("30 of 119 ") == true)
  }

  @Test func aThousandReplacedFilesOfASmallArchiveRaiseAnAlarmAboutLoss() async throws {
    let trail = CapturedAudit()
    let alarms = RemovalAlarms(undoDays: 14, audit: trail)
    for seed in 1...2 as ClosedRange<UInt64> {
      #expect(trail.alarms == [])
      try await replace(500, by: 500, seed: seed)
      try await alarms.check(sample.state)
    }
    #expect(trail.alarms.map(\.action) == ["mass replacement"])
    #expect(trail.alarms.map(\.isLoss) == [true])
  }

  @Test func theBoundOfReplacedFilesGrowsWithTheArchive() {
    let totals: [UInt64] = [100, 9000, 60_000, 1_000_000]
    #expect(totals.map(RemovalAlarms.replacementBound) == [1000, 3000, 10_000, 100_000])
  }

  @Test func theCountFollowsAnUndoAndTheExpiry() async throws {
    let (old, new) = try await replace(3, by: 4)
    #expect(try await replaced() == 3)
    let undo = new.commit.rows[0].next { $0.removed = [0, 1, 2] }
    try await sample.commit(removal(of: old).next { $0.removed = [] }, undo)
    #expect(try await replaced() == 3)
    try await sample.commit(undo.next { $0.removed = [0, 1, 3] })
    try await sample.commit(undo.next().next { $0.removed = [0, 1] })
    #expect(try await replaced() == 2)
    try await sample.expire(new)
    #expect(try await replaced() == 0)
    #expect(try await sample.state.counts().removedFiles == 0)
  }

  @Test func aFileThatWasOnlyRemovedReplacesNoOther() async throws {
    let object = SampleObject(1, files: 2)
    try await sample.store(object)
    try await sample.commit(object.removal)
    try await sample.commit(object.removal.next { $0.removed = [1] })
    #expect(try await replaced() == 0)
  }

  @Test func aRewrittenObjectKeepsItsReplacedFiles() async throws {
    let (old, _) = try await replace(2, by: 2)
    let expired = EraseFiles(fileIDs: [old.record.files[1].fileID], removedUntilMilliseconds: .max)
    try await sample.apply(.eraseFiles(expired)).check()
    #expect(try await replaced() == 1)
    var new = SampleObject(2)
    new.record.files = [old.record.files[0]]
    new.commit.rows = [old.commit.rows[0], old.removal]
    for at in 0...1 { new.commit.rows[at].id = new.id }
    let commands = new.upload()
    try await sample.apply(commands[0]).check()
    if case .commitUpload(var upload) = commands[1] {
      upload.replaces = [RowVersion(kind: .object, id: old.id, version: 2)]
      try await sample.apply(.commitUpload(upload)).check()
    }
    #expect(try await sample.state.object(old.objectID) == nil)
    #expect(try await replaced() == 1)
  }

  @Test func onlyReplacedFilesWaitForRoomAtTheSlaves() async throws {
    let first = try await replace(1, by: 1).old
    try await replace(1, by: 1, seed: 2)
    let removed = SampleObject(3)
    try await sample.store(removed)
    try await sample.commit(removed.removal)
    let due = try await sample.state.read {
      try $0.fileTable.removedFiles(
        until: RunningTime(milliseconds: 1), after: nil, limit: 9, replacedObjects: 1)
    }
    #expect(due.ids.map(\.bytes) == [first.fileID, removed.fileID])
    #expect(due.replacedObjects == 1)
  }
}
