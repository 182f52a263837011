import Enrollment
import Keys
import Messages
import RPC
import SQLite

extension KeyID {
  /// The key's kind, scope and version as SQL values, in the order of the columns of the tables
  /// `key_usage` and `closed_keys`.
  package var values: [DatabaseValue] {
    [.integer(Int64(name.kind.rawValue)), .text(name.scope), .integer(Int64(version))]
  }
}

/// The table that counts how many records need each version of a key. A version is closed before it
/// is destroyed: from then on no new record may use it, so its count only falls.
package struct KeyTable: StateTable {
  package let database: Database

  func apply(_ keep: KeepInventory) throws(DatabaseError) {
    guard let new = keep.inventory else { return }
    if new.revision > (try inventory()?.revision ?? 0) {
      try database.setConsensus("key_inventory", new.encoded())
      let versions = new.keys.filter { $0.kind == .threshold && $0.state == .open }.map(\.version)
      if let newest = versions.max() { try database.setMeta("block_key", Int64(newest)) }
    }
    for key in new.keys where key.state != .open {
      try database.query("INSERT OR IGNORE INTO closed_keys VALUES (?, ?, ?)", key.id.values)
    }
  }

  /// Returns whether this version of a key is closed: the masters refuse new data that is sealed
  /// under it, so that it can be destroyed later.
  package func isClosed(_ key: KeyID) throws(DatabaseError) -> Bool {
    try database.hasRow("closed_keys WHERE kind = ? AND scope = ? AND version = ?", key.values)
  }

  /// Throws `KeyClosed` if one of the keys is closed.
  func requireOpen(_ keys: Set<KeyID>) throws {
    guard try keys.contains(where: isClosed) else { return }
    throw RPCError(.keyClosed, "the change is sealed under a key that has a successor")
  }

  func count(_ keys: Set<KeyID>, of site: String, by step: Int64) throws {
    for key in keys {
      try database.query(
        """
        INSERT INTO key_usage VALUES (?, ?, ?, ?, ?)
        ON CONFLICT DO UPDATE SET records = records + excluded.records
        """, key.values + [.text(site), .integer(step)])
    }
  }

  /// Returns how many records and rows still need each of these key versions. The result has only
  /// the closed versions, under which the masters accept no new data.
  package func usage(of keys: [KnownKey]) throws(DatabaseError) -> [KeyUsage] {
    var usage: [KeyUsage] = []
    for key in keys where try isClosed(key.id) {
      try database.query(
        """
        SELECT coalesce(sum(records), 0), min(site) FROM key_usage
        WHERE kind = ? AND scope = ? AND version = ? AND records > 0
        """, key.id.values
      ) { (row) throws(DatabaseError) in
        usage.append(
          KeyUsage(key: key, records: UInt64(row.integer(0)), site: row.text(1)))
      }
    }
    return usage
  }

  /// Returns each version of a key that records need, with the number of these records at each
  /// site.
  package func needed() throws(DatabaseError) -> [KeyUsage] {
    try database.all(
      "SELECT kind, scope, version, records, site FROM key_usage WHERE records > 0", []
    ) { row in
      KeyUsage(
        key: KnownKey(
          kind: KeyKind(rawValue: UInt32(row.integer(0))), version: UInt32(row.integer(2)),
          scope: row.text(1)), records: UInt64(row.integer(3)), site: row.text(4))
    }
  }

  /// Returns the versions of keys that records need, but that the cluster has lost or destroyed
  /// according to `ring`.
  package func missing(in ring: KeyRing) throws(DatabaseError) -> [KeyUsage] {
    try needed().filter { $0.key.map { ring.lacks($0.id) } ?? false }
  }

  /// Returns the key versions that the site's records and rows still need although they are closed,
  /// which means that the masters accept no new data under them. If `site` is nil, all sites count.
  package func outdatedKeys(of site: String?) throws(DatabaseError) -> Set<KeyID> {
    var keys: Set<KeyID> = []
    for usage in try needed() where site ?? usage.site == usage.site {
      if let id = usage.key?.id, try isClosed(id) { keys.insert(id) }
    }
    return keys
  }

  /// Returns the list of the cluster's keys as the key control entity last signed it, or nil if
  /// none is stored.
  package func inventory() throws(DatabaseError) -> SignedInventory? {
    let bytes = try database.consensus("key_inventory")
    return bytes.isEmpty ? nil : try? SignedInventory(decoding: bytes)
  }
}
