import Base
import Foundation

/// The rule for which unsynchronized changes of a simulated disk survive a power failure.
public enum CrashModel: CaseIterable, Sendable {
  /// A power failure loses all unsynchronized changes.
  case dropAll
  /// All unsynchronized changes survive, as if only the process had ended.
  case keepAll
  /// A random number of the first unsynchronized changes survives. The last surviving write may be
  /// cut off at any byte.
  case prefixTornAtByte
  /// Each 512-byte sector of each unsynchronized write survives or is lost at random, whatever the
  /// order of the writes. Lost sectors within the file read as zeros.
  case anySectors
  /// Each 512-byte sector of each unsynchronized write survives or is lost at random. The gaps that
  /// lost sectors leave in a growing file contain random bytes.
  case anySectorsStale
}

/// A disk in memory that tracks which bytes are synchronized.
///
/// Each operation that changes something has a number, from 0. Any of them can fail or cut the
/// power. ``afterCrash(_:_:)`` returns the disk that the machine finds after a power failure.
public final class SimulatedDisk: Disk, @unchecked Sendable {
  fileprivate enum FileChange {
    case write(offset: Int, bytes: [UInt8])
    case truncate(Int)
  }

  fileprivate final class Node {
    /// The content as programs see it.
    var content: [UInt8] = []
    /// The content on the medium.
    var durable: [UInt8] = []
    /// Changes since the last synchronization, in order.
    var pending: [FileChange] = []
  }

  private enum NameChange {
    case link(String, Node)
    case unlink(String)
    case rename(String, String, Node)
  }

  public init() {}

  private let lock = NSRecursiveLock()
  private var names: [String: Node] = [:]
  private var durableNames: [String: Node] = [:]
  private var pendingNames: [NameChange] = []
  private var directories: Set<String> = []
  private var heldLocks: Set<String> = []
  private var hasLostPower = false
  private var faults: [Int: Int32] = [:]
  private var cutAt: Int?
  private var operationCount = 0
  private var synchronizationCount = 0
  private var capacityBytes = Int.max
  private var unreadable: (path: String, range: Range<Int>)?
  private var beforeSynchronize: (@Sendable (Int) -> Void)?

  private func locked<Result, Failure: Error>(
    _ body: () throws(Failure) -> Result
  ) throws(Failure) -> Result {
    lock.lock()
    defer { lock.unlock() }
    return try body()
  }

  // MARK: controls for tests
  /// The number of operations so far that change the simulated disk, such as writes. They are
  /// numbered from 0, so this is also the number that the next one gets.
  public var operations: Int { locked { operationCount } }
  /// The number of synchronizations of files that have begun so far.
  public var synchronizations: Int { locked { synchronizationCount } }
  /// Makes one operation of the simulated disk fail with the `errno` value `code`. Operations that
  /// change the disk are numbered from 0.
  public func fail(operation: Int, code: Int32) { locked { faults[operation] = code } }
  /// Makes the simulated disk lose power at one operation, so that this and all later ones fail.
  /// Operations that change the disk are numbered from 0.
  public func cutPower(atOperation operation: Int) { locked { cutAt = operation } }
  /// Whether the power was cut. Then every change and every opening of a file fails; continue with
  /// the disk that ``afterCrash(_:_:)`` returns.
  public var isWithoutPower: Bool { locked { hasLostPower } }
  /// Limits the total size of all files. A write beyond it is cut short and fails with `ENOSPC`.
  public func limitCapacity(_ bytes: Int) { locked { capacityBytes = bytes } }
  /// Makes reads that overlap a range of bytes in a file fail with `EIO`. It replaces the range of
  /// an earlier call.
  public func makeUnreadable(_ path: String, _ range: Range<Int>) {
    locked { unreadable = (path, range) }
  }
  /// Sets a function that is called before each synchronization of a file, with the number of that
  /// synchronization, counted from 1. The disk's lock is not held during the call.
  public func onSynchronize(_ body: @escaping @Sendable (Int) -> Void) {
    locked { beforeSynchronize = body }
  }
  public func content(_ path: String) -> [UInt8]? { locked { names[path]?.content } }
  /// Creates or overwrites a file durably. This does not count among the simulated disk's numbered
  /// operations, at which tests inject faults.
  public func setContent(_ path: String, _ bytes: [UInt8]) {
    locked {
      let node = names[path] ?? Node()
      node.content = bytes
      node.durable = bytes
      names[path] = node
      durableNames[path] = node
    }
  }
  /// Removes a file durably. This does not count among the simulated disk's numbered operations, at
  /// which tests inject faults.
  public func removeFile(_ path: String) {
    locked {
      names[path] = nil
      durableNames[path] = nil
    }
  }
  public var paths: [String] { locked { names.keys.sorted() } }

