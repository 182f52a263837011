import Base
import BoundedCache
import Glibc

/// Sealed parts of objects in a folder of bounded size (docs/design/site.md#the-cache).
///
/// Writes are not flushed, and a failure of the disk counts as a cache miss.
final class CacheFolder: Sendable {
  /// The name of an entry: a part of a file or, if `file` is nil, a part of the object itself.
  struct Name: Hashable, Sendable {
    let object: ObjectID
    var file: FileID?
    let part: String

    fileprivate var path: String { "\(object)/\(file?.description ?? "object").\(part)" }
  }

  struct Entry: Sendable {
    let name: Name
    let key: SecretBytes
    let bytes: [UInt8]
  }

  struct Usage: Sendable {
    var bytes = 0
    var hits: UInt64 = 0
    var misses: UInt64 = 0
  }

  private struct Folder {
    var sizes: [Name: Int] = [:]
    var bytes = 0
    var isViewed = false
  }

  private struct State {
    /// The folders have no fixed capacity, because the free space of the disk changes.
    var folders = BoundedCache<ObjectID, Folder>()
    var objects: [FileID: ObjectID] = [:]
    /// Invariant: `folders` has each of its entries.
    var recent = RecentEntries()
    var hits: UInt64 = 0
    var misses: UInt64 = 0
    var pausedUntil = Instant.now

    mutating func set(_ name: Name, bytes: Int) {
      var folder = folders.remove(name.object) ?? Folder()
      folder.bytes += bytes - (exchange(&folder.sizes[name], with: bytes) ?? 0)
      if name.part == CacheFolder.viewedMark { folder.isViewed = true }
      folders.insert(folder, for: name.object, sizeBytes: folder.bytes)
      recent.remove(name)
      if let file = name.file { objects[file] = name.object }
    }

    mutating func hit(_ object: ObjectID) {
      hits += 1
      folders.use(object)
    }

    /// Evicts the least recently used objects, and returns them. If unviewed objects take more than
    /// a quarter of the limit, they are evicted before any viewed one.
    mutating func makeRoom(for size: Int, below limit: Int, keeping kept: ObjectID?) -> [ObjectID] {
      guard folders.sizeBytes + size > limit else { return [] }
      var unviewed = folders.values.reduce(size) { $0 + ($1.isViewed ? 0 : $1.bytes) }
      // The margin saves counting again for the next entries.
      let target = limit - limit / 64 - size
      var evicted = folders.shrink(toBytes: target) { object, folder in
        guard object != kept, !folder.isViewed || unviewed <= limit / 4 else { return false }
        if !folder.isViewed { unviewed -= folder.bytes }
        return true
      }
      if folders.sizeBytes + size > limit {
        evicted += folders.shrink(toBytes: target) { object, _ in object != kept }
      }
      for (object, folder) in evicted { forgetEntries(of: folder, object) }
      return evicted.map(\.key)
    }

    mutating func forgetEntries(of folder: Folder, _ object: ObjectID) {
      for name in folder.sizes.keys { recent.remove(name) }
      for file in folder.sizes.keys.compactMap(\.file) where objects[file] == object {
        objects[file] = nil
      }
    }
  }

  private let path: String
  private let capacityBytes: Int
  private let state = Locked(State())
  /// The queue that makes all changes of the folder, in order.
  private let writer = BlockingQueue()

  /// The name of an empty file that marks an object at which a person has looked.
  private static let viewedMark = "viewed"
  /// The space that the cache leaves free, because the audit journal and the index may share the
  /// disk.
  private static let reservedBytes: UInt64 = 512 << 20
  private static let pauseAfterFailure = Duration.seconds(10)
  private static let diskBlockBytes = 4096

  /// Creates a cache that keeps nothing.
  init() {
    path = "/dev/null"
    capacityBytes = 0
  }

  /// Opens the folder and lists its entries. Blocks on the disk.
  init(path: String, capacityBytes: Int) {
    self.path = path
    self.capacityBytes = capacityBytes
    for folder in (try? Runtime.disk.names(in: path)) ?? [] {
      if capacityBytes == 0 || !adopt(folder) { try? Runtime.disk.removeTree("\(path)/\(folder)") }
    }
    makeRoom(for: 0, below: capacityBytes, keeping: nil)
  }

