import Base
import Enrollment
import Messages
import SQLite

/// The blocks of the journal that are in use, and those that this master has yet to send.
package struct BlockTable: StateTable {
  package let database: Database

  /// The column `stage`.
  enum Stage: Int64 {
    /// A part whose facts all hold.
    case settled
    /// The next checkpoint copies its facts.
    case loose
    /// The running checkpoint copies its facts.
    case leaving

    var value: DatabaseValue { .integer(rawValue) }
  }

  package struct Unsent: Sendable {
    package let name: BlockName
    package let keyVersion: UInt32
    package let text: [UInt8]
  }

  package struct Listed: Sendable {
    package let name: BlockName
    /// Nil until this master has sent the block.
    package let key: [UInt8]?
  }

  /// Sequence numbers that describe the journal.
  package struct Position: Sendable {
    package let generation: UInt32
    package let last: UInt64
    package let sentThrough: UInt64
    /// No block in use has a fact that was replaced or deleted up to here.
    package let forgottenThrough: UInt64
    /// The highest number that the last restore has seen on the slaves.
    package let seenByRestore: UInt64
    /// Blocks that it has needed, and could not read.
    package let missedByRestore: [UInt64]
  }

  /// The empty name counts as sequence number 0.
  func lastName() throws -> [UInt8] { try database.consensus("last_block") }

  /// The version of K_rEK for new blocks.
  func keyVersion() throws -> Int64 { max(1, try database.meta("block_key")) }

  package func position() throws -> Position {
    let last = try BlockName(lastName())?.sequence ?? 0
    let unsent = try database.first("SELECT sequence FROM outbox ORDER BY 1 LIMIT 1", []) {
      UInt64($0.integer(0))
    }
    let gaps = try database.consensus("gaps")
    return try Position(
      generation: UInt32(clamping: database.meta("generation")), last: last,
      sentThrough: unsent.map { $0 - 1 } ?? last,
      forgottenThrough: UInt64(database.meta("forgotten_through")),
      seenByRestore: UInt64(database.meta("seen_by_restore")),
      missedByRestore: (0..<gaps.count / 8).compactMap { UInt64(bigEndian: gaps, at: 8 * $0) })
  }

  package func lastUnsent() throws -> UInt64? {
    try database.first("SELECT sequence FROM outbox ORDER BY 1 DESC LIMIT 1", []) {
      UInt64($0.integer(0))
    }
  }

  /// The oldest blocks that this master has not sent, with about so many bytes.
  package func unsent(limit: Int, bytes: Int) throws -> [Unsent] {
    var found: [Unsent] = []
    var total = 0
    try database.scan(
      "SELECT name, key_version, text FROM outbox CROSS JOIN blocks USING (sequence)"
        + " ORDER BY sequence",
      []
    ) { row in
      guard let name = BlockName(row.blob(0)) else { return true }
      found.append(Unsent(name: name, keyVersion: UInt32(row.integer(1)), text: row.blob(2)))
      total += row.byteCount(2)
      return found.count < limit && total < bytes
    }
    return found
  }

  /// This change is local: it is in no log.
  func markSent(_ keys: [[UInt8]]) throws {
    for key in keys {
      let sequence = DatabaseValue.number(BlockName(key)?.sequence ?? 0)
      try database.query(
        "INSERT OR REPLACE INTO block_checksums SELECT sequence, ? FROM blocks WHERE sequence = ?",
        [.blob(Array(key[BlockName.byteCount...])), sequence])
      try database.query("DELETE FROM outbox WHERE sequence = ?", [sequence])
    }
  }

  package func blocks(after sequence: UInt64, limit: Int) throws -> [Listed] {
    try database.all(
      """
      SELECT name, checksum FROM blocks LEFT JOIN block_checksums USING (sequence)
      WHERE sequence > ? ORDER BY sequence LIMIT ?
      """, [.number(sequence), .number(limit)]
    ) { row in
      BlockName(row.blob(0)).map {
        Listed(name: $0, key: row.byteCount(1) == 0 ? nil : $0.bytes + row.blob(1))
      }
    }.compactMap { $0 }
  }

  /// The number of blocks, and the size of their plain texts.
  package func totals() throws -> JournalStatus {
    try database.first("SELECT count(*), sum(size) FROM blocks", []) {
      JournalStatus(blocks: UInt64($0.integer(0)), sizeBytes: UInt64($0.integer(1)))
    } ?? JournalStatus()
  }

  /// Also counts the blocks under a threshold key, because a restore must open them.
  package func adding(to usage: KeyUsage) throws -> KeyUsage {
    guard let key = usage.key, key.kind == .threshold else { return usage }
    return KeyUsage(
      key: key, records: try usage.records + count(underKey: key.version), site: usage.site)
  }

  /// The number of blocks that need this version of K_rEK.
  package func count(underKey version: UInt32) throws(DatabaseError) -> UInt64 {
    try database.first("SELECT count(*) FROM blocks WHERE key_version = ?", [.number(version)]) {
      UInt64($0.integer(0))
    } ?? 0
  }

  /// Makes the blocks for all that a command has changed.
  package func recordChanges(
    of command: LogCommand, as kind: BlockKind = .change
  ) throws(DatabaseError) {
    do {
      let source = FactSource(database: database)
      let keys = try source.takeTouched()
      if keys.isEmpty { return }
      var writer = try BlockWriter(kind, for: command, in: database)
      for key in keys { try writer.add(source.fact(key)) }
      try writer.finish()
    } catch {
      throw error as? DatabaseError ?? DatabaseError(code: 0, description: "\(error)")
    }
  }
}

