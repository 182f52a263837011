import Dicom
import Messages
import SiteMessages
import TestScheduling
import Testing

@testable import Cases
@testable import Words

/// Follows reports from their files to the stored labels, and to the answers of the search.
@Suite(.computes) struct ReportMeaningTests {
  private static let rest = "The heart is of normal size, and the lungs are clear."

  private func labels(after messages: [String], on stored: [Label] = []) -> [Label] {
    messages.flatMap { HL7Message(Array($0.utf8)).rows { "line \($0)" } }
      .filter(\.skipped.isEmpty).reduce(stored) { $0.changed(by: $1.labels) }
  }

  /// - Parameter observations: the fields from OBX-2 on.
  private func result(_ observations: [String], status: String = "F") -> String {
    let order = "OBR|1||A1|CXR^Chest|||202603020800" + String(repeating: "|", count: 18) + status
    let header = "MSH|^~\\&|RIS||||202603020900||ORU^R01|1|P|2.5"
    return ([header, order] + observations.map { "OBX|1|\($0)" }).joined(separator: "\r")
  }

  private func document(
    _ event: String, _ number: String, of parent: String = "", hour: Int, status: String = "AU",
    _ observations: [String] = []
  ) -> String {
    let segments = [
      "MSH|^~\\&|RIS||||20260302\(hour)00||MDM^\(event)|\(hour)|P|2.5", "EVN||20260302\(hour)00",
      "TXA|1|DI||||||||||\(number)|\(parent)||A1||\(status)",
    ]
    return (segments + observations.map { "OBX|1|\($0)" }).joined(separator: "\r")
  }

  private func texts(_ labels: [Label]) -> [String] {
    labels.values(of: Label.report).filter { !$0.isEmpty }
  }

  /// Returns the searches that find a study with these labels.
  private func hits(_ searches: [String], in labels: [Label]) -> [String] {
    let reader = WordReader(.builtIn)
    let reports = labels.filter(\.isReport).map {
      SectionedReport(text: $0.value, edition: $0.edition)
    }
    let terms = reader.terms(descriptions: [], reports: reports)
    return searches.filter { text in
      let query = reader.query(text)
      return query.required.allSatisfy { $0.matches(terms) }
        && !query.excluded.contains { $0.matches(terms) }
    }
  }

  private func hits(in labels: [Label]) -> [String] {
    hits(["pneumothorax", "no pneumothorax", "effusion", "pneumonia"], in: labels)
  }

  private func labels(ofPDF listing: String) -> [Label] {
    let document = PDFText(listing: listing)
    return [Label(report: ReportRecord(document.text, isPartial: document.isPartial), id: "1")]
  }

  @Test(arguments: [
    [
      "CE|P^PROCEDURE^L||58^CHEST 2 VIEWS^L", "TX|H^HISTORY^L||Pneumonia. Cough and fever.",
      "TX|I^IMPRESSION^L||Large pneumothorax.",
    ],
    ["ST|PTX^Pneumothorax^L||Present, 3 cm.", "ST|EFF^Pleural effusion^L||Absent."],
    [
      "FT|HTML^Display format in HTML^AUSPDI||<HTML><P>FINDINGS<br>There is no pleural effusion"
        + "<br>Large right pneumothorax</P></HTML>"
    ],
  ])
  func aResultAffirmsOnlyItsFinding(observations: [String]) {
    let message = result(observations + ["TX|&GDT^Report||\(Self.rest)"])
    let stored = labels(after: [message], on: [Label(key: Label.diagnosis, value: "J93")])
    #expect(hits(in: stored) == ["pneumothorax"] && stored[Label.diagnosis] == "J93")
  }

