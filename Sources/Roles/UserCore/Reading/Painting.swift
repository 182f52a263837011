import Base
import Dicom
import ImagePipeline
import Messages
import PictureReading
import RPC
import SiteMessages
import SiteRules

extension CaseFile {
  /// Replaces the content with a copy in which the boxes of the permit are painted.
  mutating func paint(with resources: UserResources, for caller: Identity?) async throws {
    let copy = try await resources.painted(content, permit.boxes, metadata, for: caller)
    var described = description.metadata
    described.fileBytes = UInt64(copy.count)
    described.fileDigest = try await compute { sha256(copy) }
    described.dicom?.transferSyntax = TransferSyntax.explicitLittleEndian
    content = .whole(copy)
    painted = described
  }
}

extension UserResources {
  /// The most memory that is reserved for the decoded frames of one copy.
  private static let paintingBytes: UInt64 = 512 << 20

  /// Returns a copy of a file with painted boxes. Throws `CannotConvert` if there can be none.
  func painted(
    _ file: PlainFile, _ boxes: [ReviewBox], _ metadata: FileMetadata, for caller: Identity?
  ) async throws -> [UInt8] {
    func refusal(_ why: String) -> RPCError {
      RPCError(.cannotConvert, "the text in the pixels cannot be painted out: \(why)")
    }
    guard file.byteCount <= OpenedFile.maximumCheckedBytes else {
      throw refusal("the file is too large")
    }
    let pixels = min(UInt64(metadata.width) * UInt64(metadata.height), 1 << 28)
    let needed = min(6 * pixels * UInt64(max(1, metadata.frames)), Self.paintingBytes)
    let memory = try await conversions.enter(sizeBytes: Int(needed), for: caller)
    defer { memory.leave() }
    var bytes: [UInt8] = []
    try await file.forEachPiece { bytes += $0 }
    do { return try await readers.paint(bytes, boxes: boxes, for: caller) } catch let error
      as Unreadable
    {
      throw refusal("\(error)")
    }
  }
}

extension CaseAccess {
  /// Returns a file as it may enter another patient's record, with its text painted out. Returns
  /// nil if it must not, if its check cannot be read now, or if it cannot be painted.
  package func contentForOtherPatients(of file: CaseFile) async -> PlainFile? {
    guard let boxes = try? await boxesForSummary(of: file) else { return nil }
    if boxes.isEmpty { return file.content }
    return try? await .whole(resources.painted(file.content, boxes, file.metadata, for: nil))
  }

  /// Returns the boxes to paint before a stored picture enters another patient's record, or nil if
  /// it must not. No rule admits text there. One slice of a skull shows no face.
  private func boxesForSummary(of file: CaseFile) async throws -> [ReviewBox]? {
    let view = file.view
    let id = file.description.id
    var known: CheckedPixels?
    if !view.needsPixelChecks {
      // Other sites share pictures with text if a rule of theirs allows it.
      let isClean = view.check.map { !$0.hasText } ?? (file.metadata.dicom != nil)
      guard isClean, view.check != nil || !file.metadata.burntInText else { return nil }
    } else {
      known = try await resources.pixelChecks.findings(in: view, context)
    }
    var picture = view.gateCase(of: id, known, accepting: [.face])
    picture.paints = true
    return try? Gate.decide(picture, for: .research).get().boxes
  }
}
