import Base
import Enrollment
import Messages
import SQLite

/// The table that says where the journal has the features (descriptors, embeddings and regions) of
/// each object that an encoder has processed. The state does not store the features themselves.
package struct FeatureTable: StateTable {
  package let database: Database

  func outline(of entry: ObjectEntry) throws -> FeatureOutline? {
    try database.first(
      "SELECT regions_start, size, digests FROM features WHERE object = ?", [.integer(entry.number)]
    ) {
      FeatureOutline(
        regionsStart: Int($0.integer(0)), size: Int($0.integer(1)), digests: $0.blob(2))
    }
  }

  /// Returns where the journal has the features of an object, or nil if the object has no features.
  /// The range of bytes includes the regions only if `withRegions` is true.
  package func place(of id: ObjectID, withRegions: Bool) throws -> FeaturePlace? {
    guard let entry = try objectTable.entry(id), let outline = try outline(of: entry) else {
      return nil
    }
    let count = withRegions ? outline.size : outline.regionsStart
    let key = FactKey(kind: .features, id: id.bytes)
    return try database.first(
      """
      SELECT name, key_version, checksum, start, substr(text, start + 1, ?)
      FROM features, facts CROSS JOIN blocks b ON b.sequence = block
      LEFT JOIN block_checksums c ON c.sequence = block LEFT JOIN outbox o ON o.sequence = block
      WHERE object = ? AND key = ?
      """,
      [.number(count), .integer(entry.number), .blob(key.encoded())]
    ) { row -> FeaturePlace? in
      guard let name = BlockName(row.blob(0)) else { return nil }
      let start = Int(row.integer(3))
      return FeaturePlace(
        objectID: id, block: name, keyVersion: UInt32(row.integer(1)),
        key: row.byteCount(2) == 0 ? nil : name.bytes + row.blob(2), range: start..<start + count,
        unsent: row.byteCount(4) == 0 ? nil : row.blob(4), outline: outline)
    } ?? nil
  }

  /// Takes the features out of new pictures, and keeps them for the journal block of this command.
  /// Returns the pictures without features.
  func detach(from pictures: [SearchablePicture], of entry: ObjectEntry) throws
    -> [SearchablePicture]
  {
    guard let features = FeaturesFact(of: pictures) else {
      try delete(of: entry)
      return pictures.withoutFeatures
    }
    try insert(features, at: 0, of: entry)
    try database.query(
      "INSERT OR REPLACE INTO new_features VALUES (?, ?)",
      [.id(entry.id), .blob(features.encoded())])
    return pictures.withoutFeatures
  }

  /// Returns and forgets the features that ``detach(from:of:)`` has kept for an object.
  func takeNew(of id: ObjectID) throws -> FeaturesFact? {
    try database.message("DELETE FROM new_features WHERE object_id = ? RETURNING fact", [.id(id)])
  }

  func insert(_ features: FeaturesFact, at start: UInt64, of entry: ObjectEntry) throws {
    let outline = FeatureOutline(features)
    try database.query(
      "INSERT OR REPLACE INTO features VALUES (?, ?, ?, ?, ?)",
      [
        .integer(entry.number), .number(start), .number(outline.regionsStart),
        .number(outline.size), .blob(outline.digests),
      ])
  }

  func notePlaces(in block: JournalBlock) throws {
    for (id, start) in block.featureStarts {
      try database.query(
        "UPDATE features SET start = ?"
          + " WHERE object = (SELECT number FROM objects WHERE object_id = ?)",
        [.number(start), .id(id)])
    }
  }

  func delete(of entry: ObjectEntry) throws {
    try database.query("DELETE FROM features WHERE object = ?", [.integer(entry.number)])
  }
}
