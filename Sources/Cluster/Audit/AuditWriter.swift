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
    var notes: [AuditEntry] = []
    var used = 0
    for piece in segment.pieces() {
      switch piece {
      case .record(let record):
        tip = record.tip
        used = record.range.upperBound
      case .tornTail(let offset): notes.append(AuditEntry(.torn, segment.describeTail(at: offset)))
      case .damage(let offset):
        if notes.isEmpty { notes.append(AuditEntry(.damaged, segment.describeTail(at: offset))) }
      }
    }
    // A former reserve ends with zeros, which the next entries overwrite.
    if segment.number == end.segment {
      end.offset = UInt64(notes.isEmpty ? used : segment.bytes.count)
    }
    return notes
  }

  /// Appends an entry without flushing it. After a failure, the same entry must be appended next;
  /// it then overwrites its incomplete copy.
  ///
  /// If the disk is full, it continues in the reserve. That flushes.
  func append(_ entry: AuditEntry) throws(DiskError) {
    do { try write(entry) } catch {
      let isFull = [ENOSPC, EDQUOT].contains(error.code)
      guard isFull, folder.disk.exists(folder.reservePath) else { throw error }
      try beginSegmentInReserve()
      try write(entry)
    }
  }

  /// Makes the reserve the next segment. Entries overwrite it in place, because another program
  /// could take any space that this one frees.
  private func beginSegmentInReserve() throws(DiskError) {
    try file?.truncate(toSizeBytes: end.offset)
    try file?.synchronizeData()
    let new = try folder.disk.open(folder.reservePath, mode: .readWrite)
    try folder.disk.rename(folder.reservePath, to: folder.path(of: end.segment + 1))
    try begin(new)
  }

  private func write(_ entry: AuditEntry) throws(DiskError) {
    if !hasRoom { try beginSegment() }
    var next = tip
    let record = AuditSegment.encode(entry, after: &next)
    try file?.write(record, at: end.offset)
    tip = next
    end.offset += UInt64(record.count)
  }

  private func beginSegment() throws(DiskError) {
    try file?.synchronizeData()
    try begin(folder.disk.open(folder.path(of: end.segment + 1), mode: .createNew))
  }

  private func begin(_ new: any DiskFile) throws(DiskError) {
    file = nil
    end = JournalPosition(segment: end.segment + 1)
    try folder.disk.synchronizeDirectory(folder.path)
    file = new
  }

  func close() { lock?.release() }
}