  /// Returns a copy of the simulated disk with the same files. All their bytes count as
  /// synchronized, so they survive a power failure.
  public func copy() -> SimulatedDisk {
    let result = SimulatedDisk()
    locked {
      result.directories = directories
      for (path, node) in names { result.setContent(path, node.content) }
    }
    return result
  }

  /// Returns the disk that the machine finds if the power fails now.
  public func afterCrash(_ model: CrashModel, _ random: inout SplitMix64) -> SimulatedDisk {
    locked {
      let result = SimulatedDisk()
      result.directories = directories
      var keptNames = durableNames
      let keptCount = Int.random(in: 0...pendingNames.count, using: &random)
      for (number, change) in pendingNames.enumerated() {
        let isKept =
          switch model {
          case .dropAll: false
          case .keepAll: true
          case .prefixTornAtByte: number < keptCount
          case .anySectors, .anySectorsStale: Bool.random(using: &random)
          }
        if isKept { Self.apply(change, to: &keptNames) }
      }
      // Sort the files, so that the result depends only on the seed.
      for (path, node) in keptNames.sorted(by: { $0.key < $1.key }) {
        result.setContent(path, Self.surviving(node, model, &random))
      }
      return result
    }
  }

  private static func apply(_ change: NameChange, to names: inout [String: Node]) {
    switch change {
    case .link(let name, let node): names[name] = node
    case .unlink(let name): names[name] = nil
    case .rename(let source, let target, let node):
      names[source] = nil
      names[target] = node
    }
  }

  private static func surviving(
    _ node: Node, _ model: CrashModel, _ random: inout SplitMix64
  ) -> [UInt8] {
    var content = node.durable
    let keptCount = Int.random(in: 0...node.pending.count, using: &random)
    for (number, change) in node.pending.enumerated() {
      switch (change, model) {
      case (_, .dropAll): break
      case (_, .keepAll): apply(change, to: &content)
      case (.write(let offset, let bytes), .prefixTornAtByte) where number == keptCount:
        let torn = bytes.prefix(Int.random(in: 0...bytes.count, using: &random))
        apply(.write(offset: offset, bytes: Array(torn)), to: &content)
      case (_, .prefixTornAtByte): if number < keptCount { apply(change, to: &content) }
      case (.truncate, _): if Bool.random(using: &random) { apply(change, to: &content) }
      case (.write(let offset, let bytes), _):
        applySectors(offset, bytes, isStale: model == .anySectorsStale, &content, &random)
      }
    }
    return content
  }

  private static func applySectors(
    _ offset: Int, _ bytes: [UInt8], isStale: Bool, _ content: inout [UInt8],
    _ random: inout SplitMix64
  ) {
    var start = 0
    while start < bytes.count {
      let end = min(bytes.count, ((offset + start) / 512 + 1) * 512 - offset)
      if Bool.random(using: &random) {
        let hole = offset + start - content.count
        if hole > 0 {
          content += isStale ? random.bytes(hole) : [UInt8](repeating: 0, count: hole)
        }
        apply(.write(offset: offset + start, bytes: Array(bytes[start..<end])), to: &content)
      }
      start = end
    }
  }

  fileprivate static func apply(_ change: FileChange, to content: inout [UInt8]) {
    switch change {
    case .truncate(let size):
      if size < content.count {
        content.removeLast(content.count - size)
      } else {
        content += [UInt8](repeating: 0, count: size - content.count)
      }
    case .write(let offset, let bytes):
      if content.count < offset + bytes.count {
        content += [UInt8](repeating: 0, count: offset + bytes.count - content.count)
      }
      content.replaceSubrange(offset..<(offset + bytes.count), with: bytes)
    }
  }

  /// Counts an operation and performs its change, which takes effect even if the operation fails.
  private func step(
    _ operation: DiskError.Operation, _ path: String, _ change: () -> Void = {}
  ) throws(DiskError) {
    let number = operationCount
    operationCount += 1
    if !hasLostPower { change() }
    if cutAt == number { hasLostPower = true }
    if let code = hasLostPower ? EIO : faults[number] {
      throw DiskError(operation: operation, path: path, code: code)
    }
  }

