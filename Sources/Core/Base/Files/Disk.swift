/// How a file is opened.
public enum DiskOpenMode: Sendable, Equatable {
  /// Opens an existing file for reading. Refuses a pipe or a device, which might never end.
  case readOnly
  /// Opens an existing file for reading and writing.
  case readWrite
  /// Creates an empty file. The file must not exist.
  case create(FilePermissions)

  /// The mode that creates an empty file with the permissions 0600, so that only its owner can read
  /// and write it.
  public static let createNew = create(0o600)
}

/// Bytes that can be read at any offset. Calls block, and may run in parallel.
public protocol ReadableFile: AnyObject, Sendable {
  /// Fills `buffer` with the bytes from `offset` on. Returns fewer bytes only at the end of the
  /// file.
  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(DiskError) -> Int
}

/// A ``ReadableFile`` whose bytes are in memory.
public final class BytesFile: ReadableFile {
  private let bytes: [UInt8]

  public init(_ bytes: [UInt8]) { self.bytes = bytes }

  public func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) -> Int {
    let part = bytes.dropFirst(Int(clamping: offset)).prefix(buffer.count)
    buffer.copyBytes(from: part)
    return part.count
  }
}

/// An open file. It closes with the last reference.
///
/// All calls block the calling thread, so they belong in ``blocking(_:)``. Calls
/// with different offsets may run in parallel.
public protocol DiskFile: ReadableFile {
  /// Writes all of `buffer` at `offset`. After an error, any part of it may have been written.
  func write(_ buffer: UnsafeRawBufferPointer, at offset: UInt64) throws(DiskError)
  /// Flushes the file's data, and the size needed to read it again, to stable storage.
  ///
  /// After an error, the bytes written since the last success may be lost, even if a later call
  /// succeeds.
  func synchronizeData() throws(DiskError)
  /// Flushes the file's data and all its metadata to stable storage, as fsync(2) does.
  func synchronize() throws(DiskError)
  func truncate(toSizeBytes sizeBytes: UInt64) throws(DiskError)
  func sizeBytes() throws(DiskError) -> UInt64
  func permissions() throws(DiskError) -> FilePermissions
}

/// An exclusive lock on a path, within this process and between processes.
public protocol DiskLock: AnyObject, Sendable {
  /// Releases the lock. Further calls do nothing. The last reference releases it too.
  func release()
}

/// The file system of a node, which code reaches as ``Runtime/disk``. Daemons use the machine's,
/// and tests a simulated one.
///
/// All calls block the calling thread.
public protocol Disk: Sendable {
  func open(_ path: String, mode: DiskOpenMode) throws(DiskError) -> any DiskFile
  /// Renames a file atomically and replaces an existing one. Durable only after
  /// `synchronizeDirectory`.
  func rename(_ source: String, to target: String) throws(DiskError)
  /// Renames a file, but throws EEXIST if the new name is taken.
  func renameExclusively(_ source: String, to target: String) throws(DiskError)
  /// Gives a file a second name (a hard link).
  func link(_ source: String, to target: String) throws(DiskError)
  func remove(_ path: String) throws(DiskError)
  /// Removes an empty directory.
  func removeDirectory(_ path: String) throws(DiskError)
  /// Returns the kind, permissions and identity of what is at `path`, or nil if nothing is there.
  func status(of path: String, followingLinks: Bool) throws(DiskError) -> FileStatus?
  /// Returns the names in the directory, without `.` and `..`, in no particular order.
  func listDirectory(_ path: String) throws(DiskError) -> [String]
  /// Makes creations, renames and removals in the directory durable.
  func synchronizeDirectory(_ path: String) throws(DiskError)
  /// Creates one directory. Returns false if it exists.
  func createDirectory(_ path: String, mode: FilePermissions) throws(DiskError) -> Bool
  /// Returns the number of bytes that an unprivileged process may still write to the file system of
  /// `path`.
  func freeSpaceBytes(_ path: String) throws(DiskError) -> UInt64
  /// Locks the file at `path` and creates it if necessary. Returns nil if the lock is taken.
  func lock(_ path: String) throws(DiskError) -> (any DiskLock)?
}

extension ReadableFile {
  /// Returns `count` bytes from `offset` on, or fewer at the end of the file.
  public func read(at offset: UInt64, count: Int) throws(DiskError) -> [UInt8] {
    // The initializer below would write to the empty array that the whole process shares.
    if count == 0 { return [] }
    var failure: DiskError?
    let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
      do throws(DiskError) {
        initialized = try read(into: UnsafeMutableRawBufferPointer(buffer), at: offset)
      } catch { failure = error }
    }
    if let failure { throw failure }
    return bytes
  }
}

extension DiskFile {
  /// Writes all bytes at `offset`.
  public func write(_ bytes: [UInt8], at offset: UInt64) throws(DiskError) {
    var failure: DiskError?
    bytes.withUnsafeBytes { buffer in
      do throws(DiskError) { try write(buffer, at: offset) } catch { failure = error }
    }
    if let failure { throw failure }
  }
}
