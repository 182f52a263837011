import Dicom
import Messages
import OwnerCore
import PictureReading
import RPC
import SiteMessages

extension Owner {
  /// Answers with the text that a confined reader finds in a PDF file from a result message.
  func readDocument(_ call: ServerCall<DocumentHeader, DocumentText>) async throws {
    let size = UInt64(try await call.receiveMessage().sizeBytes)
    let document: PDFText? = try await admitted(call.context) {
      let file = try await call.receiveBulk(count: size, maximum: ReportRecord.maximumDocumentBytes)
      return try await readers.read(file, ReadJob(.document), for: call.context.caller).document
    }
    try await call.send(
      DocumentText(
        text: document?.text ?? "", isPartial: document?.isPartial ?? true,
        isDraft: document?.isDraft ?? false))
  }
}
