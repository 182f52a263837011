import Base
import Messages
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Masters keep the files of data sets by the readable facts of their rows.
@Suite(.calls) struct DatasetTableTests {
  private let sample: SampleState
  private let object = SampleObject(1, files: 2)
  private let set = [UInt8](repeating: 9, count: DatasetRows.idBytes)
  /// Keeps only the first file of `object`.
  private let row: SealedRow

  init() async throws {
    sample = try await SampleState()
    try await sample.apply(.raiseLevel(RaiseLevel(level: ClusterLevel.ofTypedRows)))
    try await sample.store(object)
    var facts = RowFacts(parent: object.series, type: DatasetRows.caseType, hasNoHistory: true)
    facts.keptFiles = object.fileID
    row = SealedRow(.typed, DatasetRows.name(ofCase: 1, in: set).id, facts)
  }

  private var removalOfAll: SealedRow { object.commit.rows[0].next { $0.removed = [0, 1] } }

  private func expiring() async throws -> [[UInt8]] {
    try await sample.state.read {
      try $0.fileTable.removedFiles(until: RunningTime(milliseconds: 1 << 50), after: nil, limit: 9)
    }.ids.map(\.bytes)
  }

  private func givesRemovedCopy() async throws -> Bool {
    let id = try #require(FileID(object.fileID))
    return try await sample.state.read {
      try $0.datasetTable(of: "main").removedCopy(of: id, in: nil) != nil
    }
  }

  @Test func aRemovedFileExpiresOnlyWhenItsSetIsDeleted() async throws {
    try await sample.commit(row)
    try await sample.commit(removalOfAll)
    #expect(try await expiring() == [object.record.files[1].fileID])
    try await sample.expire(object)
    try await sample.forget(until: 1 << 50)
    #expect(try await sample.records().map { $0.files.map(\.isGone) } == [[false, true]])
    #expect(try await givesRemovedCopy())
    try await sample.commit(row.next { $0.deleted = true })
    #expect(try await !givesRemovedCopy())
    #expect(try await expiring() == [object.fileID])
  }

  @Test func noSetTakesARemovedFile() async throws {
    try await sample.commit(object.removal)
    #expect(try await sample.refusal(of: row) == .rowChanged)
  }

  @Test func noSetGivesOutTheFormerCopyOfAnotherPersonsInstance() async throws {
    try await sample.commit(row)
    var corrected = SampleObject(2)
    corrected.record.files[0].instanceToken = object.instance
    corrected.commit.rows.append(object.removal)
    try await sample.store(corrected)
    #expect(try await !givesRemovedCopy())
    try await sample.commit(corrected.removal)
    #expect(try await !givesRemovedCopy())
  }

  @Test func theObjectionOfTheCorrectedPatientCoversTheFormerCopy() async throws {
    try await sample.commit(row)
    // The person stays, and gets another Patient ID.
    var corrected = SampleObject(2)
    let study = RowFacts(parent: object.patient, consents: [corrected.consent])
    corrected.commit.rows[2] = SealedRow(.study, corrected.study, study)
    corrected.record.files[0].instanceToken = object.instance
    corrected.commit.rows.append(object.removal)
    try await sample.store(corrected)
    #expect(try await givesRemovedCopy())
    try await sample.commit(corrected.objection)
    #expect(try await !givesRemovedCopy())
  }

  @Test func aDoubtAboutTheCorrectedStudyCoversTheFormerCopy() async throws {
    try await sample.commit(row)
    var corrected = SampleObject(2)
    let study = RowFacts(parent: object.patient, consents: [corrected.consent])
    corrected.commit.rows[2] = SealedRow(.study, corrected.study, study)
    corrected.record.files[0].instanceToken = object.instance
    corrected.commit.rows.append(object.removal)
    try await sample.store(corrected)
    let token = [UInt8](repeating: 5, count: ObjectLimits.tokenBytes)
    var facts = RowFacts(parent: corrected.study, type: DatasetRows.doubtsType, effect: .attached)
    facts.tokens = [token]
    let doubts = SealedRow(.typed, token, facts)
    try await sample.commit(doubts)
    #expect(try await !givesRemovedCopy())
    try await sample.commit(doubts.next { $0.tokens = [] })
    #expect(try await givesRemovedCopy())
  }

  @Test(arguments: [0, 1]) func theErasureOfOneOfItsFilesDropsACase(file: Int) async throws {
    try await sample.commit(row)
    let id = object.record.files[file].fileID
    let order = ErasureOrder(number: 1, site: "main", subjectIDs: [id])
    try await sample.apply(.eraseFiles(EraseFiles(order: order))).check()
    let outcome = try await sample.state.read { try $0.erasureTable.outcome(of: order) }
    #expect(outcome.erasedFiles == 1)
    #expect(try await sample.rows().contains { $0.name == row.name } == (file == 1))
    #expect(outcome.learners.map { $0.hasSuffix(set.hex) } == (file == 0 ? [true] : []))
  }

  @Test func aRowOfASetCanHaveNoOtherEffect() throws {
    try RowRules.check(RowCommit([row]))
    let changes: [(inout SealedRow) -> Void] = [
      { $0.facts?.effect = .hold }, { $0.facts?.effect = .attached }, { $0.facts?.type = 2 },
      { $0.facts?.tokens = [$0.id] }, { $0.facts?.isRequired = true },
      { $0.facts?.hasNoHistory = false }, { $0.id[0] = 0 },
    ]
    for change in changes {
      var forged = row
      change(&forged)
      #expect(throws: (any Error).self) { try RowRules.check(RowCommit([forged])) }
    }
  }
}
