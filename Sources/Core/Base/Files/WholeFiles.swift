import Glibc

/// Operations on whole files and folders, built from the basic operations of any disk. All calls
/// block.
extension Disk {
  // MARK: Questions

  /// Whether anything exists at `path`. The result is also false if this process may not examine
  /// the path.
  public func exists(_ path: String) -> Bool { (try? contains(path)) == true }

  /// Whether anything exists at `path`. Throws if this process may not examine the path.
  public func contains(_ path: String) throws(DiskError) -> Bool {
    try status(of: path, followingLinks: false) != nil
  }

  public func isDirectory(_ path: String) -> Bool { target(path)?.kind == .directory }

  /// Whether the file exists, belongs to the user of this process, and gives neither its group nor
  /// others permission to write.
  public func isOwn(_ path: String) -> Bool {
    target(path).map { $0.isOwn && $0.permissions & 0o022 == 0 } ?? false
  }

  /// Whether both paths lead to the same file.
  public func isSame(_ left: String, _ right: String) -> Bool {
    guard let one = target(left), let other = target(right) else { return false }
    return one.identity == other.identity
  }

  private func target(_ path: String) -> FileStatus? { try? status(of: path, followingLinks: true) }

  // MARK: Files

  /// Reads a regular file of at most `maximumBytes`.
  public func read(_ path: String, maximumBytes: Int) throws(DiskError) -> [UInt8] {
    try FileReader(path, on: self).contents(maximumBytes: maximumBytes)
  }

  /// Reads a regular file, but refuses one that other users may read or write.
  public func readSecret(_ path: String, maximumBytes: Int) throws(DiskError) -> [UInt8] {
    let reader = try FileReader(path, on: self)
    // systemd may grant access to a credential by an ACL, which looks like access for the group.
    if try reader.file.permissions() & 0o077 != 0, !ServiceCredentials().contain(path) {
      throw .exposed(path: path)
    }
    return try reader.contents(maximumBytes: maximumBytes)
  }

  /// Reads a file, and returns its SHA-256 and its size.
  public func digest(of path: String) throws(DiskError) -> (digest: [UInt8], sizeBytes: UInt64) {
    let reader = try FileReader(path, on: self)
    let digest = RunningDigest()
    var count: UInt64 = 0
    while case let piece = try reader.next(1 << 20), !piece.isEmpty {
      digest.update(piece)
      count += UInt64(piece.count)
    }
    return (digest.finish(), count)
  }

  /// Writes a whole file under a temporary name, and then renames it to `path`. Returns when
  /// content and name are durable.
  ///
  /// - Parameters:
  ///   - replacing: whether to replace an existing file. Otherwise, the error is EEXIST.
  ///   - keepingPrevious: the path under which the replaced file is kept, or nil to discard it.
  public func write(
    _ bytes: [UInt8], to path: String, mode: FilePermissions = 0o600, replacing: Bool = true,
    keepingPrevious: String? = nil
  ) throws(DiskError) {
    let file = try AtomicFile(path, mode: mode, on: self)
    try file.write(bytes)
    try file.commit(replacing: replacing, keepingPrevious: keepingPrevious)
  }

  /// Throws if no file can be written at `path`. Call this before long work, so that the work is
  /// not lost.
  public func checkCanWrite(_ path: String) throws(DiskError) {
    _ = try AtomicFile(path, on: self).hasFileToReplace()
  }

  /// Removes a file, so that a power failure does not bring it back.
  public func removeDurably(_ path: String) throws(DiskError) {
    try remove(path)
    try synchronizeDirectory(path.parentFolder)
  }

  // MARK: Folders

  /// Returns the names in a folder, sorted by their bytes.
  public func names(in directory: String) throws(DiskError) -> [String] {
    try listDirectory(directory).sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
  }

  /// Creates one directory that only its owner can access. Returns false if it exists.
  public func createDirectory(_ path: String) throws(DiskError) -> Bool {
    try createDirectory(path, mode: 0o700)
  }

  /// Creates a directory and those above it. Existing ones stay as they are.
  public func createDirectories(_ path: String, mode: FilePermissions = 0o700) throws(DiskError) {
    do throws(DiskError) { _ = try createDirectory(path, mode: mode) } catch {
      let parent = path.parentFolder
      guard error.code == ENOENT, parent != path else { throw error }
      try createDirectories(parent, mode: mode)
      _ = try createDirectory(path, mode: mode)
    }
  }

  /// Creates a folder for secrets if it does not exist. Throws if other users may access the
  /// folder, or if the file system cannot flush the folder's entries to disk. Each daemon has such
  /// a folder in its state directory.
  ///
  /// The folder and all folders above it survive a power failure afterwards.
  public func createSecretDirectory(_ path: String) throws(DiskError) {
    try createDirectories(path)
    guard try status(of: path, followingLinks: true)?.isExposed == false else {
      throw .exposed(path: path)
    }
    try synchronizeDirectory(path)
    // Any of the folders above may be new, also from an earlier attempt. One that cannot be read or
    // flushed was not created by a daemon.
    var folder = path
    while folder != folder.parentFolder {
      folder = folder.parentFolder
      do { try synchronizeDirectory(folder) } catch {
        guard [EACCES, EINVAL, EROFS, EPERM].contains(error.code) else { throw error }
      }
    }
  }

  /// Creates a folder in TMPDIR, or in /tmp, that only its owner can access, and returns its path.
  /// Its name is `prefix`, a hyphen and random digits.
  public func makeTemporaryDirectory(prefix: String) throws(DiskError) -> String {
    let base = getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
    let path = "\(base)/\(prefix)-\(Runtime.entropy.bytes(6).hex)"
    guard try createDirectory(path) else { throw .exists(path: path) }
    return path
  }

  /// Removes a file, or a folder with all its contents, if it exists. Follows no links.
  public func removeTree(_ path: String) throws(DiskError) {
    guard let found = try status(of: path, followingLinks: false) else { return }
    guard found.kind == .directory else {
      do { try remove(path) } catch { if error.code != ENOENT { throw error } }
      return
    }
    for name in try listDirectory(path) { try removeTree("\(path)/\(name)") }
    try removeDirectory(path)
  }
}
