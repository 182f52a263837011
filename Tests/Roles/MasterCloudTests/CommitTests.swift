import Base
import Keys
import Messages
import RPC
import TestSupport
import Testing

@testable import MasterState

/// The rules of a commit, and the end of rows.
@Suite(.calls) struct CommitTests {
  private let sample: SampleState
  private let object = SampleObject(1, files: 3)
  private let other = SampleObject(2)
  private var labels: SealedRow { SealedRow(.labels, object.series) }

  init() async throws {
    sample = try await SampleState()
    try await sample.store(object)
  }

  @Test func oneOutdatedRowOrConditionRefusesTheWholeCommit() async throws {
    let before = try await sample.records()
    var conditional = RowCommit([object.removal, labels])
    conditional.conditions = [RowVersion(kind: .series, id: object.series, version: 0)]
    #expect(try await sample.outcome(of: conditional).reason == .rowChanged)
    #expect(try await sample.refusal(of: object.removal, labels.next()) == .rowChanged)
    var upload = other
    upload.commit.rows += [object.removal, labels.next()]
    #expect(try await sample.outcome(of: upload).reason == .rowChanged)
    #expect(try await sample.records() == before)
    conditional.conditions[0].version = 1
    try await sample.outcome(of: conditional).check()
    // The refused object can be sent again.
    try await sample.store(other)
  }

  @Test func uploadsShareAStudyOnlyIfTheyAgreeOnItsFacts() async throws {
    var late = object.sibling(3)
    late.commit.rows[2].facts?.parent = other.patient
    #expect(try await sample.outcome(of: late).reason == .rowChanged)
    try await sample.store(object.sibling(3))
    let counts = try await sample.state.counts()
    #expect([counts.patients, counts.studies, counts.series, counts.files] == [1, 1, 1, 4])
  }

