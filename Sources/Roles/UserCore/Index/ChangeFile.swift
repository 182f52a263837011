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
  /// The size limit of a record: one message of the masters, and the texts of its long reports.
  private static let maximumRecordBytes = 128 << 20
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
    if let (changes, size) = try record(at: end) {
      end += UInt64(Self.headerBytes + size)
      return changes
    }
    if try end < file.sizeBytes() { try file.truncate(toSizeBytes: end) }
    return nil
  }

  /// Returns a record and the size of its body, or nil if it is truncated or damaged.
  private func record(at offset: UInt64) throws -> (changes: ObjectChanges, size: Int)? {
    let header = try file.read(at: offset, count: Self.headerBytes)
    guard let count = UInt32(bigEndian: header, at: 0), let sum = UInt32(bigEndian: header, at: 4),
      (1...Self.maximumRecordBytes).contains(Int(count))
    else { return nil }
    let body = try file.read(at: offset + UInt64(Self.headerBytes), count: Int(count))
    guard body.count == Int(count), Checksum.crc32c(body) == sum,
      let changes = try? ObjectChanges(decoding: body)
    else { return nil }
    return (changes, body.count)
  }

  /// Passes on each record with its offset and the size of its body. Returns false if the file
  /// lacks changes or is damaged.
  private func forEachRecord(_ body: (ObjectChanges, UInt64, Int) throws -> Void) throws -> Bool {
    var offset: UInt64 = 0
    while offset < end, let (changes, size) = try record(at: offset) {
      try body(changes, offset, size)
      offset += UInt64(Self.headerBytes + size)
    }
    return try offset == end && !hasGap && end == file.sizeBytes()
  }

  /// Returns the number of changes of each object, or nil if the file lacks changes or is damaged.
  func changeCounts() throws -> [ObjectID: Int]? {
    var counts: [ObjectID: Int] = [:]
    let isWhole = try forEachRecord { message, _, _ in
      for id in message.changes.compactMap({ ObjectID($0.objectID) }) {
        counts[id, default: 0] += 1
      }
    }
    return isWhole ? counts : nil
  }

  /// Durably overwrites all changes except the last one of each object that still exists. Records
  /// keep their places and sizes, so the others are not written. Returns false if the file is
  /// damaged.
  ///
  /// - Parameter counts: the result of ``changeCounts()``.
  func keepOnlyLastChanges(_ counts: [ObjectID: Int]) throws -> Bool {
    var left = counts
    let isWhole = try forEachRecord { message, offset, size in
      var kept = message
      kept.changes = message.changes.filter { change in
        guard let id = ObjectID(change.objectID) else { return true }
        left[id]? -= 1
        return left[id] == 0 && change.record != nil
      }
      guard kept.changes.count < message.changes.count else { return }
      try write(Self.padded(kept.encoded(), to: size), at: offset)
    }
    try file.synchronize()
    return isWhole
  }

  /// Fills a message with zeros in a field that decoders skip. Its number is 2047, and its length
  /// always takes four bytes. The id of one omitted change leaves room for these six bytes.
  private static func padded(_ message: [UInt8], to size: Int) -> [UInt8] {
    let count = size - message.count - 6
    let length = [0, 7, 14].map { UInt8(count >> $0 & 0x7f) | 0x80 } + [UInt8(count >> 21)]
    return message + [0xfa, 0x7f] + length + [UInt8](repeating: 0, count: count)
  }

  private func write(_ body: [UInt8], at offset: UInt64) throws {
    var record: [UInt8] = []
    record.reserveCapacity(Self.headerBytes + body.count)
    record.append(bigEndian: UInt32(body.count))
    record.append(bigEndian: Checksum.crc32c(body))
    record += body
    try file.write(record, at: offset)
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
    hasGap = true
    try write(body, at: end)
    hasGap = false
    end += UInt64(Self.headerBytes + body.count)
  }
}
