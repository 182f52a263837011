import Base
import Messages
import RPC
import SQLite

/// The places of shadows.
extension StateMachine {
  func place(
    _ id: [UInt8], _ epoch: UInt32, _ index: UInt32
  ) throws(DatabaseError) -> ImageSharing.Place? {
    var place: ImageSharing.Place?
    try database.query(
      "SELECT slave, name FROM placements WHERE image_id = ? AND epoch = ? AND shadow = ?",
      Self.key(id, epoch, index)
    ) { (row) throws(DatabaseError) in
      place = ImageSharing.Place(index: index, slave: row.text(0), name: row.blob(1))
    }
    return place
  }

  /// Returns the shadows of stored images on a slave, ordered by name. Shadows of pending uploads
  /// are not included.
  func shadows(
    on slave: String, after name: [UInt8], limit: Int
  ) throws(DatabaseError) -> [PlacedShadow] {
    var shadows: [PlacedShadow] = []
    try database.query(
      """
      SELECT p.image_id, p.shadow, p.name
      FROM placements p INDEXED BY placements_by_slave
      JOIN images i ON i.image_id = p.image_id AND i.epoch = p.epoch
      WHERE p.slave = ? AND p.name > ? ORDER BY p.name LIMIT ?
      """, [.text(slave), .blob(name), .integer(Int64(limit))]
    ) { (row) throws(DatabaseError) in
      shadows.append(
        PlacedShadow(imageID: row.blob(0), index: UInt32(row.integer(1)), name: row.blob(2)))
    }
    return shadows
  }

  /// Returns the shadow of a stored image that has this name on this slave.
  func shadow(named name: [UInt8], on slave: String) throws(DatabaseError) -> PlacedShadow? {
    var found: PlacedShadow?
    try database.query(
      """
      SELECT p.image_id, p.shadow FROM placements p
      JOIN images i ON i.image_id = p.image_id AND i.epoch = p.epoch
      WHERE p.slave = ? AND p.name = ?
      """, [.text(slave), .blob(name)]
    ) { (row) throws(DatabaseError) in
      found = PlacedShadow(imageID: row.blob(0), index: UInt32(row.integer(1)), name: name)
    }
    return found
  }

  /// Whether the state has this name on this slave: as a placement, as garbage or as a pending
  /// move.
  func knows(_ name: [UInt8], on slave: String) throws(DatabaseError) -> Bool {
    var found = false
    for table in ["placements", "garbage", "moves"] {
      try database.query(
        "SELECT 1 FROM \(table) WHERE slave = ? AND name = ?", [.text(slave), .blob(name)]
      ) { (_) throws(DatabaseError) in found = true }
    }
    return found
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
    var count = 0
    try database.query("SELECT count(*) FROM placements WHERE slave = ?", [.text(slave)]) {
      (row) throws(DatabaseError) in count = Int(row.integer(0))
    }
    return count
  }

  func sharing(of id: [UInt8]) throws(DatabaseError) -> ImageSharing? {
    var found: ImageSharing?
    try database.query(
      """
      SELECT epoch, owner, encrypted_threshold, scheme, sealed_bytes
      FROM images WHERE image_id = ?
      """, [.blob(id)]
    ) { (row) throws(DatabaseError) in
      found = ImageSharing(
        imageID: id, epoch: UInt32(row.integer(0)), owner: row.text(1),
        encryptedThreshold: row.blob(2), scheme: row.text(3), sealedBytes: UInt64(row.integer(4)),
        places: [])
    }
    guard var sharing = found else { return nil }
    try database.query(
      "SELECT shadow, slave, name FROM placements WHERE image_id = ? AND epoch = ? ORDER BY shadow",
      [.blob(id), .integer(Int64(sharing.epoch))]
    ) { (row) throws(DatabaseError) in
      sharing.places.append(
        ImageSharing.Place(
          index: UInt32(row.integer(0)), slave: row.text(1), name: row.blob(2)))
    }
    return sharing
  }
}
