import Base
import Messages
import SQLite

/// The tables that say where shadows are stored, and which unused ones ("garbage") slaves must
/// delete.
struct PlacementTable: StateTable {
  let database: Database

  /// Returns the places where slaves may still have shadows of the object that it no longer uses.
  func garbage(of id: ObjectID, epoch: UInt32) throws(DatabaseError) -> [ObjectSharing.Place] {
    try database.all(
      "SELECT shadow, slave, name FROM garbage WHERE object_id = ? AND epoch = ?",
      [.id(id), .integer(Int64(epoch))]
    ) { row in
      ObjectSharing.Place(
        index: UInt32(row.integer(0)), slave: row.text(1), name: row.blob(2))
    }
  }

  func garbageCount(on slave: String) throws(DatabaseError) -> Int {
    try database.first("SELECT count(*) FROM garbage WHERE slave = ?", [.text(slave)]) {
      Int($0.integer(0))
    } ?? 0
  }

  func place(
    _ id: ObjectID, _ epoch: UInt32, _ index: UInt32
  ) throws(DatabaseError) -> ObjectSharing.Place? {
    try database.first(
      "SELECT slave, name FROM placements WHERE object_id = ? AND epoch = ? AND shadow = ?",
      MoveTable.key(id, epoch, index)
    ) { ObjectSharing.Place(index: index, slave: $0.text(0), name: $0.blob(1)) }
  }

  /// Returns the shadows of stored objects on a slave, ordered by name. Shadows of pending uploads
  /// are not included.
  func shadows(
    on slave: String, after name: [UInt8], limit: Int
  ) throws(DatabaseError) -> [PlacedShadow] {
    try placedShadows(
      """
      SELECT p.object_id, p.shadow, p.name
      FROM placements p INDEXED BY placements_by_slave
      JOIN objects i ON i.object_id = p.object_id AND i.epoch = p.epoch
      WHERE p.slave = ? AND p.name > ? ORDER BY p.name LIMIT ?
      """, [.text(slave), .blob(name), .integer(Int64(limit))])
  }

  /// Returns the shadow of a stored object that has this name on this slave.
  func shadow(named name: [UInt8], on slave: String) throws(DatabaseError) -> PlacedShadow? {
    try placedShadows(
      """
      SELECT p.object_id, p.shadow, p.name FROM placements p
      JOIN objects i ON i.object_id = p.object_id AND i.epoch = p.epoch
      WHERE p.slave = ? AND p.name = ?
      """, [.text(slave), .blob(name)]
    ).first
  }

  /// Runs a query for the columns `object_id, shadow, name`.
  private func placedShadows(
    _ sql: String, _ values: [DatabaseValue]
  ) throws(DatabaseError) -> [PlacedShadow] {
    var found: [PlacedShadow] = []
    try database.query(sql, values) { (row) throws(DatabaseError) in
      let id = try row.objectID(0)
      found.append(PlacedShadow(objectID: id, index: UInt32(row.integer(1)), name: row.blob(2)))
    }
    return found
  }

  /// Whether the state has this name on this slave: as a placement, as a pending move or as
  /// garbage.
  func knows(_ name: [UInt8], on slave: String) throws(DatabaseError)
    -> Bool
  {
    for table in ["placements", "moves", "garbage"]
    where try database.hasRow("\(table) WHERE slave = ? AND name = ?", [.text(slave), .blob(name)])
    {
      return true
    }
    return false
  }

  /// Returns the slaves that have placements. It needs one step through the index for each slave.
  func holders() throws(DatabaseError) -> [String] {
    var holders: [String] = []
    while true {
      var next: String?
      try database.query(
        """
        SELECT slave FROM placements INDEXED BY placements_by_slave
        WHERE slave > ? ORDER BY slave LIMIT 1
        """, [.text(holders.last ?? "")]
      ) { (row) throws(DatabaseError) in next = row.text(0) }
      guard let next else { return holders }
      holders.append(next)
    }
  }

  func shadowCount(on slave: String) throws(DatabaseError) -> Int {
    try database.first("SELECT count(*) FROM placements WHERE slave = ?", [.text(slave)]) {
      Int($0.integer(0))
    } ?? 0
  }

  func sharing(of id: ObjectID) throws(DatabaseError) -> ObjectSharing? {
    var found: ObjectSharing?
    try database.query(
      """
      SELECT epoch, site, encrypted_threshold, sealed_bytes, kept, visible
      FROM objects WHERE object_id = ?
      """, [.id(id)]
    ) { (row) throws(DatabaseError) in
      found = ObjectSharing(
        objectID: id, epoch: UInt32(row.integer(0)), site: row.text(1),
        encryptedThreshold: row.blob(2), sealedBytes: UInt64(row.integer(3)),
        keptFiles: Int(row.integer(4)), visibleFiles: Int(row.integer(5)), places: [])
    }
    guard var sharing = found else { return nil }
    try database.query(
      "SELECT shadow, slave, name FROM placements WHERE object_id = ? AND epoch = ?"
        + " ORDER BY shadow",
      [.id(id), .integer(Int64(sharing.epoch))]
    ) { (row) throws(DatabaseError) in
      sharing.places.append(
        ObjectSharing.Place(
          index: UInt32(row.integer(0)), slave: row.text(1), name: row.blob(2)))
    }
    return sharing
  }

  /// Returns names of shadows that no object uses but the slave may still have.
  func garbage(on slave: String, limit: Int) throws(DatabaseError) -> [[UInt8]] {
    try database.all(
      "SELECT name FROM garbage WHERE slave = ? LIMIT ?", [.text(slave), .integer(Int64(limit))]
    ) { $0.blob(0) }
  }

  func apply(_ collected: ShadowsCollected) throws(DatabaseError) {
    for name in collected.names {
      try database.query(
        "DELETE FROM garbage WHERE slave = ? AND name = ?", [.text(collected.slave), .blob(name)])
    }
  }

  func insert(
    _ placement: ShadowPlacement, of id: ObjectID, epoch: UInt32
  ) throws(DatabaseError) {
    try database.query(
      "INSERT OR IGNORE INTO placements VALUES (?, ?, ?, ?, ?)",
      [
        .id(id), .integer(Int64(epoch)), .integer(Int64(placement.index)),
        .text(placement.slave), .blob(placement.name),
      ])
    try database.addToMeta("shadows", Int64(database.changes))
  }

  func removePlacements(of id: ObjectID, epoch: UInt32) throws(DatabaseError) {
    try database.query(
      "DELETE FROM placements WHERE object_id = ? AND epoch = ?",
      [.id(id), .integer(Int64(epoch))])
    try database.addToMeta("shadows", -Int64(database.changes))
  }

  func discardPlacements(of id: ObjectID, epoch: UInt32) throws(DatabaseError) {
    let key: [DatabaseValue] = [.id(id), .integer(Int64(epoch))]
    try database.query(
      """
      INSERT OR IGNORE INTO garbage SELECT slave, name, object_id, epoch, shadow FROM placements
      WHERE object_id = ? AND epoch = ?
      """, key)
    try removePlacements(of: id, epoch: epoch)
    try moveTable.discardMoves(of: id, epoch: epoch)
  }
}

extension StateTable {
  /// Whether an object has a shadow with this name, on any slave.
  package func hasShadow(named name: [UInt8]) throws -> Bool {
    try placementTable.holders().contains {
      try placementTable.shadow(named: name, on: $0) != nil
    }
  }
}
