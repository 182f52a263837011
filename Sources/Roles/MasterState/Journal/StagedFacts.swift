import Base
import Enrollment
import Keys
import Messages
import SQLite

/// Collects the latest value of each item of the masters' state, such as a record or a row, from
/// journal blocks that a restore reads in any order. These values are called facts. They are kept
/// in an SQLite file, so that a restore needs little memory and can continue after an interruption.
package struct StagedFacts {
  let database: Database

  package init(path: String) throws {
    database = try Database(path: path)
    try database.execute(
      """
      PRAGMA wal_autocheckpoint = 4000;
      CREATE TABLE IF NOT EXISTS facts (
        key BLOB NOT NULL UNIQUE, kind INTEGER, position INTEGER, block INTEGER, fact BLOB);
      CREATE INDEX IF NOT EXISTS facts_in_order ON facts (kind, position);
      -- outline is the JournalBlock without its facts. A full part has their number as `settled`.
      CREATE TABLE IF NOT EXISTS blocks (
        sequence INTEGER PRIMARY KEY, key BLOB, key_version INTEGER, size INTEGER, settled INTEGER,
        outline BLOB);
      """)
  }

  /// Returns a journal block that this restore has added before, with all fields except its list of
  /// facts (the records, rows and other items). Returns nil if the block was not added.
  package func outline(of name: BlockName) throws -> JournalBlock? {
    try database.message("SELECT outline FROM blocks WHERE sequence = ?", [.number(name.sequence)])
  }

  /// Adds the facts of a decrypted journal block: its values of records, rows and other items of
  /// the masters' state. For each item, the value from the block with the highest sequence number
  /// stays. `sealed` is the same block as it was read from a slave.
  package func add(_ block: JournalBlock, from sealed: SealedBlock) throws {
    try database.begin()
    let starts = block.featureStarts
    for var fact in block.facts {
      // The position of staged features is their offset in the block.
      if let key = fact.key, key.kind == .features {
        fact.position = UInt64(ObjectID(key.id).flatMap { starts[$0] } ?? 0)
      }
      try add(fact, sequence: sealed.name.sequence)
    }
    var outline = block
    outline.facts = []
    let isFull =
      block.kind == .part && sealed.bytes.count >= BlockWriter.fullBytes || block.isFullOfAudit
    let held = block.facts.count { $0.value != nil }
    try database.query(
      "INSERT OR REPLACE INTO blocks VALUES (?, ?, ?, ?, ?, ?)",
      [
        .number(sealed.name.sequence), .blob(sealed.key),
        .number(BlockCipher.keyVersion(of: sealed)),
        .number(sealed.bytes.count), .number(isFull ? held : -1),
        .blob(outline.encoded()),
      ])
    try database.commit()
  }

  private func add(_ fact: Fact, sequence: UInt64) throws {
    // A fact without a key is staged too, so that the restore reports it.
    let key = fact.key ?? FactKey()
    try database.query(
      """
      INSERT INTO facts VALUES (?, ?, ?, ?, ?) ON CONFLICT DO UPDATE
      SET position = excluded.position, block = excluded.block, fact = excluded.fact
      WHERE excluded.block > block
      """,
      [
        .blob(key.encoded()), .number(key.kind.rawValue), .number(fact.position), .number(sequence),
        .blob(fact.encoded()),
      ])
  }

  /// Returns the number of different items of the masters' state, such as records and rows, in the
  /// journal blocks that were added. Deleted items count too.
  package func count() throws -> Int {
    try database.first("SELECT max(rowid) FROM facts", []) { Int($0.integer(0)) } ?? 0
  }

  package func close() { database.close() }
}
