import Base
import Keys
import Messages
import SQLite

/// Bounds the journal: copies the facts of loose blocks into parts, and then drops these blocks
/// (docs/formats/journal.md#checkpoints).
///
/// A block with a replaced fact is loose. So a deletion is dropped together with all that it hides.
package struct Checkpoints: StateTable {
  package let database: Database

  private typealias Stage = BlockTable.Stage
  private static let maximumChanges: Int64 = 20_000
  private static let week: UInt64 = 7 * 86_400_000

  /// Whether a checkpoint runs, or should begin.
  package func areDue(at now: UInt64) throws -> Bool {
    if try database.meta("checkpoint_kind") > 0 { return true }
    let changes = try database.meta("unchecked_blocks")
    let since = UInt64(try database.meta("unchecked_since"))
    // A time in the future comes from a wrong clock, and must not delay the checkpoint.
    let isOld = max(now, since) - min(now, since) >= Self.week
    if changes >= Self.maximumChanges || changes > 0 && isOld { return true }
    return try rewrappedKeys().contains { try blockTable.count(underKey: $0) > 0 }
  }

  /// The closed versions of K_rEK that no object needs.
  private func rewrappedKeys() throws -> [UInt32] {
    try database.all(
      """
      SELECT version FROM closed_keys c WHERE kind = ? AND version < ? AND NOT EXISTS (
        SELECT 1 FROM key_usage u WHERE u.kind = c.kind AND u.version = c.version AND records > 0)
      """, [.number(KeyKind.threshold.rawValue), .integer(blockTable.keyVersion())]
    ) { UInt32($0.integer(0)) }
  }

  func noteChange(at time: UInt64) throws {
    let changes = try database.meta("unchecked_blocks")
    if changes == 0 { try database.setMeta("unchecked_since", Int64(clamping: time)) }
    try database.setMeta("unchecked_blocks", changes + 1)
  }

  func loosen(_ sequence: UInt64) throws {
    try database.query(
      "UPDATE blocks SET stage = max(stage, ?) WHERE sequence = ?",
      [Stage.loose.value, .number(sequence)])
  }

  func apply(_ step: ContinueCheckpoint, of command: LogCommand) throws {
    for sequence in step.lost.prefix(1000) { try loosen(sequence) }
    if try database.meta("checkpoint_kind") == 0 { try begin() }
    var part = try BlockWriter(.part, for: command, in: database)
    while !part.isFull, let key = try nextFact() {
      try part.add(FactSource(database: database).fact(key))
    }
    let isComplete = !part.isFull
    try part.finish()
    if isComplete { try end(command) }
  }

  private func begin() throws {
    try database.query(
      "UPDATE blocks SET stage = ? WHERE stage = ?", [Stage.leaving.value, Stage.loose.value])
    for version in try rewrappedKeys() {
      try database.query(
        "UPDATE blocks SET stage = ? WHERE key_version = ?",
        [Stage.leaving.value, .number(version)])
    }
    try database.setMeta("checkpoint_begun", Int64(blockTable.position().last))
    try database.setMeta("checkpoint_kind", Int64(FactKind.row.rawValue))
    try database.setMeta("unchecked_blocks", 0)
  }

  /// Takes one kind after the other. Then a label or a repair loosens no part with large pictures.
  private func nextFact() throws -> FactKey? {
    while case let kind = try database.meta("checkpoint_kind"), kind <= FactKind.quota.rawValue {
      let found = try database.first(
        """
        SELECT key, sequence FROM blocks CROSS JOIN facts INDEXED BY facts_by_block
        ON block = sequence AND kind = ? WHERE stage = ? AND sequence >= ?
        ORDER BY sequence, key LIMIT 1
        """, [.integer(kind), Stage.leaving.value, .integer(database.meta("checkpoint_block"))]
      ) { (key: $0.blob(0), block: $0.integer(1)) }
      try database.setMeta("checkpoint_block", found?.block ?? 0)
      if let found { return try FactKey(decoding: found.key) }
      try database.setMeta("checkpoint_kind", kind + 1)
    }
    return nil
  }

  private func end(_ command: LogCommand) throws {
    for table in ["outbox", "block_checksums", "blocks"] {
      try database.query(
        "DELETE FROM \(table) WHERE sequence IN (SELECT sequence FROM blocks WHERE stage = ?)",
        [Stage.leaving.value])
    }
    try database.setMeta("forgotten_through", database.meta("checkpoint_begun"))
    try database.setMeta("checkpoint_kind", 0)
    var manifest = try BlockWriter(.manifest, for: command, in: database)
    try manifest.writeManifest()
  }
}
