import Base
import Messages
import SQLite

/// The cluster's level says which commands and formats the masters may use. It lets two versions
/// run together during an upgrade (docs/design/membership.md).
package enum ClusterLevel {
  package static let first: UInt32 = 1
  /// The highest level that this version supports.
  package static let highest: UInt32 = 1
}

extension LogCommand {
  /// The level that introduced the command.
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

  /// Stops a master that is too old. It would skip commands that the others apply.
  func requireSupport(of level: UInt32) throws(DatabaseError) {
    guard level > highestLevel else { return }
    throw DatabaseError(
      code: 0,
      description: "the cluster is at level \(level), and version \(Build.version) supports level"
        + " \(highestLevel) at most: install the version that the other masters run")
  }
}
