import Cases
import Messages
import SiteMessages
import TestScheduling
import Testing

@Suite(.computes) struct StudySourceTests {
  private func file(_ dicom: DicomAttributes, width: UInt32 = 512, institution: [String] = [])
    -> FileEntry
  {
    FileEntry(
      metadata: FileMetadata(width: width, dicom: dicom),
      attributes: [AttributeValues(name: "institution", values: institution)])
  }

  @Test func eachValueComesFromTheBestFileThatStatesItInAnyOrder() {
    let capture = DicomAttributes(
      accession: "A1", classUid: "1.2.840.10008.5.1.4.1.1.7", age: "055Y", studyDate: "20240101",
      studyDescription: "Screen", studyTime: "0800", seriesNumber: "1")
    let files = [
      file(DicomAttributes(studyDate: "20240301", seriesNumber: "2")),
      file(
        DicomAttributes(
          age: "054Y", studyDate: "20240301", studyDescription: "Knee", seriesNumber: "3"),
        institution: ["North"]),
      file(DicomAttributes(studyDescription: "Reformat", seriesNumber: "10")), file(capture),
      file(DicomAttributes(accession: "A0", studyID: "7"), width: 0, institution: ["South"]),
    ]
    let expected = StudyValues(
      date: "20240301", description: "Knee", accession: "A1", studyID: "7", age: "054Y",
      institutions: ["North"])
    for start in files.indices {
      let turned = Array(files[start...] + files[..<start])
      for order in [turned, Array(turned.reversed())] {
        #expect(StudiesOfFiles(order).values(of: files[0]) == expected)
      }
    }
  }

  @Test func aManifestPutsADocumentIntoTheFolderOfItsStudy() {
    let scan = file(DicomAttributes(studyUid: "1.2", studyDate: "20240301"))
    let document = file(DicomAttributes(studyUid: "1.2"), width: 0)
    var manifest = ExportManifest()
    let row = StudiesOfFiles([document, scan]).summary(of: document)
    let path = manifest.path(of: document, in: row)
    #expect(path.contains("/2024-03-01-"))
  }

  @Test func filesWithAnotherShiftOfDatesGiveNoValue() {
    var files = [
      file(DicomAttributes(patientID: "A", studyDate: "20240301")),
      file(DicomAttributes(patientID: "B")),
    ]
    for at in files.indices { files[at].metadata?.pseudonymised = true }
    #expect(StudiesOfFiles(files).values(of: files[1])?.date == "")
  }
}
