import Base
import Glibc

/// The machine's disk with a free space that a test sets.
public final class FillableDisk: Disk, @unchecked Sendable {
  private let real = SystemDisk()
  private let full = Locked(false)
  private let fixed = Locked(false)
  private let free = Locked<UInt64>(1 << 40)
  private let synchronizesFolders: Bool
  /// The paths of the folders whose entries were flushed.
  public let synchronizedFolders = Locked<Set<String>>([])
  /// The `errno` with which all reads fail, if any.
  public let readError = Locked<Int32?>(nil)
  private let whenAsked: @Sendable () -> Void

  /// - Parameter whenAsked: called by each ``freeSpaceBytes(_:)`` on the caller's thread.
  public init(synchronizesFolders: Bool = true, whenAsked: @escaping @Sendable () -> Void = {}) {
    self.synchronizesFolders = synchronizesFolders
    self.whenAsked = whenAsked
  }

  public var freeBytes: UInt64 {
    get { free.withLock { $0 } }
    set { free.withLock { $0 = newValue } }
  }

  /// If true, writes fail with ENOSPC and no byte is free.
  public var isFull: Bool {
    get { full.withLock { $0 } }
    set { full.withLock { $0 = newValue } }
  }

  /// If true, only writes that make a file longer fail with ENOSPC.
  public var stopsGrowth: Bool {
    get { fixed.withLock { $0 } }
    set { fixed.withLock { $0 = newValue } }
  }

  private final class File: DiskFile {
    let real: any DiskFile
    let disk: FillableDisk

    init(_ real: any DiskFile, _ disk: FillableDisk) {
      self.real = real
      self.disk = disk
    }

    func read(
      into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64
    ) throws(DiskError) -> Int {
      if let code = disk.readError.withLock({ $0 }) {
        throw DiskError(operation: .read, path: "segment", code: code)
      }
      return try real.read(into: buffer, at: offset)
    }
    func write(_ buffer: UnsafeRawBufferPointer, at offset: UInt64) throws(DiskError) {
      let lacksRoom = disk.stopsGrowth ? try offset + UInt64(buffer.count) > sizeBytes() : false
      if disk.isFull || lacksRoom {
        throw DiskError(operation: .write, path: "segment", code: ENOSPC)
      }
      try real.write(buffer, at: offset)
    }
    func synchronizeData() throws(DiskError) { try real.synchronizeData() }
    func synchronize() throws(DiskError) { try real.synchronize() }
    func truncate(toSizeBytes sizeBytes: UInt64) throws(DiskError) {
      try real.truncate(toSizeBytes: sizeBytes)
    }
    func sizeBytes() throws(DiskError) -> UInt64 { try real.sizeBytes() }
    func permissions() throws(DiskError) -> FilePermissions { try real.permissions() }
  }

  public func open(_ path: String, mode: DiskOpenMode) throws(DiskError) -> any DiskFile {
    File(try real.open(path, mode: mode), self)
  }
  public func rename(_ source: String, to target: String) throws(DiskError) {
    try real.rename(source, to: target)
  }
  public func remove(_ path: String) throws(DiskError) { try real.remove(path) }
  public func listDirectory(_ path: String) throws(DiskError) -> [String] {
    try real.listDirectory(path)
  }
  public func synchronizeDirectory(_ path: String) throws(DiskError) {
    if !synchronizesFolders { throw DiskError(.synchronizeDirectory, path, code: EINVAL) }
    try real.synchronizeDirectory(path)
    synchronizedFolders.withLock { _ = $0.insert(path) }
  }
  public func createDirectory(_ path: String, mode: FilePermissions) throws(DiskError) -> Bool {
    try real.createDirectory(path, mode: mode)
  }
  public func removeDirectory(_ path: String) throws(DiskError) { try real.removeDirectory(path) }
  public func renameExclusively(_ source: String, to target: String) throws(DiskError) {
    try real.renameExclusively(source, to: target)
  }
  public func link(_ source: String, to target: String) throws(DiskError) {
    try real.link(source, to: target)
  }
  public func status(of path: String, followingLinks: Bool) throws(DiskError) -> FileStatus? {
    try real.status(of: path, followingLinks: followingLinks)
  }
  public func freeSpaceBytes(_ path: String) throws(DiskError) -> UInt64 {
    whenAsked()
    return isFull ? 0 : freeBytes
  }
  public func lock(_ path: String) throws(DiskError) -> (any DiskLock)? { try real.lock(path) }
}

/// Flips bits in all segments of a folder, also while a slave has them open.
///
/// - Parameter end: The number of bytes at the end of each segment that stay as they are.
public func damageSegments(
  in folder: String, from first: Int, every step: Int, sparing end: Int = 0
) throws {
  let disk = SystemDisk()
  for name in try disk.listDirectory(folder) where name.hasSuffix(".segment") {
    let file = try disk.open("\(folder)/\(name)", mode: .readWrite)
    for offset in stride(from: first, to: Int(try file.sizeBytes()) - end, by: step) {
      var byte: UInt8 = 0
      _ = try withUnsafeMutableBytes(of: &byte) { try file.read(into: $0, at: UInt64(offset)) }
      byte ^= 0x10
      try withUnsafeBytes(of: byte) { try file.write($0, at: UInt64(offset)) }
    }
  }
}
