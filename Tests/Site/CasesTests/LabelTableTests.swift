import Base
import Messages
import Tables
import TestScheduling
import Testing

@testable import Cases

/// Tables of labels as people save them.
@Suite(.computes) struct LabelTableTests {
  private func file(_ text: String) throws(TableError) -> LabelFile {
    try LabelFile(Array(text.utf8), named: "", .init())
  }

  private func labels(_ text: String) throws -> [String] {
    try file(text).rows.map(\.labels.preview)
  }

  private func refusal(_ text: String) -> String {
    #expect(throws: TableError.self) { try file(text) }.map { "\($0.line): \($0.rule)" } ?? ""
  }

  @Test(arguments: [
    "20260314", "2026-03-14", "14.03.2026", "14.3.2026", "2026/03/14", "3/14/2026", "14/03/2026",
    "14-Mar-2026", "\"March 14, 2026\"", "14. März 2026", "2026-03-14T00:00:00Z", "20260314.0",
    "3/14/2026 10:15 AM", "20260314T101500",
  ])
  func aDateWithOneReadingIsRead(cell: String) throws {
    #expect(try labels("uid,Diagnosis.Date\n1.2,\(cell)") == ["diagnosis_date=20260314"])
  }

  @Test(arguments: [
    ("03/04/2026", "which number is the month"), ("03/04/05", "which number is the year"),
    ("46095", "spreadsheet's number"), ("31.02.2026", "no day"), ("2026-03", "is no date"),
    ("today", "is no date"),
  ])
  func anUnclearDateIsRefusedWithItsRowAndCause(cell: String, cause: String) {
    let text = refusal("uid,diagnosis_date\n1.1,2026-01-01\n1.2,\(cell)")
    #expect(text.hasPrefix("3: the date in 'diagnosis_date'") && text.contains(cause))
  }

  @Test func oneDateShowsTheOrderOfItsColumn() throws {
    let table = "uid,diagnosis_date\n1.1,03/04/2026\n1.2,"
    #expect(try labels(table + "14/03/2026")[0] == "diagnosis_date=20260403")
    #expect(try labels(table + "03/14/2026")[0] == "diagnosis_date=20260304")
    #expect(refusal(table + "03/14/2026\n1.3,14/03/2026").hasPrefix("2: "))
  }

  @Test func aMissingValueChangesNothingAndIsNamed() throws {
    let table = try file("uid,a,er\n1,NA,+\n2,n/a,-\n3,-,#N/A\n4,none,json:\"NA\"\n5,NA,")
    #expect(table.rows.map(\.labels.preview) == ["er=+", "er=-", "", "a=none, er=NA", ""])
    #expect(table.remarks[0].hasPrefix("'NA' counts as an empty cell (2 times, first in line 2)"))
    #expect(refusal("uid,a\n1,#REF!").contains("spreadsheet's error #REF!"))
  }

  @Test(arguments: [
    "NA", "-", "#REF!", "(none)", " a", "=1+1", "o\u{308}", "4.0", "json:1", "a\rb",
  ])
  func eachValueSurvivesAnExport(value: String) throws {
    for key in ["k", "path", "accession_no", "diagnosis-text", "unnamed:_0", "patient_id"] {
      let rows = [
        ["sha256", LabelTable.column(for: key)], [sha256([]).hex, ExactCell.sheetCell(for: value)],
      ]
      let label = try LabelFile(rows.flatMap(CSVWriter.line), named: "", .init()).rows[0].labels[0]
      #expect(label.key == key && Array(label.value.utf8) == Array(value.utf8))
    }
  }

  @Test(arguments: ["4.0", "4.00e+00", "４"]) func anUnusualNumberStaysAndIsNamed(cell: String)
    throws
  {
    let table = try file("uid,grade\n1,3\n2,\(cell)")
    #expect(table.rows[1].labels["grade"] == cell)
    #expect(table.remarks.first?.hasPrefix("'grade' has numbers in the spelling \(cell);") == true)
  }

  @Test func lettersAreJoinedWithTheirAccents() throws {
    #expect(try Array(labels("uid,a\n1,O\u{308}dem")[0].utf8) == Array("a=\u{D6}dem".utf8))
  }

  @Test func idsKeepTheirZerosAndLoseTheMarksOfSpreadsheets() throws {
    let rows = try file("Accession No.,a\n000815,1\n'0816,1\n=\"0817\",1\n818.0,1").rows
    #expect(rows.map(\.target.text) == ["000815", "0816", "0817", "818"])
    #expect(refusal("accession;a\n1,23457E+11;1").contains("has rounded the id"))
  }

