import Base

/// The place of one entry in a batch, and the format of its header
/// (docs/formats/spool.md#batches).
struct SpoolRecord: Sendable {
  /// What a batch has at the place of a record.
  enum Finding {
    case entry(name: String)
    /// The record was removed, or a crash has torn it before it was acknowledged.
    case nothing
    /// The record was durable, and its header cannot be read.
    case damage
  }

  static let headerBytes = 256
  /// Records begin at multiples of this size, so that no write touches the page of another record.
  static let pageBytes = 4096
  /// The bytes of the header that never change. A removal overwrites the others with zeros.
  private static let fixedBytes = 16

  let offset: Int
  /// The size of the encrypted file that follows the header.
  let sealedBytes: Int
  /// The start of the batch that was durable when the record was written.
  private let flushedBytes: Int
  private let checksum: UInt32

  init(at offset: Int, sealedBytes: Int, flushedBytes: Int = 0, checksum: UInt32 = 0) {
    self.offset = offset
    self.sealedBytes = sealedBytes
    self.flushedBytes = flushedBytes
    self.checksum = checksum
  }

  var end: Int { offset + Self.paddedBytes(for: sealedBytes) }

  /// Returns the size of a record for an encrypted file of this size.
  static func paddedBytes(for sealedBytes: Int) -> Int {
    (headerBytes + sealedBytes + pageBytes - 1) / pageBytes * pageBytes
  }

  /// Returns the header. Without a name, it says that the record is removed.
  func header(in batch: String, name: String?) -> [UInt8] {
    var bytes: [UInt8] = []
    for value in [UInt32(sealedBytes), UInt32(flushedBytes), checksum] {
      bytes.append(bigEndian: value)
    }
    // After a crash, a file may show old blocks of the disk. Their records must not count.
    bytes.append(bigEndian: Checksum.crc32c(Array("\(batch) \(offset) ".utf8) + bytes))
    if let name {
      bytes.append(0xFF)
      bytes.append(short: name)
      bytes.append(bigEndian: Checksum.crc32c(bytes))
    }
    precondition(bytes.count <= Self.headerBytes, "a header of \(bytes.count) bytes")
    return bytes + repeatElement(0, count: Self.headerBytes - bytes.count)
  }

  func content(in file: any ReadableFile) -> FilePart {
    FilePart(of: file, from: UInt64(offset + Self.headerBytes), count: UInt64(sealedBytes))
  }

  /// Reads the headers of a batch. Each page of the file is in one of the returned records. Blocks
  /// on the disk.
  static func scan(_ file: any DiskFile, of batch: String) throws -> [(SpoolRecord, Finding)] {
    let size = Int(try file.sizeBytes())
    var found: [(record: SpoolRecord, finding: Finding)] = []
    var flushedBytes = 0
    var gap: Int?
    func endGap(at end: Int) {
      guard let start = gap.take() else { return }
      let sealedBytes = max(0, end - start - headerBytes)
      found.append((SpoolRecord(at: start, sealedBytes: sealedBytes), .damage))
    }
    var offset = 0
    while offset < size {
      let header = try? file.read(at: UInt64(offset), count: headerBytes)
      // A read error is no sign of a torn write, so it is reported.
      if header == nil { flushedBytes = max(flushedBytes, offset + 1) }
      guard let (record, finding) = header.flatMap({ parse($0, at: offset, in: batch) }) else {
        gap = gap ?? offset
        offset += pageBytes
        continue
      }
      endGap(at: offset)
      found.append((record, finding))
      flushedBytes = max(flushedBytes, record.flushedBytes)
      offset = record.end
    }
    endGap(at: size)
    return found.map { record, finding in
      guard record.offset >= flushedBytes else { return (record, finding) }
      guard case .entry = finding, !record.isTorn(in: file) else { return (record, .nothing) }
      return (record, finding)
    }
  }

  private static func parse(_ header: [UInt8], at offset: Int, in batch: String) -> (
    SpoolRecord, Finding
  )? {
    guard header.count == headerBytes else { return nil }
    let values = [0, 4, 8].compactMap { UInt32(bigEndian: header, at: $0) }
    let record = SpoolRecord(
      at: offset, sealedBytes: Int(values[0]), flushedBytes: Int(values[1]), checksum: values[2])
    guard header.starts(with: record.header(in: batch, name: nil).prefix(fixedBytes)) else {
      return nil
    }
    // An intact name outweighs the byte that marks a removal, which has no checksum of its own.
    let text = header[(fixedBytes + 2)...].dropLast(4).prefix(Int(header[fixedBytes + 1]))
    if let name = String(validating: text, as: UTF8.self),
      header[(fixedBytes + 1)...] == record.header(in: batch, name: name)[(fixedBytes + 1)...]
    {
      return (record, .entry(name: name))
    }
    return (record, header[fixedBytes] == 0 ? .nothing : .damage)
  }

  private func isTorn(in file: any ReadableFile) -> Bool {
    guard let bytes = try? content(in: file).read(at: 0, count: sealedBytes) else { return false }
    return bytes.count < sealedBytes || Checksum.crc32c(bytes) != checksum
  }
}

/// A range of a file, which is read like a file.
final class FilePart: ReadableFile {
  private let file: any ReadableFile
  private let start: UInt64
  let sizeBytes: UInt64

  init(of file: any ReadableFile, from start: UInt64, count: UInt64) {
    self.file = file
    self.start = start
    sizeBytes = count
  }

  /// Opens a whole file. Blocks on the disk.
  convenience init(_ path: String, on disk: any Disk) throws {
    let file = try disk.open(path, mode: .readOnly)
    self.init(of: file, from: 0, count: try file.sizeBytes())
  }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(DiskError) -> Int
  {
    let part = buffer.prefix(Int(clamping: sizeBytes - min(offset, sizeBytes)))
    return try file.read(into: UnsafeMutableRawBufferPointer(rebasing: part), at: start + offset)
  }
}
