import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterState

/// What orders cover and bar from level 2 on.
@Suite(.calls) struct ErasedNameTests {
  private let sample: SampleState
  private let her = SampleObject(1, files: 2)
  private let him = SampleObject(2, files: 2)
  private let token = [UInt8](repeating: 7, count: 16)

  init() async throws {
    sample = try await SampleState()
    try await sample.apply(.raiseLevel(RaiseLevel(level: 2)))
  }

  private func order(_ studies: [[UInt8]]) -> ErasureOrder {
    ErasureOrder(
      number: 1, site: "main", subjectIDs: [her.patient], orderedAtMilliseconds: 5,
      patients: [ErasedPatient(patientID: her.patient, studyIDs: studies, tokens: [token])])
  }

  /// Returns the number of erased files, or nil if the order was refused.
  @discardableResult
  private func carryOut(_ order: ErasureOrder, isRepeated: Bool = false) async throws -> UInt64? {
    while try await !sample.state.read({ try $0.erasureTable.isComplete(order) }) {
      try await sample.apply(.eraseFiles(EraseFiles(order: order, isRepeated: isRepeated))).check()
    }
    return try await sample.state.read {
      try $0.erasureTable.isVoid(order) ? nil : $0.erasureTable.outcome(of: order).erasedFiles
    }
  }

  private func study(of object: SampleObject, movedTo patient: [UInt8]) -> SealedRow {
    var row = object.commit.rows[2].next { $0.parent = patient }
    row.command = token.marked(0xA)
    return row
  }

  private func row(of object: SampleObject, tokens: [[UInt8]]) -> SealedRow {
    SealedRow(
      .typed, object.id.marked(2),
      RowFacts(parent: object.patient, type: 1, tokens: tokens, effect: .attached))
  }

  private func stored() async throws -> Set<[UInt8]> {
    Set(try await sample.records().map(\.objectID))
  }

  private func erasure(of name: [UInt8]) async throws -> UInt64 {
    try await sample.state.read { try $0.erasedNames(of: "main").entry(name).erasure }
  }