  // MARK: Disk
  public func open(_ path: String, mode: DiskOpenMode) throws(DiskError) -> any DiskFile {
    try locked { () throws(DiskError) in
      if case .create = mode {
        if names[path] != nil { throw DiskError(operation: .open, path: path, code: EEXIST) }
        let node = Node()
        try step(.open, path) {
          names[path] = node
          pendingNames.append(.link(path, node))
        }
      }
      if hasLostPower { throw DiskError(operation: .open, path: path, code: EIO) }
      guard let node = names[path] else {
        throw DiskError(operation: .open, path: path, code: ENOENT)
      }
      return SimulatedFile(disk: self, node: node, path: path)
    }
  }

  public func rename(_ source: String, to target: String) throws(DiskError) {
    try locked { () throws(DiskError) in
      if directories.contains(source) { return try renameDirectory(source, to: target) }
      guard let node = names[source] else {
        throw DiskError(operation: .rename, path: source, code: ENOENT)
      }
      try step(.rename, source) {
        Self.apply(.rename(source, target, node), to: &names)
        pendingNames.append(.rename(source, target, node))
      }
    }
  }

  /// Renames a directory with all that it contains. Like the creation of a directory, this is
  /// durable at once.
  private func renameDirectory(_ source: String, to target: String) throws(DiskError) {
    try synchronizeDirectory(source)
    func renamed(_ path: String) -> String {
      (path + "/").hasPrefix(source + "/") ? target + path.dropFirst(source.count) : path
    }
    directories = Set(directories.map(renamed))
    names = Dictionary(names.map { (renamed($0), $1) }) { first, _ in first }
    durableNames = names
  }

  public func remove(_ path: String) throws(DiskError) {
    try locked { () throws(DiskError) in
      guard names[path] != nil else {
        throw DiskError(operation: .remove, path: path, code: ENOENT)
      }
      try step(.remove, path) {
        names[path] = nil
        pendingNames.append(.unlink(path))
      }
    }
  }

  public func listDirectory(_ path: String) throws(DiskError) -> [String] {
    locked {
      (Array(directories) + names.keys)
        .filter { $0.hasPrefix(path) && $0 != path && $0.parentFolder == path }
        .map(\.lastPathPart).sorted()
    }
  }

  public func synchronizeDirectory(_ path: String) throws(DiskError) {
    try locked { () throws(DiskError) in
      try step(.synchronizeDirectory, path)
      for change in pendingNames { Self.apply(change, to: &durableNames) }
      pendingNames = []
    }
  }

  public func renameExclusively(_ source: String, to target: String) throws(DiskError) {
    try locked { () throws(DiskError) in
      guard names[target] == nil else { throw .exists(path: target) }
      try rename(source, to: target)
    }
  }

  public func link(_ source: String, to target: String) throws(DiskError) {
    try locked { () throws(DiskError) in
      guard let node = names[source] else { throw .missing(path: source) }
      guard names[target] == nil else { throw .exists(path: target) }
      try step(.create, target) {
        names[target] = node
        pendingNames.append(.link(target, node))
      }
    }
  }

  /// Returns the kind and the identity of a file or directory, or nil if it does not exist. The
  /// disk has one user, so the permissions are always 0700.
  public func status(of path: String, followingLinks: Bool) -> FileStatus? {
    locked {
      let node = names[path]
      guard node != nil || directories.contains(path) else { return nil }
      let inode = node.map { Int(bitPattern: ObjectIdentifier($0)) } ?? path.hashValue
      return FileStatus(
        kind: node == nil ? .directory : .file, permissions: 0o700, isOwn: true,
        identity: (0, UInt64(truncatingIfNeeded: inode)))
    }
  }

  public func removeDirectory(_ path: String) throws(DiskError) {
    try locked { () throws(DiskError) in
      guard try listDirectory(path).isEmpty else { throw DiskError(.remove, path, code: ENOTEMPTY) }
      guard directories.remove(path) != nil else { throw DiskError(.remove, path, code: ENOENT) }
    }
  }

  public func createDirectory(_ path: String, mode: FilePermissions) -> Bool {
    locked {
      guard directories.insert(path).inserted else { return false }
      _ = createDirectory(path.parentFolder, mode: mode)
      return true
    }
  }

  public func freeSpaceBytes(_ path: String) throws(DiskError) -> UInt64 {
    locked { UInt64(max(0, capacityBytes - usedBytes)) }
  }

  public var usedBytes: Int { names.values.reduce(0) { $0 + $1.content.count } }

