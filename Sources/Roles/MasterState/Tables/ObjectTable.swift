import Base
import Keys
import Messages
import SQLite

/// The table of stored objects. It also updates the counts of files, bytes and keys that follow
/// from them.
package struct ObjectTable: StateTable {
  package let database: Database

  // MARK: Reads

  /// Returns the entries that an SQL query selects.
  ///
  /// - Parameter source: tables and a condition. The table `objects` is named `o`.
  func entries(from source: String, _ values: [DatabaseValue]) throws -> [ObjectEntry] {
    var found: [ObjectEntry] = []
    try database.query("SELECT \(ObjectEntry.columns) FROM \(source)", values) {
      (row) throws(DatabaseError) in found.append(try ObjectEntry(row))
    }
    return found
  }

  package func entry(_ id: ObjectID) throws -> ObjectEntry? {
    try entries(from: "objects o WHERE object_id = ?", [.id(id)]).first
  }

  /// Returns the entry of the object that a message or a row names. Returns nil if the bytes are no
  /// id, or if the object is not stored.
  func entry(named bytes: [UInt8]) throws -> ObjectEntry? {
    guard let id = ObjectID(bytes) else { return nil }
    return try entry(id)
  }

  /// Returns up to `limit` objects in the order of their ids, after `id` or from the first one.
  package func entries(after id: ObjectID?, limit: Int) throws -> [ObjectEntry] {
    try entries(
      from: "objects o WHERE object_id > ? ORDER BY object_id LIMIT ?", [.id(id), .number(limit)])
  }

  /// Returns the id of the site's next object after `id` that has a file which is not removed. The
  /// search wraps around to the first id, and returns nil if the site has no such object.
  package func visibleObject(of site: String, near id: ObjectID) throws -> ObjectID? {
    // Without objects of the site, the queries below would read those of all others.
    guard try fileCounts().contains(where: { $0.key.site == site && $0.value > 0 }) else {
      return nil
    }
    let source = """
      objects o WHERE object_id > ? AND +site = ? AND visible > 0 ORDER BY object_id LIMIT 1
      """
    return try entries(from: source, [.id(id), .text(site)]).first?.id
      ?? entries(from: source, [.blob([0]), .text(site)]).first?.id
  }

  /// Returns up to `limit` object ids after `id`, in order. It reads only the SQL index.
  func ids(after id: ObjectID?, limit: Int) throws(DatabaseError) -> [ObjectID] {
    try database.objectIDs(
      "SELECT object_id FROM objects WHERE object_id > ? ORDER BY object_id LIMIT ?",
      [.id(id), .number(limit)])
  }

  /// Returns up to `limit` of the site's objects after `id` whose hash codes were computed with
  /// this coding (code space, model and encoder). Objects whose files are all removed are left out.
  package func entries(with coding: Coding, at site: String, after id: ObjectID?, limit: Int) throws
    -> [ObjectEntry]
  {
    try entries(
      from: """
        objects o WHERE site = ? AND coding = ? AND visible > 0 AND coding != x'' AND object_id > ?
        ORDER BY object_id LIMIT ?
        """, [.text(site), .blob(coding.encoded()), .id(id), .number(limit)])
  }

  func epoch(of id: ObjectID) throws(DatabaseError) -> UInt32? {
    try database.first("SELECT epoch FROM objects WHERE object_id = ?", [.id(id)]) {
      UInt32($0.integer(0))
    }
  }

  /// The part of the record that never changes: no files, pictures, tokens or rows.
  func record(of entry: ObjectEntry) throws -> ObjectRecord {
    var bytes: [UInt8] = []
    try database.query(
      "SELECT piece FROM records WHERE place BETWEEN ? AND ? ORDER BY place", Self.pieces(of: entry)
    ) {
      (row) throws(DatabaseError) in bytes += row.blob(0)
    }
    return try database.decode(bytes)
  }

  private static let pieceBytes = 396
  private static let pieceBits: Int64 = 10

  private static func pieces(of entry: ObjectEntry) -> [DatabaseValue] {
    [.integer(entry.number << pieceBits), .integer((entry.number + 1) << pieceBits - 1)]
  }

  /// The record with all files and tokens, but without pictures and rows.
  func wholeRecord(of entry: ObjectEntry) throws -> ObjectRecord {
    var record = try record(of: entry)
    record.files = try fileTable.files(of: entry)
    record.tokens = entry.tokens
    record.rejected = try database.all(
      "SELECT instance FROM rejections WHERE object = ? ORDER BY instance", [.integer(entry.number)]
    ) { $0.blob(0) }
    return record
  }

  /// Returns the record, threshold and placements that are needed to read an object's shadows, or
  /// nil if the object is not stored.
  package func object(_ id: ObjectID) throws -> StoredObject? {
    try entry(id).flatMap(object(of:))
  }

  package func object(of entry: ObjectEntry) throws -> StoredObject? {
    guard let sharing = try placementTable.sharing(of: entry.id) else { return nil }
    let record = try record(of: entry)
    return StoredObject(
      id: entry.id, record: record, epoch: sharing.epoch,
      encryptedThreshold: sharing.encryptedThreshold,
      placements: sharing.places.map {
        ShadowPlacement(index: $0.index, slave: $0.slave, name: $0.name)
      })
  }

  /// Returns the number of files that are not removed, by the collection through which they are
  /// shared.
  func fileCounts() throws(DatabaseError) -> [CollectionName: UInt64] {
    let counts = try database.all("SELECT site, share, files FROM collections", []) {
      (CollectionName(site: $0.text(0), stated: $0.text(1)), UInt64($0.integer(2)))
    }
    return Dictionary(counts, uniquingKeysWith: +)
  }

  /// Returns how many of the site's files have hash codes of each coding (code space, model and
  /// encoder). Removed files do not count.
  package func codings(of site: String) throws -> [CodingCount] {
    try database.all("SELECT coding, files FROM codings WHERE site = ? LIMIT 1000", [.text(site)]) {
      CodingCount(coding: try? Coding(decoding: $0.blob(0)), files: UInt64($0.integer(1)))
    }
  }

  // MARK: Changes

  /// Adds an object with its files and pictures to the masters' state. Its files are counted only
  /// after its rows are written and ``refresh(_:)`` is called.
  ///
  /// - Parameters:
  ///   - series: The object's series, or nil if a damaged journal names none.
  ///   - epoch: The number of the upload attempt that has stored the object's shadows.
  ///   - threshold: The object's threshold r, encrypted.
  ///   - number: The lowest primary key that the object may get in the SQL table. A restore passes
  ///     it to keep the order of the objects.
  package func insert(
    _ record: ObjectRecord, in series: SeriesID?, epoch: UInt32, threshold: [UInt8],
    number: Int64 = 0
  ) throws {
    try database.query(
      """
      INSERT INTO objects VALUES (max(?, (SELECT coalesce(max(number), 0) + 1 FROM objects)),
        ?, ?, ?, ?, ?, ?, ?, ?, x'', x'', x'', 0, '', 0, 0, x'')
      """,
      [
        .integer(number),
        .blob(record.objectID), .text(record.site), .number(epoch), .blob(threshold),
        .number(record.sealedBytes), .number(record.storedAtMilliseconds), .id(series),
        .blob(record.tokens.flatMap { $0 }),
      ])
    guard let entry = try entry(named: record.objectID) else {
      preconditionFailure("no inserted object")
    }
    var fixed = record
    fixed.pictures = []
    fixed.files = []
    fixed.tokens = []
    fixed.rejected = []
    let bytes = fixed.encoded()
    let size = max(Self.pieceBytes, bytes.count >> Self.pieceBits + 1)
    for (place, start) in zip(
      (entry.number << Self.pieceBits)..., stride(from: 0, to: bytes.count, by: size))
    {
      try database.query(
        "INSERT INTO records VALUES (?, ?)",
        [.integer(place), .blob(Array(bytes[start...].prefix(size)))])
    }
    try fileTable.insert(record.files, of: entry)
    try pictureTable.replace(
      [], by: featureTable.detach(from: record.pictures, of: entry), of: entry)
    try exclusionTable.reject(record.rejected, by: entry)
    try keyTable.count([KeyID(sealing: threshold)], of: entry.site, by: 1)
    try siteTable.count(files: 0, bytes: Int64(record.sealedBytes), of: entry.site)
  }

  /// Recomputes the ``ObjectEntry`` of each of these objects from its files, pictures and rows, and
  /// updates the totals that depend on it. Deletes an object if all its files are erased, or their
  /// removal can no longer be undone.
  package func refresh(_ ids: Set<ObjectID>) throws {
    for id in ids.sorted() {
      guard let old = try entry(id), case let new = try derived(from: old), new != old else {
        continue
      }
      try count(old, by: -1)
      try count(new, by: 1)
      if (old.isWithheld ? old.keptFiles : 0) != (new.isWithheld ? new.keptFiles : 0) {
        try exclusionTable.noteChange(of: id.bytes, at: new.site)
      }
      try new.keptFiles > 0 ? update(new) : delete(new)
    }
  }

  private func derived(from old: ObjectEntry) throws -> ObjectEntry {
    let rows = rowTable(of: old.site)
    let object = try rows.facts(.object, old.id.bytes)
    let series = try rows.facts(.series, old.series?.bytes ?? [])
    let study = try rows.facts(.study, series.parent)
    var new = old
    new.study = StudyID(series.parent)
    new.patient = PatientID(study.parent)
    new.consents = study.consents.compactMap { ConsentToken($0) }
    new.isWithheld = try study.consents.contains { try rows.facts(.consent, $0).withheld }
    new.share = !new.isWithheld && object.collection == series.collection ? object.collection : ""
    new.coding = try pictureTable.coding(of: old)
    let files = try fileTable.files(of: old)
    new.keptFiles = files.count(where: \.isKept)
    new.visibleFiles = files.count(where: \.isVisible)
    return new
  }

  private func update(_ entry: ObjectEntry) throws {
    try database.query(
      """
      UPDATE objects SET study = ?, patient = ?, consents = ?, withheld = ?, share = ?, kept = ?,
        visible = ?, coding = ? WHERE number = ?
      """,
      [
        .id(entry.study), .id(entry.patient), .blob(entry.consents.flatMap(\.bytes)),
        .integer(entry.isWithheld ? 1 : 0), .text(entry.share), .number(entry.keptFiles),
        .number(entry.visibleFiles), .blob(entry.coding), .integer(entry.number),
      ])
  }

  /// Deletes an object, and marks its shadows as garbage. Its pictures were deleted with their
  /// files.
  private func delete(_ entry: ObjectEntry) throws {
    guard let sharing = try placementTable.sharing(of: entry.id) else { return }
    try placementTable.discardPlacements(of: entry.id, epoch: sharing.epoch)
    try keyTable.count([KeyID(sealing: sharing.encryptedThreshold)], of: entry.site, by: -1)
    try siteTable.count(files: 0, bytes: -Int64(sharing.sealedBytes), of: entry.site)
    try fileTable.deleteFiles(of: entry)
    try database.query("DELETE FROM records WHERE place BETWEEN ? AND ?", Self.pieces(of: entry))
    try database.query("DELETE FROM rejections WHERE object = ?", [.integer(entry.number)])
    try database.query("DELETE FROM objects WHERE number = ?", [.integer(entry.number)])
    try rowTable(of: entry.site).drop(RowName(.object, entry.id.bytes))
  }

  private func count(_ entry: ObjectEntry, by step: Int64) throws {
    if entry.keptFiles == 0 { return }
    try siteTable.count(files: step * Int64(entry.keptFiles), bytes: 0, of: entry.site)
    try nameTable(of: entry.site).count(entry, by: step)
    if entry.visibleFiles == 0 { return }
    let files = DatabaseValue.integer(step * Int64(entry.visibleFiles))
    let adding = "VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET files = files + excluded.files"
    try database.query(
      "INSERT INTO collections \(adding)", [.text(entry.site), .text(entry.share), files])
    if entry.coding.isEmpty { return }
    let key: [DatabaseValue] = [.text(entry.site), .blob(entry.coding)]
    try database.query("INSERT INTO codings \(adding)", key + [files])
    if step > 0 { return }
    try database.query("DELETE FROM codings WHERE site = ? AND coding = ? AND files = 0", key)
  }

  func apply(_ reseal: ResealThreshold) throws {
    let key = KeyID(sealing: reseal.encryptedThreshold)
    guard let id = ObjectID(reseal.objectID), let old = try placementTable.sharing(of: id),
      old.epoch == reseal.epoch, try !keyTable.isClosed(key)
    else { return }
    try keyTable.count([KeyID(sealing: old.encryptedThreshold)], of: old.site, by: -1)
    try keyTable.count([key], of: old.site, by: 1)
    try database.query(
      "UPDATE objects SET encrypted_threshold = ? WHERE object_id = ?",
      [.blob(reseal.encryptedThreshold), .id(id)])
  }
}

extension KeyID {
  init(sealing encryptedThreshold: [UInt8]) {
    self.init(.threshold, UInt32(bigEndian: encryptedThreshold, at: 0) ?? 0)
  }
}
