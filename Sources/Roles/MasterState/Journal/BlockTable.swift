import Base
import Enrollment
import Messages
import SQLite

/// The table of the journal blocks that are in use, and of those that this master has yet to send
/// to the slaves.
package struct BlockTable: StateTable {
  package let database: Database

  /// What checkpoints do with a block. It is stored in the column `stage`.
  enum Stage: Int64 {
    /// From level 2: a change or a small part whose facts all still hold. A regular checkpoint
    /// merges it with others, and the checkpoint of an erasure leaves it in place.
    case unmerged = -1
    /// A full block from a checkpoint whose facts all still hold. Checkpoints leave it in place.
    case settled
    /// A block whose facts the next checkpoint copies, so that the block can be deleted.
    case loose
    /// A block whose facts the running checkpoint is copying.
    case leaving

    var value: DatabaseValue { .integer(rawValue) }
  }

  /// A journal block that this master has yet to seal and send to the slaves.
  package struct Unsent: Sendable {
    package let name: BlockName
    package let keyVersion: UInt32
    package let text: [UInt8]
  }

  /// A journal block that is in use.
  package struct Listed: Sendable {
    package let name: BlockName
    /// The key under which slaves store the block: its name and its checksum. It is nil until this
    /// master has sent the block.
    package let key: [UInt8]?
  }

  /// The progress of the journal, as sequence numbers of blocks.
  package struct Position: Sendable {
    package let generation: UInt32
    package let last: UInt64
    package let sentThrough: UInt64
    /// The sequence number of the journal's last block when the latest completed checkpoint began.
    /// Records, rows and other items that were replaced or deleted up to that block are no longer
    /// in any block that is in use.
    package let forgottenThrough: UInt64
    /// The highest sequence number of a block that the last restore has seen on the slaves.
    package let seenByRestore: UInt64
    /// The sequence numbers of the blocks that the last restore needed and could not read.
    package let missedByRestore: [UInt64]
  }

  /// Returns the name of the journal's last block. It is empty before the first block, which counts
  /// as sequence number 0.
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

  /// Returns the sequence number of the newest block that this master has not sent, or nil if it
  /// has sent all.
  package func lastUnsent() throws -> UInt64? {
    try database.first("SELECT sequence FROM outbox ORDER BY 1 DESC LIMIT 1", []) {
      UInt64($0.integer(0))
    }
  }

  /// Returns the oldest journal blocks that this master has not sent, at most `limit`. The list
  /// ends with the block that brings its size to `bytes`.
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

  /// Records that the blocks with these keys are sent. The change is local to this master, and
  /// bypasses the replicated log.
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

  /// Returns the number of journal blocks in use, and the total size of their plain texts.
  package func totals() throws -> JournalStatus {
    try database.first("SELECT count(*), sum(size) FROM blocks", []) {
      JournalStatus(blocks: UInt64($0.integer(0)), sizeBytes: UInt64($0.integer(1)))
    } ?? JournalStatus()
  }

  /// Returns `usage`, the number of records that need one version of a key, increased by the number
  /// of journal blocks that are sealed under that version. Only the masters' own key (the threshold
  /// key, K_rEK) seals blocks, so the usage of any other key is returned unchanged.
  package func adding(to usage: KeyUsage) throws -> KeyUsage {
    guard let key = usage.key, key.kind == .threshold else { return usage }
    return KeyUsage(
      key: key, records: try usage.records + count(underKey: key.version), site: usage.site)
  }

  /// Returns the number of journal blocks in use that are sealed under this version of the masters'
  /// key, the threshold key (K_rEK).
  package func count(underKey version: UInt32) throws(DatabaseError) -> UInt64 {
    try database.first("SELECT count(*) FROM blocks WHERE key_version = ?", [.number(version)]) {
      UInt64($0.integer(0))
    } ?? 0
  }

  /// Appends blocks to the journal with the new value of each item of the state, such as a record
  /// or a row, that has changed since the last call. Appends nothing if no item has changed.
  ///
  /// - Parameters:
  ///   - command: The command of the replicated log that has made the changes.
  ///   - kind: The kind of the new blocks; by default that for the changes of one log entry.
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
  private(set) var sizeBytes = 0
  /// Whether the cluster's level has the stage `unmerged` and small parts.
  private let keepsUnmerged: Bool
  private var hasBulk = false

  /// The size in bytes at which a block is full, and the next one begins.
  static let fullBytes = 512 << 10
  /// From level 2, the size at which a part without features or audit is full. An erasure copies
  /// the other facts of such a part, and each of them changes a page of the state.
  static let smallPartBytes = 32 << 10

  init(_ kind: BlockKind, for command: LogCommand, in database: Database) throws {
    self.database = database
    keepsUnmerged = try database.level() >= Checkpoints.levelOfSmallParts
    block = JournalBlock(
      kind: kind, atMilliseconds: command.proposedAtMilliseconds, copies: command.copies)
    block.previous = try blockTable.lastName()
    block.format = ClusterLevel.statedFormat(at: try database.level())
  }

  var isFull: Bool {
    let isSmall = keepsUnmerged && block.kind == .part && !hasBulk
    return sizeBytes >= (isSmall ? Self.smallPartBytes : Self.fullBytes)
  }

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
    if key.isOfBulk { hasBulk = true }
    sizeBytes += fact.encodedByteCount
  }

  /// Writes a manifest: the list of the names of all blocks in use.
  mutating func writeManifest() throws {
    for name in try database.all("SELECT name FROM blocks ORDER BY sequence", [], { $0.blob(0) }) {
      if isFull { try write(continues: true) }
      block.manifest.append(name)
      sizeBytes += name.count
    }
    try write(continues: false)
  }

  /// Writes a block without facts, which states only the format.
  mutating func writeEmpty() throws { try write(continues: false) }

  mutating func finish() throws { if !isEmpty { try write(continues: false) } }

  /// The stage in which the present block begins.
  private var stage: BlockTable.Stage {
    if block.kind == .part && isFull || block.isFullOfAudit { return .settled }
    // A deletion names what it has deleted, so it goes with the next checkpoint of any kind.
    let holds = !block.facts.isEmpty && block.facts.allSatisfy { $0.value != nil }
    return keepsUnmerged && holds ? .unmerged : .loose
  }

  private mutating func write(continues: Bool) throws {
    block.continues = continues
    let text = block.encoded()
    let name = BlockName(
      generation: UInt32(clamping: try database.meta("generation")), sequence: sequence,
      digest: BlockName.digest(of: text))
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
      try checkpoints.noteChange(at: Timestamp(milliseconds: block.atMilliseconds))
    }
    block.previous = name.bytes
    block.blocksBefore += 1
    block.facts = []
    block.manifest = []
    hasBulk = false
    sizeBytes = 0
  }
}

extension FactKey {
  /// Whether only the journal has such facts, which are large and get parts of the full size.
  var isOfBulk: Bool { kind == .features || kind == .audit }
}
