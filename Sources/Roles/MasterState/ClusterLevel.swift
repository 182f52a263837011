import Base
import Messages
import SQLite

extension LogCommand {
  /// The cluster level (see ``ClusterLevel``) that introduced this kind of command in the
  /// replicated log. Masters refuse the command while the cluster is at a lower level.
  package var level: UInt32 {
    switch command {
    case .commitUpload(let upload): upload.commit?.level ?? 1
    case .commitRows(let rows): rows.commit?.level ?? 1
    case nil, .beginUpload, .abortUpload, .shadowsCollected,
      .beginMove, .commitMove, .abortMove, .setSlaveCondition, .addSlave, .removeSlave, .setQuota,
      .keepInventory, .continueCheckpoint, .raiseLevel, .eraseFiles,
      .resealThreshold, .forgetHistory, .setCodes, .tick:
      1
    case .keepAudit, .keepObjections: 2
    }
  }
}

extension RowCommit {
  /// The lowest cluster level at which masters understand all of this commit.
  package var level: UInt32 {
    let kinds = rows.map(\.kind) + conditions.map(\.kind)
    return kinds.contains(.typed) || !tokenCounts.isEmpty || !erasedNames.isEmpty
      || rows.contains { !$0.stated.references.isEmpty }
      ? ClusterLevel.ofTypedRows : ClusterLevel.first
  }
}

extension StateTable {
  /// Returns the cluster's present level, which says which kinds of log entries the masters may
  /// use; see ``ClusterLevel``.
  package func level() throws(DatabaseError) -> UInt32 { try database.level() }
}

extension StateMachine {
  func permits(_ command: LogCommand) throws(DatabaseError) -> Bool {
    if command.level == ClusterLevel.first { return true }
    return try command.level <= level()
  }

  /// Whether no command was ever applied and nothing was restored, so that the cluster is new.
  package func isOfNewCluster() throws(DatabaseError) -> Bool {
    try max(database.meta("clock"), database.meta("generation")) == 0
  }

  /// Raises the level. A journal that has begun gets a block of the new format at once, because a
  /// restore takes the level from the journal's end.
  func apply(_ raise: RaiseLevel, of command: LogCommand) throws {
    try requireSupport(of: raise.level)
    guard try raise.level > level() else { return }
    try database.setLevel(raise.level)
    guard try !blockTable.lastName().isEmpty else { return }
    var writer = try BlockWriter(.change, for: command, in: database)
    try writer.writeEmpty()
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

extension Database {
  /// Returns the cluster's present level.
  func level() throws(DatabaseError) -> UInt32 {
    max(ClusterLevel.first, UInt32(clamping: try meta("level")))
  }

  func setLevel(_ level: UInt32) throws(DatabaseError) { try setMeta("level", Int64(level)) }
}