  @Test(arguments: [
    ("410515003", "Known present", "pneumothorax"),
    ("410516002", "Known absent", "no pneumothorax"),
    ("272519000", "Absence findings (qualifier value)", "no pneumothorax"),
  ])
  func aStructuredReportFollowsItsModifier(code: String, meaning: String, hit: String) throws {
    let content = DicomTag(0x0040, 0xA730, .sq)
    func item(_ relationship: String, _ name: [String], _ value: [String]) -> DataSet {
      var item = DataSet([DicomTag(0x0040, 0xA010, .cs): relationship])
      for (tag, code) in [
        (DicomTag(0x0040, 0xA043, .sq), name), (DicomTag(0x0040, 0xA168, .sq), value),
      ] {
        let coded = DataSet([
          DicomTag(0x0008, 0x0100, .sh): code[0], DicomTag(0x0008, 0x0104, .lo): code[1],
        ])
        item.set(tag, items: [coded])
      }
      return item
    }
    var finding = item("CONTAINS", ["121071", "Finding"], ["36118008", "Pneumothorax"])
    let context = item("HAS CONCEPT MOD", ["408729009", "Finding context"], [code, meaning])
    finding.set(content, items: [context])
    var file = DataSet([.classUID: "1.2.840.10008.5.1.4.1.1.88.22"])
    file.set(content, items: [finding, DataSet([DicomTag(0x0040, 0xA160, .ut): Self.rest])])
    let record = try #require(try DicomObject(file.file()).report())
    #expect(hits(in: [Label(report: record, id: "1")]) == [hit])
  }

  @Test func aTableInAPDFKeepsItsRowsAndAPartProvesNoAbsence() {
    let table = """
      page
      word 500 0 1200 100 Pneumothorax
      word 500 150 900 250 Effusion
      word 3000 0 3300 100 absent
      word 3000 150 3350 250 present
      """
    #expect(hits(in: labels(ofPDF: table)) == ["no pneumothorax", "effusion"])
    #expect(hits(in: labels(ofPDF: "partial\npage\nline \(Self.rest)")) == [])
  }

  @Test func anAddendumAddsToItsDocumentAndGoesWithIt() {
    let both = labels(after: [
      document("T02", "D1", hour: 10, ["CE|DX||J93^Pneumothorax^I10"]),
      document("T06", "D2", of: "D1", hour: 11, status: "PA", ["TX|R||Perhaps more."]),
      document("T04", "D2", hour: 12, ["CE|DX||J90^Effusion^I10"]),
    ])
    #expect(texts(both) == ["Pneumothorax", "Effusion"])
    #expect(both.values(of: Label.diagnosis) == ["J93", "J90"])
    #expect(texts(labels(after: [document("T11", "D1", hour: 13)], on: both)) == [])
    let alone = labels(after: [document("T11", "D2", of: "D1", hour: 13)], on: both)
    #expect(texts(alone) == ["Pneumothorax"])
  }

  @Test func aSignedDocumentReplacesTheDraftOfItsResultInAnyOrder() {
    let messages = [
      result(["TX|R||Sarcoma."], status: "P"), document("T02", "D1", hour: 10, ["TX|R||Cyst."]),
    ]
    #expect(texts(labels(after: messages)) == ["Cyst."])
    #expect(texts(labels(after: messages.reversed())) == ["Cyst."])
  }

  @Test func aDocumentForAnotherOrderLeavesTheDraft() {
    let board = document("T02", "D1", hour: 10, ["TX|R||Discussed."])
      .replacing("\rTXA", with: "\rOBR|1||A12\rTXA")
    let messages = [result(["TX|R||Sarcoma."], status: "P"), board]
    #expect(texts(labels(after: messages)) == ["Sarcoma.", "Discussed."])
  }

  @Test func aNoticeOfTheSignatureMakesTheDraftFinal() {
    let draft = document("T02", "D1", hour: 10, status: "PA", ["TX|R||Cyst."])
    let notice = document("T03", "D1", hour: 11)
    let signed = labels(after: [draft, notice, draft, notice]).filter(\.isReport)
    #expect(signed.map(\.value) == ["Cyst."] && signed.map(\.edition?.status) == [.final])
    #expect(!labels(after: [notice]).contains { $0.isReport })
  }
}
