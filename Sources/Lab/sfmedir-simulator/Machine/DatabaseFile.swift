import Base
import CSQLite
import Glibc
import Simulator

/// A file of SQLite on the disk of a simulated process (https://sqlite.org/vfs.html).
final class DatabaseFile {
  /// The index of the write-ahead log, which all connections to a database share.
  private final class SharedMemory {
    var regions: [UnsafeMutableRawPointer] = []
  }

  /// The `sqlite3_file` of this VFS.
  private struct Handle {
    let base: sqlite3_file
    let file: Unmanaged<DatabaseFile>
  }

  private let process: SimulatedProcess
  /// The path on the process's disk, or nil for a temporary file.
  private let path: String?
  private let file: any DiskFile
  /// Whether the file's entry in its folder is durable. SQLite flushes the folder together with a
  /// new file.
  private var isNameDurable: Bool
  private var lockLevel = SQLITE_LOCK_NONE
  private var memory: SharedMemory?
  /// The locks in the shared memory that this connection holds as a reader, with one bit for each.
  private var sharedLocks = 0
  private var exclusiveLocks = 0

  private init(_ path: String?, in process: SimulatedProcess) throws(DiskError) {
    self.process = process
    self.path = path
    isNameDurable = path.map(process.disk.exists) ?? false
    let disk = path == nil ? SimulatedDisk() : process.disk
    file = try disk.open(path ?? "temporary", mode: isNameDurable ? .readWrite : .createNew)
  }

  private var otherConnections: [DatabaseFile] {
    process.databaseFiles.filter { $0 !== self && path != nil && $0.path == path }
  }

