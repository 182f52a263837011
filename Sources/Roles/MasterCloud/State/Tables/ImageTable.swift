import Base
import Messages
import SQLite

extension StateMachine {
  func owner(of id: [UInt8]) throws(DatabaseError) -> String? {
    var owner: String?
    try database.query("SELECT owner FROM images WHERE image_id = ?", [.blob(id)]) {
      (row) throws(DatabaseError) in owner = row.text(0)
    }
    return owner
  }

  func epochOfImage(_ id: [UInt8]) throws(DatabaseError) -> UInt32? {
    var epoch: UInt32?
    try database.query("SELECT epoch FROM images WHERE image_id = ?", [.blob(id)]) {
      (row) throws(DatabaseError) in epoch = UInt32(row.integer(0))
    }
    return epoch
  }

  func contains(_ id: [UInt8], owner: String) throws(DatabaseError) -> Bool {
    guard try self.owner(of: id) == owner else { return false }
    return try !isRemoved(id)
  }

  func lastEpoch(of id: [UInt8]) throws(DatabaseError) -> UInt32 {
    var epoch: UInt32 = 0
    try database.query("SELECT epoch FROM epochs WHERE image_id = ?", [.blob(id)]) {
      (row) throws(DatabaseError) in epoch = UInt32(row.integer(0))
    }
    return epoch
  }

  func image(_ id: [UInt8]) throws -> StoredImage? {
    var found: (record: [UInt8], epoch: UInt32, threshold: [UInt8], scheme: String)?
    try database.query(
      """
      SELECT i.record, p.record, i.epoch, i.encrypted_threshold, i.scheme
      FROM images i JOIN pictures p ON p.image_id = i.image_id WHERE i.image_id = ?
      """, [.blob(id)]
    ) { (row) throws(DatabaseError) in
      found = (row.blob(0) + row.blob(1), UInt32(row.integer(2)), row.blob(3), row.text(4))
    }
    guard let found else { return nil }
    var placements: [ShadowPlacement] = []
    try database.query(
      "SELECT shadow, slave, name, tag FROM placements WHERE image_id = ? AND epoch = ?",
      [.blob(id), .integer(Int64(found.epoch))]
    ) { (row) throws(DatabaseError) in
      let placement = ShadowPlacement(
        index: UInt32(row.integer(0)), slave: row.text(1), name: row.blob(2), tag: row.blob(3))
      placements.append(placement)
    }
    return StoredImage(
      record: try ImageRecord(decoding: found.record), epoch: found.epoch,
      encryptedThreshold: found.threshold, scheme: found.scheme, placements: placements)
  }

  /// Adds the selected records in the order of their ids.
  ///
  /// - Returns: Whether to call it again. It stops after some time to let other work run.
  func addRecords(to page: inout RecordPage, limit: Int, _ selection: RecordSelection) throws
    -> Bool
  {
    var (scanned, decoded) = (0, 0)
    var isPaused = false
    let rows =
      selection.token == nil
      ? "images i WHERE image_id > ?1 ORDER BY image_id"
      : """
      tokens t CROSS JOIN images i ON i.image_id = t.image_id
      WHERE token = ?3 AND purpose = \(TokenPurpose.describes.rawValue) AND t.image_id > ?1
      ORDER BY t.image_id
      """
    var values: [DatabaseValue] = [.blob(page.scannedThrough), .text(selection.owner ?? "")]
    if let token = selection.token { values.append(.blob(token)) }
    try database.scan(
      """
      SELECT i.image_id, owner, record, CASE WHEN ?2 IN ('', owner)
        THEN (SELECT record FROM pictures p WHERE p.image_id = i.image_id) END
      FROM \(rows)
      """, values
    ) { (row) throws(DatabaseError) in
      if selection.owner == nil || selection.owner == row.text(1) {
        decoded += 1
        guard var record = try? ImageRecord(decoding: row.blob(2) + row.blob(3)) else {
          throw DatabaseError(code: 0, description: "a stored record cannot be decoded")
        }
        if selection.includes(record) {
          if selection.isWhole, let whole = try self.row(record.imageID) {
            record = whole.record
          }
          let regions = record.pictures.reduce(0) { $0 + $1.sealedRegions.count + 4 }
          let bytes = row.byteCount(2) + row.byteCount(3) + regions + record.sealedRemainder.count
          page.add(record, bytes: bytes + 16, limit: limit)
          if page.more { return false }
        }
      }
      page.scannedThrough = row.blob(0)
      scanned += 1
      isPaused = scanned >= RecordPage.scannedAtOnce || decoded >= RecordPage.decodedAtOnce
      return !isPaused
    }
    return isPaused
  }

