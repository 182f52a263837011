import Base
import Enrollment
import Messages
import SQLite

/// A stored image without its placements.
struct ImageRow: Sendable {
  /// With pictures, regions and remainder.
  var record: ImageRecord
  var epoch: UInt32
  var threshold: [UInt8]
  var scheme: String

  var thresholdKey: KeyID { KeyID(.threshold, UInt32(bigEndian: threshold, at: 0) ?? 0) }
  var keys: Set<KeyID> { record.keys.union([thresholdKey]) }
}

extension ImageRecord {
  var isRemoved: Bool { removedAtMilliseconds > 0 }

  /// The keys with which its owner sealed it.
  var keys: Set<KeyID> {
    Set(
      pictures.flatMap(\.codes).map { KeyID(.index, $0.indexKeyVersion) } + [
        KeyID(.image(collectionName), imageKeyVersion)
      ] + [siteKey].compactMap { $0 })
  }
}

extension LogOutcome {
  static let imageRemoved = LogOutcome(.imageRemoved, "the image is removed and can be restored")
  static let notOwner = LogOutcome(.notOwner, "the image belongs to another owner")
}

/// The life of a record after its upload: removal, restoration, resealing and erasure.
extension StateMachine {
  func row(_ id: [UInt8]) throws(DatabaseError) -> ImageRow? {
    var found: ImageRow?
    try database.query(
      """
      SELECT i.record, p.record, r.regions, i.epoch, i.encrypted_threshold, i.scheme
      FROM images i JOIN pictures p USING (image_id) LEFT JOIN regions r USING (image_id)
      WHERE i.image_id = ?
      """, [.blob(id)]
    ) { (row) throws(DatabaseError) in
      guard var record = try? ImageRecord(decoding: row.blob(0) + row.blob(1)),
        let regions = try? ImageRegions(decoding: row.blob(2)).regions
      else { throw DatabaseError(code: 0, description: "a stored record cannot be decoded") }
      for (place, picture) in record.pictures.enumerated() {
        record.pictures[place].sealedRegions =
          regions.first { $0.frame == picture.frame }?.sealedRegions ?? []
      }
      found = ImageRow(
        record: record, epoch: UInt32(row.integer(3)), threshold: row.blob(4), scheme: row.text(5))
    }
    let remainder = try remainder(of: id)
    found?.record.sealedRemainder = remainder
    return found
  }

  func remainder(of id: [UInt8]) throws(DatabaseError) -> [UInt8] {
    var remainder: [UInt8] = []
    try database.query("SELECT remainder FROM remainders WHERE image_id = ?", [.blob(id)]) {
      (row) throws(DatabaseError) in remainder = row.blob(0)
    }
    return remainder
  }

