import Messages
import RPC
import SQLite

/// The tables of the cluster's slaves, and of the operators' decisions to drain them or declare
/// them lost.
package struct SlaveTable: StateTable {
  package let database: Database

  func apply(_ set: SetSlaveCondition) throws(DatabaseError) -> LogOutcome {
    guard [.active, .draining, .lost].contains(set.condition) else {
      return LogOutcome(.invalidArgument, "unknown condition \(set.condition.rawValue)")
    }
    if set.condition == .active {
      try database.query("DELETE FROM slaves WHERE slave = ?", [.text(set.slave)])
      return LogOutcome()
    }
    try database.query(
      """
      INSERT INTO slaves VALUES (?, ?, ?) ON CONFLICT (slave)
      DO UPDATE SET condition = excluded.condition, replacement = excluded.replacement
      """,
      [.text(set.slave), .integer(Int64(set.condition.rawValue)), .text(set.replacement)])
    return LogOutcome()
  }

  func apply(_ add: AddSlave) throws(DatabaseError) -> LogOutcome {
    guard let slave = add.slave.flatMap(SlaveAddress.init) else {
      return LogOutcome(.invalidArgument, SlaveAddress.rule)
    }
    let roster = try roster()
    if add.configured && roster.removed.contains(slave.node) { return LogOutcome() }
    guard roster.slaves[slave.node] != nil || roster.slaves.count < SlaveRoster.maximumSlaves else {
      return LogOutcome(
        .failedPrecondition, "a cluster has at most \(SlaveRoster.maximumSlaves) slaves")
    }
    try set(slave.node, to: slave, configured: add.configured ? slave : roster.recorded[slave.node])
    return LogOutcome()
  }

  func set(
    _ node: String, to slave: SlaveAddress?, configured: SlaveAddress?
  ) throws(DatabaseError) {
    try database.query(
      "INSERT OR REPLACE INTO roster VALUES (?, ?, ?)",
      [.text(node), .blob(slave?.entry.encoded() ?? []), .blob(configured?.entry.encoded() ?? [])])
  }

  package func roster() throws(DatabaseError) -> SlaveRoster {
    var roster = SlaveRoster(index: try appliedIndex(), decisions: try decisions())
    try database.query("SELECT slave, entry, configured FROM roster") {
      (row) throws(DatabaseError) in
      let node = row.text(0)
      roster.slaves[node] = try Self.slave(in: row.blob(1))
      roster.recorded[node] = try Self.slave(in: row.blob(2))
      if roster.slaves[node] == nil { roster.removed.insert(node) }
    }
    return roster
  }

  private static func slave(in bytes: [UInt8]) throws(DatabaseError) -> SlaveAddress? {
    if bytes.isEmpty { return nil }
    guard let slave = (try? SlaveEntry(decoding: bytes)).flatMap(SlaveAddress.init) else {
      throw DatabaseError(code: 0, description: "a stored slave cannot be decoded")
    }
    return slave
  }

  func apply(_ remove: RemoveSlave) throws(DatabaseError) -> LogOutcome {
    var inUse = try placementTable.shadowCount(on: remove.slave)
    try database.query("SELECT count(*) FROM moves WHERE slave = ?", [.text(remove.slave)]) {
      (row) throws(DatabaseError) in inUse += Int(row.integer(0))
    }
    guard inUse == 0 else {
      return LogOutcome(
        .slaveInUse, "objects still have \(inUse) shadows on slave '\(remove.slave)'")
    }
    try database.query("DELETE FROM garbage WHERE slave = ?", [.text(remove.slave)])
    try database.query("DELETE FROM slaves WHERE slave = ?", [.text(remove.slave)])
    try set(remove.slave, to: nil, configured: try roster().recorded[remove.slave])
    return LogOutcome()
  }

  package func decision(on slave: String) throws(DatabaseError) -> SlaveDecision {
    try decisions()[slave] ?? SlaveDecision()
  }

  /// Returns the operators' decisions about draining and lost slaves, by the name of the slave.
  package func decisions() throws(DatabaseError) -> [String: SlaveDecision] {
    var decisions: [String: SlaveDecision] = [:]
    try database.query("SELECT slave, condition, replacement FROM slaves") {
      (row) throws(DatabaseError) in
      decisions[row.text(0)] = SlaveDecision(
        condition: SlaveCondition(rawValue: UInt32(row.integer(1))), replacement: row.text(2))
    }
    return decisions
  }
}
