import Base
import Glibc

/// A folder with one DICOM file for each acknowledged object. All methods block on the disk.
///
/// A file gets its name when its content is durable. The name says all that the gateway needs after
/// a restart. A second file with the ending `.refused` marks a refused object and has the reason.
final class Spool: Sendable {
  let quotaBytes: UInt64
  private let folder: String
  /// The queue that deletes abandoned drafts.
  let removals = BlockingQueue()
  private let disk: any Disk
  private let lock: any DiskLock
  private let reserveBytes: UInt64
  private let used = Locked<UInt64>(0)
  private let lastNumber = Locked<UInt64>(0)

  /// The bytes that each file is charged besides its size, so that the quota also bounds the number
  /// of tiny objects.
  static let overheadBytes: UInt64 = 32 << 10
  private static let draftEnding = ".part"
  private static let refusalEnding = ".refused"

  init(_ folder: String, quotaBytes: UInt64, reserveBytes: UInt64, disk: any Disk) throws {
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
  }

  var usedBytes: UInt64 { used.withLock { $0 } }

  /// Deletes what a crash has left, and returns the objects in their order. Call it once, first.
  func recover() throws -> [SpoolEntry] {
    let names = Set(try disk.listDirectory(folder))
    var entries: [SpoolEntry] = []
    for name in names {
      guard var entry = SpoolEntry(name: name) else {
        let isOrphan =
          name.hasSuffix(Self.refusalEnding)
          && !names.contains(String(name.dropLast(Self.refusalEnding.count)))
        if isOrphan || name.hasSuffix(Self.draftEnding) { try delete(name) }
        continue
      }
      entry.sizeBytes = try open(entry).sizeBytes
      if names.contains(name + Self.refusalEnding) {
        let file = try disk.open(path(name + Self.refusalEnding), mode: .readOnly)
        entry.refusal = String(decoding: try file.read(at: 0, count: 1024), as: UTF8.self)
      }
      used.withLock { $0 += entry.sizeBytes + Self.overheadBytes }
      lastNumber.withLock { $0 = max($0, entry.number) }
      entries.append(entry)
    }
    return entries.sorted { $0.number < $1.number }
  }

  func open(_ entry: SpoolEntry) throws -> SpoolFile {
    let file = try disk.open(path(entry.name), mode: .readOnly)
    return SpoolFile(file: file, sizeBytes: try file.sizeBytes())
  }

  /// Removes durably: otherwise an older copy could return after a crash and replace a newer one.
  func remove(_ entries: [SpoolEntry]) throws {
    for entry in entries { try delete(entry.name) }
    try disk.synchronizeDirectory(folder)
    for entry in entries {
      try? delete(entry.name + Self.refusalEnding)
      release(entry.sizeBytes + Self.overheadBytes)
    }
  }

  func refuse(_ entry: SpoolEntry, because reason: String) throws {
    let name = entry.name + Self.refusalEnding
    try delete(name)
    let file = try disk.open(path(name), mode: .createNew)
    try file.write(Array(reason.utf8), at: 0)
    try file.synchronizeData()
    try disk.synchronizeDirectory(folder)
  }

  private func path(_ name: String) -> String { "\(folder)/\(name)" }

  private func delete(_ name: String) throws {
    do { try disk.remove(path(name)) } catch { if error.code != ENOENT { throw error } }
  }

  private func nextNumber() -> UInt64 {
    lastNumber.withLock {
      $0 = max($0 + 1, Runtime.clock.wallMilliseconds())
      return $0
    }
  }

  private func charge(_ count: UInt64) throws {
    guard try disk.freeSpaceBytes(folder) >= reserveBytes + count else {
      throw DiskError(operation: .write, path: folder, code: ENOSPC)
    }
    try used.withLock {
      guard $0 + count <= quotaBytes else {
        throw DiskError(operation: .write, path: folder, code: EDQUOT)
      }
      $0 += count
    }
  }

  private func release(_ count: UInt64) { used.withLock { $0 -= min($0, count) } }

  /// A file that is being received. Without a commit, it is deleted with its last reference.
  ///
  /// One task uses it at a time.
  final class Draft: @unchecked Sendable {
    private(set) var content: SpoolFile
    private let spool: Spool
    /// The temporary name of the file, or nil after the commit.
    private var name: String?
    private var chargedBytes: UInt64 = 0

    init(in spool: Spool) throws {
      let name = "\(spool.nextNumber())\(Spool.draftEnding)"
      do {
        content = SpoolFile(file: try spool.disk.open(spool.path(name), mode: .createNew))
      } catch {
        try? spool.delete(name)
        throw error
      }
      self.spool = spool
      self.name = name
    }

    deinit {
      guard let name else { return }
      // The last reference may end on an event loop.
      spool.removals.submit { [spool, chargedBytes] in
        try? spool.delete(name)
        spool.release(chargedBytes)
      }
    }

    func append(_ bytes: [UInt8]) throws {
      let cost = UInt64(bytes.count) + (chargedBytes == 0 ? Spool.overheadBytes : 0)
      try spool.charge(cost)
      chargedBytes += cost
      try content.file.write(bytes, at: content.sizeBytes)
      content.sizeBytes += UInt64(bytes.count)
    }

    /// Gives the file its final name, and returns when content and name are durable.
    func commit(_ kind: SpoolEntry.Kind, title: String, instanceUID: String) throws -> SpoolEntry {
      guard let draftName = name else { preconditionFailure("committed twice") }
      try content.file.synchronizeData()
      let entry = SpoolEntry(
        number: spool.nextNumber(), kind: kind, title: title, instance: SpoolEntry.key(instanceUID),
        sizeBytes: content.sizeBytes)
      // A rename that reports an error may have happened.
      defer { if name != nil { try? spool.delete(entry.name) } }
      try spool.disk.rename(spool.path(draftName), to: spool.path(entry.name))
      try spool.disk.synchronizeDirectory(spool.folder)
      name = nil
      return entry
    }
  }
}

/// An object in the spool.
struct SpoolEntry: Sendable, Equatable {
  enum Kind: String {
    case object
    /// A key object note. It may reject earlier objects, so these must be stored first.
    case note
    case query
  }

  /// A unique and rising number, which is about the time of arrival in milliseconds since 1970.
  let number: UInt64
  let kind: Kind
  /// The calling title.
  let title: String
  /// The hash of the instance UID, from ``key(_:)``.
  let instance: String
  var sizeBytes: UInt64 = 0
  var refusal: String?
  /// The Series Instance UID, which the file's name does not have. Objects of one series share a
  /// stream.
  var series: String?

  var age: Duration { Runtime.clock.wallTime().duration(since: Timestamp(milliseconds: number)) }

  /// Returns the hash that stands for an instance UID, because file names appear in the log.
  static func key(_ instanceUID: String) -> String {
    Array(sha256(Array(instanceUID.utf8)).prefix(16)).hex
  }

  fileprivate var name: String { "\(number)_\(Array(title.utf8).hex)_\(instance)_\(kind)" }
}

extension SpoolEntry {
  fileprivate init?(name: String) {
    let parts = name.split(separator: "_").map(String.init)
    guard parts.count == 4, let number = UInt64(parts[0]), number < 1 << 62,
      let title = [UInt8](hex: parts[1]), let kind = Kind(rawValue: parts[3])
    else { return nil }
    self.init(
      number: number, kind: kind, title: String(decoding: title, as: UTF8.self),
      instance: parts[2])
  }
}
