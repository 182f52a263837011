import Base
import Cases
import Dicom
import ImagePipeline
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
@testable import OwnerReports

/// Imports of tables and HL7 results at a real owner.
@Suite(.calls, .teardown) struct ImportTests {
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  @discardableResult
  private func run(_ text: String, isPreview: Bool = false, at site: Site? = nil) async throws
    -> LabelImport.Report
  {
    let rows = try LabelFile(Array(text.utf8), named: "", .init()).rows
    return try await LabelImport(rows, at: site ?? fixture.site).run(isPreview: isPreview)
  }

  private func statuses(_ text: String) async throws -> [LabelResult.Status] {
    try await run(text).results.map(\.status)
  }

  private func values(_ key: String, of file: StoreReply) async throws -> [String] {
    try await fixture.view(file.fileID).labels().values(of: key)
  }

  private func result(
    _ accession: String, _ text: String, status: String = "F", date: String = "20260201",
    patient: String = "100||Albers^Anna"
  ) -> String {
    let order = "OBR|1||\(accession)" + String(repeating: "|", count: 19) + "\(date)|||\(status)"
    return "MSH|^~\\&|||||\(date)||ORU^R01|1|P|2.5\rPID|||\(patient)\r\(order)\r"
      + "OBX|1|TX|x||\(text)||||||\(status)\r"
  }

  private func waiting() async throws -> [String] {
    try await fixture.site.waitingReports().map(\.accession).sorted()
  }

  @Test func aPreviewSaysWhatWouldGoAndChangesNothing() async throws {
    let her = try await fixture.study(1, of: .anna)
    try await run("accession,diagnosis,k\nA1,ganglion,1")
    let report = try await run("accession,diagnosis,k\nA1,lipoma,1\nA9,cyst,", isPreview: true)
    #expect(report.results.map(\.status) == [.changed, .unmatched])
    #expect(report.results[0].replaced == "diagnosis=ganglion")
    #expect(try await values("diagnosis", of: her) == ["ganglion"])
  }

  @Test func aPatientAndADayNameJustOneStudy() async throws {
    let first = try await fixture.study(1, of: Person.anna.with([.studyDate: "20260314"]))
    let later = try await fixture.study(2, of: Person.anna.with([.studyDate: "20260401"]))
    let his = try await fixture.study(3, of: Person.bernd.with([.studyDate: "20260314"]))
    let table =
      "patient_id,date,k\n100,14.03.2026,a\n200,2026-04-01,b\n\(his.patientID.hex),20260314,c"
    #expect(try await statuses(table) == [.changed, .unmatched, .changed])
    for (file, wanted) in [(first, ["a"]), (later, []), (his, ["c"])] {
      #expect(try await values("k", of: file) == wanted)
    }
    try await fixture.study(4, of: Person.anna.with([.studyDate: "20260401"]))
    let report = try await run("patient_id,date,k\n200,2026-03-14,d\n100,2026-04-01,d")
    #expect(report.isRefused && report.results[1].failure?.message.contains("2 studies") == true)
    #expect(try await values("k", of: his) == ["c"])
  }

