import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerCore
import OwnerTestSupport
import RPC
import SiteClient
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

/// The report of Anna's study 1 when that study turns out to be Bernd's.
@Suite(.calls, .teardown) struct KeptStatementTests {
  enum Way: CaseIterable { case correction, newUIDs, move, split }

  private let fixture: OwnerFixture
  private let hers: StoreReply
  private let his: StoreReply
  private let misfiled: StoreReply
  private let text = "Anna Albers. Hepatitis C."
  private let long = String(repeating: "Anna Albers has an effusion. ", count: 3000) + "End."

  init() async throws {
    fixture = try OwnerFixture()
    hers = try await fixture.study(2, of: .anna)
    his = try await fixture.study(3, of: .bernd)
    misfiled = try await fixture.study(1, of: .anna)
  }

  /// Gives the study to another person, and returns it.
  @discardableResult
  private func giveAway(by way: Way) async throws -> StoreReply {
    switch way {
    case .correction: return try await fixture.study(1, of: .bernd)
    case .newUIDs: return try await fixture.refile(under: .bernd)
    case .move: try await fixture.decide(.move, [misfiled.studyID], into: his.patientID)
    case .split: try await fixture.decide(.split, [misfiled.studyID])
    }
    return misfiled
  }

  private func reports(in study: StoreReply) async throws -> [String] {
    try await fixture.values(Label.report, in: study)
  }

  @Test(arguments: Way.allCases)
  func statementsOfAllLevelsWaitAndOtherLabelsFollow(way: Way) async throws {
    try await fixture.result(long)
    try await fixture.label(.id(misfiled.seriesID), ["diagnosis": "B18.2", "contrast": "yes"])
    try await fixture.label(.id(misfiled.fileID), ["diagnosis": "M23.2"])
    let study = try await giveAway(by: way)
    #expect(try await reports(in: study) == [])
    #expect(try await fixture.values(Label.diagnosis, in: study) == [])
    #expect(try await fixture.values("contrast", in: study) == ["yes"])
    let doubt = StudyDoubt(reason: .statements, otherPatient: hers.patientID)
    #expect(try await fixture.openDoubts(of: study) == [doubt])
    let texts = try await fixture.waitingTexts(at: study)
    #expect(texts.count == 3 && texts.first == "report: \(long)")
    let row = try await fixture.network.site().row(RowName(.labels, study.studyID))
    #expect(row.facts.references.count == 1, "masters must keep the text")

    try await fixture.decideStatements(of: study, accepting: true)
    #expect(try await reports(in: study).count == 1)
    #expect(try await fixture.values(Label.diagnosis, in: study) == ["M23.2"])
    #expect(try await fixture.openDoubts(of: study) == [])
  }

  @Test(arguments: [Way.correction, .newUIDs, .move])
  func aDiagnosisFromAfterASplitWaitsToo(way: Way) async throws {
    try await giveAway(by: .split)
    try await fixture.label(.id(misfiled.studyID), ["diagnosis": "B18.2"])
    let study = try await giveAway(by: way)
    #expect(try await fixture.parents(of: [study]) == [his.patientID])
    #expect(try await fixture.values(Label.diagnosis, in: study) == [])
    #expect(try await fixture.waitingTexts(at: study) == ["diagnosis: B18.2"])
  }

  @Test func aDiagnosisFromAfterASplitFollowsAMerge() async throws {
    let stranger = try await fixture.decide(.split, [misfiled.studyID]).outcomes[0].ids[0]
    try await fixture.label(.id(misfiled.studyID), ["diagnosis": "B18.2"])
    try await fixture.decide(.merge, [stranger], into: his.patientID)
    #expect(try await fixture.values(Label.diagnosis, in: misfiled) == ["B18.2"])
  }

  @Test func aDiagnosisFromAfterASplitDoesNotGoToThePersonInTheFiles() async throws {
    try await giveAway(by: .split)
    try await fixture.label(.id(misfiled.studyID), ["diagnosis": "B18.2"])
    try await giveAway(by: .move)
    // This split makes a second patient with the name and the id in the files.
    try await giveAway(by: .split)
    #expect(try await fixture.values(Label.diagnosis, in: misfiled) == [])
  }

  @Test func aStudyWithoutStatementsGetsNoDoubt() async throws {
    try await fixture.label(.id(misfiled.studyID), ["contrast": "yes"])
    try await fixture.result(text)
    try await fixture.result("", status: "W", date: "20260202")
    #expect(try await fixture.openDoubts(of: giveAway(by: .correction)) == [])
  }