  @Test func aRowCanNameAPatientAndADay() throws {
    let rows = try file("Accession,Patient ID,Study Date,a\n,007,14.03.2026,1\nA2,008,x,2").rows
    #expect(rows.map(\.target) == [.day(patient: "007", date: "20260314"), .accession("A2")])
    #expect(rows.map(\.labels.preview) == ["a=1", "study_date=x, a=2"])
    #expect(rows.map(\.otherNames) == [[], [.patient("008")]])
    let study = StudyID(marking: sha256([]))
    let ids = try file("patient_id,study_id,a\n7,\(study),1\n8,trial-1,1").rows
    #expect(ids.map(\.target) == [.id(.study(study)), .patient("8")])
    #expect(ids.map(\.labels.preview) == ["a=1", "study_id=trial-1, a=1"])
    #expect(try labels("MRN,key\n7,accession") == ["key=accession"])
    #expect(try file("MRN,smoker\n7,yes").rows.map(\.target) == [.patient("7")])
  }

  @Test(arguments: [
    ("accession,Accession Number,a\nA1,A1,1\nA2,A3,1", "3: the columns 'accession' and"),
    ("patient,patient_id,a\nMiller,7,1", "2: the columns 'patient' and 'patient_id'"),
    ("patient_id,date,study_date,a\n7,2026-01-01,2026-01-02,1", "1: the columns 'date' and"),
    ("patient_id,mri_date,a\n7,2026-01-01,1", "1: the column 'mri_date' may name the study"),
    ("patient_id,date,a\n7,,1", "2: the row has a patient, but 'date'"),
    ("accession,patient_id,a\n#N/A,7,1", "2: 'accession' is empty"),
    ("patient_id,mri_date,a\nc\(String(repeating: "0", count: 31)),,1", "1: the column 'mri_date'"),
    ("Patient,,Tumour,End\nNo.,MRN,Code,State\n1,4711,C71,a", "2: this row and line 1 both"),
    ("MRN,a\n1,x\n\nMRN,b\n2,y", "4: this row and line 1 both"),
    ("id,accession,a\n1,A1,1", "2: 'id' must be"), ("name,a\nx,1", "1: no column names"),
  ])
  func aTableWhoseKeyIsUnclearIsRefused(text: String, start: String) {
    #expect(refusal(text).hasPrefix(start))
  }

  @Test func tooManyCellsAreRefusedBeforeAnyRowIsRead() {
    var options = InputTable.Options()
    options.maximumCells = 5
    let text = Array("uid,a,b\n1,#REF!,\n2,\"x,\ny\",z\n3,,".utf8)
    let error = #expect(throws: TableError.self) { try LabelFile(text, named: "", options) }
    #expect(error == TableError(line: 5, "a table may have 5 cells; split it"))
  }

  @Test func anOverlongReportIsRefusedBeforeItIsDecoded() {
    let start = "MSH|^~\\&|||||20260305||ORU^R01|1|P|2.5\rOBR|1||A1\rOBX|1|TX|x||"
    // No character set has been named for these bytes.
    let file = Array(start.utf8) + [UInt8](repeating: 0xFF, count: (8 << 20) + 1)
    let error = #expect(throws: TableError.self) { try LabelFile(file, named: "", .init()) }
    #expect(error?.rule.hasPrefix("a report may have") == true)
  }

  @Test func aTitleAboveMessagesFailsAlone() throws {
    let message = "MSH|^~\\&|||||20260305||ORU^R01|1|P|2.5\rOBR|1||A1\rOBX|1|TX|x||Cyst.||||||F"
    let rows = try file("Results of March\n\n" + message).rows
    #expect(rows.map { $0.labels[Label.report] } == [nil, "Cyst."])
    guard case .malformed(let rule) = rows[0].message?.content else {
      Issue.record("the title is not refused")
      return
    }
    #expect(rule.contains("MSH"))
  }

  @Test func aRowOfAnExportMustBeWhole() {
    let text = "sha256,level,key,value,frame,box\n\(sha256([]).hex),file,k\n"
    #expect(refusal(text).hasPrefix("2: the row has 3 cells"))
  }

  @Test func hl7FollowsAByteOrderMarkOrTheGivenEncoding() throws {
    let message =
      "MSH|^~\\&|||||20260305||ORU^R01|1|P|2.5\rOBR|1||A1\rOBX|1|TX|x||Œdème||||||F\r"
    let wide = ([0xFEFF] + message.utf16).withUnsafeBytes { [UInt8]($0) }
    let page = message.unicodeScalars.map { $0 == "Œ" ? 0x8C : UInt8($0.value) }
    for (bytes, encoding) in [(wide, nil), (page, "windows-1252")] as [([UInt8], String?)] {
      let row = try LabelFile(bytes, named: "", .init(encoding: encoding)).rows[0]
      #expect(row.message != nil && row.labels[Label.report] == "Œdème")
    }
    #expect(throws: TableError.self) { try LabelFile(page, named: "", .init()) }
  }
}
