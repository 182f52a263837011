import Dicom
import OwnerTestSupport
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@Suite(.calls, .teardown) struct PatientStudyTests {
  @Test func aLaterDocumentDoesNotBlankItsStudy() async throws {
    let fixture = try OwnerFixture()
    let stored = try await fixture.store(slice(1, [.studyDescription: "Knee"]))
    try await fixture.store(
      slice(2, shade: 2, [.studyUID: "1.2.8", .accession: "A-1", .studyDate: "20190101"]))
    var document = report("No tear.")
    document.set(.seriesUID, "1.2.9")
    for tag: DicomTag in [.studyDate, .accession] { document.set(tag, "") }
    try await fixture.store(document)
    let studies = try await fixture.patient(stored.patientID).studies
    let listed = studies.map { [$0.date, $0.accession, $0.description] }
    #expect(listed == [["20200304", "A-0815", "Knee"], ["20190101", "A-1", ""]])
  }
}
