import Base

/// The folder with the segment files of an audit journal. All methods block on the disk.
public struct AuditFolder: Sendable {
  let path: String
  let disk: any Disk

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

  func path(of number: UInt64) -> String { "\(path)/\(AuditSegment.name(number))" }
}

struct JournalPosition: Sendable, Comparable {
  var segment: UInt64 = 0
  var offset: UInt64 = 0

  static func < (left: Self, right: Self) -> Bool {
    (left.segment, left.offset) < (right.segment, right.offset)
  }
}