/// Packs facts or a manifest into the next blocks.
struct BlockWriter: StateTable {
  let database: Database
  private var block: JournalBlock
  private var sizeBytes = 0

  /// A block ends when it has this size.
  static let fullBytes = 512 << 10

  init(_ kind: BlockKind, for command: LogCommand, in database: Database) throws {
    self.database = database
    block = JournalBlock(
      kind: kind, atMilliseconds: command.proposedAtMilliseconds, copies: command.copies)
    block.previous = try blockTable.lastName()
  }

  var isFull: Bool { sizeBytes >= Self.fullBytes }
  var isEmpty: Bool { sizeBytes == 0 }
  private var sequence: UInt64 { (BlockName(block.previous)?.sequence ?? 0) + 1 }

  mutating func add(_ fact: Fact) throws {
    guard let key = fact.key else { return }
    let name = DatabaseValue.blob(key.encoded())
    let old = try database.first("SELECT block FROM facts WHERE key = ?", [name]) { $0.integer(0) }
    if old == nil, fact.value == nil { return }
    if let old { try Checkpoints(database: database).loosen(UInt64(old)) }
    if isFull { try write(continues: true) }
    if fact.value == nil {
      try database.query("DELETE FROM facts WHERE key = ?", [name])
    } else {
      try database.query(
        "INSERT OR REPLACE INTO facts VALUES (?, ?, ?)",
        [name, .number(key.kind.rawValue), .number(sequence)])
    }
    block.facts.append(fact)
    sizeBytes += fact.encodedByteCount
  }

  /// Names all blocks in use.
  mutating func writeManifest() throws {
    for name in try database.all("SELECT name FROM blocks ORDER BY sequence", [], { $0.blob(0) }) {
      if isFull { try write(continues: true) }
      block.manifest.append(name)
      sizeBytes += name.count
    }
    try write(continues: false)
  }

  mutating func finish() throws { if !isEmpty { try write(continues: false) } }

  private mutating func write(continues: Bool) throws {
    block.continues = continues
    let text = block.encoded()
    let name = BlockName(
      generation: UInt32(clamping: try database.meta("generation")), sequence: sequence,
      digest: BlockName.digest(of: text))
    // Small parts are merged later.
    let stage: BlockTable.Stage = block.kind == .part && isFull ? .settled : .loose
    try database.query(
      "INSERT INTO blocks VALUES (?, ?, ?, ?, ?)",
      [
        .number(sequence), .blob(name.bytes), .integer(blockTable.keyVersion()),
        .number(text.count), stage.value,
      ])
    try database.query("INSERT INTO outbox VALUES (?, ?)", [.number(sequence), .blob(text)])
    try featureTable.notePlaces(in: block)
    try database.setConsensus("last_block", name.bytes)
    if block.kind == .change {
      try Checkpoints(database: database).noteChange(at: block.atMilliseconds)
    }
    block.previous = name.bytes
    block.blocksBefore += 1
    block.facts = []
    block.manifest = []
    sizeBytes = 0
  }
}
