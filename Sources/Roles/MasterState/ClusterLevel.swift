import Base
import Messages
import SQLite

/// The cluster's level says which commands and formats the masters may use. It lets two versions
/// run together during an upgrade (docs/design/membership.md).
package enum ClusterLevel {
  /// The cluster level at which a new cluster starts. The level says which kinds of log entries and
  /// which formats the masters may use.
  package static let first: UInt32 = 1
  /// The highest cluster level that this version of the program supports. The level says which
  /// kinds of log entries and which formats the masters may use.
  package static let highest: UInt32 = 1
}

extension LogCommand {
  /// The cluster level (see ``ClusterLevel``) that introduced this kind of command in the
  /// replicated log. Masters refuse the command while the cluster is at a lower level.
  package var level: UInt32 {
    switch command {
    case nil, .beginUpload, .commitUpload, .abortUpload, .commitRows, .shadowsCollected,
      .beginMove, .commitMove, .abortMove, .setSlaveCondition, .addSlave, .removeSlave, .setQuota,
      .keepInventory, .continueCheckpoint, .raiseLevel, .eraseFiles,
      .resealThreshold, .forgetHistory, .setCodes, .tick:
      1
    }
  }
}

extension StateMachine {
  /// Returns the cluster's present level, which says which kinds of log entries the masters may
  /// use; see ``ClusterLevel``.
  package func level() throws(DatabaseError) -> UInt32 {
    max(ClusterLevel.first, UInt32(clamping: try database.meta("level")))
  }

  func permits(_ command: LogCommand) throws(DatabaseError) -> Bool {
    if command.level == ClusterLevel.first { return true }
    return try command.level <= level()
  }

  func apply(_ raise: RaiseLevel) throws(DatabaseError) {
    try requireSupport(of: raise.level)
    try database.setMeta("level", Int64(max(raise.level, try level())))
  }

  /// Throws if this version of the program does not support the cluster level. That stops a master
  /// that is too old, which would otherwise skip commands that the others apply.
  func requireSupport(of level: UInt32) throws(DatabaseError) {
    guard level > highestLevel else { return }
    throw DatabaseError(
      code: 0,
      description: "the cluster is at level \(level), and version \(Build.version) supports level"
        + " \(highestLevel) at most: install the version that the other masters run")
  }
}
