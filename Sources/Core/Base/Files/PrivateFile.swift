import Glibc

/// Reads and writes small files with secrets.
///
/// Only their owner can read them. After a crash, a file has either its old or its new content.
public enum PrivateFile {
  /// Whether the file exists. False also if this process may not examine it.
  public static func exists(_ path: String) -> Bool { (try? isThere(path)) == true }

  /// Whether the file exists. Throws if this process may not examine it.
  public static func isThere(_ path: String) throws(DiskError) -> Bool {
    var status = stat()
    if lstat(path, &status) == 0 { return true }
    guard errno == ENOENT || errno == ENOTDIR else { throw DiskError(.examine, path) }
    return false
  }

  /// Reads a regular file of at most `maximumBytes`.
  ///
  /// - Parameter secret: refuse a file that other users may read or write.
  public static func read(
    _ path: String, maximumBytes: Int, secret: Bool = true
  ) throws(DiskError) -> [UInt8] {
    let file = try RegularFile(path)
    // systemd may grant access to a credential by an ACL, which looks like access for the group.
    if secret, file.isExposed, !ServiceCredentials().contain(path) { throw .exposed(path: path) }
    return try file.contents(maximumBytes: maximumBytes)
  }

  /// Writes the whole file durably, with mode 0600.
  ///
  /// - Parameters:
  ///   - replacing: whether to replace an existing file. Otherwise, it is an error.
  ///   - keepingPrevious: the path under which the replaced file is kept.
  public static func write(
    _ bytes: [UInt8], to path: String, replacing: Bool = true, keepingPrevious: String? = nil
  ) throws(DiskError) {
    let file = try AtomicFile(path)
    try file.write(bytes)
    try file.commit(replacing: replacing, keepingPrevious: keepingPrevious)
  }

  /// Creates the folder and those above it with mode 0700. Existing folders stay as they are.
  public static func makeDirectory(_ path: String) throws(DiskError) {
    try SystemDisk().createDirectories(path)
  }

  /// Creates the folder if it does not exist. Refuses one that other users may access.
  public static func makePrivateDirectory(_ path: String) throws(DiskError) {
    try makeDirectory(path)
    var status = stat()
    guard stat(path, &status) == 0 else { throw DiskError(.examine, path) }
    guard status.st_mode & 0o077 == 0 else { throw .exposed(path: path) }
  }

  /// Makes a rename or removal of the file durable.
  public static func synchronizeDirectory(of path: String) throws(DiskError) {
    try SystemDisk().synchronizeDirectory(path.parentFolder)
  }

  /// Removes the file durably.
  public static func remove(_ path: String) throws(DiskError) {
    try SystemDisk().remove(path)
    try synchronizeDirectory(of: path)
  }
}
