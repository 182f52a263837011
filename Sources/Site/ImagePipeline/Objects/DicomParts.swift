import Base
import Dicom
import Imaging
import Messages
import PictureReading
import RPC
import SiteRules

extension PreparedFile {
  /// The file as it was uploaded. This may rebuild it, so do not call it on an event loop.
  public func original() throws(PipelineError) -> PlainFile {
    if let spooled { return .large(spooled.file) }
    guard description.needsRemainder else { return .whole(sharedFile) }
    let attached = Array(bytes.suffix(Int(description.shared.attachedBytes)))
    let stated = description.remainder
    let remainder = try AttachedRemainder(key: stated)?.open(attached) ?? stated
    guard let original = Remainder.apply(remainder, to: sharedFile) else {
      throw .malformedRecord("its remainder does not give the original file")
    }
    return .whole(original)
  }
}

extension PlainFile {
  private static let comparedFrames = 64

  /// Returns the attributes of a DICOM file. For a large or a damaged file, they end before its
  /// pixels or its defect.
  public func attributes() async throws -> DataSet {
    if case .whole(let bytes) = self, let object = try? DicomObject(bytes) { return object.dataSet }
    let header = try await start()
    return (try? DicomObject(prefix: header))?.dataSet ?? DataSet()
  }

  /// Compares the pixel data of two DICOM files of one shape.
  ///
  /// - Parameter isRescaled: whether the samples of the files have another range.
  public func pictures(
    comparedWith other: PlainFile, frames: UInt32, side: UInt32, isRescaled: Bool,
    by readers: ReaderPool, for caller: Identity?
  ) async throws -> VersionRule.Pictures {
    if try await hasPixelBytes(of: other) { return .sameBytes }
    guard frames > 0, side > 0 else { return .different }
    let count = min(Int(frames), Self.comparedFrames)
    let sources = try await [singleFrames(ifMany: frames), other.singleFrames(ifMany: frames)]
    for frame in (0..<count).map({ UInt32($0 * (Int(frames) - 1) / max(1, count - 1)) }) {
      let job = ReadJob(
        .listed, frames: [frame], previewSide: min(max(Int(side) / 8, 4), 512), withValues: true)
      var blocks: [VersionRule.Blocks] = []
      for (file, source) in zip([self, other], sources) {
        let reading =
          if let source { try await readers.read(source, job, for: caller) } else {
            try await readers.read(file, job, for: caller)
          }
        guard let preview = reading.preview else { return .different }
        let slope = reading.display.slope == 0 ? 1 : Double(bitPattern: reading.display.slope)
        let intercept = Double(bitPattern: reading.display.intercept)
        blocks.append(
          .init(values: preview.samples.map { Double($0) * slope + intercept }, step: slope))
      }
      guard VersionRule.areAlike(blocks[0], blocks[1], isRescaled: isRescaled) else {
        return .different
      }
    }
    return .alike
  }

  /// Returns a source that spares the reader the whole file for each frame, or nil.
  private func singleFrames(ifMany frames: UInt32) async throws -> SingleFrames? {
    guard frames > 1, case .whole(let bytes) = self else { return nil }
    return try await SingleFrames(bytes)
  }

  /// Whether both files have the same bytes from their pixel data on, in one transfer syntax.
  private func hasPixelBytes(of other: PlainFile) async throws -> Bool {
    let starts = try await [start(), other.start()]
    let syntaxes = starts.map { (try? DicomObject(prefix: $0))?.transferSyntax }
    guard let own = DicomObject.headerBytes(of: starts[0]),
      let others = DicomObject.headerBytes(of: starts[1]),
      byteCount - own == other.byteCount - others,
      syntaxes[0] == syntaxes[1] || syntaxes.allSatisfy(Self.littleEndian.contains)
    else { return false }
    return try await digest(from: own) == other.digest(from: others)
  }

  /// The transfer syntaxes that store pixel data in the same way.
  private static let littleEndian: [String?] = [
    TransferSyntax.explicitLittleEndian, TransferSyntax.implicitLittleEndian,
  ]

  private func start() async throws -> [UInt8] {
    switch self {
    case .whole(let bytes): bytes
    case .large(let file): try await file.header()
    }
  }

  private func digest(from offset: Int) async throws -> [UInt8] {
    var hasher = SHA256Hasher()
    var skipped = offset
    try await forEachPiece { piece in
      hasher.update(Array(piece.dropFirst(skipped)))
      skipped = max(0, skipped - piece.count)
    }
    return exchange(&hasher, with: SHA256Hasher()).finalize()
  }
}
