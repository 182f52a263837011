import Base
import Messages
import RPC

/// The slaves, and operators' decisions about them.
extension StateMachine {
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
    try setEntry(slave.entry.encoded(), of: slave.node)
    return LogOutcome()
  }

  private func setEntry(_ entry: [UInt8], of slave: String) throws(DatabaseError) {
    try database.query("INSERT OR REPLACE INTO roster VALUES (?, ?)", [.text(slave), .blob(entry)])
  }

  func roster() throws(DatabaseError) -> SlaveRoster {
    var roster = SlaveRoster(index: try appliedIndex(), decisions: try decisions())
    try database.query("SELECT slave, entry FROM roster") { (row) throws(DatabaseError) in
      if row.blob(1).isEmpty {
        roster.removed.insert(row.text(0))
      } else if let slave = (try? SlaveEntry(decoding: row.blob(1))).flatMap(SlaveAddress.init) {
        roster.slaves[slave.node] = slave
      } else {
        throw DatabaseError(code: 0, description: "slave '\(row.text(0))' cannot be decoded")
      }
    }
    return roster
  }

  func apply(_ remove: RemoveSlave) throws(DatabaseError) -> LogOutcome {
    var inUse = try shadowCount(on: remove.slave)
    try database.query("SELECT count(*) FROM moves WHERE slave = ?", [.text(remove.slave)]) {
      (row) throws(DatabaseError) in inUse += Int(row.integer(0))
    }
    guard inUse == 0 else {
      return LogOutcome(
        .failedPrecondition, "images still have \(inUse) shadows on slave '\(remove.slave)'",
        reason: "SlaveInUse")
    }
    try database.query("DELETE FROM garbage WHERE slave = ?", [.text(remove.slave)])
    try database.query("DELETE FROM slaves WHERE slave = ?", [.text(remove.slave)])
    try setEntry([], of: remove.slave)
    return LogOutcome()
  }

  func decision(on slave: String) throws(DatabaseError) -> SlaveDecision {
    try decisions()[slave] ?? SlaveDecision()
  }

  /// The decisions about slaves that are not active.
  func decisions() throws(DatabaseError) -> [String: SlaveDecision] {
    var decisions: [String: SlaveDecision] = [:]
    try database.query("SELECT slave, condition, replacement FROM slaves") {
      (row) throws(DatabaseError) in
      decisions[row.text(0)] = SlaveDecision(
        condition: SlaveCondition(rawValue: UInt32(row.integer(1))), replacement: row.text(2))
    }
    return decisions
  }
}