  func insert(_ row: ImageRow) throws(DatabaseError) {
    let (record, parts) = (row.record, RecordParts(row.record))
    let id = DatabaseValue.blob(record.imageID)
    try database.query(
      "INSERT INTO images VALUES (?, ?, ?, ?, ?, ?, ?)",
      [
        id, .text(record.owner), .integer(Int64(row.epoch)), .blob(parts.record.encoded()),
        .blob(row.threshold), .text(row.scheme), .integer(Int64(record.sealedBytes)),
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
    try insertTokens(of: record)
    try count(row, by: 1)
  }

  func delete(_ row: ImageRow) throws(DatabaseError) {
    for table in ["images", "pictures", "regions", "remainders"] {
      try database.query("DELETE FROM \(table) WHERE image_id = ?", [.blob(row.record.imageID)])
    }
    try deleteTokens(of: row.record)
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
      """, [.text(row.record.owner), .text(row.record.collection), .integer(step)])
  }

  /// Hides an image, or restores it if `time` is 0.
  func setRemoval(of id: [UInt8], owner: String, to time: UInt64) throws(DatabaseError) -> Applied {
    guard var row = try row(id) else { return Applied(outcome: LogOutcome()) }
    guard row.record.owner == owner else { return Applied(outcome: .notOwner) }
    guard row.record.isRemoved != (time > 0) else { return Applied(outcome: LogOutcome()) }
    try delete(row)
    row.record.removedAtMilliseconds = time
    try insert(row)
    return Applied(
      outcome: LogOutcome(existed: true), changes: [time > 0 ? .deleted(id) : .stored(row.record)])
  }

  func apply(_ erase: EraseImage) throws(DatabaseError) -> Applied {
    let nothing = Applied(outcome: LogOutcome())
    guard let row = try row(erase.imageID) else { return nothing }
    let record = row.record
    guard erase.owner.isEmpty || erase.owner == record.owner else {
      return Applied(outcome: .notOwner)
    }
    guard
      erase.removedUntilMilliseconds == 0
        || (1...erase.removedUntilMilliseconds).contains(record.removedAtMilliseconds)
    else { return nothing }
    if erase.erasure > 0 {
      try database.query(
        "INSERT OR IGNORE INTO erasures VALUES (?, ?)",
        [.integer(Int64(bitPattern: erase.erasure)), .blob(erase.imageID)])
      guard database.changes == 1 else { return nothing }
      try keepTombstone(of: record)
    }
    try forgetSuperseded([erase.imageID])
    try discardPlacements(of: erase.imageID, epoch: row.epoch)
    try count(images: -1, bytes: -Int64(record.sealedBytes), of: record.owner)
    try delete(row)
    return Applied(outcome: LogOutcome(existed: true), changes: [.deleted(erase.imageID)])
  }

  func apply(_ reseal: ResealImage, at time: UInt64) throws(DatabaseError) -> Applied {
    guard var new = reseal.record, var row = try row(new.imageID), row.record.owner == new.owner
    else {
      return Applied(
        outcome: LogOutcome(.noSuchImage, "this owner has no such image"))
    }
    let old = row.record
    // A retry finds its own record.
    if old.wrappedDataKey == new.wrappedDataKey { return Applied(outcome: LogOutcome()) }
    guard old.revision == reseal.previousDigest else {
      return Applied(
        outcome: LogOutcome(.recordChanged, "the record has changed meanwhile"))
    }
    if let refusal = try refusal(of: new, under: new.keys) { return Applied(outcome: refusal) }
    (new.sealedBytes, new.sealedTag) = (old.sealedBytes, old.sealedTag)
    new.tokens = old.tokens
    new.storedAtMilliseconds = old.storedAtMilliseconds
    new.removedAtMilliseconds = old.removedAtMilliseconds
    try delete(row)
    try keepSuperseded(old, at: time)
    row.record = new
    try insert(row)
    return Applied(outcome: LogOutcome(), changes: new.isRemoved ? [] : [.resealed(new)])
  }

  func apply(_ reseal: ResealThreshold) throws(DatabaseError) {
    guard let old = try row(reseal.imageID), old.epoch == reseal.epoch else { return }
    var new = old
    new.threshold = reseal.encryptedThreshold
    if try isClosed(new.thresholdKey) { return }
    try delete(old)
    try insert(new)
  }

  func apply(_ set: SetWithheld) throws(DatabaseError) {
    try database.query(
      set.withheld
        ? "INSERT OR IGNORE INTO withheld VALUES (?, ?)"
        : "DELETE FROM withheld WHERE owner = ? AND patient = ?",
      [.text(set.owner), .blob(set.patientToken)])
  }

  /// Why the owner must seal a new record differently; nil if it can be stored.
  func refusal(of record: ImageRecord, under keys: Set<KeyID>) throws(DatabaseError) -> LogOutcome?
  {
    for key in keys where try isClosed(key) {
      return LogOutcome(.keyClosed, "the record is sealed under a key that has a successor")
    }
    guard !record.withheld, !record.patientToken.isEmpty,
      try database.hasRow(
        "withheld WHERE owner = ? AND patient IN (?, ?)",
        [.text(record.owner), .blob(record.patientToken), .blob(record.aliasToken)])
    else { return nil }
    return LogOutcome(.patientWithheld, "the patient's images are withheld")
  }

  // MARK: Reading

  func isRemoved(_ id: [UInt8]) throws(DatabaseError) -> Bool {
    try database.hasRow("pictures WHERE image_id = ? AND removed_at > 0", [.blob(id)])
  }

  func removedImages(until time: UInt64, limit: Int) throws(DatabaseError) -> [[UInt8]] {
    var ids: [[UInt8]] = []
    try database.query(
      "SELECT image_id FROM pictures WHERE removed_at > 0 AND removed_at <= ? LIMIT ?",
      [.integer(Int64(clamping: time)), .integer(Int64(limit))]
    ) { (row) throws(DatabaseError) in ids.append(row.blob(0)) }
    return ids
  }

  /// What an order has erased, and which slaves still have shadows of its images.
  func outcome(of order: ErasureOrder) throws(DatabaseError) -> ErasureOutcome {
    let number = DatabaseValue.integer(Int64(bitPattern: order.number))
    var outcome = ErasureOutcome(number: order.number)
    var slaves: Set<String> = []
    try database.query("SELECT count(*) FROM erasures WHERE number = ?", [number]) {
      (row) throws(DatabaseError) in outcome.erasedImages = UInt64(row.integer(0))
    }
    try database.query(
      "SELECT DISTINCT slave FROM erasures JOIN garbage USING (image_id) WHERE number = ?", [number]
    ) {
      (row) throws(DatabaseError) in slaves.insert(row.text(0))
    }
    for id in order.imageIDs
    where try !database.hasRow("erasures WHERE number = ? AND image_id = ?", [number, .blob(id)]) {
      outcome.unknownIDs.append(id)
      // The time to undo its removal may have ended a moment ago.
      try database.query("SELECT slave FROM garbage WHERE image_id = ?", [.blob(id)]) {
        (row) throws(DatabaseError) in slaves.insert(row.text(0))
      }
    }
    // A slave from a master's file can have shadows before the roster has it.
    let roster = try roster()
    outcome.awaitedSlaves = slaves.subtracting(roster.removed).filter {
      roster.decisions[$0]?.condition != .lost
    }.sorted()
    return outcome
  }
}
