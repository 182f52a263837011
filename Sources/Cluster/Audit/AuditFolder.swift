import Base

/// The folder with the segment files of an audit journal. All methods block on the disk.
public struct AuditFolder: Sendable {
  let path: String
  let disk: any Disk

  private static let largeWindowBytes = 2 << 20

  public init(_ path: String, disk: any Disk = Runtime.disk) {
    self.path = path
    self.disk = disk
  }

  /// Returns the numbers of the files (segments) that make up the audit journal, oldest first.
  public func numbers() throws(DiskError) -> [UInt64] {
    try disk.listDirectory(path).compactMap { name in
      UInt64(name.prefix(10)).flatMap { AuditSegment.name($0) == name ? $0 : nil }
    }.sorted()
  }

  public func read(_ number: UInt64) throws(DiskError) -> AuditSegment {
    try read(from: JournalPosition(segment: number), before: nil)
  }

  func read(
    from start: JournalPosition, before end: JournalPosition?,
    maximumBytes: Int = AuditSegment.maximumBytes
  ) throws(DiskError) -> AuditSegment {
    let file = try disk.open(path(of: start.segment), mode: .readOnly)
    var size = try file.sizeBytes()
    if let end, end.segment == start.segment { size = min(size, end.offset) }
    let count = min(size - min(size, start.offset), UInt64(maximumBytes))
    return AuditSegment(
      number: start.segment, bytes: try file.read(at: start.offset, count: Int(count)))
  }

  /// Reads about `bytes` of one segment from `start` on, or more if they have no record.
  func window(from start: JournalPosition, before end: JournalPosition, bytes: Int)
    throws(DiskError) -> JournalWindow
  {
    let number = try numbers().first { $0 >= start.segment } ?? end.segment
    let start = max(start, JournalPosition(segment: number))
    var segment = try read(from: start, before: end, maximumBytes: bytes)
    var records = segment.records()
    // Only a long record or damage needs the large window.
    if records.isEmpty {
      segment = try read(from: start, before: end, maximumBytes: Self.largeWindowBytes)
      records = segment.records()
    }
    var following = start
    if let last = records.last {
      following.offset += UInt64(last.range.upperBound)
    } else if segment.bytes.count == Self.largeWindowBytes {
      // Skip damage. A record may begin near the end of the window.
      following.offset += UInt64(Self.largeWindowBytes - AuditSegment.maximumRecordBytes)
    } else {
      following = min(end, JournalPosition(segment: number + 1))
    }
    return JournalWindow(start: start, segment: segment, records: records, following: following)
  }

  /// Throws if a later version has written the journal in a format that this one does not know.
  public func checkFormat() throws {
    let file = "\(path)/format"
    guard disk.exists(file) else { return }
    let text = String(decoding: try disk.read(file, maximumBytes: 100), as: UTF8.self)
    guard text.split(whereSeparator: \.isWhitespace) != ["1"] else { return }
    throw LaterAuditFormat(path: path)
  }

  /// Makes the file that takes entries while the disk is full, if it is missing and has room.
  func makeReserve(bytes: Int) throws(DiskError) {
    guard try !disk.contains(reservePath), try disk.freeSpaceBytes(path) >= 2 * bytes else {
      return
    }
    try disk.write([UInt8](repeating: 0, count: bytes), to: reservePath)
  }

  var reservePath: String { "\(path)/reserve" }

  func path(of number: UInt64) -> String { "\(path)/\(AuditSegment.name(number))" }
}

/// The refusal of an audit journal that a later version has written.
public struct LaterAuditFormat: ExitStatusConvertible, CustomStringConvertible {
  let path: String

  public var exitStatus: ExitStatus { .inputOutput }
  public var description: String {
    "the audit journal \(path) has a format that version \(Build.version) does not know;"
      + " nothing was changed; install the newer version again"
  }
}

/// The intact records in a part of one segment.
struct JournalWindow {
  let start: JournalPosition
  let segment: AuditSegment
  let records: [AuditSegment.Record]
  /// The position at which the next window begins.
  let following: JournalPosition

  func position(after record: AuditSegment.Record) -> JournalPosition {
    JournalPosition(segment: start.segment, offset: start.offset + UInt64(record.range.upperBound))
  }
}

struct JournalPosition: Sendable, Comparable {
  var segment: UInt64 = 0
  var offset: UInt64 = 0

  static func < (left: Self, right: Self) -> Bool {
    (left.segment, left.offset) < (right.segment, right.offset)
  }
}
