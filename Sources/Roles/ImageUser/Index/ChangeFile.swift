import Base
import Messages

/// The file with the masters' changes since the last checkpoint of the index. The objects' records
/// in it stay sealed.
///
/// Writes are not flushed: anything that cannot be read is fetched again. Each record of the file
/// has a length and a CRC-32C, four bytes each in network byte order, and an encoded
/// `ObjectChanges`.
///
/// Not thread-safe. ``SavedIndex`` owns it.
final class ChangeFile {
  private let file: any DiskFile
  private var end: UInt64 = 0
  /// Whether a change after `end` could not be written. Later changes must not follow a gap.
  private var hasGap = false
  private static let headerBytes = 8
  private static let maximumRecordBytes = 1 << 20
  /// The largest size of the file, which is enough for the largest index. Changes beyond this size
  /// are fetched again at each start.
  private static let maximumBytes: UInt64 = 32 << 30

  /// Opens or creates the file.
  init(path: String, disk: any Disk = Runtime.disk) throws {
    do {
      file = try disk.open(path, mode: .readWrite)
    } catch {
      file = try disk.open(path, mode: .createNew)
    }
  }

  /// Reads the next record, or returns nil at the end. A truncated or damaged rest of the file is
  /// removed.
  func next() throws -> ObjectChanges? {
    if let changes = try whole() { return changes }
    if try end < file.sizeBytes() { try file.truncate(toSizeBytes: end) }
    return nil
  }

  private func whole() throws -> ObjectChanges? {
    let header = try file.read(at: end, count: Self.headerBytes)
    guard let count = UInt32(bigEndian: header, at: 0), let sum = UInt32(bigEndian: header, at: 4),
      (1...Self.maximumRecordBytes).contains(Int(count))
    else { return nil }
    let body = try file.read(at: end + UInt64(Self.headerBytes), count: Int(count))
    guard body.count == Int(count), Checksum.crc32c(body) == sum,
      let changes = try? ObjectChanges(decoding: body)
    else { return nil }
    end += UInt64(Self.headerBytes + body.count)
    return changes
  }

  /// Appends a record. Changes that start a new listing replace the content of the file.
  func append(_ changes: ObjectChanges) throws {
    if changes.startsAgain {
      try file.truncate(toSizeBytes: 0)
      // Flush, because the receipt of a purge may state that the old content is gone.
      try file.synchronize()
      end = 0
      hasGap = false
    }
    if hasGap || end >= Self.maximumBytes {
      hasGap = true
      return
    }
    let body = changes.encoded()
    var record: [UInt8] = []
    record.reserveCapacity(Self.headerBytes + body.count)
    record.append(bigEndian: UInt32(body.count))
    record.append(bigEndian: Checksum.crc32c(body))
    record += body
    hasGap = true
    try file.write(record, at: end)
    hasGap = false
    end += UInt64(record.count)
  }
}