  public func lock(_ path: String) throws(DiskError) -> (any DiskLock)? {
    locked { heldLocks.insert(path).inserted ? SimulatedLock(disk: self, path: path) : nil }
  }

  fileprivate func release(_ path: String) { locked { _ = heldLocks.remove(path) } }

  // MARK: files
  fileprivate func read(
    _ node: Node, _ path: String, _ buffer: UnsafeMutableRawBufferPointer, _ offset: Int
  ) throws(DiskError) -> Int {
    try locked { () throws(DiskError) in
      if let unreadable, unreadable.path == path,
        unreadable.range.overlaps(offset..<(offset + buffer.count))
      {
        throw DiskError(operation: .read, path: path, code: EIO)
      }
      let count = max(0, min(buffer.count, node.content.count - offset))
      if count > 0 { buffer.copyBytes(from: node.content[offset..<(offset + count)]) }
      return count
    }
  }

  fileprivate func write(
    _ node: Node, _ path: String, _ bytes: [UInt8], _ offset: Int
  ) throws(DiskError) {
    try locked { () throws(DiskError) in
      let grown = max(0, offset + bytes.count - node.content.count)
      let room = capacityBytes == .max ? Int.max : capacityBytes - usedBytes
      let isFull = grown > room
      let kept = isFull ? bytes.prefix(max(0, bytes.count - grown + room)) : bytes[...]
      try step(.write, path) {
        let change = FileChange.write(offset: offset, bytes: Array(kept))
        Self.apply(change, to: &node.content)
        node.pending.append(change)
      }
      if isFull { throw DiskError(operation: .write, path: path, code: ENOSPC) }
    }
  }

  fileprivate func truncate(_ node: Node, _ path: String, _ size: Int) throws(DiskError) {
    try locked { () throws(DiskError) in
      try step(.truncate, path) {
        Self.apply(.truncate(size), to: &node.content)
        node.pending.append(.truncate(size))
      }
    }
  }

  fileprivate func synchronize(_ node: Node, _ path: String) throws(DiskError) {
    let (gate, number) = locked {
      synchronizationCount += 1
      return (beforeSynchronize, synchronizationCount)
    }
    gate?(number)
    try locked { () throws(DiskError) in
      // As on Linux, a failed synchronization marks the pages as clean although they are not on the
      // medium.
      do throws(DiskError) { try step(.synchronize, path) } catch {
        if !hasLostPower { node.pending = [] }
        throw error
      }
      // Write only pending changes: bytes that a failed synchronization lost stay lost.
      for change in node.pending { Self.apply(change, to: &node.durable) }
      node.pending = []
    }
  }

  fileprivate func size(_ node: Node) -> Int { locked { node.content.count } }
}

private final class SimulatedFile: DiskFile, @unchecked Sendable {
  let disk: SimulatedDisk
  let node: SimulatedDisk.Node
  let path: String

  init(disk: SimulatedDisk, node: SimulatedDisk.Node, path: String) {
    self.disk = disk
    self.node = node
    self.path = path
  }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(DiskError) -> Int
  {
    try disk.read(node, path, buffer, Int(offset))
  }
  func write(_ buffer: UnsafeRawBufferPointer, at offset: UInt64) throws(DiskError) {
    try disk.write(node, path, Array(buffer), Int(offset))
  }
  func synchronizeData() throws(DiskError) { try disk.synchronize(node, path) }
  func synchronize() throws(DiskError) { try disk.synchronize(node, path) }
  func truncate(toSizeBytes sizeBytes: UInt64) throws(DiskError) {
    try disk.truncate(node, path, Int(sizeBytes))
  }
  func sizeBytes() throws(DiskError) -> UInt64 { UInt64(disk.size(node)) }
  func permissions() -> FilePermissions { 0o700 }
}

private final class SimulatedLock: DiskLock {
  let disk: SimulatedDisk
  let path: String
  private let isHeld = Locked(true)
  init(disk: SimulatedDisk, path: String) {
    self.disk = disk
    self.path = path
  }
  deinit { release() }
  /// Releases the lock. A second call does nothing, so that it cannot release the lock of a later
  /// holder.
  func release() { if isHeld.withLock({ exchange(&$0, with: false) }) { disk.release(path) } }
}

extension SplitMix64 {
  /// Returns `count` pseudo-random bytes.
  public mutating func bytes(_ count: Int) -> [UInt8] {
    (0..<count).map { _ in UInt8.random(in: 0...255, using: &self) }
  }
}
