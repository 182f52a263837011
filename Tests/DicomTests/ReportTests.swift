import Testing

@testable import Dicom

@Suite struct DicomReportTests {
  @Test func aStructuredReportBecomesLines() throws {
    var (finding, size) = (DataSet([.textValue: "No\u{1B} mass"]), DataSet())
    var measured = DataSet([.numericValue: "4"])
    measured.set(.units, items: [DataSet([.codeValue: "mm"])])
    size.set(.measuredValue, items: [measured])
    finding.set(.conceptName, items: [DataSet([.codeMeaning: "Finding"])])
    finding.set(.content, items: [size])
    var report = DataSet([.classUID: DicomUID.storage + "88.22"])
    report.set(.content, items: [finding])
    #expect(try DicomObject(report.file()).reportText == "Finding: No mass\n4 mm")
  }

  @Test func aPDFHasTextOnlyIfAllItsFontsAreReadable() throws {
    #expect(try DicomObject(pdf()).reportText == "Läsion (left)\nno mass\nEnd")
    #expect(try DicomObject(pdf(font: "/Type0")).reportText == nil)
  }

  @Test func keyImagesAreNoRejection() throws {
    var (note, image) = (DataSet([.classUID: DicomUID.storage + "88.59"]), DataSet())
    image.set(.referencedInstances, items: [DataSet([.referencedInstanceUID: "1.2"])])
    note.set(.content, items: [image, image])
    let rejection = RejectionNote(reason: .patientSafety, instanceUIDs: ["1.2"])
    for (code, expected) in ["113037": rejection, "113000": nil] {
      note.set(.conceptName, items: [DataSet([.codeValue: code, .codingScheme: "DCM"])])
      #expect(try DicomObject(note.file()).rejectionNote == expected)
    }
  }

  @Test(arguments: ["\r", "\n", "\r\n"]) func onlyFinalResultsAreOutcomes(end: String) throws {
    let expected = [
      ImportedOutcome(
        accession: "A1", code: "C71.1", system: "ICD-10", source: "pathology", date: "20240305",
        text: "Glioma\nH&E stain\nGrade 4\nDone", patientIDs: ["7", "8"]),
      ImportedOutcome(accession: "A3", source: "report", text: "Normal", patientIDs: ["7", "8"]),
    ]
    #expect(try ImportedOutcome.read(Array(hl7.replacing("\n", with: end).utf8)) == expected)
  }

  @Test func aSpreadsheetIsRead() throws {
    let text = "\u{FEFF}Text;Accession;date\r\n\"a;\"\"b\"\"\r\nc\"; A1 ;2024-02-29\r\n;;\r\n"
    let expected = ImportedOutcome(
      accession: "A1", source: "report", date: "20240229", text: "a;\"b\"\nc")
    #expect(try ImportedOutcome.read(Array(text.utf8)) == [expected])
  }

  @Test(arguments: [",C1,,", "A,,,", "A,Ann Miller,,", "A,C1,rumour,", "A,C1,,2023-02-29", "A,\""])
  func aWrongRowIsNamedByItsLine(row: String) {
    let error = #expect(throws: OutcomeError.self) {
      try ImportedOutcome.read(Array("accession,code,source,date\n\n\(row)".utf8))
    }
    #expect(error?.description.hasPrefix("line 3: ") == true)
  }
}
