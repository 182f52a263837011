import Base
import Glibc

/// A folder with an encrypted entry for each acknowledged object, query, request for commitment and
/// HL7 message (docs/formats/spool.md). All methods block on the disk.
///
/// A small object is appended to a batch. Any other entry is a file, which gets its name when its
/// content is durable. An entry's name says all that the gateway needs to order its work. A second
/// file marks a refused object and has the reason.
final class Spool: Sendable {
  private struct Contents {
    /// The bytes that each entry is charged, by its name.
    var charges: [String: UInt64] = [:]
    /// The names of the entries that are still in the plain files of a former version.
    var plain: Set<String> = []
    /// Invariant: the disk has a barrier that protects each acknowledged, encrypted entry.
    var barriers: [FormerVersionBarrier] = []
  }

  let quotaBytes: UInt64
  let folder: String
  let keys: SpoolKeys
  /// The queue that deletes abandoned drafts.
  let removals = BlockingQueue()
  let disk: any Disk
  let batches: SpoolBatches
  private let directory: SpoolFolder
  private let lock: any DiskLock
  private let reserveBytes: UInt64
  private let used = Locked<UInt64>(0)
  private let lastNumber = Locked<UInt64>(0)
  private let contents = Locked(Contents())

  /// The bytes that each file is charged besides its size, so that the quota also bounds the number
  /// of tiny objects.
  static let overheadBytes: UInt64 = 32 << 10
  static let sealedEnding = ".sealed"
  static let draftEnding = ".draft"
  private static let reasonEnding = ".reason"

  /// - Parameter enrolment: see ``SpoolKeys/init(_:enrolment:disk:)``.
  init(
    _ folder: String, quotaBytes: UInt64, reserveBytes: UInt64, enrolment: [UInt8] = [],
    disk: any Disk
  ) throws {
    try disk.createDirectories(folder)
    try disk.synchronizeDirectory(folder.parentFolder)
    guard let lock = try disk.lock(folder + ".lock") else {
      throw DiskError(operation: .lock, path: folder, code: EBUSY)
    }
    self.folder = folder
    self.disk = disk
    self.lock = lock
    self.quotaBytes = quotaBytes
    self.reserveBytes = reserveBytes
    directory = SpoolFolder(folder, on: disk)
    batches = SpoolBatches(in: directory, quotaBytes: quotaBytes)
    keys = try SpoolKeys(folder + "/keys", enrolment: enrolment, disk: disk)
  }

  var usedBytes: UInt64 { used.withLock { $0 } + batches.deadBytes }
  /// The number of entries of a former version that could not be encrypted.
  var plainCount: Int { contents.withLock { $0.plain.count } }

  /// Deletes what a crash has left, encrypts the files of a former version, and returns the entries
  /// in their order. Call it once, first.
  func recover() throws -> [SpoolEntry] {
    let former = try FormerVersionBarrier.all(in: folder, disk: disk)
    for name in try disk.listDirectory(folder) where name.hasSuffix(Self.draftEnding) {
      try disk.removeIfPresent(path(name))
    }
    // On a full disk the gateway must still start, and hand over what it has.
    try? keys.prepare()
    var entries = try FormerSpool(self).takeOver()
    contents.withLock { $0.plain = Set(entries.map(\.name)) }
    let names = Set(try disk.listDirectory(folder))
    entries += try encryptedEntries(among: names)
    var needed: Set<[UInt8]> = []
    var isEachKeyKnown = true
    for index in entries.indices {
      let entry = entries[index]
      let isRefused = names.contains(entry.name + Self.reasonEnding)
      var parts = isPlain(entry) ? [] : [try? sealedBytes(of: entry)]
      if isRefused { parts.append(try? FilePart(path(entry.name + Self.reasonEnding), on: disk)) }
      for part in parts {
        let header = try? part?.read(at: 0, count: SpoolCipher.headerBytes)
        guard let id = header.flatMap(SpoolCipher.keyID) else {
          isEachKeyKnown = false
          continue
        }
        needed.insert(id)
        if keys.isAwaited(id) { entries[index].isLocked = true }
      }
      if isRefused {
        try? moveOutOfBatch(entry)
        entries[index].refusal =
          entries[index].isLocked ? SpoolEntry.lockedRefusal : reason(of: entry)
      } else if entry.isNameless {
        try? moveOutOfBatch(entry)
        entries[index].refusal = SpoolEntry.namelessRefusal
      }
      let charge = entry.kind == .request ? 0 : entry.sizeBytes + Self.overheadBytes
      used.withLock { $0 += charge }
      contents.withLock { $0.charges[entry.name] = charge }
    }
    for name in names where name.hasSuffix(Self.reasonEnding) {
      guard !has(String(name.dropLast(Self.reasonEnding.count))) else { continue }
      try disk.removeIfPresent(path(name))
    }
    if isEachKeyKnown { try keys.keepOnly(needed) }
    try replace(former, by: entries.contains { $0.kind == .message } ? .messages : .objects)
    return entries.sorted { $0.number < $1.number }
  }