  @Test(arguments: Way.allCases)
  func anUndoGivesTheReportBack(way: Way) async throws {
    try await fixture.result(text)
    let study = try await giveAway(by: way)
    try await fixture.undo(fixture.lastCommand(of: study))
    #expect(try await reports(in: misfiled) == [text])
    #expect(try await fixture.openDoubts(of: misfiled) == [])
  }

  @Test func anUndoGivesNeitherPersonTheOthersReport() async throws {
    try await fixture.result(text)
    try await giveAway(by: .correction)
    let command = try await fixture.lastCommand(of: misfiled)
    try await fixture.result("Bernd Brandt. Normal.", patient: "200||Brandt^Bernd", order: "B1")
    try await fixture.undo(command)
    #expect(try await reports(in: misfiled) == [text])
    #expect(try await fixture.waitingTexts(at: misfiled) == ["report: Bernd Brandt. Normal."])
  }

  @Test func theUndoOfAnEarlierRemovalGivesNoStrangerTheReport() async throws {
    try await fixture.result(text)
    let removal = try await fixture.label(.id(misfiled.studyID), ["report": ""])
    try await giveAway(by: .move)
    try await fixture.undo(removal.command)
    #expect(try await reports(in: misfiled) == [])
    #expect(try await fixture.waitingTexts(at: misfiled) == ["report: \(text)"])
  }

  @Test(arguments: [true, false])
  func theUndoOfADecisionLetsTheReportWaitAgain(isAccepted: Bool) async throws {
    try await fixture.result(text)
    try await giveAway(by: .correction)
    let command = try await fixture.decideStatements(of: misfiled, accepting: isAccepted)
    #expect(try await reports(in: misfiled) == (isAccepted ? [text] : []))
    #expect(try await fixture.openDoubts(of: misfiled) == [])
    try await fixture.undo(command)
    #expect(try await reports(in: misfiled) == [])
    #expect(try await fixture.waitingTexts(at: misfiled) == ["report: \(text)"])
  }

  @Test(arguments: ["move", "merge into her", "merge into him"])
  func theReportReturnsWithItsPatient(act: String) async throws {
    try await fixture.result(text)
    try await giveAway(by: .move)
    let reply: ChangeReply
    switch act {
    case "move": reply = try await fixture.decide(.move, [misfiled.studyID], into: hers.patientID)
    case "merge into her":
      reply = try await fixture.decide(.merge, [his.patientID], into: hers.patientID)
    default: reply = try await fixture.decide(.merge, [hers.patientID], into: his.patientID)
    }
    #expect(try await reports(in: misfiled) == [text])
    #expect(try await fixture.openDoubts(of: misfiled) == [])
    try await fixture.undo(reply.command)
    #expect(try await reports(in: misfiled) == [])
    #expect(try await fixture.waitingTexts(at: misfiled) == ["report: \(text)"])
  }

  @Test func whatWaitsFollowsItsStudyToNewUIDs() async throws {
    try await fixture.result(text)
    try await giveAway(by: .correction)
    let study = try await fixture.refile(under: .bernd)
    #expect(try await fixture.waitingTexts(at: study) == ["report: \(text)"])
    #expect(try await fixture.openDoubts(of: misfiled) == [])
  }

  @Test func aTwinWhoseRecordIsRenamedKeepsHerReportApart() async throws {
    let lena: Person = [.patientID: "7", .patientName: "Ober^Lena", .birthDate: "20260220"]
    let study = try await fixture.study(7, of: lena)
    try await fixture.label(.id(study.studyID), ["report": "Lena is well."])
    try await fixture.study(7, of: lena.with([.patientName: "Ober^Mia"]))
    #expect(try await reports(in: study) == [])
    #expect(try await fixture.waitingTexts(at: study) == ["report: Lena is well."])
  }

  @Test(arguments: [Way.correction, .newUIDs])
  func itsSenderCorrectsAndWithdrawsWhatWaits(way: Way) async throws {
    try await fixture.result(text)
    let study = try await giveAway(by: way)
    try await fixture.result("Other.", status: "C", date: "20260202", patient: "300||Cohen^Cleo")
    #expect(try await fixture.waitingTexts(at: study) == ["report: \(text)"])
    let corrected = try await fixture.result("Hepatitis B.", status: "C", date: "20260203")
    #expect(corrected.status == .changed && corrected.changedIDs.map(\.bytes) == [study.studyID])
    #expect(try await fixture.waitingTexts(at: study) == ["report: Hepatitis B."])
    #expect(try await fixture.result("", status: "W", date: "20260204").status == .changed)
    #expect(try await fixture.openDoubts(of: study) == [])
    #expect(try await reports(in: study) == [])
  }