  @Test(arguments: ["study_uid,1.8.2,1.8.1", "patient_id,200,100", "patient,200,100"])
  func twoColumnsMustNameOneCase(cells: String) async throws {
    let her = try await fixture.study(1, of: .anna)
    try await fixture.study(2, of: .bernd)
    let (title, his, hers) = { ($0[0], $0[1], $0[2]) }(cells.split(separator: ","))
    let report = try await run("accession,\(title),k\nA1,\(his),x")
    #expect(
      report.isRefused && report.results[0].failure?.message.contains("different case") == true)
    #expect(try await statuses("accession,\(title),k\nA1,\(hers),y") == [.changed])
    #expect(try await values("k", of: her) == ["y"])
  }

  @Test(arguments: [
    "mrn|999|100", "patient|code-1|100", "study_date|2026-03-01|04.03.2019",
    "date|1/3/2026|3/4/19", "exam_date|soon|2019-03-04 10:15", "dob|1958-07-15|14.07.58",
    "birth_year|1959|1958", "patient_name|Albers^Berta|\"ALBERS, Anna\"",
    "first_name|Berta|A.", "name|Bernd Brandt|Dr. Anna Albers",
  ])
  func aRowThatContradictsItsCaseChangesNothing(cells: String) async throws {
    let her = try await fixture.study(1, of: Person.anna.with([.studyDate: "20190304"]))
    let parts = cells.split(separator: "|")
    let keys = [("accession", "A1"), ("file_id", her.fileID.hex)]
    for (title, key) in keys {
      for level in ["", "patient"] {
        let report = try await run("\(title),\(parts[0]),level,k\n\(key),\(parts[1]),\(level),x")
        #expect(report.isRefused && report.results[0].failure?.message.contains("label:") == true)
      }
    }
    #expect(try await values("k", of: her) == [])
    #expect(try await statuses("accession,\(parts[0]),k\nA1,\(parts[2]),y") == [.changed])
    #expect(try await statuses("accession,label:code,k\nA1,\(parts[1]),y") == [.changed])
  }

  @Test func anUnknownAccessionNumberContradictsAStudyThatHasAnother() async throws {
    try await fixture.study(1, of: .anna)
    #expect(try await run("study_uid,accession,k\n1.8.1,A9,x").isRefused)
    #expect(try await run("accession,dob,diagnosis\nA1,2001-01-01,\nA1,,cyst").isRefused)
  }

  @Test func aRemovedCaseIsComparedToo() async throws {
    let her = try await fixture.study(1, of: .anna)
    try await fixture.remove(her.fileID)
    let claim = CaseClaim(title: "name", name: "Bernd Brandt")
    let change = LabelChange(target: SubjectTarget(name: .patient("100")), claims: [claim])
    let outcomes = try await fixture.site.label([change], preview: true)
    #expect(outcomes[0].failure?.error.reason == .unusableLabels)
  }

  @Test func aTableGivesPicturesWithoutAttributesTheirPatient() async throws {
    try await fixture.study(1, of: .anna)
    let id = try await fixture.store(TestImages.png()).fileID.hex
    #expect(try await statuses("id,patient_id,date,name\n\(id),100,spring,x") == [.changed])
    for code in ["case-1", "case-2"] {
      #expect(try await statuses("id,patient\n\(id),\(code)") == [.changed])
    }
  }

  @Test func aResultMayRepeatItsPatientsNameInOtherScripts() async throws {
    try await fixture.study(1, of: .anna)
    let scripts = "100||森川^花子^^^^^L^I~モリカワ^ハナコ^^^^^L^P~"
    for (name, status) in [("Brandt^Bernd", LabelResult.Status.failed), ("ALBERS^ANNA", .changed)] {
      #expect(try await statuses(result("A1", "Cyst.", patient: scripts + name)) == [status])
    }
  }

  @Test func anIDWithoutItsZerosIsNamedAndNotGuessed() async throws {
    let her = try await fixture.study(1, of: Person.anna.with([.patientID: "000815"]))
    let failure = try await run("patient_id,k\n815,x").results[0].failure
    #expect(failure?.message.contains("000815 is stored: a spreadsheet may have") == true)
    #expect(try await values("k", of: her) == [])
  }

  @Test func reportsWaitForTheirStudyAndOnlyForItsPatient() async throws {
    let long = String(repeating: "Effusion. ", count: 8000) + "End."
    let file =
      result("A1", "Corrected.", status: "C", date: "20260202") + result("A1", "First.")
      + result("A2", "Not his.") + result("A3", long)
    #expect(try await statuses(file) == [.waiting, .waiting, .waiting, .waiting])
    try await run(file)
    #expect(try await waiting() == ["A1", "A1", "A2", "A3"])
    let her = try await fixture.study(1, of: .anna)
    let his = try await fixture.study(2, of: .bernd)
    try await fixture.study(3, of: .anna)
    #expect(try await values("report", of: her) == ["Corrected."])
    #expect(try await values("report", of: his) == [])
    #expect(try await waiting() == ["A2"])
    let reports = try await fixture.site.allFiles().compactMap { $0.metadata?.labels["report"] }
    #expect(reports.contains(long))
    #expect(try await statuses(result("A2", "Still not his.")) == [.unmatched])
  }

  @Test func anUndoEndsTheWaitAndLeavesNoVersion() async throws {
    let site = try fixture.site
    try await run(result("A1", "Effusion."), at: site)
    try await fixture.undo(site.command.bytes)
    let request = ReadRowsRequest(selection: .sinceMilliseconds(1))
    #expect(try await fixture.owner.rows.read(request, .background()).rows.isEmpty)
    #expect(try await statuses(result("A1", "Effusion.")) == [.waiting])
  }

  @Test func anErasureTakesHerWaitingReportsAndKeepsEarlierOnesOut() async throws {
    let her = try await fixture.study(1, of: .anna)
    try await run(
      result("A8", "Hers.") + result("A9", "His.", patient: "100||Brandt^Bernd||19911120"))
    let reply = try await fixture.site.subjectsToErase(for: SubjectTarget(name: .id(her.patientID)))
    let order = ErasureOrder(
      subjectIDs: reply.subjectIDs, orderedAtMilliseconds: Runtime.clock.wallMilliseconds(),
      patients: reply.erasedPatients)
    _ = try await fixture.network.carryOut(order)
    try await fixture.daemon.purge()
    #expect(try await statuses(result("A8", "Hers.")) == [.failed])
    #expect(try await waiting() == ["A9"])
  }

  @Test func theRemovalOfItsReportDropsAWaitingResult() async throws {
    try await run(result("A1", "Hers.") + result("A2", "Stays."))
    #expect(try await statuses("accession,report\nA1,(none)\nA3,(none)") == [.changed, .unmatched])
    #expect(try await waiting() == ["A2"])
  }
}