  /// Returns the entries in batches and in these files. New numbers then exceed all known ones.
  private func encryptedEntries(among files: Set<String>) throws -> [SpoolEntry] {
    let own = files.filter { $0.hasSuffix(Self.sealedEnding) }.map {
      String($0.dropLast(Self.sealedEnding.count))
    }
    // A crash may leave an entry both in its batch and in its own file.
    let names = try Set(own).union(batches.recover())
    for name in names.union(files) {
      guard let number = UInt64(name.prefix(while: \.isNumber)), number < 1 << 62 else { continue }
      lastNumber.withLock { $0 = max($0, number) }
    }
    let damaged = batches.nameDamagedRecords { SpoolEntry(nameless: nextNumber()).name }
    return try (names.sorted() + damaged).compactMap { name in
      guard var entry = SpoolEntry(name: name) else { return nil }
      let size = try sealedBytes(of: entry).sizeBytes
      entry.sizeBytes = SpoolCipher.contentBytes(ofFileWith: size) ?? size
      return entry
    }
  }

  func contains(_ entry: SpoolEntry) -> Bool { has(entry.name) }

  func open(_ entry: SpoolEntry) throws -> SpoolFile {
    if isPlain(entry) { return try SpoolFile(plain: path(entry.name), on: disk) }
    do {
      return try SpoolFile(sealed: sealedBytes(of: entry), path: path(entry.name), keys: keys)
    } catch {
      // The entry may be leaving its batch, and then has its own file already.
      let own = entry.name + Self.sealedEnding
      guard (try? disk.contains(path(own))) == true else { throw error }
      return try open(sealed: own)
    }
  }

  /// Returns why the owner has refused an object.
  func reason(of entry: SpoolEntry) -> String {
    do {
      let file = try open(sealed: entry.name + Self.reasonEnding)
      return String(decoding: try file.read(at: 0, count: 2048), as: UTF8.self)
    } catch { return "\(error)" }
  }

  /// Removes durably: otherwise an older copy could return after a crash and replace a newer one.
  func remove(_ entries: [SpoolEntry]) throws {
    for entry in entries where isPlain(entry) { try FormerSpool(self).remove(entry) }
    try batches.remove(entries.map(\.name))
    for entry in entries { try disk.removeIfPresent(path(entry.name + Self.sealedEnding)) }
    try disk.synchronizeDirectory(folder)
    for entry in entries { try? disk.removeIfPresent(path(entry.name + Self.reasonEnding)) }
    forget(entries)
  }

  func refuse(_ entry: SpoolEntry, because reason: String) throws {
    let draft = try Draft(in: self, isCharged: false)
    try draft.finish(with: Array(reason.utf8))
    try draft.store(as: entry.name + Self.reasonEnding)
    // Without room for the copy, the object stays in its batch until the next start.
    try? moveOutOfBatch(entry)
  }

  /// Gives an entry its own file. A refused object may stay for weeks, and would keep its whole
  /// batch on the disk.
  private func moveOutOfBatch(_ entry: SpoolEntry) throws {
    guard let part = try batches.open(entry.name) else { return }
    let own = path(entry.name + Self.sealedEnding)
    if try disk.contains(own) {
      // An earlier attempt has made the file, and may have destroyed the salt in the batch.
      try disk.synchronizeDirectory(folder)
    } else {
      try disk.write(part.read(at: 0, count: Int(part.sizeBytes)), to: own)
    }
    try batches.remove([entry.name])
  }

  func path(_ name: String) -> String { "\(folder)/\(name)" }

