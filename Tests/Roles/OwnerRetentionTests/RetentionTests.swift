import Base
import Dicom
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteClient
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// Doubt never shortens a period.
@Suite(.computes) struct RetentionPeriodTests {
  private static let general = RetentionRule(name: "general", years: 10, untilAge: 28)
  private static let ct = RetentionRule(name: "ct", modalities: ["CT"], years: 5)
  private static let trial = RetentionRule(name: "trial", labelKey: "trial", years: 25)

  private func part(
    _ date: String = "20100304", born: String = "19600101", age: String = "",
    modality: String = "CT"
  ) -> RetentionPeriod.Part {
    .init(DicomAttributes(modality: modality, age: age, studyDate: date, birthDate: born))
  }

  private func end(_ parts: RetentionPeriod.Part..., under rules: [RetentionRule] = [general])
    -> RetentionPeriod.End
  {
    RetentionPeriod(of: .init(parts: parts), under: rules).end
  }

  private func isInDoubt(_ end: RetentionPeriod.End) -> Bool {
    if case .inDoubt = end { true } else { false }
  }

  @Test func theLongestRuleAndTheLatestDateCount() {
    #expect(end(part(), under: [Self.ct, Self.general]) == .day(20_200_304, rule: "general"))
    #expect(end(part(), part("20110101")) == .day(20_210_101, rule: "general"))
    #expect(end(part("20120229")) == .day(20_220_301, rule: "general"))
    #expect(end(part(), under: [Self.ct, RetentionRule(name: "all")]) == .never(rule: "all"))
  }

  @Test func aDocumentNeedsNoDateOfItsOwn() {
    var document = part("")
    document.isScan = false
    #expect(end(part(), document) == end(part()))
    #expect(isInDoubt(end(document)))
  }

  @Test func aMinorIsKeptLongerByAnyEvidence() {
    #expect(end(part(born: "20080506")) == .day(20_360_506, rule: "general"))
    #expect(end(part(age: "050Y")) == .day(20_200_304, rule: "general"))
    #expect(end(part(age: "018M")) == .day(20_370_304, rule: "general"))
    var study = RetentionPeriod.Study(parts: [part()])
    study.possibleBirthDates = ["20080506", "20150101"]
    #expect(RetentionPeriod(of: study, under: [Self.general]).end == end(part(born: "20080506")))
  }

  @Test(arguments: ["", "20101345", "19000101", "19700101", "19800101", "20000101", "19590101"])
  func anUnknownOrImplausibleDateIsNeverDue(date: String) {
    #expect(isInDoubt(end(part(date), under: [Self.ct])))
  }

  @Test(arguments: ["", "1960", "19000101", "19111111", "19700101", "20110101"])
  func aRuleWithAnAgeNeedsAPlausibleBirthDate(born: String) {
    #expect(isInDoubt(end(part(born: born))))
  }

  @Test func anAgeShowsThatTheClockOfADeviceWasBehind() {
    #expect(isInDoubt(end(part(age: "065Y"))))
    for age in ["051Y", "999Y"] { #expect(end(part(age: age)) == end(part())) }
  }

  @Test func theBirthDateOfAFormerPatientIsNoEvidence() {
    var moved = part()
    moved.namesFormerPatient = true
    #expect(isInDoubt(end(moved)))
    #expect(end(moved, under: [Self.ct]) == .day(20_150_304, rule: "ct"))
  }

  @Test func eachSeriesNeedsARuleAndADateButOneLabelledFileKeepsTheStudy() {
    #expect(end(part(), under: []) == .noRule("no rule fits it"))
    #expect(
      end(part(), part(modality: "MR"), under: [Self.ct]) == .noRule("no rule fits its MR series"))
    #expect(isInDoubt(end(part(), part(""))))
    var study = RetentionPeriod.Study(parts: [part()])
    study.otherLabels = [Label(key: "trial", value: "a")]
    #expect(
      RetentionPeriod(of: study, under: [Self.ct, Self.trial]).end
        == .day(20_350_304, rule: "trial"))
    #expect(
      RetentionPeriod(of: study, under: [Self.trial]).end == .noRule("no rule fits its CT series"))
  }

  @Test func theDateAdvancesNoFasterThanTheRunningTime() {
    func sure(_ anchor: DateAnchor?, running: UInt64, leader: UInt64, own: UInt64) -> UInt64 {
      let clock = LeaderClock(
        dateMilliseconds: leader, runningMilliseconds: running, firstStoredMilliseconds: 100)
      return DateAnchor.sureTime(from: anchor, by: clock, now: .init(milliseconds: own))
        .milliseconds
    }
    let anchor = DateAnchor(dateMilliseconds: 500, runningMilliseconds: 40)
    #expect(sure(anchor, running: 50, leader: 9000, own: 9000) == 510)
    #expect(sure(anchor, running: 50, leader: 505, own: 9000) == 505)
    #expect(sure(anchor, running: 50, leader: 9000, own: 300) == 300)
    // A restore starts the running time again.
    #expect(sure(anchor, running: 0, leader: 9000, own: 9000) == 500)
    #expect(sure(nil, running: 50, leader: 9000, own: 9000) == 150)
  }
}