  /// Returns the ids and codes of the next images.
  func recordsForIndex(after id: [UInt8], limit: Int) throws(DatabaseError) -> [ImageRecord] {
    var records: [ImageRecord] = []
    try database.query(
      """
      SELECT image_id, record FROM pictures WHERE image_id > ?1 AND removed_at = 0
      ORDER BY image_id LIMIT ?2
      """,
      [.blob(id), .integer(Int64(limit))]
    ) { (row) throws(DatabaseError) in
      guard var record = try? ImageRecord(decoding: row.blob(1)) else {
        throw DatabaseError(
          code: 0, description: "the pictures of a stored image cannot be decoded")
      }
      record.imageID = row.blob(0)
      records.append(record)
    }
    return records
  }

  func imageIDs(after id: [UInt8], limit: Int) throws(DatabaseError) -> [[UInt8]] {
    var ids: [[UInt8]] = []
    try database.query(
      "SELECT image_id FROM images WHERE image_id > ? ORDER BY image_id LIMIT ?",
      [.blob(id), .integer(Int64(limit))]
    ) { (row) throws(DatabaseError) in ids.append(row.blob(0)) }
    return ids
  }

  func pendingUploads() throws(DatabaseError) -> [PendingUpload] {
    var uploads: [PendingUpload] = []
    try database.query("SELECT image_id, epoch FROM uploads") { (row) throws(DatabaseError) in
      uploads.append(PendingUpload(imageID: row.blob(0), epoch: UInt32(row.integer(1))))
    }
    return uploads
  }

  /// Returns names of shadows that no image uses but the slave may still have.
  func garbage(on slave: String, limit: Int) throws(DatabaseError) -> [[UInt8]] {
    var names: [[UInt8]] = []
    try database.query(
      "SELECT name FROM garbage WHERE slave = ? LIMIT ?", [.text(slave), .integer(Int64(limit))]
    ) { (row) throws(DatabaseError) in names.append(row.blob(0)) }
    return names
  }

  func counts() throws(DatabaseError) -> StateCounts {
    var counts = StateCounts()
    try database.query(
      """
      SELECT (SELECT coalesce(sum(images), 0) FROM owners),
        (SELECT coalesce(sum(bytes), 0) FROM owners), (SELECT count(*) FROM uploads),
        (SELECT count(*) FROM garbage WHERE slave NOT IN
          (SELECT slave FROM slaves WHERE condition = ?))
      """, [.integer(Int64(SlaveCondition.lost.rawValue))]
    ) { (row) throws(DatabaseError) in
      counts = StateCounts(
        images: UInt64(row.integer(0)), imageBytes: UInt64(row.integer(1)),
        pendingUploads: UInt64(row.integer(2)), pendingDeletions: UInt64(row.integer(3)))
    }
    counts.removedImages = counts.images - (try imageCounts().values.reduce(0, +))
    counts.images -= counts.removedImages
    counts.shadows = UInt64(try database.meta("shadows"))
    return counts
  }

  /// Makes everything that was applied durable. Afterwards the log can be compacted up to here.
  func checkpoint() throws(DatabaseError) {
    try commit()
    // Wait only briefly for other readers of the file, because everything else waits too.
    try database.query("PRAGMA busy_timeout = 100")
    defer { try? database.query("PRAGMA busy_timeout = 10000") }
    var isBusy = false
    try database.query("PRAGMA wal_checkpoint(TRUNCATE)") { (row) throws(DatabaseError) in
      isBusy = row.integer(0) != 0
    }
    if isBusy {
      throw DatabaseError(code: 5, description: "SQLite: another reader blocked the checkpoint")
    }
  }
}
