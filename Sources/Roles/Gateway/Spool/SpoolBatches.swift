import Base

/// The batches of a spool, and which entry is in which. Methods that throw block on the disk.
final class SpoolBatches: Sendable {
  private struct State {
    /// The batches, the newest last.
    var all: [SpoolBatch] = []
    /// The batch of each entry, by the entry's name.
    var homes: [String: SpoolBatch] = [:]
    /// The bytes of removed records, by the path of their batch, and their sum.
    var dead: [String: Int] = [:]
    var deadBytes = 0
  }

  static let ending = ".batch"
  /// The size of the largest object that is appended. It waits in memory until it is complete.
  static let objectBytes = 1 << 20

  private let folder: SpoolFolder
  private let batchBytes: Int
  private let state = Locked(State())

  private var disk: any Disk { folder.disk }

  init(in folder: SpoolFolder, quotaBytes: UInt64) {
    self.folder = folder
    // The room of a batch is free only when its last entry is removed.
    batchBytes = Int(min(16 << 20, quotaBytes / 16))
  }

  /// The bytes of removed entries that the batches still take.
  var deadBytes: UInt64 { UInt64(state.withLock { $0.deadBytes }) }

  /// The number of writes that wait for a flush.
  var unflushedWrites: Int { state.withLock { $0.all }.map(\.unflushedWrites).reduce(0, +) }

  /// Reads the batches of earlier runs, and returns the names of their entries. Call
  /// ``nameDamagedRecords(_:)`` next.
  func recover() throws -> [String] {
    for name in try disk.listDirectory(folder.path).sorted() where name.hasSuffix(Self.ending) {
      let batch = try SpoolBatch(reading: "\(folder.path)/\(name)", on: disk)
      let names = batch.names
      state.withLock { state in
        state.all.append(batch)
        for name in names { state.homes[name] = batch }
      }
    }
    return state.withLock { Array($0.homes.keys) }
  }

  /// Makes an entry of each record that has lost its name, so that the damage is reported. Returns
  /// the new names, and deletes the batches without entries.
  func nameDamagedRecords(_ makeName: () -> String) -> [String] {
    state.withLock { $0.all }.flatMap { batch in
      let names = batch.nameDamagedRecords(makeName)
      state.withLock { state in for name in names { state.homes[name] = batch } }
      tidy(batch)
      return names
    }
  }

  /// Opens the encrypted file of an entry, or returns nil if no batch has it.
  func open(_ name: String) throws -> FilePart? {
    try state.withLock { $0.homes[name] }?.open(name)
  }

  /// Appends an entry, and returns when it is durable.
  ///
  /// - Parameters:
  ///   - bytes: room for the header of a record, and then the encrypted file.
  ///   - number: returns the number of a new batch.
  func append(_ bytes: inout [UInt8], as name: String, number: () -> UInt64) throws {
    while true {
      let batch = try state.withLock { $0.all.last(where: \.isOpen) } ?? create(number())
      do {
        guard try batch.append(&bytes, as: name, limit: batchBytes) else { continue }
        try folder.flushChanges()
      } catch {
        // A write that reports an error may have happened.
        try? remove([name], from: batch)
        batch.forget([name])
        tidy(batch)
        throw error
      }
      batch.confirm(name)
      return state.withLock { $0.homes[name] = batch }
    }
  }

  /// Removes those of the entries durably that are in a batch.
  func remove(_ names: [String]) throws {
    let groups = state.withLock { state in
      Dictionary(grouping: names.compactMap { name in state.homes[name].map { ($0, name) } }) {
        $0.0.path
      }
    }
    for (_, group) in groups.sorted(by: { $0.key < $1.key }) {
      try remove(Set(group.map(\.1)), from: group[0].0)
      state.withLock { state in for (_, name) in group { state.homes[name] = nil } }
    }
  }

  /// Overwrites or deletes all that removed entries have left, durably.
  func wipe() throws {
    for batch in state.withLock({ $0.all }) {
      try batch.close(ifItHasOnly: []) ? delete(batch) : batch.wipe()
    }
  }

  private func create(_ number: UInt64) throws -> SpoolBatch {
    let batch = try SpoolBatch(creating: "\(folder.path)/\(number)\(Self.ending)", on: disk)
    folder.noteChange()
    state.withLock { $0.all.append(batch) }
    return batch
  }

  private func remove(_ names: Set<String>, from batch: SpoolBatch) throws {
    if batch.close(ifItHasOnly: names) { return try delete(batch) }
    try batch.remove(names)
    tidy(batch)
  }

  /// Deletes a batch without entries, or else counts its removed records. If the deletion fails,
  /// the next start or erasure tries again.
  private func tidy(_ batch: SpoolBatch) {
    if batch.close(ifItHasOnly: []), (try? delete(batch)) != nil { return }
    state.withLock { state in
      guard state.all.contains(where: { $0 === batch }) else { return }
      let bytes = batch.deadBytes
      state.deadBytes += bytes - (state.dead.updateValue(bytes, forKey: batch.path) ?? 0)
    }
  }

  private func delete(_ batch: SpoolBatch) throws {
    try disk.removeIfPresent(batch.path)
    try disk.synchronizeDirectory(folder.path)
    state.withLock { state in
      state.all.removeAll { $0 === batch }
      state.deadBytes -= state.dead.removeValue(forKey: batch.path) ?? 0
    }
  }
}

/// The folder of a spool, which is flushed only if it has new names.
final class SpoolFolder: Sendable {
  let path: String
  let disk: any Disk
  private let changes = Locked((noted: 0, flushed: 0))

  init(_ path: String, on disk: any Disk) {
    self.path = path
    self.disk = disk
  }

  /// Notes that a file was created whose name must be durable before the next answer.
  func noteChange() { changes.withLock { $0.noted += 1 } }

  /// Returns when the noted changes are durable. Blocks on the disk.
  func flushChanges() throws {
    let (noted, flushed) = changes.withLock { $0 }
    guard flushed < noted else { return }
    try disk.synchronizeDirectory(path)
    changes.withLock { $0.flushed = max($0.flushed, noted) }
  }
}
