import Base
import Glibc

/// A file of the spool to which small objects are appended (docs/formats/spool.md#batches).
/// Threads that write at the same time share a flush. Methods that throw block on the disk.
final class SpoolBatch: Sendable {
  private struct State {
    /// The open file while it takes records.
    var appending: (any DiskFile)?
    /// Whether a record is being written. Invariant: all records before `end` are written.
    var isWriting = false
    var end = 0
    var isFlushing = false
    var flushedEnd = 0
    /// The number of ended writes, and how many of them a flush has covered.
    var writes = 0
    var flushedWrites = 0
    /// The number of failed flushes. Each may have lost any write that was not flushed before.
    var failures = 0
    /// The records of entries by their names, with those that are being written.
    var live: [String: SpoolRecord] = [:]
    /// The records that have lost their names, until they get new ones.
    var damaged: [SpoolRecord] = []
    /// The removed records that still have their encrypted bytes.
    var unwiped: [SpoolRecord] = []
  }

  let path: String
  private let disk: any Disk
  private let state: Monitor<State>

  /// Creates an empty batch. Its name is durable when the folder is.
  init(creating path: String, on disk: any Disk) throws {
    self.path = path
    self.disk = disk
    do { state = Monitor(State(appending: try disk.open(path, mode: .createNew))) } catch {
      try? disk.removeIfPresent(path)
      throw error
    }
  }

  /// Reads a batch of an earlier run, which takes no more records.
  init(reading path: String, on disk: any Disk) throws {
    self.path = path
    self.disk = disk
    let file = try disk.open(path, mode: .readOnly)
    // After a kill, a removal may not be durable yet.
    try? file.synchronizeData()
    var found = State()
    for (record, finding) in try SpoolRecord.scan(file, of: path.lastPathPart) {
      switch finding {
      case .entry(let name): found.live[name] = record
      case .damage: found.damaged.append(record)
      case .nothing: found.unwiped.append(record)
      }
      found.end = record.end
    }
    state = Monitor(found)
  }

  var isOpen: Bool { state.withLock { $0.appending != nil } }
  var unflushedWrites: Int { state.withLock { $0.writes - $0.flushedWrites } }
  var names: [String] { state.withLock { Array($0.live.keys) } }

  /// The bytes of the file that belong to no entry.
  var deadBytes: Int {
    state.withLock { max(0, $0.live.values.reduce($0.end) { $0 - ($1.end - $1.offset) }) }
  }

  /// Makes an entry of each damaged record, and returns their names.
  func nameDamagedRecords(_ makeName: () -> String) -> [String] {
    state.withLock { exchange(&$0.damaged, with: []) }.map { record in
      let name = makeName()
      state.withLock { $0.live[name] = record }
      return name
    }
  }

  /// Opens the encrypted file of an entry, or returns nil if the batch does not have it.
  func open(_ name: String) throws -> FilePart? {
    try state.withLock { $0.live[name] }?.content(in: disk.open(path, mode: .readOnly))
  }

  /// Writes a record, and returns when it is durable. After an error the caller must remove it.
  ///
  /// - Parameters:
  ///   - bytes: room for the header, and then the encrypted file.
  ///   - limit: the size from which the batch takes no more records.
  /// - Returns: false if the batch is closed. Nothing is written then.
  func append(_ bytes: inout [UInt8], as name: String, limit: Int) throws -> Bool {
    let sealedBytes = bytes.count - SpoolRecord.headerBytes
    let checksum = bytes[SpoolRecord.headerBytes...].withUnsafeBytes { Checksum.crc32c($0) }
    let turn: (file: any DiskFile, record: SpoolRecord, failures: Int)? = state.wait { state in
      guard let file = state.appending else { return .some(nil) }
      if state.isWriting { return .none }
      let record = SpoolRecord(
        at: state.end, sealedBytes: sealedBytes, flushedBytes: state.flushedEnd, checksum: checksum)
      state.isWriting = true
      state.live[name] = record
      return (file, record, state.failures)
    }
    guard let (file, record, failures) = turn else { return false }
    bytes.replaceSubrange(
      ..<SpoolRecord.headerBytes, with: record.header(in: path.lastPathPart, name: name))
    bytes += repeatElement(0, count: record.end - record.offset - bytes.count)
    let outcome = Result { try file.write(bytes, at: UInt64(record.offset)) }
    state.withLockSignalling {
      $0.isWriting = false
      $0.end = record.end
      // No later record may call a torn one durable.
      if (try? outcome.get()) == nil || record.end >= limit { $0.appending = nil }
    }
    try outcome.get()
    try flush(file, failuresBefore: failures)
    return true
  }

