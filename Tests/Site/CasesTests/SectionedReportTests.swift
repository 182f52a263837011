import Dicom
import Messages
import SiteMessages
import TestScheduling
import Testing
import Words

@testable import Cases

@Suite(.computes) struct SectionedReportTests {
  @Test func findingsAreLearnedOnlyFromTheSectionsThatStateThem() {
    var record = ReportRecord(status: .final)
    record.append("Known pneumonia. There is a fracture.", as: .history)
    record.append("Pneumothorax: present", as: nil)
    let label = Label(report: record, id: "1")
    let report = SectionedReport(text: label.value, edition: label.edition)
    let reader = FindingReader(
      ["pneumonia", "fracture", "pneumothorax"].map { FindingDefinition(name: $0, words: $0) })
    #expect(
      reader.verdicts(on: [0, 1, 2], in: [report]) == [.unmentioned, .unmentioned, .affirmed])
  }
}