  @Test func anOrderBarsThePatientHerStudiesAndTheTokensOfHerRow() async throws {
    try await sample.store(her, him)
    try await sample.commit(
      row(of: her, tokens: [her.consent]), row(of: him, tokens: [him.consent]))
    #expect(try await carryOut(order([her.study])) == 2)
    for name in [her.patient, her.study, her.consent, token, her.instance] {
      #expect(try await erasure(of: name) == 1)
    }
    #expect(try await erasure(of: him.consent) == 0)
    #expect(try await sample.outcome(of: her.sibling(3)).reason == .instanceErased)
    #expect(try await sample.rows().count == 4)
    // Another patient may have the Patient ID.
    #expect(
      try await !sample.state.read { try $0.exclusionTable.isExcluded(her.consent, at: "main") })
  }

  @Test(arguments: [false, true])
  func aMoveAfterThePreviewEndsTheOrderWithoutAnEffect(isAway: Bool) async throws {
    try await sample.store(her, him)
    try await sample.commit(
      isAway ? study(of: her, movedTo: him.patient) : study(of: him, movedTo: her.patient))
    #expect(try await carryOut(order([her.study])) == nil)
    #expect(try await stored() == [her.id, him.id])
    #expect(try await erasure(of: her.study) == 0)
  }

  @Test func aRepeatedOrderTakesTheShownStudiesOnAStateFromBeforeAMergeAndASplit() async throws {
    var stranger = SampleObject(3)
    stranger.commit.rows[2].facts?.parent = her.patient
    try await sample.store(her, him, stranger)
    try await sample.commit(row(of: her, tokens: [token, stranger.consent]))
    #expect(try await carryOut(order([her.study, him.study]), isRepeated: true) == 4)
    #expect(try await stored() == [stranger.id])
    #expect(try await sample.rows().map(\.kind) == [.study, .series, .object])
    #expect(try await erasure(of: stranger.consent) == 0)
  }

  /// The restore has taken back the correction that gave the second study to another patient.
  @Test func aRepeatedOrderTakesReplacedFilesThatAreVisibleAgain() async throws {
    var misfiled = him
    misfiled.commit.rows[2].facts?.parent = her.patient
    try await sample.store(her, misfiled)
    var order = order([her.study])
    order.patients[0].formerFiles = [him.fileID]
    #expect(try await carryOut(order, isRepeated: true) == 3)
    #expect(try await sample.records().map { $0.files.map(\.erased) } == [[true, false]])
    #expect(try await erasure(of: him.fileID) == 1)
    // The corrected copy must be able to return.
    #expect(try await erasure(of: him.instance) == 0)
  }

  @Test func theLabelsOfAMergedPatientGoWithTheErasure() async throws {
    try await sample.store(her, him)
    try await sample.commit(SealedRow(.labels, him.patient), row(of: her, tokens: [him.patient]))
    try await sample.commit(study(of: him, movedTo: her.patient))
    // A study that the merged patient once had keeps the rows of that id.
    var left = SampleObject(3)
    left.commit.rows[2].facts?.parent = him.patient
    try await sample.store(left)
    try await sample.commit(study(of: left, movedTo: SampleObject(4).patient))
    #expect(try await carryOut(order([her.study, him.study])) == 4)
    #expect(try await !sample.rows().contains { $0.kind == .labels })
  }

  @Test func aRepeatedOrderThatNamesNoStudiesSparesALaterOne() async throws {
    var later = SampleObject(3)
    later.commit.rows[2].facts?.parent = her.patient
    try await sample.store(her)
    for command in later.upload() { try await sample.apply(command, at: 9).check() }
    var old = order([])
    old.patients = []
    #expect(try await carryOut(old, isRepeated: true) == 2)
    #expect(try await stored() == [later.id])
    #expect(try await erasure(of: later.study) == 0)
  }

  /// One step of an erasure takes 1,000 files.
  @Test func aPatientWithManyStudiesCannotChangeWhileSheIsErased() async throws {
    var studies: [[UInt8]] = []
    var commands: [LogCommand] = []
    for seed in UInt64(10)..<1110 {
      var object = SampleObject(seed: seed, contents: [[UInt8](repeating: 1, count: 16)])
      object.commit.rows[2].facts?.parent = her.patient
      commands += object.upload().map { LogCommand(command: $0) }
      studies.append(object.study)
    }
    _ = try await sample.state.apply(commands, first: sample.state.appliedIndex() + 1)
    try await sample.store(him)
    try await sample.apply(.eraseFiles(EraseFiles(order: order(studies))))
    let last = try #require(await sample.rows().first { $0.id == studies.last })
    #expect(try await sample.refusal(of: last.next { $0.parent = him.patient }) == .rowChanged)
    #expect(try await sample.refusal(of: study(of: him, movedTo: her.patient)) == .rowChanged)
    #expect(try await carryOut(order(studies)) == 1100)
    #expect(try await stored() == [him.id])
  }

  @Test(arguments: [false, true])
  func aStrangerWhoWasSplitOffKeepsHisRemovedFiles(namesStudies: Bool) async throws {
    var stranger = him
    stranger.commit.rows[2].facts?.parent = her.patient
    try await sample.store(her, stranger)
    try await sample.commit(stranger.removal)
    try await sample.commit(study(of: stranger, movedTo: him.patient))
    var order = order([her.study])
    if !namesStudies { order.patients = [] }
    #expect(try await carryOut(order) == 2)
    #expect(try await sample.records().map { $0.files.map(\.erased) } == [[false, false]])
  }

  @Test func thePatientWhomSheWasSplitFromLosesHisFormerRows() async throws {
    var mixed = her
    mixed.commit.rows[2].facts?.parent = him.patient
    let both = row(of: him, tokens: [token, him.consent])
    try await sample.store(him, mixed)
    try await sample.commit(both)
    try await sample.commit(
      study(of: mixed, movedTo: her.patient), both.next { $0.tokens = [him.consent] })
    try await carryOut(order([her.study]))
    #expect(try await sample.versions(of: both) == [2])
  }

  @Test func notesThatWereDeletedEarlierGoToo() async throws {
    let lists = [her.id, him.id].map { SealedRow(.list, $0) }
    try await sample.commit(lists[0], lists[1], at: 1)
    try await sample.commit(lists[0].next(), lists[1].next { $0.deleted = true }, at: 2)
    var order = order([])
    order.orderedAtMilliseconds = 500_000
    try await carryOut(order)
    try await sample.apply(.eraseFiles(EraseFiles(order: order, forgetsLists: true)))
    #expect(try await sample.versions(of: lists[0]) == [2])
    #expect(try await sample.versions(of: lists[1]) == [])
  }

  @Test func aLiftLeavesWhatAnotherOrderHasErased() async throws {
    try await sample.store(her)
    try await carryOut(order([her.study]))
    try await carryOut(ErasureOrder(number: 2, site: "main", subjectIDs: [her.study]))
    try await carryOut(ErasureOrder(number: 3, site: "north", lifts: 2))
    try await carryOut(ErasureOrder(number: 4, site: "main", lifts: 1))
    #expect(try await sample.outcome(of: her.copy(3)).reason == .instanceErased)
    try await carryOut(ErasureOrder(number: 5, site: "main", lifts: 2))
    #expect(try await sample.outcome(of: her.copy(4)).status == 0)
  }

  @Test func aMissedObjectionMaySkipVersionsAndEndsNone() async throws {
    try await sample.store(her)
    var objection = her.objection
    objection.version = 3
    for row in [objection, objection.next { $0.withheld = false }, her.objection] {
      try await sample.apply(.keepObjections(CommitRows(site: "main", commit: RowCommit([row]))))
    }
    #expect(try await sample.versions(of: objection) == [3])
    #expect(
      try await sample.state.read { try $0.objectTable.entry(her.objectID)?.isWithheld } == true)
  }
}
