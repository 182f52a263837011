import CSystem
import Glibc

/// Ways to rename a file without replacing another one. File systems differ: FAT, exFAT and SMB
/// shares have no hard links, and some others no exclusive rename.
public enum ExclusiveRename: CaseIterable, Sendable {
  /// Uses the kernel's rename that refuses to replace a file. This is atomic.
  case renameWithoutReplacing
  /// Creates a hard link under the new name, which is atomic, and then removes the old name.
  case link
  /// Creates an empty file under the new name first, then replaces it.
  case reserve

  /// Renames the file `temporary` to `path` without replacing an existing file. Tries the methods
  /// in `ways` in their order, because file systems support different ones.
  ///
  /// - Returns: 0 or an `errno` value; EEXIST if the name is taken. After an error, the file keeps
  ///   its old name.
  public static func claim(
    _ path: String, for temporary: String, by ways: [ExclusiveRename] = ExclusiveRename.allCases
  ) -> Int32 {
    var number = EINVAL
    for way in ways {
      number = way.claim(path.systemPath, for: temporary.systemPath)
      // Any other error may mean that the file system does not support this way.
      if number == 0 || number == EEXIST { break }
    }
    return number
  }

  private func claim(_ path: [CChar], for temporary: [CChar]) -> Int32 {
    switch self {
    case .renameWithoutReplacing:
      return sfm_rename_without_replacing(temporary, path)
    case .link:
      guard Glibc.link(temporary, path) == 0 else { return errno }
      unlink(temporary)
      return 0
    case .reserve:
      let reserved = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
      guard reserved >= 0 else { return errno }
      close(reserved)
      if rename(temporary, path) == 0 { return 0 }
      let number = errno
      unlink(path)
      return number
    }
  }
}
