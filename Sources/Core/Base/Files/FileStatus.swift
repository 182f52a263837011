/// The kind, permissions and identity of a file, as a ``Disk`` reports them.
public struct FileStatus: Sendable {
  /// The type of an entry of a folder.
  public enum Kind: Sendable {
    case file, directory
    /// A link, a pipe, a socket or a device.
    case other
  }

  public let kind: Kind
  public let permissions: FilePermissions
  /// Whether the file belongs to the user of this process.
  public let isOwn: Bool
  /// The device and inode numbers of the file. They are equal for all names of one file.
  public let identity: (device: UInt64, inode: UInt64)

  public init(
    kind: Kind, permissions: FilePermissions, isOwn: Bool,
    identity: (device: UInt64, inode: UInt64)
  ) {
    self.kind = kind
    self.permissions = permissions
    self.isOwn = isOwn
    self.identity = identity
  }

  /// Whether other users than the owner have any access to the file.
  public var isExposed: Bool { permissions & 0o077 != 0 }
}

/// The permission bits of chmod(2). A new file gets them, except those that the umask forbids.
public typealias FilePermissions = UInt32
