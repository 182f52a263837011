import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct HL7DocumentTests {
  private static let text = "OBX|1|TX|R||Tear.||||||F"

  /// Reads an event about the document D1 of the order A1.
  private func read(
    _ trigger: String, _ values: [Int: String] = [:], orders: [String] = [], text: String = text
  ) -> HL7Message {
    let usual = [2: "DI", 7: "202603020900", 12: "D1", 15: "A1", 17: "AU"]
    let document = hl7Segment("TXA", usual.merging(values) { $1 })
    let segments = ["EVN||202603021100", "PID|||7"] + orders + [document, text]
    return HL7Message(hl7Message("MDM^\(trigger)", segments))
  }

  @Test(
    arguments: [
      ("T02", "AU", "", .final), ("T02", "LA", "AV", .final), ("T02", "", "", .final),
      ("T02", "PA", "", .preliminary), ("T02", "DI", "", .preliminary),
      ("T02", "AU", "UN", .preliminary), ("T04", "LA", "", .final), ("T08", "AU", "", .corrected),
      ("T08", "IP", "", .preliminary), ("T11", "", "", .withdrawn), ("T04", "AU", "CA", .withdrawn),
      ("T04", "AU", "OB", .withdrawn),
    ] as [(String, String, String, ReportRecord.Status)])
  func eventAndTXADecideTheStatus(
    trigger: String, completion: String, availability: String, status: ReportRecord.Status
  ) throws {
    let result = try #require(read(trigger, [17: completion, 19: availability]).results.first)
    #expect(result.statuses == [status] && result.texts == [status == .withdrawn ? "" : "Tear."])
    #expect(
      result.accession == "A1" && result.order == "document D1" && result.patient.ids == ["7"])
    #expect(result.date == (trigger == "T02" ? "20260302090000" : "20260302110000"))
  }

  @Test func aReplacementWithdrawsItsParentAndAnAddendumDoesNot() {
    let replaced = read("T10", [12: "D2", 13: "D1"]).results
    #expect(replaced.map(\.order) == ["document D2", "document D1"])
    #expect(replaced.flatMap(\.statuses) == [.corrected, .withdrawn])
    let added = read("T06", [12: "D2", 13: "D1"]).results
    #expect(added.map(\.order) == ["document D2"] && added.flatMap(\.statuses) == [.final])
    #expect(read("T06").results.flatMap(\.reports).map(\.isAddendum) == [true])
  }

  @Test func onlyTheCancellationOfASignedReportWithdrawsTheDiagnosis() {
    let forms: [[Int: String]] = [[:], [17: "PA"], [12: "D2", 13: "D1"], [19: "OB"]]
    let results = forms.flatMap { read("T11", $0, text: "").results }
    #expect(results.map(\.withdraws) == [true, false, false, false])
    #expect(results.allSatisfy { $0.statuses == [.withdrawn] })
  }

  @Test(arguments: [
    (["ORC|RE||B1"], ["B1"]), (["ORC|RE||B1", "OBR|1||B2"], ["B2"]),
    (["OBR|1||B2", "IPC|B3"], ["B3"]), (["OBR|1||B1", "NTE|1||Fall.", "OBR|2||B2"], ["B1", "B2"]),
  ])
  func eachOrderGetsTheDocument(orders: [String], accessions: [String]) {
    let results = read("T02", orders: orders).results
    #expect(results.map(\.accession) == accessions && results.allSatisfy { $0.texts == ["Tear."] })
  }

  @Test func aDocumentNeedsAStudyAndANotificationIsSkipped() {
    #expect(read("T02", [15: ""]).rule.hasPrefix("the order names no study"))
    #expect(read("T01", text: "").results.first?.skipped.contains("T02") == true)
  }
}
