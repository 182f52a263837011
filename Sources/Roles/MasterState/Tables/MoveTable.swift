import Base
import Messages
import RPC
import SQLite

/// Moves of shadows between slaves.
struct MoveTable: StateTable {
  let database: Database

  func apply(_ begin: BeginMove) throws(DatabaseError) -> LogOutcome {
    guard let id = ObjectID(begin.objectID), try objectTable.epoch(of: id) == begin.epoch else {
      return LogOutcome(.aborted, "the object was deleted", reason: .notStored)
    }
    let present = try placementTable.place(id, begin.epoch, begin.index)
    if begin.adopted, let present, present.slave == begin.slave, present.name == begin.name {
      return LogOutcome()
    }
    guard present?.name == begin.oldName else {
      return LogOutcome(.shadowMoved, "the shadow has moved")
    }
    let condition = try slaveTable.decision(on: begin.slave).condition
    // A draining slave may keep what it has until the shadow moves.
    guard condition == .active || (begin.adopted && condition == .draining) else {
      return LogOutcome(.slaveNotActive, "slave '\(begin.slave)' accepts no shadows")
    }
    // An attacker who controls one slave must get at most one shadow of each object.
    guard try !hasOther(begin) else {
      return LogOutcome(.slaveTaken, "slave '\(begin.slave)' has another shadow of this object")
    }
    // A command may be applied again after its first move was aborted. The name is then garbage, so
    // a move must not use it: the sweep deletes it.
    guard try !isGarbage(begin.name, of: id, epoch: begin.epoch) else {
      return LogOutcome(.moveSwept, "a move with this name was aborted")
    }
    let move =
      Self.key(id, begin.epoch, begin.index) + [
        .text(begin.slave), .blob(begin.name),
      ]
    // A repeated command continues its move. Discarding the move would make the sweep delete the
    // new shadow.
    var isRunning = false
    try database.query(
      """
      SELECT 1 FROM moves
      WHERE object_id = ? AND epoch = ? AND shadow = ? AND slave = ? AND name = ?
      """, move
    ) { (_) throws(DatabaseError) in isRunning = true }
    if isRunning { return LogOutcome() }
    try discardMove(id, begin.epoch, begin.index, named: nil)
    if begin.adopted {
      try replacePlace(
        Self.key(id, begin.epoch, begin.index), by: begin.slave, begin.name)
    } else {
      try database.query("INSERT INTO moves VALUES (?, ?, ?, ?, ?)", move)
    }
    return LogOutcome()
  }

  private func isGarbage(
    _ name: [UInt8], of id: ObjectID, epoch: UInt32
  ) throws(DatabaseError) -> Bool {
    var found = false
    try database.query(
      "SELECT 1 FROM garbage WHERE object_id = ? AND epoch = ? AND name = ?",
      [.id(id), .integer(Int64(epoch)), .blob(name)]
    ) { (_) throws(DatabaseError) in found = true }
    return found
  }

  /// Whether the slave has another shadow of this object, will get one, or still has one that is
  /// garbage.
  private func hasOther(_ begin: BeginMove) throws(DatabaseError) -> Bool {
    var found = false
    for table in ["placements", "moves", "garbage"] {
      try database.query(
        "SELECT 1 FROM \(table) WHERE object_id = ? AND epoch = ? AND shadow <> ? AND slave = ?",
        [
          .blob(begin.objectID), .integer(Int64(begin.epoch)), .integer(Int64(begin.index)),
          .text(begin.slave),
        ]
      ) { (_) throws(DatabaseError) in found = true }
    }
    return found
  }

  func apply(_ commit: CommitMove) throws(DatabaseError) -> LogOutcome {
    let aborted = LogOutcome(.moveSwept, "the move was aborted")
    guard let id = ObjectID(commit.objectID) else { return aborted }
    let key = Self.key(id, commit.epoch, commit.index)
    var slave: String?
    try database.query(
      "SELECT slave FROM moves WHERE object_id = ? AND epoch = ? AND shadow = ? AND name = ?",
      key + [.blob(commit.name)]
    ) { (row) throws(DatabaseError) in slave = row.text(0) }
    guard let slave else { return aborted }
    try database.query(
      "DELETE FROM moves WHERE object_id = ? AND epoch = ? AND shadow = ?", key)
    try replacePlace(key, by: slave, commit.name)
    return LogOutcome()
  }

  func apply(_ abort: AbortMove) throws(DatabaseError) {
    guard let id = ObjectID(abort.objectID) else { return }
    try discardMove(id, abort.epoch, abort.index, named: abort.name)
  }

  /// Gives a shadow a new slave and name. The shadow at the old place becomes garbage.
  private func replacePlace(
    _ key: [DatabaseValue], by slave: String, _ name: [UInt8]
  ) throws(DatabaseError) {
    try database.query(
      """
      INSERT OR IGNORE INTO garbage SELECT slave, name, object_id, epoch, shadow FROM placements
      WHERE object_id = ? AND epoch = ? AND shadow = ?
      """, key)
    try database.query(
      "UPDATE placements SET slave = ?, name = ? WHERE object_id = ? AND epoch = ? AND shadow = ?",
      [.text(slave), .blob(name)] + key)
    precondition(
      database.changes == 1, "a move changed \(database.changes) placements instead of one")
  }

  /// Discards the shadow's move. What the move may have written becomes garbage.
  ///
  /// - Parameter name: Discard only the move with this name; nil: any move.
  private func discardMove(
    _ id: ObjectID, _ epoch: UInt32, _ index: UInt32, named name: [UInt8]?
  ) throws(DatabaseError) {
    let condition =
      "WHERE object_id = ? AND epoch = ? AND shadow = ?" + (name == nil ? "" : " AND name = ?")
    let values = Self.key(id, epoch, index) + (name.map { [.blob($0)] } ?? [])
    try database.query(
      """
      INSERT OR IGNORE INTO garbage
      SELECT slave, name, object_id, epoch, shadow FROM moves \(condition)
      """, values)
    try database.query("DELETE FROM moves \(condition)", values)
  }

  func discardMoves(of id: ObjectID, epoch: UInt32) throws(DatabaseError) {
    let key: [DatabaseValue] = [.id(id), .integer(Int64(epoch))]
    try database.query(
      """
      INSERT OR IGNORE INTO garbage SELECT slave, name, object_id, epoch, shadow FROM moves
      WHERE object_id = ? AND epoch = ?
      """, key)
    try database.query("DELETE FROM moves WHERE object_id = ? AND epoch = ?", key)
  }

  static func key(_ id: ObjectID, _ epoch: UInt32, _ index: UInt32) -> [DatabaseValue] {
    [.id(id), .integer(Int64(epoch)), .integer(Int64(index))]
  }

  func pendingMoves() throws(DatabaseError) -> [PendingMove] {
    var moves: [PendingMove] = []
    try database.query("SELECT object_id, epoch, shadow, slave, name FROM moves") {
      (row) throws(DatabaseError) in
      moves.append(
        PendingMove(
          objectID: try row.objectID(0), epoch: UInt32(row.integer(1)),
          index: UInt32(row.integer(2)), slave: row.text(3), name: row.blob(4)))
    }
    return moves
  }
}
