import Glibc

/// Reads and writes small files with secrets.
///
/// Only their owner can read them. After a crash, a file has either its old or its new content.
public enum PrivateFile {
  /// Why a file could not be read or written.
  public enum Failure: Error, Equatable, Sendable, CustomStringConvertible {
    case disk(DiskError)
    case missing(path: String)
    case exists(path: String)
    case notAFile(path: String)
    /// Other users than the owner may read or write the file.
    case exposed(path: String)
    case tooLarge(path: String, maximumBytes: Int)

    init(_ failure: RegularFile.Failure, _ path: String) {
      switch failure {
      case .notAFile: self = .notAFile(path: path)
      case .tooLarge(let maximumBytes): self = .tooLarge(path: path, maximumBytes: maximumBytes)
      case .unreadable(ENOENT): self = .missing(path: path)
      case .unreadable(let code): self = .disk(DiskError(operation: .read, path: path, code: code))
      }
    }

    public var description: String {
      switch self {
      case .disk(let error): "\(error)"
      case .missing(let path): "\(path) does not exist"
      case .exists(let path): "\(path) exists already and is not overwritten"
      case .notAFile(let path): "\(path) is not a regular file"
      case .exposed(let path):
        "\(path) is accessible to other users; run: chmod go= \(path)"
      case .tooLarge(let path, let maximum): "\(path) has more than \(maximum) bytes"
      }
    }
  }

  /// Whether the file exists. False also if this process may not examine it.
  public static func exists(_ path: String) -> Bool { (try? isThere(path)) == true }

  /// Whether the file exists. Throws if this process may not examine it.
  public static func isThere(_ path: String) throws(Failure) -> Bool {
    var status = stat()
    if lstat(path, &status) == 0 { return true }
    guard errno == ENOENT || errno == ENOTDIR else { throw failure(.examine, path) }
    return false
  }

  /// Reads a regular file of at most `maximumBytes`.
  ///
  /// - Parameter secret: refuse a file that other users may read or write.
  public static func read(
    _ path: String, maximumBytes: Int, secret: Bool = true
  ) throws(Failure) -> [UInt8] {
    let file: RegularFile
    do throws(RegularFile.Failure) { file = try RegularFile(path) } catch {
      throw Failure(error, path)
    }
    // systemd may grant access to a credential by an ACL, which looks like access for the group.
    if secret, file.isExposed, !ServiceCredentials().contain(path) { throw .exposed(path: path) }
    do throws(RegularFile.Failure) { return try file.contents(maximumBytes: maximumBytes) } catch {
      throw Failure(error, path)
    }
  }

  /// Writes the whole file durably, with mode 0600.
  ///
  /// - Parameters:
  ///   - replacing: whether to replace an existing file. Otherwise, it is an error.
  ///   - keepingPrevious: the path under which the replaced file is kept.
  public static func write(
    _ bytes: [UInt8], to path: String, replacing: Bool = true, keepingPrevious: String? = nil
  ) throws(Failure) {
    do throws(DiskError) {
      let file = try AtomicFile(path)
      try file.write(bytes)
      try file.commit(replacing: replacing, keepingPrevious: keepingPrevious)
    } catch {
      if !replacing, error.operation == .rename, error.code == EEXIST { throw .exists(path: path) }
      throw .disk(error)
    }
  }

  /// Creates the folder and those above it with mode 0700. Existing folders stay as they are.
  public static func makeDirectory(_ path: String) throws(Failure) {
    do throws(DiskError) { try SystemDisk().createDirectories(path) } catch { throw .disk(error) }
  }

  /// Creates the folder if it does not exist. Refuses one that other users may access.
  public static func makePrivateDirectory(_ path: String) throws(Failure) {
    try makeDirectory(path)
    var status = stat()
    guard stat(path, &status) == 0 else { throw failure(.examine, path) }
    guard status.st_mode & 0o077 == 0 else { throw .exposed(path: path) }
  }

  /// Makes a rename or removal of the file durable.
  public static func synchronizeDirectory(of path: String) throws(Failure) {
    do throws(DiskError) { try SystemDisk().synchronizeDirectory(path.parentFolder) } catch {
      throw .disk(error)
    }
  }

  /// Removes the file durably.
  public static func remove(_ path: String) throws(Failure) {
    do throws(DiskError) { try SystemDisk().remove(path) } catch { throw .disk(error) }
    try synchronizeDirectory(of: path)
  }

  /// The error of a system call that has just failed.
  public static func failure(_ operation: DiskError.Operation, _ path: String) -> Failure {
    .disk(DiskError(operation: operation, path: path, code: errno))
  }
}