  private func adopt(_ folder: String) -> Bool {
    guard let object = ObjectID([UInt8](hex: folder) ?? []),
      let files = try? Runtime.disk.names(in: "\(path)/\(folder)"), !files.isEmpty
    else { return false }
    for file in files {
      let parts = file.split(separator: ".").map(String.init)
      let name = Name(
        object: object, file: FileID([UInt8](hex: parts.first ?? "") ?? []), part: parts.last ?? "")
      guard name.path == "\(folder)/\(file)",
        let size = try? FileReader("\(path)/\(name.path)").sizeBytes, size <= capacityBytes
      else {
        try? Runtime.disk.removeTree("\(path)/\(folder)/\(file)")
        continue
      }
      state.withLock { $0.set(name, bytes: Self.diskBytes(for: size)) }
    }
    return true
  }

  /// Returns the disk space of a file: whole disk blocks.
  private static func diskBytes(for count: Int) -> Int {
    (count / diskBlockBytes + 1) * diskBlockBytes
  }

  var isEnabled: Bool { capacityBytes > 0 }
  var isWritable: Bool { isEnabled && state.withLock { $0.pausedUntil <= .now } }
  var usage: Usage {
    state.withLock { Usage(bytes: $0.folders.sizeBytes, hits: $0.hits, misses: $0.misses) }
  }
  var objects: [ObjectID] { state.withLock { $0.folders.keys } }
  var files: [FileID] { state.withLock { Array($0.objects.keys) } }

  func has(_ object: ObjectID) -> Bool { state.withLock { $0.folders[object] != nil } }

  func has(_ name: Name) -> Bool { sizeBytes(of: name) != nil }

  /// Returns the size of an entry on the disk, or nil if there is none.
  func sizeBytes(of name: Name) -> Int? { state.withLock { $0.folders[name.object]?.sizes[name] } }

  /// Returns the object from which the folder has a part of the file. The id may mean another copy
  /// now.
  func object(of file: FileID) -> ObjectID? { state.withLock { $0.objects[file] } }

  /// Returns the names of an object's entries, after the writes that have begun.
  func entries(of object: ObjectID) async -> [Name] {
    await writer.run { self.state.withLock { $0.folders[object]?.sizes.map(\.key) ?? [] } }
  }

  /// Opens an entry, or only a range of it. Unless `isUse`, that neither counts as a hit nor delays
  /// its eviction.
  func read(_ name: Name, _ range: Range<Int>? = nil, key: SecretBytes, isUse: Bool = true) async
    -> [UInt8]?
  {
    await read(name, range, key: key, isUse: isUse, isKept: false)
  }

  private func read(_ name: Name, _ range: Range<Int>?, key: SecretBytes, isUse: Bool, isKept: Bool)
    async -> [UInt8]?
  {
    guard let size = sizeBytes(of: name) else { return nil }
    if isUse, let bytes = recent(name, key: key) {
      return range.map { Array(bytes[$0.clamped(to: bytes.indices)]) } ?? bytes
    }
    var bytes: [UInt8]?
    do {
      bytes = try await blocking { [path] in
        let name = name.path
        let file = try Runtime.disk.open("\(path)/\(name)", mode: .readOnly)
        guard try file.sizeBytes() <= size else { throw AuthenticationFailure() }
        return try SealedBlocks(key: key, name: name).read(range, from: file)
      }
    } catch {
      if let error = error as? DiskError, [EMFILE, ENFILE, ENOMEM].contains(error.code) {
        return nil
      }
    }
    guard let bytes else {
      // The other parts of the object are probably lost too.
      await remove(name.object)
      return nil
    }
    guard isUse else { return bytes }
    state.withLock { state in
      state.hit(name.object)
      guard isKept, state.folders[name.object]?.sizes[name] != nil else { return }
      state.recent.keep(bytes, as: name, key: key, at: .now)
    }
    return bytes
  }

  /// Opens an entry that people may soon ask for again, and keeps it in memory for a moment.
  func readAndKeep(_ name: Name, key: SecretBytes) async -> [UInt8]? {
    await read(name, nil, key: key, isUse: true, isKept: true)
  }

