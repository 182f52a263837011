import Base
import Enrollment
import Messages
import RPC

/// Recognizes the state folders of archive format 0, which no migration can take over.
///
/// Most of their files open without an error. So without this check a daemon would rewrite them,
/// and the old programs could no longer export the archive.
public enum FormatZero {
  /// What a person must do with data of format 0.
  public static let advice =
    "install the former version again, export all files with it, and run 'sfmedir import' in a new"
    + " cluster; 'export --all' omits withheld patients, so follow"
    + " docs/operate/upgrade-from-format-0.md"

  /// Whether a daemon of format 0 has written this state folder. Blocks on the disk.
  ///
  /// That format has no mark. Two things that each later daemon writes must both be absent, so that
  /// one lost file does not stop a daemon.
  public static func hasWritten(stateDirectory folder: String) -> Bool {
    let disk = Runtime.disk
    let audit = (try? disk.listDirectory(folder + "/audit")) ?? []
    guard audit.contains(where: { $0.hasSuffix(".audit") }), !audit.contains("alarms") else {
      return false
    }
    if disk.exists(folder + "/key-store") { return !disk.exists(folder + "/steady-date") }
    let bulletin = BulletinFile(stateDirectory: folder).load()
    return bulletin.sequence > 0 && bulletin.rootSerial == 0 && bulletin.directory.isEmpty
  }

  /// Throws if a daemon of format 0 has written this state folder.
  static func refuse(stateDirectory folder: String) throws(RPCError) {
    guard hasWritten(stateDirectory: folder) else { return }
    throw RPCError(.dataLoss, "\(folder) has data of format 0; nothing was changed; \(advice)")
  }
}
