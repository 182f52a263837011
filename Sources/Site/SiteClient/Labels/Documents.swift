import Dicom
import Messages
import RPC
import SiteMessages

extension Site {
  /// Returns a report whose PDF files the owner has turned into text. A file that cannot be read
  /// makes the report partial, and one that calls itself a draft makes it preliminary, also in a
  /// final result.
  package func readingDocuments(of report: ReportRecord) async throws -> ReportRecord {
    var read = report
    read.documents = []
    for file in report.documents {
      guard file.count <= ReportRecord.maximumDocumentBytes else {
        read.isPartial = true
        continue
      }
      let document = try await text(ofDocument: file)
      read.add(document: document.text, isPartial: document.isPartial, isDraft: document.isDraft)
    }
    return read
  }

  private func text(ofDocument file: [UInt8]) async throws -> DocumentText {
    let call = try await open(ImageOwnerMethods.readDocument, seconds: 120)
    defer { call.cancel() }
    try await call.send(DocumentHeader(sizeBytes: UInt32(file.count)))
    if !file.isEmpty { try await call.send(bulk: file) }
    try await call.finishSending()
    return try await call.receiveOnly()
  }
}
