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
  private let part: ArchivePart?

  /// The number of blocks in one transaction. A commit costs more than a small block does.
  private static let blocksAtOnce: UInt64 = 64
  /// The kinds of rows that an object of any part may need. Other rows belong to one part.
  private static let sharedKinds: [RowKind] = [.consent, .study, .series, .labels]

  /// Opens or creates the file.
  ///
  /// - Parameter part: the part whose facts are wanted, or nil for all facts.
  package init(path: String, part: ArchivePart? = nil) throws {
    self.part = part
    database = try Database(path: path)
    try database.execute(
      """
      PRAGMA wal_autocheckpoint = 4000;
      CREATE TABLE IF NOT EXISTS facts (
        key BLOB NOT NULL UNIQUE, kind INTEGER, position INTEGER, block INTEGER, fact BLOB);
      CREATE INDEX IF NOT EXISTS facts_in_order ON facts (kind, position);
      -- For a part: the rows that objects may share, until finish() has chosen among them.
      CREATE TABLE IF NOT EXISTS shared_rows (
        key BLOB NOT NULL UNIQUE, kind INTEGER, position INTEGER, block INTEGER, fact BLOB);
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
      guard let table = table(for: fact.key ?? FactKey()) else { continue }
      // The position of staged features is their offset in the block.
      if let key = fact.key, key.kind == .features {
        fact.position = UInt64(ObjectID(key.id).flatMap { starts[$0] } ?? 0)
      }
      try add(fact, to: table, sequence: sealed.name.sequence)
    }
    var outline = block
    outline.facts = []
    let hasBulk = block.facts.contains { $0.key?.isOfBulk == true }
    let isSmall = block.format >= Checkpoints.levelOfSmallParts && !hasBulk
    let fullBytes = isSmall ? BlockWriter.smallPartBytes : BlockWriter.fullBytes
    let isFull = block.kind == .part && sealed.bytes.count >= fullBytes || block.isFullOfAudit
    let held = block.facts.count { $0.value != nil }
    try database.query(
      "INSERT OR REPLACE INTO blocks VALUES (?, ?, ?, ?, ?, ?)",
      [
        .number(sealed.name.sequence), .blob(sealed.key),
        .number(BlockCipher.keyVersion(of: sealed)),
        .number(sealed.bytes.count), .number(isFull ? held : -1),
        .blob(outline.encoded()),
      ])
    if sealed.name.sequence.isMultiple(of: Self.blocksAtOnce) { try database.commit() }
  }

  /// Returns the table for a fact, or nil if the part does not need the fact.
  private func table(for key: FactKey) -> String? {
    guard let part, key.kind != .slave else { return "facts" }
    if key.kind == .row, Self.sharedKinds.contains(key.rowKind) { return "shared_rows" }
    return part.covers(key.id, offset: key.kind == .audit ? key.number : 0) ? "facts" : nil
  }

  /// Ends the staging. A part gets the rows that its objects need, and those with its own ids.
  package func finish() throws {
    guard let part else { return try database.commit() }
    try database.begin()
    // An added row gets a higher row id, so the loop reaches the rows above it too.
    var last: Int64 = 0
    while let (number, bytes) = try database.first(
      "SELECT rowid, fact FROM facts WHERE rowid > ? AND +kind IN (?, ?) ORDER BY rowid LIMIT 1",
      [.integer(last), .number(FactKind.row.rawValue), .number(FactKind.object.rawValue)],
      { ($0.integer(0), $0.blob(1)) })
    {
      last = number
      for key in try Fact(decoding: bytes).neededRows { try takeRows(startingWith: key.encoded()) }
    }
    var own: [[UInt8]] = []
    try database.scan("SELECT key FROM shared_rows", []) { row in
      let key = row.blob(0)
      if part.covers((try? FactKey(decoding: key))?.id ?? []) { own.append(key) }
      return true
    }
    for key in own { try takeRows(startingWith: key) }
    try database.commit()
  }

  private func takeRows(startingWith key: [UInt8]) throws {
    try database.query(
      "INSERT OR IGNORE INTO facts SELECT * FROM shared_rows WHERE key BETWEEN ? AND ?",
      [.blob(key), .blob(key + [0xff])])
  }

  private func add(_ fact: Fact, to table: String, sequence: UInt64) throws {
    // A fact without a key is staged too, so that the restore reports it.
    let key = fact.key ?? FactKey()
    try database.query(
      """
      INSERT INTO \(table) VALUES (?, ?, ?, ?, ?) ON CONFLICT DO UPDATE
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

extension Fact {
  /// The keys, without a version, of the rows that this object or row refers to.
  fileprivate var neededRows: [FactKey] {
    func keys(_ kind: RowKind, _ ids: [[UInt8]], at site: String) -> [FactKey] {
      ids.filter { !$0.isEmpty }.map { FactKey(kind: .row, scope: site, rowKind: kind, id: $0) }
    }
    switch value {
    case .object(let object):
      let record = object.record ?? ObjectRecord()
      return keys(.labels, record.files.map(\.fileID), at: record.site)
        + keys(.series, [object.seriesID], at: record.site)
    case .row(let fact):
      guard let row = fact.row, let site = key?.scope else { return [] }
      let parent = [row.stated.parent]
      return keys(.consent, row.stated.consents, at: site) + keys(.labels, parent, at: site)
        + (row.kind.parentKind.map { keys($0, parent, at: site) } ?? [])
    default: return []
    }
  }
}
