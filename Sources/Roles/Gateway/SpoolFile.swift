import Base
import Dicom
import RPC

/// An open DICOM file of the spool.
struct SpoolFile: Sendable {
  let file: any DiskFile
  var sizeBytes: UInt64 = 0

  static let pieceBytes = 256 << 10

  /// Parses the attributes in the first bytes. Blocks on the disk.
  func header(bytes: Int = 1 << 20) throws -> DicomObject {
    try DicomObject(prefix: file.read(at: 0, count: min(bytes, Int(sizeBytes))))
  }

  func forEachPiece(
    from start: Int = 0, _ take: ([UInt8], _ isLast: Bool) async throws -> Void
  ) async throws {
    for offset in stride(from: start, to: Int(sizeBytes), by: Self.pieceBytes) {
      let piece = try await blocking { try file.read(at: UInt64(offset), count: Self.pieceBytes) }
      try await take(piece, offset + Self.pieceBytes >= sizeBytes)
    }
  }

  /// Whether the data sets are equal byte for byte. Blocks on the disk.
  func hasSameBytes(as other: SpoolFile) throws -> Bool {
    let own = try header()
    let foreign = try other.header()
    guard own.transferSyntax == foreign.transferSyntax else { return false }
    return try matches(from: own.dataSetOffset, other, from: foreign.dataSetOffset)
  }

  /// Whether the whole files are equal. They need not be valid. Blocks on the disk.
  func isCopy(of other: SpoolFile) throws -> Bool {
    try sizeBytes == other.sizeBytes && matches(from: 0, other, from: 0)
  }

  private func matches(from start: Int, _ other: SpoolFile, from otherStart: Int) throws -> Bool {
    try stride(from: 0, through: Int(sizeBytes), by: Self.pieceBytes).allSatisfy {
      try file.read(at: UInt64(start + $0), count: Self.pieceBytes)
        == other.file.read(at: UInt64(otherStart + $0), count: Self.pieceBytes)
    }
  }
}
