import Base
import Cases
import Dicom
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

@testable import ImagePipeline
@testable import OwnerCore

@Suite(.calls, .teardown) struct LongReportTests {
  private let fixture: OwnerFixture
  private let text = String(repeating: "Läsion. ", count: 58_000) + "Pneumothorax."

  init() throws { fixture = try OwnerFixture() }

  private func reports(of file: [UInt8]) async throws -> [String] {
    var files = try await fixture.listed(.id(file))
    try await files.completeReports {
      try await fixture.ask(ImageOwnerMethods.readReport, $0).text
    }
    return files[0].metadata?.labels.values(of: Label.report) ?? []
  }

  @Test func aLongReportIsKeptWholeOutsideOfTheRecordsAndCanBeUndone() async throws {
    let stored = try await fixture.store(slice())
    let label = Label(key: Label.report, value: text)
    let change = LabelChange(target: .init(name: .id(stored.studyID)), labels: [label])
    for isChanged in [true, false] {
      let reply = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: [change]))
      #expect(reply.hasChanged == isChanged)
    }
    #expect(try await reports(of: stored.fileID) == [text])
    #expect(try await fixture.view(stored.fileID).record.encodedByteCount < 16 << 10)
    let replaced = try await fixture.label(.id(stored.studyID), ["report": "Normal."])
    #expect(try await reports(of: stored.fileID) == ["Normal."])
    try await fixture.undo(replaced.command)
    #expect(try await reports(of: stored.fileID) == [text])
  }

  @Test func anUploadKeepsALongReportAndALongLabel() async throws {
    let document = try await fixture.store(report(text))
    let picture = try await fixture.store(
      TestImages.png(), labels: [Label(key: Label.report, value: "A" + text)])
    #expect(try await reports(of: document.fileID) == [text])
    #expect(try await reports(of: picture.fileID) == ["A" + text])
  }

  @Test func aLabelAboveTheLimitIsRefusedButAFileIsStoredAndCountsAsCut() async throws {
    let long = text + String(repeating: " More.", count: 1000)
    let stored = try await fixture.store(slice())
    let refusal = await refusalOf { try await fixture.label(.id(stored.studyID), ["report": long]) }
    #expect(refusal?.message.contains("524288") == true)
    let document = try await fixture.store(report(long))
    #expect(try await fixture.fetch(document.fileID).file == report(long).file())
    let kept = try #require(await reports(of: document.fileID).first)
    #expect(kept.hasPrefix(text) && kept.hasSuffix(Label.reportHeadMark))
  }

  @Test func theJobCompletesATextThatFormatOneHasCut() async throws {
    let cut = text.shortened(toBytes: 4000) + Label.reportHeadMark
    let document = try await fixture.storeInFormatOne(report(text).file()) { file in
      var edition = ReportEdition(id: "1.2.3.90", status: .ofFile)
      edition.isPartial = true
      file.description.identity?.metadata?.labels = [
        Label(key: Label.report, value: cut, edition: edition)
      ]
    }
    #expect(try await reports(of: document.fileID) == [cut])
    try await fixture.pass("reports")
    #expect(try await reports(of: document.fileID) == [text])
  }

  @Test func theJobReadsTheStatusThatFormatTwoHasNotStored() async throws {
    var draft = report("Osteosarcoma.")
    draft.set(DicomTag(0x0040, 0xA493, .cs), "UNVERIFIED")
    let document = try await fixture.storeInFormatOne(draft.file()) { file in
      let edition = ReportEdition(id: "1.2.3.90", status: .ofFile)
      file.description.identity?.metadata?.labels = [
        Label(key: Label.report, value: "Osteosarcoma.", edition: edition)
      ]
    }
    func stored() async throws -> [Label] {
      try await fixture.listed(.id(document.fileID))[0].metadata?.labels.filter(\.isReport) ?? []
    }
    #expect(try await stored().map(\.awaitsReading) == [true])
    try await fixture.pass("reports")
    #expect(try await stored().map { $0.isDraft && $0.isTextOfFile } == [true])
  }

  @Test func atLevelTwoAReportIsStoredAsFormatTwoAndReadAfterTheUpgrade() async throws {
    fixture.master.alter(MasterCloudMethods.lookup) { $0.level = 2 }
    var draft = report("Osteosarcoma.")
    draft.set(DicomTag(0x0040, 0xA493, .cs), "UNVERIFIED")
    let document = try await fixture.store(draft)
    func statuses() async throws -> [ReportStatus] {
      let labels = try await fixture.listed(.id(document.fileID))[0].metadata?.labels ?? []
      return labels.compactMap { $0.edition?.status }
    }
    #expect(await refusalOf { try await fixture.pass("reports") }?.reason == .levelTooLow)
    #expect(try await statuses() == [.ofFile])

    fixture.master.alter(MasterCloudMethods.lookup) { _ in }
    try await fixture.pass("reports")
    #expect(try await statuses() == [.preliminary])
  }

  private func read(document file: String) async throws -> DocumentText {
    let call = try await fixture.client.open(
      ImageOwnerMethods.readDocument, CallOptions(timeout: .seconds(300)))
    try await call.send(DocumentHeader(sizeBytes: numericCast(file.utf8.count)))
    try await call.send(bulk: Array(file.utf8))
    try await call.finishSending()
    return try await call.receiveOnly()
  }

  @Test func aDocumentThatCannotBeReadMakesItsReportPartial() async throws {
    #expect(try await read(document: "%PDF-") == DocumentText(isPartial: true))
  }

  @Test(arguments: [false, true]) func aScanBelowALetterheadIsNoticed(hasScan: Bool) async throws {
    let pixels = String(repeating: "20E0", count: 32)
    let scan = "q 500 0 0 700 50 80 cm BI /W 8 /H 8 /BPC 8 /CS /G /F /AHx ID \(pixels)> EI Q"
    let page = "BT /G 11 Tf 50 820 Td (Chest report) Tj ET " + (hasScan ? scan : "")
    let file = """
      %PDF-1.4
      1 0 obj << /Type /Catalog /Pages 2 0 R >> endobj
      2 0 obj << /Type /Pages /Count 1 /Kids [3 0 R] >> endobj
      3 0 obj << /Type /Page /Parent 2 0 R /MediaBox [0 0 595 842] /Contents 4 0 R
      /Resources << /Font << /G << /Type /Font /Subtype /Type1 /BaseFont /Helvetica >> >> >> >>
      endobj
      4 0 obj << /Length \(page.utf8.count) >>
      stream
      \(page)
      endstream
      endobj
      trailer << /Size 5 /Root 1 0 R >>
      %%EOF

      """
    #expect(
      try await read(document: file) == DocumentText(text: "Chest report", isPartial: hasScan))
  }

  @Test func theJobMarksNoPatientAfterItsFirstCompletePass() async throws {
    try await fixture.pass("reports")
    try await fixture.store(slice())
    try await fixture.store(TestImages.png())
    try await fixture.pass("reports")
    #expect(try await rows(of: ReportsExamined.rowType) == 1)
  }

  @Test func anErasureTakesTheRowsOfAReportUnlessAnotherPatientHasItsText() async throws {
    let document = try await fixture.store(report(text))
    let parts = try await rows(of: ReportPart.rowType)
    let labels = [Label(key: Label.report, value: text)]
    let picture = try await fixture.store(TestImages.png(), labels: labels)
    try await fixture.label(.id(document.studyID), ["report": "A" + text])
    try await fixture.label(.id(document.studyID), ["report": "Normal."])
    #expect(try await rows(of: ReportPart.rowType) == 2 * parts && parts > 1)
    try await fixture.network.erase([document.patientID])
    #expect(try await rows(of: ReportPart.rowType) == parts)
    #expect(try await reports(of: picture.fileID) == [text])
    try await fixture.network.erase([picture.patientID])
    #expect(try await fixture.store(report(text)).dropped != "")
    #expect(try await rows(of: ReportPart.rowType) == 0)
  }

  private func rows(of type: RowType) async throws -> Int {
    let request = ReadRowsRequest(selection: .type(type.number))
    return try await fixture.owner.rows.read(request, .background()).rows.count
  }
}