/// Officers erase what was listed as due, and nothing else.
@Suite(.calls, .teardown) struct DueTests {
  private let fixture: OwnerFixture
  private static let old = Person.anna.with([.studyDate: "20050607"])

  init() throws { fixture = try OwnerFixture() }

  private func due(all: Bool = false) async throws -> [StudyRetention] {
    try await fixture.retention(.due(DueQuestion(all: all))).studies
  }

  private func order(for studies: [StudyRetention]) -> ErasureOrder {
    ErasureOrder(
      subjectIDs: studies.map(\.studyID), dueDigest: DueList.digest(of: studies.map(\.mark)))
  }

  private func keep(years: UInt32) async throws {
    try await fixture.retention(.setRule(RetentionRule(name: "General", years: years)))
  }

  @Test func anErasedStudyStaysOutAndItsPatientGoesOn() async throws {
    let old = try await fixture.study(1, of: Self.old)
    let held = try await fixture.study(2, of: Self.old)
    try await fixture.study(3, of: .anna.with([.studyDate: "21000101"]))
    try await fixture.study(4, of: .anna.with([.studyDate: ""]))
    #expect(try await due().isEmpty)
    try await keep(years: 10)
    try await fixture.hold(.id(held.studyID))
    let all = try await due(all: true)
    #expect(Set(all.map(\.state)) == [.due, .held, .kept, .inDoubt])
    #expect(all.filter { !$0.patient.isEmpty }.map(\.studyID) == [old.studyID])
    let listed = try await due()
    #expect(listed.map(\.keepUntil) == ["2015-06-07"])
    #expect(try await fixture.network.carryOut(order(for: listed)).erasedFiles == 1)
    let further = slice(9, Self.old.with([.studyUID: "1.8.1"])).file()
    #expect(
      try await !fixture.called(by: .gateway, "pacs").store(all: [further])[0].dropped.isEmpty)
    #expect(try await fixture.study(5, of: Self.old).patientID == old.patientID)
    #expect(try await fixture.listed().count == 4)
  }

  @Test(arguments: [1, 9]) func aStudyThatHasChangedSinceItsListingVoidsTheOrder(instance: Int)
    async throws
  {
    try await fixture.study(1, of: Self.old)
    try await keep(years: 10)
    let listed = try await due()
    try await fixture.store(
      slice(instance, Self.old.with([.studyUID: "1.8.1", .studyDate: "20250607"])))
    #expect(try await fixture.network.carryOut(order(for: listed)).isRefused)
    #expect(try await due().isEmpty)
  }

  /// Stores the two slices that a note names, and sends a note with this reason.
  private func reject(_ code: String, date: String, by role: Role = .gateway) async throws
    -> StoreReply
  {
    try await fixture.store(all: [1, 2].map { slice($0, [.studyDate: date]).file() })
    var set = note
    set.set(
      DicomTag(0x0040, 0xA043, .sq), items: [DataSet([.codeValue: code, .codingScheme: "DCM"])])
    return try await fixture.called(by: role, "pacs").store(set)
  }

  @Test(arguments: [Role.gateway, .web, .uploader], ["20200304", ""])
  func noNoteOfExpiryShortensARule(role: Role, date: String) async throws {
    try await keep(years: 30)
    let reply = try await reject("113039", date: date, by: role)
    #expect(reply.droppedReason == "StillKept" && reply.removedIDs.isEmpty)
    #expect(reply.dropped.contains(date.isEmpty ? "date is unknown" : "until 2050-03-04"))
    let files = try await fixture.listed()
    #expect(files.count == 2)
    let events = fixture.network.audit.events.filter { $0.action == "kept files" }
    #expect(events.map(\.files) == [[files[0].studyID]])
  }

  @Test(arguments: [("113039", 0), ("113039", 5), ("113001", 30), ("113037", 30), ("113038", 30)])
  func aNoteRemovesWhatIsDueOrWrong(code: String, years: Int) async throws {
    if years > 0 { try await keep(years: UInt32(years)) }
    #expect(try await reject(code, date: "20050607").removedIDs.count == 2)
  }

  @Test func aRuleIsReplacedByItsNameAndIsInTheHistory() async throws {
    try await keep(years: 10)
    try await keep(years: 30)
    #expect(try await fixture.retention(.listRules).rules.map(\.years) == [30])
    try await fixture.undo(ChangeSelection(person: "eva"))
    #expect(try await fixture.retention(.removeRule(" general ")).rules.map(\.years) == [30])
    #expect(try await fixture.retention(.listRules).rules.isEmpty)
    #expect(try await fixture.history().count { $0.change.hasPrefix("retention: ") } == 4)
    #expect(await refusalOf { try await fixture.retention(.removeRule("x")) }?.code == .notFound)
    #expect(await refusalOf { try await keep(years: 151) }?.code == .invalidArgument)
    let wrongDay = await refusalOf { try await fixture.retention(.confirmedDay(40_000)) }
    #expect(wrongDay?.code == .invalidArgument)
  }
}
