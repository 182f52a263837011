/// What a ``Disk`` knows about a name.
public struct FileStatus: Sendable {
  public enum Kind: Sendable {
    case file, directory
    /// A link, a pipe, a socket or a device.
    case other
  }

  public let kind: Kind
  public let permissions: FilePermissions
  /// Whether the file belongs to the user of this process.
  public let isOwn: Bool
  /// Equal for all names of one file.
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

  /// Whether other users than the owner have any access.
  public var isExposed: Bool { permissions & 0o077 != 0 }
}

/// The bits of chmod(2). A new file gets them less those that the umask forbids.
public typealias FilePermissions = UInt32
