import Base
import Messages
import RPC
import SQLite

/// The ids and tokens that each order has erased or admitted at one site, from level 2 on
/// (docs/design/archive.md, section 7).
package struct ErasedNames: StateTable {
  package let database: Database
  let site: String

  static let schema = """
    CREATE TABLE erased_names (
      site TEXT NOT NULL, name BLOB NOT NULL, number INTEGER NOT NULL, ordered_at INTEGER NOT NULL,
      admits INTEGER NOT NULL, PRIMARY KEY (site, name, number)
    ) WITHOUT ROWID;
    CREATE INDEX erased_names_by_order ON erased_names (number);
    """

  /// The number of names that one log entry lifts, which bounds its work.
  private static let liftedAtOnce = 2000
  private static let named = "erased_names WHERE site = ? AND name = ?"

  /// Returns the latest erasure and the latest admission of a name.
  package func entry(_ name: [UInt8]) throws -> ErasedName {
    var entry = ErasedName(name: name)
    try database.query(
      "SELECT number, ordered_at, admits FROM \(Self.named) ORDER BY number",
      [.text(site), .blob(name)]
    ) { (row) throws(DatabaseError) in
      if row.integer(2) != 0 {
        entry.admission = UInt64(bitPattern: row.integer(0))
      } else {
        entry.erasure = UInt64(bitPattern: row.integer(0))
        entry.erasedAtMilliseconds = row.time(1).milliseconds
      }
    }
    return entry
  }

  /// Returns the entries of the next 1,000 names after `last`. An erasure of level 1 has left no
  /// number, so its files and instances get the lowest one.
  package func entries(after last: [UInt8]) throws -> [ErasedName] {
    try database.all(
      """
      SELECT name FROM erased_names WHERE site = ?1 AND name > ?2
      UNION SELECT name FROM tombstones WHERE site = ?1 AND name > ?2 ORDER BY name LIMIT 1000
      """, [.text(site), .blob(last)]
    ) { $0.blob(0) }.map { name in
      var found = try entry(name)
      if found.erasure == 0, found.admission == 0 { found.erasure = 1 }
      return found
    }
  }

  /// Returns the models and pooled heads that have learned from what an order has erased.
  func learners(erasedBy number: UInt64) throws -> [String] {
    let index = typedRowIndex(of: site)
    if try index.names(.type(Learners.rowType), limit: 1).isEmpty { return [] }
    let tokens = try database.all(
      """
      SELECT name FROM erased_names INDEXED BY erased_names_by_order
      WHERE number = ? AND site = ? AND NOT admits
      """, [.order(number), .text(site)]
    ) { Learners.token(for: $0.blob(0)) }
    if tokens.isEmpty { return [] }
    let rows = try Set((tokens + [Learners.anybody]).flatMap { try index.names(.token($0)) })
    return try Set(rows.map { try rowTable(of: site).facts(.typed, $0.id).learner }).sorted()
  }

  /// Whether an order that erases this name has begun, and is not complete.
  func isBeingErased(_ name: [UInt8]) throws -> Bool {
    try database.hasRow(
      "\(Self.named) AND NOT admits AND number NOT IN (SELECT number FROM orders)",
      [.text(site), .blob(name)])
  }

  /// Throws `RowChanged` unless the names have just these values.
  func require(_ expected: [ErasedName]) throws {
    for stated in expected where try entry(stated.name) != stated {
      throw RPCError(.rowChanged, "officers have decided about this patient meanwhile")
    }
  }

  func add(_ names: some Sequence<[UInt8]>, by order: ErasureOrder) throws {
    let fact = TombstoneFact(
      orderedAtMilliseconds: order.orderedAtMilliseconds, admits: order.lifts != 0)
    for name in names { try insert(fact, of: name, by: order.number) }
  }

  func insert(_ fact: TombstoneFact, of name: [UInt8], by number: UInt64) throws {
    // In the journal, the number 0 stands for the tombstone of a file.
    guard number != 0 else { return }
    try database.query(
      "INSERT OR IGNORE INTO erased_names VALUES (?, ?, ?, ?, ?)",
      [
        .text(site), .blob(name), .order(number), .number(fact.orderedAtMilliseconds),
        .integer(fact.admits ? 1 : 0),
      ])
  }

  func fact(of name: [UInt8], by number: UInt64) throws -> TombstoneFact? {
    try database.first(
      "SELECT ordered_at, admits FROM \(Self.named) AND number = ?",
      [.text(site), .blob(name), .order(number)]
    ) { TombstoneFact(orderedAtMilliseconds: $0.time(0).milliseconds, admits: $0.integer(1) != 0) }
  }

  /// Deletes the next tombstones of an order. Returns false if some are left.
  func lift(_ number: UInt64) throws -> Bool {
    let names = try database.all(
      """
      SELECT name FROM erased_names INDEXED BY erased_names_by_order
      WHERE number = ? AND site = ? ORDER BY name LIMIT \(Self.liftedAtOnce)
      """, [.order(number), .text(site)]
    ) { $0.blob(0) }
    for name in names {
      let key: [DatabaseValue] = [.text(site), .blob(name)]
      try database.query("DELETE FROM \(Self.named) AND number = ?", key + [.order(number)])
      guard try entry(name).erasure == 0 else { continue }
      try database.query("DELETE FROM tombstones WHERE site = ? AND name = ?", key)
    }
    try exclusionTable.noteChange(of: names.first ?? [], at: site)
    return names.count < Self.liftedAtOnce
  }
}

extension DatabaseValue {
  /// Returns the value of the number of an order to erase.
  static func order(_ number: UInt64) -> Self { .integer(Int64(bitPattern: number)) }
}
