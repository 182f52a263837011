import CSystem
import Glibc
import Synchronization

/// Returns the system's text for an error number.
func systemErrorText(_ code: Int32) -> String {
  var buffer = [CChar](repeating: 0, count: 256)
  guard strerror_r(code, &buffer, buffer.count) == 0 else { return "error number \(code)" }
  let text = buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
  return String(decoding: text, as: UTF8.self)
}

/// Runs a system call that returns -1 on failure. Repeats it while signals interrupt it.
private func systemCall<Result: SignedInteger>(
  _ operation: DiskError.Operation, _ path: String, _ body: () -> Result
) throws(DiskError) -> Result {
  assertMayBlock("\(operation) of \(path)")
  while true {
    let result = body()
    if result != -1 { return result }
    let code = errno
    if code != EINTR { throw DiskError(operation: operation, path: path, code: code) }
  }
}

/// The file systems of this machine. Repeats interrupted calls, continues short reads and writes,
/// and reports every other failure as a `DiskError`.
public struct SystemDisk: Disk {
  public init() {}

  public func open(_ path: String, mode: DiskOpenMode) throws(DiskError) -> any DiskFile {
    let descriptor = try systemCall(.open, path) {
      switch mode {
      // Nonblocking, because opening a named pipe would otherwise wait for a writer.
      case .readOnly: Glibc.open(path.systemPath, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
      case .readWrite: Glibc.open(path.systemPath, O_RDWR | O_CLOEXEC)
      case .create(let mode):
        Glibc.open(path.systemPath, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, mode)
      }
    }
    let file = SystemFile(descriptor: descriptor, path: path)
    if mode == .readOnly {
      var information = stat()
      _ = try systemCall(.examine, path) { fstat(descriptor, &information) }
      guard information.st_mode & S_IFMT == S_IFREG else { throw .notAFile(path: path) }
    }
    return file
  }

  public func status(of path: String, followingLinks: Bool) throws(DiskError) -> FileStatus? {
    var found = stat()
    do {
      _ = try systemCall(.examine, path) {
        followingLinks ? stat(path.systemPath, &found) : lstat(path.systemPath, &found)
      }
    } catch {
      guard error.code == ENOENT || error.code == ENOTDIR else { throw error }
      return nil
    }
    let kind: FileStatus.Kind =
      switch found.st_mode & S_IFMT {
      case S_IFREG: .file
      case S_IFDIR: .directory
      default: .other
      }
    return FileStatus(
      kind: kind, permissions: found.st_mode & 0o777, isOwn: found.st_uid == geteuid(),
      identity: (UInt64(found.st_dev), UInt64(found.st_ino)))
  }

  public func rename(_ source: String, to target: String) throws(DiskError) {
    _ = try systemCall(.rename, source) { Glibc.rename(source.systemPath, target.systemPath) }
  }

  public func renameExclusively(_ source: String, to target: String) throws(DiskError) {
    assertMayBlock("rename of \(source)")
    let code = ExclusiveRename.claim(target, for: source)
    if code == EEXIST { throw .exists(path: target) }
    if code != 0 { throw DiskError(.create, target, code: code) }
  }

  public func link(_ source: String, to target: String) throws(DiskError) {
    _ = try systemCall(.create, target) { Glibc.link(source.systemPath, target.systemPath) }
  }

  public func removeDirectory(_ path: String) throws(DiskError) {
    _ = try systemCall(.remove, path) { rmdir(path.systemPath) }
  }

  public func remove(_ path: String) throws(DiskError) {
    _ = try systemCall(.remove, path) { unlink(path.systemPath) }
  }

  public func listDirectory(_ path: String) throws(DiskError) -> [String] {
    assertMayBlock("listing \(path)")
    guard let directory = opendir(path.systemPath) else {
      throw DiskError(operation: .listDirectory, path: path, code: errno)
    }
    defer { closedir(directory) }
    return try Self.names(in: path, from: directory)
  }

  /// Reads the names of an open directory, without `.` and `..`.
  ///
  /// - Parameter directory: the result of opendir(3) for `path`.
  package static func names(
    in path: String, from directory: OpaquePointer
  ) throws(DiskError) -> [String] {
    var names: [String] = []
    while true {
      errno = 0
      guard let entry = readdir(directory) else {
        if errno != 0 { throw DiskError(operation: .listDirectory, path: path, code: errno) }
        return names
      }
      // The name may be longer than the declared array, so it is read in place.
      let start = UnsafeRawPointer(entry) + MemoryLayout<dirent>.offset(of: \.d_name)!
      let name = String(systemPath: start.assumingMemoryBound(to: CChar.self))
      if name != "." && name != ".." { names.append(name) }
    }
  }

  public func synchronizeDirectory(_ path: String) throws(DiskError) {
    let descriptor = try systemCall(.synchronizeDirectory, path) {
      Glibc.open(path.systemPath, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    }
    defer { close(descriptor) }
    _ = try systemCall(.synchronizeDirectory, path) { fsync(descriptor) }
  }

  public func createDirectory(_ path: String, mode: FilePermissions) throws(DiskError) -> Bool {
    do {
      _ = try systemCall(.createDirectory, path) { mkdir(path.systemPath, mode) }
      return true
    } catch {
      guard isDirectory(path) else { throw error }
      return false
    }
  }

  public func freeSpaceBytes(_ path: String) throws(DiskError) -> UInt64 {
    var information = statvfs()
    _ = try systemCall(.freeSpace, path) { statvfs(path.systemPath, &information) }
    let (bytes, overflow) = UInt64(information.f_bavail).multipliedReportingOverflow(
      by: UInt64(information.f_frsize))
    return overflow ? UInt64.max : bytes
  }

  /// Locks the file at `path` and creates it if necessary. Returns nil if the lock is taken.
  ///
  /// An existing file can also be locked on a read-only file system, so that the data which the
  /// lock protects can be read there.
  public func lock(_ path: String) throws(DiskError) -> (any DiskLock)? {
    let descriptor: Int32
    do {
      descriptor = try systemCall(.lock, path) {
        Glibc.open(path.systemPath, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
      }
    } catch {
      guard error.code == EROFS || error.code == EACCES else { throw error }
      descriptor = try systemCall(.lock, path) { Glibc.open(path.systemPath, O_RDONLY | O_CLOEXEC) }
    }
    let lock = SystemLock(descriptor: descriptor)
    let code = sfm_flock_exclusive(descriptor)
    if code == EWOULDBLOCK { return nil }
    if code != 0 { throw DiskError(operation: .lock, path: path, code: code) }
    return lock
  }
}

private final class SystemFile: DiskFile {
  private let descriptor: Int32
  private let path: String

  init(descriptor: Int32, path: String) {
    self.descriptor = descriptor
    self.path = path
  }

  // An error of close does not matter: important data was synchronized before.
  deinit { close(descriptor) }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(DiskError) -> Int
  {
    var done = 0
    while done < buffer.count {
      let position = try self.position(offset, plus: done, .read)
      let count = try systemCall(.read, path) {
        pread(descriptor, buffer.baseAddress! + done, buffer.count - done, position)
      }
      if count == 0 { break }
      done += count
    }
    return done
  }

  func write(_ buffer: UnsafeRawBufferPointer, at offset: UInt64) throws(DiskError) {
    var done = 0
    while done < buffer.count {
      let position = try self.position(offset, plus: done, .write)
      let count = try systemCall(.write, path) {
        pwrite(descriptor, buffer.baseAddress! + done, buffer.count - done, position)
      }
      if count == 0 { throw DiskError(operation: .write, path: path, code: EIO) }
      done += count
    }
  }

  // Does not repeat an interrupted synchronization. The store decides what a failure means.
  func synchronizeData() throws(DiskError) {
    assertMayBlock("fdatasync of \(path)")
    if fdatasync(descriptor) != 0 {
      throw DiskError(operation: .synchronize, path: path, code: errno)
    }
  }

  func synchronize() throws(DiskError) {
    assertMayBlock("fsync of \(path)")
    if fsync(descriptor) != 0 {
      throw DiskError(operation: .synchronize, path: path, code: errno)
    }
  }

  func truncate(toSizeBytes sizeBytes: UInt64) throws(DiskError) {
    let size = try position(sizeBytes, plus: 0, .truncate)
    _ = try systemCall(.truncate, path) { ftruncate(descriptor, size) }
  }

  func sizeBytes() throws(DiskError) -> UInt64 {
    var information = stat()
    _ = try systemCall(.size, path) { fstat(descriptor, &information) }
    return UInt64(max(0, information.st_size))
  }

  func permissions() throws(DiskError) -> FilePermissions {
    var information = stat()
    _ = try systemCall(.examine, path) { fstat(descriptor, &information) }
    return information.st_mode & 0o777
  }

  /// Converts a file position. Refuses one that is too large for the system, which comes from
  /// damaged input.
  private func position(
    _ offset: UInt64, plus done: Int, _ operation: DiskError.Operation
  ) throws(DiskError) -> off_t {
    let (sum, overflow) = offset.addingReportingOverflow(UInt64(done))
    guard !overflow, let position = off_t(exactly: sum) else {
      throw DiskError(operation: operation, path: path, code: EOVERFLOW)
    }
    return position
  }
}

private final class SystemLock: DiskLock {
  private let descriptor: Atomic<Int32>

  init(descriptor: Int32) { self.descriptor = Atomic(descriptor) }

  deinit { release() }

  func release() {
    let held = descriptor.exchange(-1, ordering: .acquiringAndReleasing)
    guard held != -1 else { return }
    // A child between fork and exec has a copy of the descriptor, which would keep the lock if this
    // one were only closed.
    sfm_flock_release(held)
    close(held)
  }
}
