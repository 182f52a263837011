import Base
import Cases
import Glibc
import ImagePipeline
import Messages
import SiteMessages
import Terminal
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient

@Suite(.computes) struct SiteExportTests {
  private let scratch: TemporaryDirectory

  init() throws { scratch = try TemporaryDirectory() }

  /// Exports one file whose name, label, objection and note are the text, and reads the folder.
  private func exported(_ text: String = "a", path: String = "f", isFormer: Bool = false) throws
    -> SiteExport
  {
    let labels = [
      Label(key: "k", value: text, level: .study),
      Label(key: "patient", value: "P", level: .series),
    ]
    let file = FileEntry(
      fileID: [4], metadata: FileMetadata(fileName: text, fileDigest: sha256([7]), labels: labels),
      withheld: true, seriesID: [3], studyID: [2], patientID: [1], namesFormerPatient: isFormer)
    var manifest = ExportManifest()
    manifest.add(file, in: CaseSummary(SeriesEntry(central: file)), path: path, problem: "")
    try scratch.write("out/f", [7])
    try scratch.write("out/manifest.csv", manifest.bytes)
    let list = CaseList(
      listID: Array(sha256([]).prefix(16)), entries: [CaseListEntry(fileID: [4], note: text)])
    var tables = SiteTables([file], objections: [text], lists: [list])
    tables.findings = [
      FindingDefinition(name: "own", words: text, author: "ada"),
      FindingDefinition(name: "listed", words: "mass", source: "chest X-ray"),
      FindingDefinition(name: "off", author: "ada"),
    ]
    try tables.write(to: scratch.path("out"))
    return try SiteExport(folder: scratch.path("out"), site: "main")
  }

  @Test(arguments: [
    " a ", "(none)", "a\r\nb\n", "\u{1B}x", "=1+1", "'-x", "json:\"a\"", "007", "\"肺;\t",
  ])
  func valuesSurviveExactly(text: String) throws {
    let export = try exported(text)
    #expect(export.items.map(\.name) == [text])
    #expect(
      export.findings == [.init(name: "off"), .init(name: "own", words: text, author: "ada")])
    #expect(export.items.first?.labels == [Label(key: "patient", value: "P")])
    #expect(export.labels.map(\.level) == [.study, .series])
    #expect(export.labels.first?.labels == [Label(key: "k", value: text)])
    #expect(export.withheldPatients == [text] && export.withheldDigests == [sha256([7])])
    #expect(export.lists.first?.entries == [CaseListEntry(fileID: sha256([7]), note: text)])
    let manifest = try LabelFile(Array(scratch.text("out/manifest.csv").utf8), path: "m").rows
    #expect(manifest.map(\.labels) == export.labels.map(\.labels))
  }

  @Test(arguments: ["../secret", "/etc/passwd", "link"]) func noPathLeavesTheFolder(path: String)
    throws
  {
    try scratch.write("out/f", [7])
    try #require(symlink(scratch.write("secret", [7]), scratch.path("out/link")) == 0)
    let failure = #expect(throws: CommandFailure.self) { try exported(path: path) }
    #expect(failure?.message == "manifest.csv line 2: the path '\(path)' leaves the folder")
  }

  @Test func anExportOfTheFirstReleaseLacksTwoColumnsAndTheTableOfPatients() throws {
    _ = try exported()
    let rows = try CSVReader(Array(scratch.text("out/manifest.csv").utf8)).map(\.fields)
    let old = rows.flatMap { CSVWriter.line(Array($0.prefix(20))) }
    try scratch.write("out/manifest.csv", old)
    try #require(unlink(scratch.path("out/patients.csv")) == 0)
    let export = try SiteExport(folder: scratch.path("out"), site: "main")
    #expect(export.items.count == 1 && export.patients.isEmpty)
    #expect(try LabelFile(old, path: "m").rows.map(\.labels) == export.labels.map(\.labels))
  }

  @Test func twoPatientsWithOnePatientIDHaveTwoFolders() {
    var manifest = ExportManifest()
    let folders = ([[1], [2]] as [[UInt8]]).map { id in
      let metadata = FileMetadata(labels: [Label(key: "patient", value: "P")])
      let file = FileEntry(site: "a", metadata: metadata, seriesID: id, patientID: id)
      return manifest.path(of: file, in: CaseSummary(SeriesEntry(central: file))).prefix(7)
    }
    #expect(folders == ["a-P-01/", "a-P-02/"])
  }

  @Test func aFileOfAFormerPatientCarriesNoLabelOfThePresentOne() throws {
    let metadata = FileMetadata(labels: [Label(key: "smoker", value: "yes", level: .patient)])
    let study = StudyID(marking: sha256([]))
    let file = FileEntry(
      metadata: metadata, studyID: study.bytes, patientID: [2], namesFormerPatient: true)
    let tables = SiteTables([file], objections: [], lists: [])
    #expect(tables.uncorrectedStudies == [study])
    try scratch.write("out/f", [7])
    try tables.write(to: scratch.path("out"))
    #expect(try !scratch.text("out/labels.csv").contains("smoker"))
  }

  @Test func theFirstFilesWithoutAPseudonymisedFormAreNamed() {
    let ids = (0..<12).map { [UInt8](repeating: UInt8($0), count: 16) }
    #expect(ExportManifest.names(ofLeftOut: [ids[1], ids[2]]) == "010101010101, 020202020202")
    #expect(ExportManifest.names(ofLeftOut: ids).hasSuffix(", 090909090909 and 2 more"))
  }

  @Test func aStudyWithoutACorrectedFileIsLeftOut() throws {
    let export = try exported(isFormer: true)
    #expect(export.items.isEmpty && export.uncorrected.isEmpty && export.missing.count == 1)
  }

  @Test(arguments: ["", "unknown", "NEW"]) func onlyAFileWithAPatientIDCorrectsItsStudy(id: String)
    throws
  {
    _ = try exported()
    var manifest = ExportManifest()
    for patient in ["OLD", id] {
      var file = FileEntry(fileID: Array(patient.utf8), namesFormerPatient: patient == "OLD")
      file.metadata = FileMetadata(fileDigest: sha256([7]))
      file.metadata?.dicom = .init(patientID: patient)
      manifest.add(file, in: CaseSummary(SeriesEntry(central: file)), path: "f", problem: "")
    }
    try scratch.write("out/manifest.csv", manifest.bytes)
    #expect(
      try SiteExport(folder: scratch.path("out"), site: "main").uncorrected.isEmpty == (id != "NEW")
    )
  }

  @Test func missingAndChangedFilesAreNoticed() throws {
    #expect(try exported(path: "gone").missing.map(\.status) == [.notFound])
    let item = try #require(exported().items.first)
    try scratch.write("out/f", [8])
    let failure = #expect(throws: CommandFailure.self) { try item.verifiedDigest() }
    #expect(failure?.code == "DIGEST_MISMATCH")
  }
}
