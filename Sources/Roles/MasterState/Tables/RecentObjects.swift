import Base
import Messages
import SQLite

/// The sum of some objects that were stored one after the other.
package struct StoredSum: Sendable {
  package let objects: Int
  package let sealedBytes: UInt64
  /// When the last of them was stored.
  package let last: Timestamp
}

extension ObjectTable {
  /// Returns when the site's oldest object was stored, or nil if the site has none.
  package func firstStored(at site: String) throws -> Timestamp? {
    try database.first(
      "SELECT stored_at FROM objects WHERE site = ? ORDER BY stored_at LIMIT 1", [.text(site)]
    ) { $0.time(0) }
  }

  /// Returns how many shadows of the latest objects each slave has.
  package func shadowsOfLatestObjects(_ count: Int) throws -> [String: Int] {
    let found = try database.all(
      """
      SELECT slave, count(*)
      FROM (SELECT object_id, epoch FROM objects ORDER BY number DESC LIMIT ?)
        CROSS JOIN placements USING (object_id, epoch) GROUP BY slave
      """, [.number(count)]
    ) { ($0.text(0), Int($0.integer(1))) }
    return Dictionary(found, uniquingKeysWith: +)
  }

  /// Adds up the first `limit` objects that the site has stored after `time`.
  package func stored(at site: String, after time: Timestamp, limit: Int) throws -> StoredSum {
    try database.first(
      """
      SELECT count(*), sum(sealed_bytes), max(stored_at) FROM (
        SELECT sealed_bytes, stored_at FROM objects INDEXED BY objects_by_time
        WHERE site = ? AND stored_at > ? ORDER BY stored_at LIMIT ?)
      """, [.text(site), .time(time), .number(limit)]
    ) {
      StoredSum(
        objects: Int($0.integer(0)), sealedBytes: UInt64(clamping: $0.integer(1)), last: $0.time(2))
    } ?? StoredSum(objects: 0, sealedBytes: 0, last: time)
  }
}
