import Enrollment
import Keys
import Messages
import SQLite

/// Masters cannot tell a resealed record from garbage. So they keep the old one for as long as a
/// removal can be undone, or a thief with an owner's key could destroy its archive at once.
package struct SupersededTable: StateTable {
  package let database: Database

  /// Further changes only extend the time. They must not displace the good record.
  func keepSuperseded(_ record: ObjectRecord, at time: UInt64) throws(DatabaseError) {
    let indexVersion = record.pictures.compactMap(\.code).map(\.indexKeyVersion).min() ?? 0
    try database.query(
      """
      INSERT INTO superseded VALUES (?, ?, ?, ?, ?, ?, ?, ?)
      ON CONFLICT DO UPDATE SET resealed_at = excluded.resealed_at
      """,
      [
        .blob(record.objectID), .integer(Int64(time)), .text("\(record.collectionName)"),
        .integer(Int64(record.imageKeyVersion)), .integer(Int64(indexVersion)),
        .text(record.siteKey?.name.scope ?? ""), .integer(Int64(record.siteKey?.version ?? 0)),
        .blob(record.encoded()),
      ])
  }

  func forgetPictures(_ numbers: [UInt32], of packID: [UInt8]) throws(DatabaseError) {
    guard var record = try superseded(packID) else { return }
    record.pictures.removeAll { numbers.contains($0.frame) }
    try database.query(
      "UPDATE superseded SET record = ? WHERE object_id = ?",
      [.blob(record.encoded()), .blob(packID)])
  }

  package func forgetSuperseded(_ ids: [[UInt8]]) throws(DatabaseError) {
    for id in ids { try database.query("DELETE FROM superseded WHERE object_id = ?", [.blob(id)]) }
  }

  package func superseded(_ id: [UInt8]) throws(DatabaseError) -> ObjectRecord? {
    try database.first("SELECT record FROM superseded WHERE object_id = ?", [.blob(id)]) {
      try? ObjectRecord(decoding: $0.blob(0))
    } ?? nil
  }

  /// Some ids whose old records were last superseded before a time, or need one of the keys.
  package func supersededIDs(before time: UInt64, orUnder keys: [KeyID]) throws(DatabaseError)
    -> [[UInt8]]
  {
    guard try database.hasRow("superseded", []) else { return [] }
    var conditions: [(String, [DatabaseValue])] = [
      ("resealed_at < ?", [.integer(Int64(clamping: time))])
    ]
    for key in keys {
      let version = DatabaseValue.integer(Int64(key.version))
      if key.name == .index { conditions.append(("index_version = ?", [version])) }
      if key.name.kind == .image {
        conditions.append(("scope = ? AND version = ?", [.text(key.name.scope), version]))
        conditions.append(
          ("site_scope = ? AND site_version = ?", [.text(key.name.scope), version]))
      }
    }
    var ids: [[UInt8]] = []
    for (condition, values) in conditions where ids.isEmpty {
      try database.query("SELECT object_id FROM superseded WHERE \(condition) LIMIT 500", values) {
        (row) throws(DatabaseError) in ids.append(row.blob(0))
      }
    }
    return ids
  }
}
