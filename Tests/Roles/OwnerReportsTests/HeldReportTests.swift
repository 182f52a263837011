import Base
import Cases
import ImageTestSupport
import Messages
import OwnerTestSupport
import SiteClient
import SiteMessages
import TestScheduling
import TestSupport
import Testing

/// The former versions of a report, under a legal hold and in the history.
@Suite(.calls, .teardown) struct HeldReportTests {
  private let fixture: OwnerFixture
  private let study: StoreReply

  init() async throws {
    fixture = try OwnerFixture()
    study = try await fixture.study(1, of: .anna)
  }

  @Test func aHoldKeepsEachVersionWholeUntilItIsReleased() async throws {
    let long = "B" + String(repeating: " No fracture.", count: 2000)
    let hold = try await fixture.hold(.patient("100"))
    try await fixture.result("A draft.", status: "P")
    try await fixture.result(long)
    try await fixture.result("Corrected.", status: "C", date: "20260202")
    try await fixture.result("", status: "W", date: "20260203")
    try await fixture.label(.id(study.seriesID), ["report": "Dictated."])
    let removal = try await fixture.label(.id(study.seriesID), ["report": ""])
    try await fixture.undo(removal.command)
    let all = ["A draft.", long, "Corrected.", "Dictated."]
    #expect(try await fixture.heldTexts(of: study.studyID) == all)
    try await fixture.pass("kept reports")
    #expect(try await fixture.heldTexts() == all)

    try await fixture.retention(.release(hold.id.hex))
    try await fixture.pass("kept reports")
    #expect(try await fixture.heldTexts() == [])
    // The release was a mistake.
    try await fixture.hold(.id(study.studyID), because: "claim 8")
    #expect(try await fixture.heldTexts().prefix(3) == all.prefix(3))
  }

  @Test func aNewHoldKeepsTheVersionsThatTheHistoryStillHas() async throws {
    try await fixture.result("No fracture.")
    try await fixture.result("Fracture.", status: "C", date: "20260202")
    #expect(try await fixture.heldTexts() == [])
    try await fixture.hold(.patient("100"))
    #expect(try await fixture.heldTexts(of: study.patientID) == ["No fracture."])
  }

  @Test(arguments: [true, false])
  func aHoldKeepsAReportThatIsReplacedAtTheSameTime(isHoldLate: Bool) async throws {
    let owner = fixture
    let id = study.studyID
    try await owner.label(.id(id), ["report": "No fracture."])
    let hold: @Sendable () async throws -> Void = { _ = try await owner.hold(.id(id)) }
    let replace: @Sendable () async throws -> Void = {
      _ = try await owner.label(.id(id), ["report": "Fracture."])
    }
    let slow = isHoldLate ? hold : replace
    let fast = isHoldLate ? replace : hold
    try await owner.race(at: MasterCloudMethods.commit, slow, with: fast)
    #expect(try await owner.heldTexts() == ["No fracture."])
  }

  @Test func herHoldKeepsAWaitingReportThatItsSenderWithdraws() async throws {
    try await fixture.result("No fracture.")
    try await fixture.study(1, of: .bernd)
    try await fixture.hold(.patient("100"))
    #expect(try await fixture.heldTexts() == [])
    try await fixture.result("", status: "W", date: "20260202")
    #expect(try await fixture.heldTexts() == ["No fracture."])
    let his = try await fixture.patient(study.studyID).patientID
    #expect(try await fixture.heldTexts(of: his) == [])
  }

  @Test func thePageGetsNoHeldReportOfAWithheldPatient() async throws {
    try await fixture.hold(.patient("100"))
    try await fixture.result("No fracture.")
    try await fixture.result("", status: "W", date: "20260202")
    let page = try fixture.called(by: .web, "web-1")
    #expect(try await page.heldTexts(of: study.studyID) == ["No fracture."])
    try await fixture.withhold("100")
    #expect(try await page.heldTexts(of: study.studyID) == [])
  }

  @Test func theHistorySaysThatAResultHasNoCode() async throws {
    try await fixture.result("No fracture.", date: "20260301120000")
    let changes = try await fixture.history().map(\.change)
    #expect(changes.contains("diagnosis: (none) -> no code, report of 2026-03-01 12:00"))
  }

  @Test func aPreviewQuotesNothingOfAWithheldPatient() async throws {
    try await fixture.result("Hepatitis C.")
    let change = LabelChange(
      target: SubjectTarget(name: .accession("A1")), labels: [Label(key: Label.report, value: "x")])
    #expect(try await fixture.site.label([change], preview: true)[0].replaced != "")
    try await fixture.withhold("100")
    #expect(try await fixture.site.label([change], preview: true)[0].replaced == "")
  }
}
