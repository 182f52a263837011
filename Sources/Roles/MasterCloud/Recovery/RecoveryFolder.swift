import Base
import MasterState

/// The folder `recovery` in a master's state directory: a state and a log that replace the present
/// ones. It exists from the moment when an operator's decision is durable until both are in place.
///
/// The present ones move into the same folder, which ends as `recovery.old`. Nothing is deleted
/// before that, so a crash or a power failure at any point is harmless.
enum RecoveryFolder {
  static let newState = "state.new.sqlite"
  static let newLog = "raft.new"

  static func path(in directory: String) -> String { directory + "/recovery" }
  static func unfinished(in directory: String) -> String { directory + "/recovery.new" }
  static func old(in directory: String) -> String { directory + "/recovery.old" }

  /// Whether a recovery is committed and not carried out yet. Until ``finish(in:)`` the present
  /// state may be incomplete.
  static func isPending(in directory: String) throws -> Bool {
    try Runtime.disk.contains(path(in: directory))
  }

  /// Moves the state and the log of a committed recovery into place, if there is one. Removes an
  /// abandoned preparation.
  ///
  /// The caller must hold the lock of the directory.
  static func finish(in directory: String) throws {
    try Runtime.disk.removeTree(unfinished(in: directory))
    guard try isPending(in: directory) else { return }
    let disk = Runtime.disk
    let folder = path(in: directory)
    // The write-ahead log belongs to the old state: SQLite would apply it to the new one.
    for (new, present) in [
      (newState, ["state.sqlite-wal", "state.sqlite-shm", "state.sqlite"]), (newLog, ["raft"]),
    ] where try Runtime.disk.contains("\(folder)/\(new)") {
      for name in present where try Runtime.disk.contains("\(directory)/\(name)") {
        try disk.rename("\(directory)/\(name)", to: "\(folder)/\(name)")
      }
      // Renames may reach the disk in any order, and the new state must not meet the old log.
      try disk.synchronizeDirectory(folder)
      try disk.synchronizeDirectory(directory)
      try disk.rename("\(folder)/\(new)", to: "\(directory)/\(present.last!)")
      try disk.synchronizeDirectory(directory)
      try disk.synchronizeDirectory(folder)
    }
    try disk.removeTree(old(in: directory))
    try disk.rename(folder, to: old(in: directory))
    try disk.synchronizeDirectory(directory)
  }

}