  /// Writes an empty record behind a durable entry, unless another record follows. Recovery can
  /// then tell damage of that entry from a torn write. The empty record is not flushed, and the
  /// next record overwrites it.
  func confirm(_ name: String) {
    let end: Int? = state.withLock { state in
      guard !state.isWriting, state.live[name]?.end == state.end else { return nil }
      state.isWriting = true
      return state.end
    }
    guard let end else { return }
    let empty = SpoolRecord(at: end, sealedBytes: 0, flushedBytes: end)
    let file = state.withLock { $0.appending } ?? (try? disk.open(path, mode: .readWrite))
    try? file?.write(empty.header(in: path.lastPathPart, name: nil), at: UInt64(end))
    state.withLockSignalling { $0.isWriting = false }
  }

  /// Closes the batch if it has no other entries than these, and returns whether it has none.
  func close(ifItHasOnly names: Set<String>) -> Bool {
    state.withLock {
      guard $0.live.keys.allSatisfy(names.contains) else { return false }
      $0.appending = nil
      return true
    }
  }

  /// Removes entries durably. That also destroys their salts, without which no key opens them.
  func remove(_ names: Set<String>) throws {
    let records = state.withLock { state in names.compactMap { state.live[$0] } }
    try overwrite(records) { _ in SpoolCipher.headerBytes }
    forget(names)
  }

  /// Treats entries as removed.
  func forget(_ names: Set<String>) {
    state.withLock { state in
      let records = names.compactMap { state.live.removeValue(forKey: $0) }
      state.unwiped += records
    }
  }

  /// Overwrites the removed records with zeros, durably.
  func wipe() throws {
    let records = state.withLock { $0.unwiped }
    try overwrite(records) { $0.sealedBytes }
    let offsets = Set(records.map(\.offset))
    state.withLock { $0.unwiped.removeAll { offsets.contains($0.offset) } }
  }

  private func overwrite(_ records: [SpoolRecord], zeros: (SpoolRecord) -> Int) throws {
    if records.isEmpty { return }
    let failures = state.withLock { $0.failures }
    let file = try disk.open(path, mode: .readWrite)
    let size = Int(try file.sizeBytes())
    for record in records.sorted(by: { $0.offset < $1.offset }) where record.offset < size {
      let header = record.header(in: path.lastPathPart, name: nil)
      // A torn record may end early, and a full disk has no room for its rest.
      let bytes = (header + repeatElement(0, count: zeros(record))).prefix(size - record.offset)
      try file.write(Array(bytes), at: UInt64(record.offset))
    }
    try flush(file, failuresBefore: failures)
  }

  /// Returns when the caller's writes are durable. Group commit: a flush covers the writes of all
  /// threads that have ended before it begins.
  ///
  /// - Parameter failuresBefore: the number of failed flushes before the caller's first write.
  private func flush(_ file: any DiskFile, failuresBefore: Int) throws {
    enum Turn {
      case covered, lost
      case flush(writes: Int, end: Int)
    }
    let own = state.withLock {
      $0.writes += 1
      return $0.writes
    }
    let turn: Turn = state.wait { state in
      if state.failures != failuresBefore { return .lost }
      if state.flushedWrites >= own { return .covered }
      if state.isFlushing { return nil }
      state.isFlushing = true
      return .flush(writes: state.writes, end: state.end)
    }
    switch turn {
    case .covered: return
    case .lost: throw DiskError(operation: .synchronize, path: path, code: EIO)
    case .flush(let writes, let end):
      let outcome = Result { try file.synchronizeData() }
      state.withLockSignalling {
        $0.isFlushing = false
        if case .success = outcome {
          $0.flushedWrites = writes
          $0.flushedEnd = end
        } else {
          $0.failures += 1
          $0.appending = nil
        }
      }
      try outcome.get()
    }
  }
}
