import Messages
import Testing

@testable import CommandLineTool

@Suite struct LabelTests {
  @Test func labelsLeaveOutWithheldPatientsAndTexts() {
    let outcome = CaseOutcome(code: "C71", system: "ICD-10", source: "report", text: "Mr Miller")
    let tags = ImageTags(width: 8, dicom: DicomTags(patientID: "4711"), outcome: outcome)
    var labels = OutcomeExportCommand.Labels()
    labels.add(OwnImage(imageID: [1], tags: tags, withheld: true))
    labels.add(OwnImage(imageID: [2], tags: tags))
    #expect(labels.rows == ["02,1,\"C71\",\"ICD-10\",\"report\"\n"])
  }
}