  @Test func rowsNeedTheirParentsAndSubjects() async throws {
    var orphans = [other.patient, other.study, other.series].map { SealedRow(.labels, $0) }
    orphans += [
      other.commit.rows[1], object.sibling(2).commit.rows[0], object.sibling(2).labels(ofFile: 0),
      SealedRow(.labels, object.fileID, RowFacts(parent: other.series)),
    ]
    for row in orphans { #expect(try await sample.refusal(of: row) == .rowChanged, "\(row.name)") }
    var labelled = other
    labelled.commit.rows += orphans[..<3] + [other.labels(ofFile: 0)]
    try await sample.store(labelled)
  }

  @Test func malformedRowsAreRefused() async throws {
    try await sample.store(other)
    let rows = object.commit.rows
    var large = labels
    large.sealed += [UInt8](repeating: 0, count: RowLimits.sealedBytes)
    let wrong: [[SealedRow]] = [
      [labels, labels], [large], [SealedRow(.labels, object.id)],
      [SealedRow(RowKind(rawValue: 9), object.id)],
      [rows[0].next { $0.parent = other.series }], [rows[0].next { $0.removed = [3] }],
      [rows[0].next { $0.removed = [1, 0] }], [rows[0].next { $0.deleted = true }],
      [rows[1].next { $0.parent = other.series }], [rows[1].next { $0.collection = "default" }],
      [rows[2].next { $0.consents = (0...16).map { [UInt8](repeating: $0, count: 16) } }],
    ]
    for (number, rows) in wrong.enumerated() {
      let status = try await sample.outcome(of: RowCommit(rows)).status
      #expect(status == StatusCode.invalidArgument.rawValue, "commit \(number)")
    }
  }

  @Test func theLabelsOfAnObjectsFilesMustFitOneMessage() async throws {
    let series = SampleObject(3, files: 9)
    try await sample.store(series)
    for number in 0..<9 {
      var row = series.labels(ofFile: number)
      row.sealed += [UInt8](repeating: 0, count: 64 << 10)
      #expect(try await sample.refusal(of: row) == (number < 8 ? nil : .unusableLabels))
    }
  }

  @Test func aNewShareNeedsTheCollectionOfItsSeriesAndConsent() async throws {
    let moved = object.commit.rows[..<2].map { $0.next { $0.collection = "research" } }
    #expect(try await sample.refusal(of: moved[0]) == .rowChanged)
    #expect(try await sample.refusal(of: moved[0], moved[1], object.objection) == .patientWithheld)
    try await sample.commit(moved[0], moved[1])
    try await sample.commit(object.objection)
    // An old share does not prevent a removal.
    try await sample.commit(moved[0].next { $0.removed = [1] })
  }

  @Test(arguments: [true, false]) func onlyOneCopyOfAFileOrAnInstanceIsVisible(isSameFile: Bool)
    async throws
  {
    var copy = object.copy(2)
    if isSameFile {
      copy.record.files[0].instanceToken = []
    } else {
      copy.record.files[0].fileID = other.fileID
    }
    #expect(try await sample.outcome(of: copy).reason == .instanceExists)
    copy.commit.rows.append(object.removal)
    try await sample.store(copy)
    let restoration = object.removal.next { $0.removed = [] }
    #expect(try await sample.refusal(of: restoration) == .instanceExists)
    try await sample.commit(restoration, copy.removal)
  }

  @Test func theLimitOfCopiesHoldsForEachSite() async throws {
    for seed in 0...UInt64(FileTable.maximumAlike) {
      var copy = other.copy(100 + seed)
      copy.record.site = "north"
      let status = try await sample.outcome(of: copy).status
      #expect((status == 0) == (seed < FileTable.maximumAlike))
      _ = try await sample.outcome(of: RowCommit([copy.removal]), site: "north")
    }
    try await sample.store(other)
  }

  @Test func aNoteRejectsNewInstancesOfItsStudyUntilItIsRemoved() async throws {
    let late = object.sibling(4)
    var note = object.sibling(3)
    note.record.rejected = [late.instance, other.instance, object.instance]
    note.commit.rows.append(object.removal)
    try await sample.store(note, other)
    #expect(try await sample.outcome(of: late).reason == .instanceRejected)
    try await sample.commit(object.removal.next { $0.removed = [] })
    try await sample.commit(note.removal)
    try await sample.store(late)
  }

  @Test func anErasureCoversAllCopiesButAnOldEntryMayOverrideIt() async throws {
    try await sample.commit(object.removal)
    try await sample.store(object.copy(2))
    try await sample.apply(.erase(object.id))
    #expect(try await sample.records().map { $0.files.map(\.erased) } == [[true, false, false]])
    #expect(try await sample.outcome(of: object.copy(3)).reason == .instanceErased)
    try await sample.outcome(of: object.copy(3), overridesErasure: true).check()
  }

  @Test func theLogRefusesAnErasedFileWithoutAnInstanceOnlyFromLevelTwo() async throws {
    for (seed, reason) in [(3, nil), (4, .instanceErased)] as [(UInt64, Reason?)] {
      try await sample.apply(.erase(object.fileID, order: seed))
      var copy = object.copy(seed)
      copy.record.files[0].instanceToken = []
      #expect(try await sample.outcome(of: copy).reason == reason)
      try await sample.apply(.raiseLevel(RaiseLevel(level: 2)))
    }
  }

  @Test func aBudgetHoldsForOneCallerOfOneSiteForADay() async throws {
    func remove(_ count: UInt64, by caller: UInt8 = 1, site: String = "main", at time: UInt64)
      async throws -> LogOutcome
    {
      var commit = RowCommit([])
      commit.caller = [UInt8](repeating: caller, count: 16)
      commit.effects = ChangeEffects(series: 1, removedFiles: count)
      commit.hasRemovalBudget = true
      commit.removalBudget = 5
      return try await sample.outcome(of: commit, site: site, at: time)
    }
    try await remove(3, at: 10).check()
    for count in [3, UInt64.max] {
      #expect(try await remove(count, at: 20).reason == .tooManyRemovals)
    }
    let expected = CommitReply(
      sums: ChangeEffects(series: 2, removedFiles: 5), sumsSinceMilliseconds: 10)
    #expect(try await remove(2, at: 30).commit == expected)
    try await remove(5, by: 2, at: 30).check()
    try await remove(5, site: "north", at: 30).check()
    #expect(try await remove(1, at: 86_400_009).reason == .tooManyRemovals)
    #expect(try await remove(1, at: 86_400_010).commit?.sums?.removedFiles == 1)
  }

  @Test func rowsGoWithTheLastCopyBelowThemButConsentsStay() async throws {
    let own = object.labels(ofFile: 0)
    let copy = object.copy(2)
    try await sample.commit(
      own, labels, SealedRow(.labels, object.study), SealedRow(.labels, object.patient),
      object.objection)
    try await sample.commit(own.next(), object.commit.rows[0].next { $0.removed = [0, 1, 2] })
    try await sample.store(copy)
    try await sample.expire(object)
    #expect(try await sample.versions(of: object.removal) == [])
    #expect(try await sample.versions(of: own) == [1, 2])
    try await sample.commit(copy.removal)
    try await sample.expire(copy)
    #expect(try await sample.rows() == [object.objection])
  }

  @Test func aFormerParentStaysAsLongAsTheHistoryNamesIt() async throws {
    let former = [object.commit.rows[2], SealedRow(.labels, object.patient)]
    try await sample.commit(former[1])
    try await sample.run(until: 49)
    try await sample.commit(
      object.commit.rows[1].next { $0.parent = other.study }, other.commit.rows[2])
    for (time, versions) in [(49, [1]), (50, [])] as [(UInt64, [UInt32])] {
      try await sample.forget(until: time)
      for row in former { #expect(try await sample.versions(of: row) == versions) }
    }
    #expect(try await sample.rows().map(\.id) == [other.study, object.series, object.id])
  }

  @Test func aDeletedListGoesWithItsLastFormerVersion() async throws {
    let list = SealedRow(.list, other.id)
    try await sample.commit(list)
    try await sample.commit(list.next())
    try await sample.run(until: 10)
    try await sample.commit(list.next().next { $0.deleted = true })
    try await sample.forget(until: 10)
    #expect(try await sample.versions(of: list) == [2, 3])
    try await sample.forget(until: 20)
    #expect(try await sample.versions(of: list) == [])
  }

  @Test func aRetiredKeyTakesOnlyItsFormerVersions() async throws {
    for row in [labels, labels.rewrapped, labels.rewrapped.next()] { try await sample.commit(row) }
    for (name, versions) in [("research", [1, 2, 3]), ("default", [2, 3])] as [(String, [UInt32])] {
      let key = KeyID(.image(CollectionName(site: "main", name: name)), 1)
      try await sample.apply(.forgetHistory(ForgetHistory(retiredKey: KnownKey(key))))
      #expect(try await sample.versions(of: labels) == versions)
    }
    #expect(try await sample.rows().count == 4)
  }
}
