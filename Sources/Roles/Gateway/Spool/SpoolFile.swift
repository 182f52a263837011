import Base
import Dicom
import Glibc
import RPC

/// An open file of the spool.
struct SpoolFile: Sendable {
  private let file: any ReadableFile
  private let path: String
  /// The file's cipher, or nil for bytes in memory or a plain file of a former version.
  private let cipher: SpoolCipher?
  /// The size of the content.
  let sizeBytes: UInt64

  static let pieceBytes = 256 << 10

  init(_ file: any ReadableFile, path: String, cipher: SpoolCipher?, sizeBytes: UInt64) {
    self.file = file
    self.path = path
    self.cipher = cipher
    self.sizeBytes = sizeBytes
  }

  /// Opens an encrypted file. Blocks on the disk.
  init(sealed file: FilePart, path: String, keys: SpoolKeys) throws {
    let header = try file.read(at: 0, count: SpoolCipher.headerBytes)
    guard let id = SpoolCipher.keyID(in: header),
      let size = SpoolCipher.contentBytes(ofFileWith: file.sizeBytes)
    else { throw Self.damage(at: path) }
    guard let secret = keys[id] else {
      throw DiskError(.read, path, ENOKEY, "has a key that is lost, or of another site")
    }
    self.init(file, path: path, cipher: SpoolCipher(header: header, secret), sizeBytes: size)
  }

  /// Opens a plain file of a former version. Blocks on the disk.
  init(plain path: String, on disk: any Disk) throws {
    let file = try disk.open(path, mode: .readOnly)
    self.init(file, path: path, cipher: nil, sizeBytes: try file.sizeBytes())
  }

  /// Returns `count` bytes of the content, or fewer at its end. Blocks on the disk.
  func read(at offset: UInt64, count: Int) throws -> [UInt8] {
    guard offset <= sizeBytes else { return [] }
    let end = min(sizeBytes, offset + UInt64(count))
    guard let cipher else { return try file.read(at: offset, count: Int(end - offset)) }
    let chunk = UInt64(SpoolCipher.chunkBytes)
    let first = offset / chunk
    // Only the last chunk proves where the file ends, also if it is empty.
    let chunks = (end == sizeBytes ? end / chunk + 1 : (end + chunk - 1) / chunk) - first
    let expected =
      min(sizeBytes - first * chunk, chunks * chunk) + chunks * UInt64(AES256GCM.macBytes)
    var bytes = try file.read(at: SpoolCipher.offset(ofChunk: first), count: Int(expected))
    guard bytes.count == expected, (try? cipher.open(&bytes, from: first)) != nil else {
      throw Self.damage(at: path)
    }
    bytes.removeLast(bytes.count - Int(end - first * chunk))
    bytes.removeFirst(Int(offset - first * chunk))
    return bytes
  }

  private static func damage(at path: String) -> DiskError {
    DiskError(.read, path, EBADMSG, "is damaged")
  }

  /// Parses the attributes in the first bytes. Blocks on the disk.
  func header(bytes: Int = 1 << 20) throws -> DicomObject {
    try DicomObject(prefix: read(at: 0, count: min(bytes, Int(sizeBytes))))
  }

  func forEachPiece(
    from start: Int = 0, _ take: ([UInt8], _ isLast: Bool) async throws -> Void
  ) async throws {
    for offset in stride(from: start, to: Int(sizeBytes), by: Self.pieceBytes) {
      let piece = try await blocking { try read(at: UInt64(offset), count: Self.pieceBytes) }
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

  /// Returns the SHA-256 of the content. Blocks on the disk.
  func digest() throws -> [UInt8] {
    var hasher = SHA256Hasher()
    for offset in stride(from: 0, to: sizeBytes, by: Self.pieceBytes) {
      hasher.update(try read(at: offset, count: Self.pieceBytes))
    }
    return hasher.finalize()
  }

  /// Whether the whole files are equal. They need not be valid. Blocks on the disk.
  func isCopy(of other: SpoolFile) throws -> Bool {
    try sizeBytes == other.sizeBytes && matches(from: 0, other, from: 0)
  }

  private func matches(from start: Int, _ other: SpoolFile, from otherStart: Int) throws -> Bool {
    try stride(from: 0, through: Int(sizeBytes), by: Self.pieceBytes).allSatisfy {
      try read(at: UInt64(start + $0), count: Self.pieceBytes)[...]
        .hasBytes(of: other.read(at: UInt64(otherStart + $0), count: Self.pieceBytes)[...])
    }
  }
}
