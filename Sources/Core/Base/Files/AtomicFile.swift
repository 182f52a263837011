import Glibc

/// Writes a file under a temporary name, and gives it its final name when it is complete.
///
/// After a crash, the name belongs to the old or to the new content. A crash may leave a temporary
/// file in the folder.
public final class AtomicFile {
  /// The permissions for files that show no patient, such as models and synthetic images: other
  /// users of the machine may read them.
  public static let sharedMode: FilePermissions = 0o644

  public let path: String
  private let disk: any Disk
  private let temporaryPath: String
  private let file: any DiskFile
  private var sizeBytes: UInt64 = 0
  private var isCommitted = false

  private static let prefix = ".sfmedir-"
  private static let suffix = ".part"

  /// Creates a temporary file in the folder of `path`.
  ///
  /// - Parameter mode: by default only this user can read the file, which may show a patient.
  public init(
    _ path: String, mode: FilePermissions = 0o600, on disk: any Disk = Runtime.disk
  ) throws(DiskError) {
    self.path = path
    self.disk = disk
    // A short name, because that of the target may already have the maximum length.
    temporaryPath =
      "\(path.parentFolder)/\(Self.prefix)\(Runtime.entropy.bytes(8).hex)\(Self.suffix)"
    do { file = try disk.open(temporaryPath, mode: .create(mode)) } catch {
      throw DiskError(.create, path, code: error.code)
    }
  }

  deinit { if !isCommitted { try? disk.remove(temporaryPath) } }

  /// Appends the bytes to the temporary file.
  public func write(_ bytes: [UInt8]) throws(DiskError) {
    do { try file.write(bytes, at: sizeBytes) } catch { throw underFinalName(error) }
    sizeBytes += UInt64(bytes.count)
  }

  /// Renames the temporary file to its final name. Returns when content and name are durable.
  ///
  /// - Parameters:
  ///   - replacing: whether to replace an existing file. Otherwise, the error is EEXIST.
  ///   - previous: the path under which the replaced file is kept, or nil to discard that file.
  public func commit(
    replacing: Bool = true, keepingPrevious previous: String? = nil
  ) throws(DiskError) {
    do { try file.synchronize() } catch { throw underFinalName(error) }
    if replacing {
      if try hasFileToReplace(), let previous {
        try? disk.remove(previous)
        try disk.link(path, to: previous)
      }
      do { try disk.rename(temporaryPath, to: path) } catch { throw underFinalName(error) }
    } else {
      try disk.renameExclusively(temporaryPath, to: path)
    }
    isCommitted = true
    do { try disk.synchronizeDirectory(path.parentFolder) } catch {
      // People save to shared folders that cannot be read or synchronized at all. Daemons refuse
      // those in `createSecretDirectory`.
      guard error.code == EACCES || error.code == EINVAL else { throw error }
    }
  }

  /// Removes temporary files that crashes left. No process may be writing to the folder.
  public static func removeTemporaryFiles(in folder: String) throws(DiskError) {
    let disk = Runtime.disk
    for name in try disk.listDirectory(folder)
    where name.hasPrefix(prefix) && name.hasSuffix(suffix) {
      try disk.remove("\(folder)/\(name)")
    }
  }

  /// Whether a regular file exists at the final path. Throws for a link, a device or a pipe, which
  /// must never be replaced, least of all by root.
  func hasFileToReplace() throws(DiskError) -> Bool {
    guard let found = try disk.status(of: path, followingLinks: false) else { return false }
    guard found.kind == .file else { throw DiskError(.replace, path, code: EEXIST) }
    return true
  }

  private func underFinalName(_ error: DiskError) -> DiskError {
    DiskError(error.operation, path, code: error.code)
  }
}