  @Test(arguments: [Way.correction, .newUIDs, .move])
  func herErasureTakesTheReportAndItsHistory(way: Way) async throws {
    try await fixture.result(text)
    let study = try await giveAway(by: way)
    try await fixture.erase(.id(hers.patientID))
    #expect(try await fixture.rowCount(of: KeptStatements.rowType) == 0)
    #expect(try await fixture.openDoubts(of: study) == [])
    #expect(try await !fixture.history().contains { $0.change.contains("Hepatitis") })
    #expect(try await fixture.listed(.id(study.studyID)).count == 1)
  }

  @Test func herErasureTakesTheHistoryOfAnAcceptanceThatWasUndone() async throws {
    try await fixture.result(text)
    try await giveAway(by: .correction)
    let command = try await fixture.decideStatements(of: misfiled, accepting: true)
    try await fixture.undo(command)
    try await fixture.decideStatements(of: misfiled, accepting: false)
    try await fixture.erase(.id(hers.patientID))
    #expect(try await fixture.rowCount(of: KeptStatements.rowType) == 0)
    #expect(try await !fixture.history().contains { $0.change.contains("Hepatitis") })
  }

  @Test func atLevelTwoOnlyTheErasureOfAKeptReportWaitsForTheUpgrade() async throws {
    try await fixture.result(text)
    fixture.master.alter(MasterCloudMethods.lookup) { $0.level = 2 }
    try await giveAway(by: .move)
    #expect(try await fixture.erasedIDs(.id(his.patientID)) == [his.patientID])
    let refusal = await refusalOf { try await fixture.erasedIDs(.id(hers.patientID)) }
    #expect(refusal?.reason == .levelTooLow && refusal?.message.contains("admin upgrade") == true)
  }

  @Test func aPatientWithoutAnyStudyCanBeErasedByHerID() async throws {
    let cleo: Person = [.patientID: "300", .patientName: "Cohen^Cleo", .birthDate: "19700101"]
    let study = try await fixture.study(7, of: cleo)
    try await fixture.label(.id(study.studyID), ["report": "Cleo is ill."])
    try await fixture.decide(.move, [study.studyID], into: his.patientID)
    #expect(try await fixture.erasedIDs(.patient("300")) == [study.patientID])
    let hold = try await fixture.hold(.patient("300"))
    let order = ErasureOrder(subjectIDs: [study.patientID])
    #expect(try await fixture.retention(.erasure(order)).holds.map(\.id) == [hold.id])
    try await fixture.retention(.release(hold.id.hex))
    #expect(try await fixture.erase(.patient("300")).unknownIDs == [])
    #expect(try await fixture.rowCount(of: KeptStatements.rowType) == 0)
    #expect(try await fixture.listed(.id(study.studyID)).count == 1)
  }

  @Test func theJobTakesAReportFromTheStrangerToWhomFormatTwoHasGivenIt() async throws {
    try await fixture.result(text)
    try await fixture.network.site().change(RowName(.study, misfiled.studyID), .identify) { row in
      row.facts.parent = his.patientID
      row.content.patient = "200"
    }
    try await fixture.result("Bernd Brandt. Normal.", patient: "200||Brandt^Bernd", order: "B1")
    #expect(try await fixture.pass("reports") == 0)
    #expect(try await reports(in: misfiled) == ["Bernd Brandt. Normal."])
    #expect(try await fixture.waitingTexts(at: misfiled) == ["report: \(text)"])
  }

  @Test func whatWaitsAndWhatIsHeldMovesToAnotherCluster() async throws {
    try await fixture.hold(.id(misfiled.studyID))
    try await fixture.result(text)
    try await fixture.result(long, status: "C", date: "20260202")
    try await giveAway(by: .correction)
    let admin = try fixture.called(by: [.uploader, .admin], "ada")
    let parts = try await admin.client.replies(ImageOwnerMethods.exportAttachments, Empty())
    let file = slice(1, Person.bernd.with([.studyUID: "1.8.1", .accession: "A1"])).file()
    var items = parts.flatMap(\.items).filter {
      if case .keptStatements? = $0.value { true } else { false }
    }
    for index in items.indices { items[index].subjects = [sha256(file)] }

    let other = try OwnerFixture()
    let anna = try await other.study(2, of: .anna)
    let study = try await other.store(file)
    for _ in 0..<2 {
      let reply = try await other.called(by: [.uploader, .admin], "ada")
        .ask(ImageOwnerMethods.importAttachments, CarriedImport(items: items))
      #expect(reply.outcomes.allSatisfy { $0.failure == nil })
    }
    #expect(try await other.openDoubts(of: study).map(\.otherPatient) == [anna.patientID])
    #expect(try await other.waitingTexts(at: study) == ["report: \(long)"])
    #expect(try await other.heldTexts() == [text])
  }
}