  private func has(_ name: String) -> Bool { contents.withLock { $0.charges[name] != nil } }

  private func open(sealed name: String) throws -> SpoolFile {
    try SpoolFile(sealed: FilePart(path(name), on: disk), path: path(name), keys: keys)
  }

  private func isPlain(_ entry: SpoolEntry) -> Bool {
    contents.withLock { !$0.plain.isEmpty && $0.plain.contains(entry.name) }
  }

  private func sealedBytes(of entry: SpoolEntry) throws -> FilePart {
    try batches.open(entry.name) ?? FilePart(path(entry.name + Self.sealedEnding), on: disk)
  }

  // MARK: Accounts

  func nextNumber() -> UInt64 {
    lastNumber.withLock {
      $0 = max($0 + 1, Runtime.clock.wallMilliseconds())
      return $0
    }
  }

  func charge(_ count: UInt64) throws {
    guard try disk.freeSpaceBytes(folder) >= reserveBytes + count else {
      throw DiskError(operation: .write, path: folder, code: ENOSPC)
    }
    let deadBytes = batches.deadBytes
    try used.withLock {
      guard $0 + deadBytes + count <= quotaBytes else {
        throw DiskError(operation: .write, path: folder, code: EDQUOT)
      }
      $0 += count
    }
  }

  func release(_ count: UInt64) { used.withLock { $0 -= min($0, count) } }

  /// Lists an entry before the disk has it, which keeps the barrier up.
  func announce(_ entry: SpoolEntry, charged: UInt64) throws {
    contents.withLock { $0.charges[entry.name] = charged }
    let scope: FormerVersionBarrier.Scope = entry.kind == .message ? .messages : .objects
    if !hasBarrier(scope) { try raiseBarrier(scope) }
  }

  /// Releases the charges of entries that have no file. An empty spool loses its barriers.
  func forget(_ entries: [SpoolEntry]) {
    let (charged, barriers) = contents.withLock { contents in
      var charged: UInt64 = 0
      for entry in entries {
        charged += contents.charges.removeValue(forKey: entry.name) ?? 0
        contents.plain.remove(entry.name)
      }
      return (charged, contents.charges.isEmpty ? exchange(&contents.barriers, with: []) : [])
    }
    for barrier in barriers { barrier.remove() }
    release(charged)
  }

  /// Replaces the barriers of earlier runs, of which a crash may have left only a part.
  private func replace(_ former: [FormerVersionBarrier], by scope: FormerVersionBarrier.Scope)
    throws
  {
    if contents.withLock({ $0.charges.count > $0.plain.count }), !hasBarrier(scope) {
      // A full disk must not prevent the start.
      guard (try? raiseBarrier(scope)) != nil else {
        return contents.withLock { $0.barriers += former }
      }
      try disk.synchronizeDirectory(folder)
    }
    for barrier in former { barrier.remove() }
  }

  private func hasBarrier(_ scope: FormerVersionBarrier.Scope) -> Bool {
    contents.withLock { $0.barriers.contains { $0.protects(scope) } }
  }

  private func raiseBarrier(_ scope: FormerVersionBarrier.Scope) throws {
    let number = UInt64.random(in: 0..<1 << 32, using: &Runtime.random)
    let barrier = try FormerVersionBarrier(scope, number: number, in: folder, disk: disk)
    directory.noteChange()
    contents.withLock { $0.barriers.append(barrier) }
  }
}

extension Disk {
  func removeIfPresent(_ path: String) throws {
    do { try remove(path) } catch { if error.code != ENOENT { throw error } }
  }

  /// Overwrites a file with zeros and deletes it, if it exists.
  func destroy(_ path: String) throws {
    guard let kind = try status(of: path, followingLinks: false)?.kind else { return }
    // A file system that copies on write may lack the room, and would keep the blocks anyway.
    if kind == .file, let file = try? open(path, mode: .readWrite) {
      let size = Int(try file.sizeBytes())
      let zeros = [UInt8](repeating: 0, count: min(size, 1 << 20))
      do throws(DiskError) {
        for offset in stride(from: 0, to: size, by: 1 << 20) {
          try file.write(Array(zeros.prefix(size - offset)), at: UInt64(offset))
        }
        try file.synchronizeData()
      } catch { if error.code != ENOSPC { throw error } }
    }
    try remove(path)
  }
}
