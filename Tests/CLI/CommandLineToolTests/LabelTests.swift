import Base
import Cases
import ClusterClient
import ImagePipeline
import Messages
import SiteMessages
import Terminal
import TestScheduling
import TestSupport
import Testing

@testable import CommandLineTool

@Suite(.computes) struct LabelFileTests {
  private func rows(_ text: String, path: String = "a.csv") throws -> [LabelAssignment] {
    try LabelFile(Array(text.utf8), path: path).rows
  }

  @Test func malformedTitlesAreRefusedForTheirTrueFault() {
    let wide = "id" + String(repeating: ",a", count: 100_000)
    for (titles, fault) in [(wide, "more than 1024 columns"), ("id,\"a", "is not closed")] {
      let failure = #expect(throws: CommandFailure.self) { try rows(titles + "\n") }
      #expect(failure?.message.contains(fault) == true)
    }
  }

  @Test func aSpreadsheetIsRead() throws {
    let text =
      "\u{FEFF}Report;Accession Number;SeriesInstanceUID;Tumour Grade;\r\n"
      + "\"a;\"\"b\"\"\r\nc\"; A1 ;;;7\r\n;;;;\r\n;A1;1.2.3;(none);\r\n"
    let rows = try rows(text)
    #expect(rows.map(\.target) == [.accession("A1"), .uid("1.2.3")])
    #expect(rows.map(\.origin) == ["a.csv line 2", "a.csv line 5"])
    #expect(
      rows.map(\.labels) == [
        [Label(key: "report", value: "a;\"b\"\nc")], [Label(key: "tumour_grade")],
      ])
  }

  @Test func pathsAreRelativeToTheFile() throws {
    let folder = try TemporaryDirectory()
    try folder.write("a.png", text: "")
    let rows = try rows("path,a\na.png,1\nb.png,1", path: folder.path("labels.csv"))
    #expect(rows.map(\.target) == [.path(folder.path("a.png")), .path("b.png")])
  }

  @Test(arguments: [
    ",,C1", "A,,C1,C2", "A,\"", ",17,C1", "A,," + String(repeating: "x", count: 2000),
  ])
  func aWrongRowIsNamedByItsLine(row: String) {
    let failure = #expect(throws: CommandFailure.self) {
      try rows("accession,id,diagnosis\n\n\(row)")
    }
    #expect(failure?.message.hasPrefix("a.csv line 3: ") == true && failure?.status == .badInput)
  }

  @Test func anHL7ResultBecomesLabels() throws {
    let order =
      ["OBR", "1", "", "A1"] + Array(repeating: "", count: 18) + ["20260305", "", "SP", "F"]
    let message = [
      "MSH|^~\\&|LIS|H|X|H|20260305||ORU^R01|1|P|2.5", "PID|1||P1", order.joined(separator: "|"),
      "OBX|1|CE|dx||C64^Kidney cancer^I10||||||F",
    ]
    let row = try #require(try rows(message.joined(separator: "\r")).first)
    #expect(row.target == .accession("A1") && row.origin == "a.csv line 3")
    #expect(row.message?.orderingKeys.contains("P1") == true)
    #expect(
      row.labels.map { "\($0.key)=\($0.value)" }.sorted() == [
        "diagnosis=C64", "diagnosis_date=20260305", "diagnosis_source=pathology",
        "diagnosis_system=ICD-10", "diagnosis_text=Kidney cancer", "report=Kidney cancer",
      ])
  }

  @Test func oneRowForEachFindingGivesSeveralValues() throws {
    let rows = try rows(
      "uid,finding,frame,box\n1.2,nodule,3.0,1 2 3 4\n1.3,none,,\n1.2,mass,,\n1.2,mass,,")
    #expect(rows.map(\.target) == [.uid("1.2"), .uid("1.3")])
    let box = PictureRegion(x: 1, y: 2, width: 3, height: 4)
    #expect(
      rows[0].labels == [
        Label(key: "finding", value: "nodule", frameNumber: 3, box: box),
        Label(key: "finding", value: "mass"),
      ])
  }

  @Test func datedStatementsStayAHistory() throws {
    let rows = try rows(
      "uid,diagnosis,diagnosis_date\n1.2,A,2026-01-01\n1.2,B,2026-02-01\n1.2,C,2026-01-01")
    #expect(rows.map { $0.labels.values(of: "diagnosis") } == [["A", "C"], ["B"]])
  }

  @Test(arguments: ["1.2,P2,,,", "1.2,,(none),,", "1.3,,a,L4,", "1.3,,a,series,2", "1.3,,a,,0"])
  func contradictionsAndWrongPlacesAreNamedByTheirLine(row: String) {
    let failure = #expect(throws: CommandFailure.self) {
      try rows("uid,patient,k,level,frame\n1.2,P1,a,,\n\(row)")
    }
    #expect(failure?.message.hasPrefix("a.csv line 3: ") == true)
  }

  @Test func theExportLeavesOutWithheldPatientsAndReportsAndKeepsLevels() throws {
    let labels = [
      Label(key: "level", value: "L4", level: .patient),
      Label(key: "diagnosis", value: "a, \"b\"", level: .series),
      Label(key: "diagnosis_date", value: "20260101", level: .series),
      Label(key: "diagnosis", value: "c", level: .series),
      Label(key: "finding", value: "=x", level: .file, frameNumber: 2),
    ]
    var metadata = FileMetadata(
      fileDigest: sha256([1]),
      labels: labels + [Label(key: "report", value: "Miller", level: .study)])
    var sheet = LabelSheet()
    sheet.add(FileEntry(fileID: [1], metadata: metadata, withheld: true))
    metadata.fileDigest = sha256([2])
    sheet.add(FileEntry(fileID: [2], metadata: metadata))
    let rows = try LabelFile(sheet.bytes, path: "a.csv").rows
    #expect(rows.map(\.target) == Array(repeating: .digest(sha256([2])), count: 3))
    #expect(rows.flatMap { row in row.labels.map { $0.at(row.level) } } == labels)
  }
}
