import Messages
import SiteMessages
import TestScheduling
import Testing

@testable import ClusterClient
@testable import CommandLineTool

@Suite(.computes) struct QueryRemarksTests {
  private static func summary(_ change: (inout QuerySummary) -> Void) -> QuerySummary {
    var summary = QuerySummary(rankedFiles: 10, storedFiles: 10)
    change(&summary)
    return summary
  }

  @Test func completeResultsHaveNoWarnings() {
    #expect(QueryRemarks.warnings(Self.summary { _ in }, of: "a.png").isEmpty)
    // A search by code does not use the index.
    let byCode = Self.summary {
      $0.byCode = true
      $0.rankedFiles = 0
    }
    #expect(QueryRemarks.warnings(byCode, of: "a.png").isEmpty)
  }

  @Test func eachProblemCausesAWarning() {
    let summary = Self.summary {
      $0.remarks = [.nothingAlike, .nearlyConstant, PictureRemark(rawValue: 99)]
      $0.rankedFiles = 7
      $0.unreadablePictures = 2
      $0.problem = "no leader\u{1b}[2J"
    }
    let lines = QueryRemarks.warnings(summary, of: "a.png")
    #expect(lines[0].hasPrefix("a.png: nothing like it is stored"))
    #expect(lines[1].hasPrefix("a.png: almost a single shade of grey"))
    #expect(lines[2] == "the index is incomplete: only 7 of 10 files were compared")
    #expect(lines[3].hasPrefix("2 stored pictures could not be compared"))
    #expect(lines[4].hasPrefix("recently stored files may be missing: no leader"))
    #expect(lines.count == 5 && !lines.joined().contains("\u{1b}"))
    #expect(
      summary.remarks.map(\.key) == ["nothing_alike", "nearly_constant", "remark_99"])
  }

  @Test func theHeadIsNamed() {
    let note = "Similar in appearance; the disease may differ."
    #expect(QueryRemarks.note(Self.summary { _ in }) == note)
    let text = QueryRemarks.note(Self.summary { $0.head = HeadStatus(key: "grade\u{1b}") })
    #expect(text.hasPrefix(note) && text.contains("label grade") && !text.contains("\u{1b}"))
  }

  @Test func uploadsReportPicturesThatAreHardToFind() {
    let reply = StoreReply(remarks: [.nearlyConstant])
    func report(_ reply: StoreReply) -> UploadReport {
      let item = UploadItem(path: "b.png", sizeBytes: 3)
      return UploadReport(
        outcomes: [UploadOutcome(item: item, result: .stored(reply))], unreadable: [], seconds: 1)
    }
    #expect(report(reply).remarks.map { $0.prefix(20) } == ["b.png: almost a sing"])
    #expect(report(StoreReply()).remarks.isEmpty)
  }

  @Test func indexStateIsOneLine() {
    var status = NodeStatusReply(node: "mu-1", indexedFiles: 3, storedFiles: 9)
    #expect(
      ClusterReport.indexText(status) == "index of mu-1: 3 of 9 files, initial fill in progress")
    status.indexedFiles = 9
    status.indexCompleteMilliseconds = 1
    #expect(ClusterReport.indexText(status) == "index of mu-1: 9 of 9 files")
    status.indexProblem = "no leader"
    #expect(ClusterReport.indexText(status) == "index of mu-1: 9 of 9 files; no leader")
    status.problem = "no leader"
    #expect(ClusterReport.indexText(status) == "index of mu-1: 9 of 9 files")
  }
}
