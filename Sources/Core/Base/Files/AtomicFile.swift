import Glibc

/// Writes a file that gets its name when it is complete.
///
/// After a crash, the name belongs to the old or to the new content. A crash may leave a temporary
/// file in the folder.
public final class AtomicFile {
  public let path: String
  private let temporaryPath: String
  private let file: any DiskFile
  private var sizeBytes: UInt64 = 0

  private static let prefix = ".sfmedir-"
  private static let suffix = ".part"

  /// Creates a temporary file in the folder of `path`.
  ///
  /// - Parameter mode: The permissions, less those that the umask forbids.
  public init(_ path: String, mode: mode_t = 0o600) throws(DiskError) {
    self.path = path
    // A short name, because that of the target may already have the maximum length.
    temporaryPath =
      "\(path.parentFolder)/\(Self.prefix)\(SystemEntropy().bytes(8).hex)\(Self.suffix)"
    do { file = try SystemDisk().create(temporaryPath, mode: mode, named: path) } catch {
      throw DiskError(.create, path, code: error.code)
    }
  }

  deinit {
    // After a commit, the name no longer exists.
    unlink(temporaryPath)
  }

  /// Appends the bytes.
  public func write(_ bytes: [UInt8]) throws(DiskError) {
    try file.write(bytes, at: sizeBytes)
    sizeBytes += UInt64(bytes.count)
  }

  /// Gives the file its name. Returns when content and name are durable.
  ///
  /// - Parameters:
  ///   - replacing: whether to replace an existing file. Otherwise, the error is EEXIST.
  ///   - previous: the path under which the replaced file is kept.
  public func commit(
    replacing: Bool = true, keepingPrevious previous: String? = nil
  ) throws(DiskError) {
    try file.synchronize()
    if replacing {
      if let previous, PrivateFile.exists(path) {
        unlink(previous)
        guard link(path, previous) == 0 else {
          throw DiskError(operation: .rename, path: previous, code: errno)
        }
      }
      guard rename(temporaryPath, path) == 0 else {
        throw DiskError(operation: .rename, path: path, code: errno)
      }
    } else {
      let code = ExclusiveRename.claim(path, for: temporaryPath)
      if code == EEXIST { throw .exists(path: path) }
      guard code == 0 else { throw DiskError(.create, path, code: code) }
    }
    try SystemDisk().synchronizeDirectory(path.parentFolder)
  }

  /// Removes temporary files that crashes left. No process may be writing to the folder.
  public static func removeTemporaryFiles(in folder: String) throws(DiskError) {
    let disk = SystemDisk()
    for name in try disk.listDirectory(folder)
    where name.hasPrefix(prefix) && name.hasSuffix(suffix) {
      try disk.remove("\(folder)/\(name)")
    }
  }
}