  private func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int64) -> Int32 {
    guard let count = try? file.read(into: buffer, at: UInt64(offset)) else { return SQLITE_IOERR }
    buffer[count...].initializeMemory(as: UInt8.self, repeating: 0)
    let shortRead = SQLITE_IOERR | 2 << 8
    return count == buffer.count ? SQLITE_OK : shortRead
  }

  private func flush() throws {
    try file.synchronize()
    guard let path, !isNameDurable else { return }
    try process.disk.synchronizeDirectory(path.parentFolder)
    isNameDurable = true
  }

  private func lock(_ level: Int32) -> Int32 {
    let highest = otherConnections.map(\.lockLevel).max() ?? SQLITE_LOCK_NONE
    let tolerated =
      switch level {
      case SQLITE_LOCK_SHARED: SQLITE_LOCK_RESERVED
      case SQLITE_LOCK_RESERVED: SQLITE_LOCK_SHARED
      default: SQLITE_LOCK_NONE
      }
    guard highest <= tolerated else { return SQLITE_BUSY }
    lockLevel = max(lockLevel, level)
    return SQLITE_OK
  }

  private func region(_ number: Int, sizeBytes: Int) -> UnsafeMutableRawPointer {
    let memory = memory ?? otherConnections.compactMap(\.memory).first ?? SharedMemory()
    self.memory = memory
    while memory.regions.count <= number { memory.regions.append(calloc(1, sizeBytes)) }
    return memory.regions[number]
  }

  private func lockMemory(_ bits: Int, flags: Int32) -> Int32 {
    guard flags & SQLITE_SHM_UNLOCK == 0 else {
      sharedLocks &= ~bits
      exclusiveLocks &= ~bits
      return SQLITE_OK
    }
    let isShared = flags & SQLITE_SHM_SHARED != 0
    for other in otherConnections
    where bits & (other.exclusiveLocks | (isShared ? 0 : other.sharedLocks)) != 0 {
      return SQLITE_BUSY
    }
    if isShared { sharedLocks |= bits } else { exclusiveLocks |= bits }
    return SQLITE_OK
  }

  // MARK: The interface for SQLite

  private static func of(_ handle: UnsafeMutablePointer<sqlite3_file>?) -> DatabaseFile {
    UnsafeRawPointer(handle!).load(as: Handle.self).file.takeUnretainedValue()
  }

  private static func code(_ body: () throws -> Void) -> Int32 {
    do { try body() } catch {
      return (error as? DiskError)?.code == ENOSPC ? SQLITE_FULL : SQLITE_IOERR
    }
    return SQLITE_OK
  }

  private typealias File = DatabaseFile

  nonisolated(unsafe) private static let methods: UnsafeMutablePointer<sqlite3_io_methods> = {
    var all = sqlite3_io_methods()
    all.iVersion = 2
    all.xClose = { handle in
      let file = File.of(handle)
      return File.code { file.process.databaseFiles.removeAll { $0 === file } }
    }
    all.xRead = { File.of($0).read(into: .init(start: $1, count: Int($2)), at: $3) }
    all.xWrite = { handle, bytes, count, offset in
      let buffer = UnsafeRawBufferPointer(start: bytes, count: Int(count))
      return File.code { try File.of(handle).file.write(buffer, at: UInt64(offset)) }
    }
    all.xTruncate = { handle, size in
      File.code { try File.of(handle).file.truncate(toSizeBytes: UInt64(size)) }
    }
    all.xSync = { handle, _ in File.code(File.of(handle).flush) }
    all.xFileSize = { handle, size in
      File.code { size?.pointee = Int64(try File.of(handle).file.sizeBytes()) }
    }
    all.xLock = { File.of($0).lock($1) }
    all.xUnlock = { handle, level in File.code { File.of(handle).lockLevel = level } }
    all.xCheckReservedLock = { handle, answer in
      let writers = File.of(handle).otherConnections.count { $0.lockLevel > SQLITE_LOCK_SHARED }
      return File.code { answer?.pointee = Int32(writers) }
    }
    all.xFileControl = { _, _, _ in SQLITE_NOTFOUND }
    all.xSectorSize = { _ in 4096 }
    all.xDeviceCharacteristics = { _ in SQLITE_IOCAP_POWERSAFE_OVERWRITE }
    all.xShmMap = { handle, number, size, _, address in
      File.code { address?.pointee = File.of(handle).region(Int(number), sizeBytes: Int(size)) }
    }
    all.xShmLock = { File.of($0).lockMemory((1 << Int($2) - 1) << Int($1), flags: $3) }
    all.xShmBarrier = { _ in }
    all.xShmUnmap = { handle, _ in File.code { File.of(handle).memory = nil } }
    let pointer = UnsafeMutablePointer<sqlite3_io_methods>.allocate(capacity: 1)
    pointer.initialize(to: all)
    return pointer
  }()

  /// Registers the simulated files as SQLite's default VFS, on which the product's own VFSs are
  /// built.
  static func register() {
    let vfs = UnsafeMutablePointer<sqlite3_vfs>.allocate(capacity: 1)
    vfs.initialize(to: sqlite3_vfs_find(nil).pointee)
    vfs.pointee.zName = UnsafePointer(strdup("simulated"))
    vfs.pointee.szOsFile = Int32(MemoryLayout<Handle>.size)
    vfs.pointee.xOpen = { _, name, handle, flags, usedFlags in
      handle?.pointee.pMethods = nil
      usedFlags?.pointee = flags
      return File.code {
        let file = try File(name.map { String(cString: $0) }, in: scheduler.current!)
        file.process.databaseFiles.append(file)
        UnsafeMutableRawPointer(handle!).initializeMemory(
          as: Handle.self,
          to: Handle(base: sqlite3_file(pMethods: File.methods), file: .passUnretained(file)))
      }
    }
    vfs.pointee.xDelete = { _, name, isDurable in
      let path = String(cString: name!)
      guard let disk = scheduler.current?.disk, disk.exists(path) else { return SQLITE_OK }
      return File.code { try isDurable == 0 ? disk.remove(path) : disk.removeDurably(path) }
    }
    vfs.pointee.xAccess = { _, name, _, answer in
      let content = scheduler.current?.disk.content(String(cString: name!)) ?? []
      return File.code { answer?.pointee = content.isEmpty ? 0 : 1 }
    }
    vfs.pointee.xRandomness = { _, count, bytes in
      Runtime.entropy.fill(UnsafeMutableRawBufferPointer(start: bytes, count: Int(count)))
      return count
    }
    // Return at once: the holder of a lock cannot run while this connection waits.
    vfs.pointee.xSleep = { _, microseconds in microseconds }
    sqlite3_vfs_register(vfs, 1)
  }
}
