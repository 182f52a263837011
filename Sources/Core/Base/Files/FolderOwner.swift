import Glibc

/// Lets root act as the owner of a folder.
///
/// Administrators run commands as root. Files that such a command creates in a daemon's state
/// folder must belong to the daemon's user, or the daemon cannot read them.
public struct FolderOwner: Sendable {
  /// The group that root had before the switch, or nil if this process did not switch.
  private let rootGroup: gid_t?

  /// Switches the whole process to the folder's owner and group. Does nothing if this process is
  /// not root, or if there is no folder.
  public static func act(in folder: String) -> FolderOwner {
    let group = getegid()
    var status = stat()
    guard geteuid() == 0, stat(folder.systemPath, &status) == 0, status.st_uid != 0 else {
      return FolderOwner(rootGroup: nil)
    }
    guard setegid(status.st_gid) == 0, seteuid(status.st_uid) == 0 else {
      // In a container, root may be unable to become this user.
      _ = setegid(group)
      return FolderOwner(rootGroup: nil)
    }
    return FolderOwner(rootGroup: group)
  }

  /// Switches this process back from the folder's owner to root.
  public func stop() {
    guard let rootGroup else { return }
    let isRoot = seteuid(0) == 0 && setegid(rootGroup) == 0
    precondition(isRoot, "cannot return to root: error \(errno)")
  }
}
