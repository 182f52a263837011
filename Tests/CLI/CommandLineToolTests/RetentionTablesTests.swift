import Base
import Cases
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient
@testable import CommandLineTool

/// Holds and rules travel with an export, and officers find the same list of due studies.
@Suite(.computes) struct RetentionTablesTests {
  private func row(_ columns: [String], _ line: String) -> SiteExport.Row {
    let cells = line.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    return SiteExport.Row(
      origin: "line 2", cells: Dictionary(uniqueKeysWithValues: zip(columns, cells)))
  }

  @Test func theFileWithTheLowestDigestStandsForAHeldStudyAndItsPatient() {
    var tables = RetentionTables(holds: [LegalHold(id: [1], subject: [0xC1])])
    let files = [(9, 0xD1), (7, 0xD1), (8, 0xD2), (6, 0xD3)].map { digest, study in
      var file = FileEntry(metadata: FileMetadata(fileDigest: [UInt8(digest)]))
      file.studyID = [UInt8(study)]
      file.patientID = [0xC1]
      return file
    }
    tables.add(files) { $0 == [0xD3] ? [] : [[1]] }
    #expect(tables.holds.map(\.studyFiles) == [[[7], [8]]])
    #expect(tables.holds.map(\.patientFiles) == [[[7]]])
  }

  @Test func anImportPlacesHoldsFirstAndThenTheLongestRule() throws {
    var tables = RetentionTables()
    for line in ["short,CT MR,,,5,", "all,,trial,a,forever,", "general,,,,10,28"] {
      try tables.addRule(row(RetentionTables.ruleColumns, line))
    }
    let id = String(repeating: "ab", count: 16)
    try tables.addHold(row(RetentionTables.holdColumns, "\(id),claim 7,eva,1,4711,,"))
    #expect(
      (tables.holdImports + tables.ruleImports).map(\.name) == [
        "the legal hold abababababab of eva (claim 7)", "the rule 'all'", "the rule 'general'",
        "the rule 'short'",
      ])
  }

  @Test(arguments: ["a,,,,0,", "a,,,,,", "a,,,,ten,", "a,,,,5,-1", ",,,,5,", "a,,,,forever,28"])
  func aWrongRuleIsRefused(line: String) {
    var tables = RetentionTables()
    #expect(throws: (any Error).self) { try tables.addRule(row(RetentionTables.ruleColumns, line)) }
  }

  @Test func aLongListHasTheSameOrdersInWhateverOrderItsStudiesCome() {
    let studies = (0..<1001).map {
      StudyRetention(
        studyID: Array("\($0)".utf8), keepUntil: "201\($0 % 7)-01-01",
        storedAtMilliseconds: UInt64($0), mark: Array("\($0)".utf8))
    }
    let list = DueStudies(studies)
    #expect(list.orders.map(\.subjectIDs.count) == [1000, 1])
    #expect(list.orders[0].part?.keptUntil == "2016-01-01")
    #expect(DueStudies(studies.reversed() + [studies[5]]).orders == list.orders)
    #expect(DueStudies(Array(studies.dropLast())).orders.map(\.part) == [nil])
  }
}
