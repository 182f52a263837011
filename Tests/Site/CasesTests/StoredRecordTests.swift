import Dicom
import Messages
import TestScheduling
import Testing

@testable import Cases

@Suite(.computes) struct StoredRecordTests {
  @Test func aRecordSurvivesItsLabelAndAnExport() throws {
    var record = ReportRecord("Brief", status: .corrected, time: "20260302", language: "de")
    record.append("Übelkeit.\nSturz.", as: .history)
    record.append("Fraktur.", as: .impression)
    let label = Label(report: record, id: "A1", sender: "ris")
    let edition = try #require(label.edition)
    #expect(ReportEdition(text: edition.text) == edition)
    #expect(ReportRecord(text: label.value, edition: edition) == record)
  }

  @Test func headingsInPlainTextBeginSections() {
    let record = ReportRecord("Chest\nHistory: Cough.\nFindings:\nClear.\nImpression: Normal.")
    #expect(record.outline.map(\.role) == [nil, .history, .findings, .impression])
  }

  @Test func aWrappedSentenceStaysInItsSection() {
    let record = ReportRecord("History: cough, evaluate for\npneumonia.\nThe lungs are clear.")
    #expect(record.outline.map(\.role) == [.history, nil])
    #expect(record.outline.last?.text == "The lungs are clear.")
  }

  @Test func onlyAQuotationThatNoFinalReportHasIsMarked() {
    let reports = [
      Label(report: ReportRecord("Pneumothorax. Effusion.", status: .preliminary), id: "1"),
      Label(report: ReportRecord("No Pneumothorax. Effusion.", status: .final), id: "2"),
    ]
    #expect(reports.marking(clause: "Pneumothorax") == "[draft] Pneumothorax")
    #expect(reports.marking(clause: "Effusion") == "Effusion")
  }
}