  private func recent(_ name: Name, key: SecretBytes) -> [UInt8]? {
    state.withLock { state in
      let bytes = state.recent.bytes(of: name, key: key, at: .now)
      if bytes != nil { state.hit(name.object) }
      return bytes
    }
  }

  /// The memory of the entries that were read last.
  var recentBytes: Int { state.withLock { $0.recent.sizeBytes } }

  func removeExpired(at now: Instant = .now) { state.withLock { $0.recent.removeExpired(at: now) } }

  /// Seals and writes the entries.
  ///
  /// - Parameter isWanted: is called in order with removals, so a late entry cannot outlive one.
  func write(_ entries: [Entry], if isWanted: @escaping @Sendable (ObjectID) -> Bool) async {
    state.withLock { $0.misses += UInt64(entries.count) }
    guard isWritable, !entries.isEmpty else { return }
    await writer.run { [self] in
      for entry in entries where isWanted(entry.name.object) {
        store(entry.name, sizeBytes: SealedBlocks.sizeBytes(for: entry.bytes.count)) {
          try SealedBlocks(key: entry.key, name: entry.name.path).write(entry.bytes, to: $0)
        }
      }
    }
  }

  /// Marks the object as viewed, so that the files of an export do not evict it.
  func noteViewed(_ object: ObjectID) {
    guard isWritable, state.withLock({ $0.folders[object]?.isViewed }) == false else { return }
    state.withLock { $0.folders.update(object) { $0.isViewed = true } }
    writer.submit { [self] in
      if has(object) { store(Name(object: object, part: Self.viewedMark), sizeBytes: 0) { _ in } }
    }
  }

  private func store(_ name: Name, sizeBytes: Int, _ write: (any DiskFile) throws -> Void) {
    let size = Self.diskBytes(for: sizeBytes)
    let folder = state.withLock { $0.folders[name.object]?.bytes }
    guard isWritable, (folder ?? 0) + size <= capacityBytes / 4 else { return }
    let file = "\(path)/\(name.path)"
    do {
      let free = try Runtime.disk.freeSpaceBytes(
        Runtime.disk.exists(path) ? path : path.parentFolder)
      let limit = min(
        capacityBytes, usage.bytes + Int(min(free, 1 << 60)) - Int(Self.reservedBytes))
      makeRoom(for: size, below: limit, keeping: name.object)
      guard usage.bytes + size <= limit else { return pause() }
      if !Runtime.disk.exists(file.parentFolder) {
        try Runtime.disk.createDirectories(file.parentFolder)
      }
      // A reader must not see half of the file.
      try write(Runtime.disk.open(file + ".new", mode: .createNew))
      try Runtime.disk.rename(file + ".new", to: file)
      state.withLock { $0.set(name, bytes: size) }
    } catch {
      drop(name.object)
      pause()
    }
  }

  private func pause() { state.withLock { $0.pausedUntil = .now + Self.pauseAfterFailure } }

  private func makeRoom(for size: Int, below limit: Int, keeping kept: ObjectID?) {
    for object in state.withLock({ $0.makeRoom(for: size, below: limit, keeping: kept) }) {
      try? Runtime.disk.removeTree("\(path)/\(object)")
    }
  }

  private func drop(_ object: ObjectID) {
    state.withLock { state in
      if let folder = state.folders.remove(object) { state.forgetEntries(of: folder, object) }
    }
    try? Runtime.disk.removeTree("\(path)/\(object)")
  }

  func remove(_ object: ObjectID) async { await writer.run { self.drop(object) } }

  /// Removes the unwanted objects and what earlier removals have left, and returns when that is
  /// durable.
  func removeDurably(where isUnwanted: @escaping @Sendable (ObjectID) -> Bool) async throws {
    try await writer.run { [self] in
      objects.filter(isUnwanted).forEach(drop)
      let left = Set(objects.map(\.description))
      // The folder itself may be a mount point.
      guard Runtime.disk.exists(path) else { return }
      for name in try Runtime.disk.names(in: path) where !left.contains(name) {
        try Runtime.disk.removeTree("\(path)/\(name)")
      }
      try Runtime.disk.synchronizeDirectory(path)
    }
  }
}
