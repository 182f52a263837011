import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import MasterState

/// What orders cover, and which objects may replace others.
@Suite(.calls) struct ErasureScopeTests {
  private let sample: SampleState
  private let object = SampleObject(1, files: 3)

  init() async throws { sample = try await SampleState() }

  @discardableResult
  private func erase(_ id: [UInt8]) async throws -> ErasureOutcome {
    let order = ErasureOrder(number: 1, site: "main", subjectIDs: [id])
    while try await !sample.state.read({ try $0.erasureTable.isComplete(order) }) {
      try await sample.apply(.eraseFiles(EraseFiles(order: order))).check()
    }
    return try await sample.state.read { try $0.erasureTable.outcome(of: order) }
  }

  @Test func oneOrderErasesAPatientWithMoreFilesThanOneEntryTakes() async throws {
    for seed in UInt64(2)...4 {
      var large = SampleObject(seed, files: 500)
      large.commit.rows[2].facts?.parent = object.patient
      try await sample.store(large)
    }
    try await sample.commit(SealedRow(.labels, object.patient))
    #expect(try await erase(object.patient).erasedFiles == 1500)
    #expect(try await sample.rows() == [])
  }

  @Test func anErasureReachesAReplacedCopyInAnotherStudy() async throws {
    var corrected = SampleObject(2)
    corrected.record.files[0].instanceToken = object.instance
    corrected.commit.rows.append(object.removal)
    try await sample.store(object, corrected)
    #expect(try await erase(corrected.fileID).erasedFiles == 2)
    #expect(try await sample.records().map { $0.files.map(\.erased) } == [[true, false, false]])
  }

  @Test func aStudyThatHasAnotherPatientNowLosesOnlyWhatNamesTheFormerOne() async throws {
    try await sample.store(object)
    let study = object.commit.rows[2].next { $0.parent = SampleObject(2).patient }
    try await sample.commit(SealedRow(.labels, object.patient), study, object.removal)
    #expect(
      try await erase(object.patient)
        == ErasureOutcome(number: 1, erasedFiles: 1, movedStudies: [object.study]))
    #expect(try await sample.versions(of: study) == [2])
    #expect(try await sample.rows().map(\.kind) == [.study, .series, .object])
  }

  @Test func onlyTheListsThatThePurgeHasChangedLoseTheirHistory() async throws {
    let lists = [object.id, object.series].map { SealedRow(.list, $0) }
    try await sample.commit(lists[0], lists[1], at: 1)
    try await sample.commit(lists[0].next(), at: 2)
    let order = ErasureOrder(number: 1, site: "main", orderedAtMilliseconds: 500_000)
    try await sample.apply(.eraseFiles(EraseFiles(order: order)))
    try await sample.commit(lists[1].next(), at: 501_000)
    try await sample.apply(.eraseFiles(EraseFiles(order: order, forgetsLists: true)))
    #expect(try await sample.versions(of: lists[0]) == [1, 2])
    #expect(try await sample.versions(of: lists[1]) == [2])
  }

  @Test func manySmallErasuresRaiseAnAlarmAboutLoss() async throws {
    let trail = CapturedAudit()
    let state = try ClusterState(path: ":memory:", audit: trail)
    let large = SampleObject(1, files: 20)
    let commands = large.upload() + large.record.files.map { .erase($0.fileID) }
    _ = try await state.apply(commands.map { LogCommand(command: $0) }, first: 1)
    try await state.commit()
    #expect(trail.alarms.map(\.isLoss) == (1...20).map { $0 == 20 })
  }

  @Test func aReplacementMustKeepAllElseAsItIs() async throws {
    try await sample.store(object)
    try await sample.commit(object.removal, at: 77)
    try await erase(object.record.files[2].fileID)
    func isTaken(files: Int = 2, _ change: (inout CommitUpload) -> Void = { _ in }) async throws
      -> Bool
    {
      var new = SampleObject(2, files: files)
      new.record.files = Array(object.record.files.prefix(files))
      new.commit.rows = [object.commit.rows[0], object.removal]
      for at in 0...1 { new.commit.rows[at].id = new.id }
      let commands = new.upload(epoch: try await sample.state.lastEpoch(of: new.objectID) + 1)
      guard case .commitUpload(var upload) = commands[1] else { return false }
      upload.replaces = [RowVersion(kind: .object, id: object.id, version: 2)]
      change(&upload)
      try await sample.apply(commands[0])
      return try await sample.apply(.commitUpload(upload), at: 99).status == 0
    }
    for files in [1, 3] { #expect(try await !isTaken(files: files)) }
    let changes: [(inout CommitUpload) -> Void] = [
      { $0.record?.site = "north" }, { $0.record?.files[1].fileID[9] ^= 1 },
      { $0.record?.files[1].instanceToken = [] }, { $0.record?.tokens = [object.id] },
      { $0.replaces[0].version = 1 }, { $0.replaces += $0.replaces }, { $0.commit?.rows = [] },
      { $0.commit?.rows[1].facts?.removed = [0, 1] }, { $0.commit?.rows[1].facts?.parent[9] ^= 1 },
      { $0.commit?.rows[1].move(to: "research") }, { $0.commit?.rows.append(object.objection) },
      { $0.commit?.rows[1].version = .max },
    ]
    for (number, change) in changes.enumerated() {
      #expect(try await !isTaken(files: 2, change), "\(number)")
    }
    #expect(try await isTaken())
    #expect(try await sample.records().map { $0.files.map(\.removedAtMilliseconds) } == [[77, 0]])
    #expect(try await sample.state.sites().map(\.files) == [2])
  }
}
