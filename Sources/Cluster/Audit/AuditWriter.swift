import Base
import Glibc
import Messages

/// Appends entries to the newest segment. One thread at a time may use it.
final class AuditWriter: @unchecked Sendable {
  private let folder: AuditFolder
  private let segmentBytes: Int
  private var lock: (any DiskLock)?
  private var tip = ChainTip.empty
  /// The open segment file, or nil if the next entry begins a new segment.
  private(set) var file: (any DiskFile)?
  private(set) var end = JournalPosition()

  init(_ folder: AuditFolder, segmentBytes: Int) {
    self.folder = folder
    self.segmentBytes = segmentBytes
  }

  /// Whether an append takes one write and no flush.
  var hasRoom: Bool { file != nil && end.offset < segmentBytes }

  /// Locks the folder and finds the end of the chain, unless that is done. Never changes a segment.
  ///
  /// - Returns: entries about damage, which must be appended next.
  func open() throws(DiskError) -> [AuditEntry] {
    guard lock == nil else { return [] }
    try folder.disk.createDirectories(folder.path)
    try folder.disk.synchronizeDirectory(folder.path.parentFolder)
    guard let taken = try folder.disk.lock("\(folder.path)/lock") else {
      throw DiskError(operation: .lock, path: folder.path, code: EWOULDBLOCK)
    }
    let numbers = try folder.numbers()
    var notes: [AuditEntry] = []
    end = JournalPosition(segment: numbers.last ?? 0)
    for number in numbers.reversed() where tip == .empty {
      do { notes += recover(try folder.read(number)) } catch {
        notes.append(AuditEntry(.damaged, "\(error)"))
      }
    }
    file = try? folder.disk.open(folder.path(of: end.segment), mode: .readWrite)
    if (try? file?.synchronizeData()) == nil || !notes.isEmpty { file = nil }
    lock = taken
    return notes
  }

  private func recover(_ segment: AuditSegment) -> [AuditEntry] {
    if segment.number == end.segment { end.offset = UInt64(segment.bytes.count) }
    var notes: [AuditEntry] = []
    for piece in segment.pieces() {
      switch piece {
      case .record(let record): tip = record.tip
      case .tornTail(let offset): notes.append(AuditEntry(.torn, segment.describeTail(at: offset)))
      case .damage(let offset):
        if notes.isEmpty { notes.append(AuditEntry(.damaged, segment.describeTail(at: offset))) }
      }
    }
    return notes
  }

  /// Appends an entry without flushing it. After a failure, the same entry must be appended next;
  /// it then overwrites its incomplete copy.
  func append(_ entry: AuditEntry) throws(DiskError) {
    if !hasRoom { try beginSegment() }
    var next = tip
    let record = AuditSegment.encode(entry, after: &next)
    try file?.write(record, at: end.offset)
    tip = next
    end.offset += UInt64(record.count)
  }

  private func beginSegment() throws(DiskError) {
    try file?.synchronizeData()
    let new = try folder.disk.open(folder.path(of: end.segment + 1), mode: .createNew)
    file = nil
    end = JournalPosition(segment: end.segment + 1)
    try folder.disk.synchronizeDirectory(folder.path)
    file = new
  }

  func close() { lock?.release() }
}
