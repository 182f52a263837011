import Base
import Enrollment
import Keys
import Messages
import SQLite

/// A stored image without its placements.
package struct ImageRow: Sendable {
  /// With pictures, regions and remainder.
  package var record: ObjectRecord
  package var epoch: UInt32
  package var threshold: [UInt8]

  var thresholdKey: KeyID { KeyID(.threshold, UInt32(bigEndian: threshold, at: 0) ?? 0) }
  package var keys: Set<KeyID> { record.keys.union([thresholdKey]) }
}

extension ObjectRecord {
  package var isRemoved: Bool { removedAtMilliseconds > 0 }

  /// The keys with which its owner sealed it.
  package var keys: Set<KeyID> {
    Set(
      pictures.compactMap(\.code).map { KeyID(.index, $0.indexKeyVersion) } + [
        KeyID(.image(collectionName), imageKeyVersion)
      ] + [siteKey].compactMap { $0 })
  }
}

/// The records of stored images, and the counts that follow from them.
package struct ImageTable: StateTable {
  package let database: Database

  func imageCounts() throws(DatabaseError) -> [CollectionName: UInt64] {
    var counts: [CollectionName: UInt64] = [:]
    try database.query("SELECT owner, name, images FROM collections") {
      (row) throws(DatabaseError) in
      counts[CollectionName(owner: row.text(0), name: row.text(1))] = UInt64(row.integer(2))
    }
    return counts
  }

  /// Returns the regions of the first images that fit a page, encoded as `ObjectRegions`, and how
  /// many ids were looked up.
  package func regions(
    of ids: ArraySlice<[UInt8]>
  ) throws(DatabaseError) -> (found: [[UInt8]], lookedUp: Int) {
    var (found, bytes, lookedUp): ([[UInt8]], Int, Int) = ([], 0, 0)
    for id in ids where bytes < ChangeLog.pageBytes {
      let hidden = try packTable.hiddenNumbers(of: id)
      try database.query(
        """
        SELECT regions FROM regions JOIN pictures USING (object_id)
        WHERE object_id = ? AND removed_at = 0
        """, [.blob(id)]
      ) {
        (row) throws(DatabaseError) in
        var regions = row.blob(0)
        if !hidden.isEmpty {
          let all = (try? ObjectRegions(decoding: regions))?.regions ?? []
          regions = ObjectRegions(regions: all.filter { !hidden.contains($0.frame) }).encoded()
        }
        found.append(regions)
        bytes += row.byteCount(0)
      }
      lookedUp += 1
    }
    return (found, lookedUp)
  }

  func countCoding(of record: ObjectRecord, by step: Int64) throws(DatabaseError) {
    if record.pictures.first?.code == nil { return }
    let key: [DatabaseValue] = [.text(record.owner), .blob(record.coding.encoded())]
    try database.query(
      """
      INSERT INTO codings VALUES (?, ?, ?)
      ON CONFLICT DO UPDATE SET images = images + excluded.images
      """, key + [.integer(step)])
    if step > 0 { return }
    try database.query("DELETE FROM codings WHERE owner = ? AND coding = ? AND images = 0", key)
  }

  package func codings(of owner: String) throws(DatabaseError) -> [CodingCount] {
    try database.all(
      "SELECT coding, images FROM codings WHERE owner = ? LIMIT 1000", [.text(owner)]
    ) { CodingCount(coding: try? Coding(decoding: $0.blob(0)), images: UInt64($0.integer(1))) }
  }

  package func owner(of id: [UInt8]) throws(DatabaseError) -> String? {
    try database.first("SELECT owner FROM images WHERE object_id = ?", [.blob(id)]) { $0.text(0) }
  }

  func epochOfImage(_ id: [UInt8]) throws(DatabaseError) -> UInt32? {
    try database.first("SELECT epoch FROM images WHERE object_id = ?", [.blob(id)]) {
      UInt32($0.integer(0))
    }
  }

  package func contains(_ id: [UInt8], owner: String) throws(DatabaseError) -> Bool {
    if let member = try packTable.member(id) {
      return try self.owner(of: member.packID) == owner && member.file.isVisible
    }
    guard try self.owner(of: id) == owner else { return false }
    return try !isRemoved(id)
  }

  package func image(_ id: [UInt8]) throws -> StoredObject? {
    var found: (record: [UInt8], epoch: UInt32, threshold: [UInt8])?
    try database.query(
      """
      SELECT i.record, p.record, i.epoch, i.encrypted_threshold
      FROM images i JOIN pictures p ON p.object_id = i.object_id WHERE i.object_id = ?
      """, [.blob(id)]
    ) { (row) throws(DatabaseError) in
      found = (row.blob(0) + row.blob(1), UInt32(row.integer(2)), row.blob(3))
    }
    guard let found else { return nil }
    var placements: [ShadowPlacement] = []
    try database.query(
      "SELECT shadow, slave, name FROM placements WHERE object_id = ? AND epoch = ?",
      [.blob(id), .integer(Int64(found.epoch))]
    ) { (row) throws(DatabaseError) in
      let placement = ShadowPlacement(
        index: UInt32(row.integer(0)), slave: row.text(1), name: row.blob(2))
      placements.append(placement)
    }
    return StoredObject(
      record: try ObjectRecord(decoding: found.record), epoch: found.epoch,
      encryptedThreshold: found.threshold, placements: placements)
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
      ? "images i WHERE object_id > ?1 ORDER BY object_id"
      : """
      tokens t CROSS JOIN images i ON i.object_id = t.object_id
      WHERE token = ?3 AND purpose = \(TokenPurpose.describes.rawValue) AND t.object_id > ?1
      ORDER BY t.object_id
      """
    var values: [DatabaseValue] = [.blob(page.scannedThrough), .text(selection.owner ?? "")]
    if let token = selection.token { values.append(.blob(token)) }
    try database.scan(
      """
      SELECT i.object_id, owner, record, CASE WHEN ?2 IN ('', owner)
        THEN (SELECT record FROM pictures p WHERE p.object_id = i.object_id) END
      FROM \(rows)
      """, values
    ) { (row) throws(DatabaseError) in
      if selection.owner == nil || selection.owner == row.text(1) {
        decoded += 1
        guard var record = try? ObjectRecord(decoding: row.blob(2) + row.blob(3)) else {
          throw DatabaseError(code: 0, description: "a stored record cannot be decoded")
        }
        if selection.includes(record) {
          if selection.isWhole, let whole = try self.row(record.objectID) {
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
  func recordsForIndex(after id: [UInt8], limit: Int) throws(DatabaseError) -> [ObjectRecord] {
    var records: [ObjectRecord] = []
    try database.query(
      """
      SELECT object_id, record FROM pictures WHERE object_id > ?1 AND removed_at = 0
      ORDER BY object_id LIMIT ?2
      """,
      [.blob(id), .integer(Int64(limit))]
    ) { (row) throws(DatabaseError) in
      guard var record = try? ObjectRecord(decoding: row.blob(1)) else {
        throw DatabaseError(
          code: 0, description: "the pictures of a stored image cannot be decoded")
      }
      record.objectID = row.blob(0)
      records.append(record)
    }
    return records
  }

  /// Ids are keyed hashes, so honest owners never reach the limit.
  package func objectIDs(startingWith prefix: IDPrefix) throws(DatabaseError) -> [[UInt8]] {
    try database.all(
      "SELECT object_id FROM images WHERE object_id BETWEEN ? AND ? LIMIT 100",
      [.blob(prefix.range.lowerBound.bytes), .blob(prefix.range.upperBound.bytes)]
    ) { $0.blob(0) } + packTable.objectIDs(startingWith: prefix)
  }

  package func objectIDs(after id: [UInt8], limit: Int) throws(DatabaseError) -> [[UInt8]] {
    try database.all(
      "SELECT object_id FROM images WHERE object_id > ? ORDER BY object_id LIMIT ?",
      [.blob(id), .integer(Int64(limit))]
    ) { $0.blob(0) }
  }

  package func row(_ id: [UInt8]) throws(DatabaseError) -> ImageRow? {
    var found: ImageRow?
    try database.query(
      """
      SELECT i.record, p.record, r.regions, i.epoch, i.encrypted_threshold
      FROM images i JOIN pictures p USING (object_id) LEFT JOIN regions r USING (object_id)
      WHERE i.object_id = ?
      """, [.blob(id)]
    ) { (row) throws(DatabaseError) in
      guard var record = try? ObjectRecord(decoding: row.blob(0) + row.blob(1)),
        let regions = try? ObjectRegions(decoding: row.blob(2)).regions
      else { throw DatabaseError(code: 0, description: "a stored record cannot be decoded") }
      for (place, picture) in record.pictures.enumerated() {
        record.pictures[place].sealedRegions =
          regions.first { $0.frame == picture.frame }?.sealedRegions ?? []
      }
      found = ImageRow(
        record: record, epoch: UInt32(row.integer(3)), threshold: row.blob(4))
    }
    let remainder = try remainder(of: id)
    found?.record.sealedRemainder = remainder
    return found
  }

  package func remainder(of id: [UInt8]) throws(DatabaseError) -> [UInt8] {
    try database.first("SELECT remainder FROM remainders WHERE object_id = ?", [.blob(id)]) {
      $0.blob(0)
    } ?? []
  }

  func insert(_ row: ImageRow) throws(DatabaseError) {
    let (record, parts) = (row.record, RecordParts(row.record))
    let id = DatabaseValue.blob(record.objectID)
    try database.query(
      "INSERT INTO images VALUES (?, ?, ?, ?, ?, ?)",
      [
        id, .text(record.owner), .integer(Int64(row.epoch)), .blob(parts.record.encoded()),
        .blob(row.threshold), .integer(Int64(record.sealedBytes)),
      ])
    try database.query(
      "INSERT INTO pictures VALUES (?, ?, ?)",
      [id, .integer(Int64(record.removedAtMilliseconds)), .blob(parts.pictures.encoded())])
    if !parts.regions.regions.isEmpty {
      try database.query("INSERT INTO regions VALUES (?, ?)", [id, .blob(parts.regions.encoded())])
    }
    if !record.sealedRemainder.isEmpty {
      try database.query(
        "INSERT INTO remainders VALUES (?, ?)", [id, .blob(record.sealedRemainder)])
    }
    try tokenTable.insertTokens(of: record)
    try count(row, by: 1)
  }

  func delete(_ row: ImageRow) throws(DatabaseError) {
    for table in ["images", "pictures", "regions", "remainders"] {
      try database.query("DELETE FROM \(table) WHERE object_id = ?", [.blob(row.record.objectID)])
    }
    try tokenTable.deleteTokens(of: row.record)
    try count(row, by: -1)
  }

  private func count(_ row: ImageRow, by step: Int64) throws(DatabaseError) {
    for key in row.keys {
      try database.query(
        """
        INSERT INTO key_usage VALUES (?, ?, ?, ?, ?)
        ON CONFLICT DO UPDATE SET records = records + excluded.records
        """, key.values + [.text(row.record.owner), .integer(step)])
    }
    if row.record.isRemoved { return }
    try countCoding(of: row.record, by: step)
    try database.query(
      """
      INSERT INTO collections VALUES (?, ?, ?)
      ON CONFLICT DO UPDATE SET images = images + excluded.images
      """,
      [
        .text(row.record.owner), .text(row.record.collection),
        .integer(step * Int64(row.record.visibleFiles)),
      ])
  }

  package func isRemoved(_ id: [UInt8]) throws(DatabaseError) -> Bool {
    try database.hasRow("pictures WHERE object_id = ? AND removed_at > 0", [.blob(id)])
  }

  package func removedImages(until time: UInt64, limit: Int) throws(DatabaseError) -> [[UInt8]] {
    try database.all(
      "SELECT object_id FROM pictures WHERE removed_at > 0 AND removed_at <= ? LIMIT ?",
      [.integer(Int64(clamping: time)), .integer(Int64(limit))]
    ) { $0.blob(0) } + packTable.removedFiles(until: time, limit: limit)
  }
}
