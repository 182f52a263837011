import Base
import Keys
import Messages
import SQLite

/// Writes the checkpoints that bound the size of the journal. Blocks consist of facts: values of
/// single items of the masters' state, such as a record or a row. A checkpoint copies the facts
/// that still hold from outdated blocks into new blocks, and then drops the outdated blocks
/// (docs/formats/journal.md#checkpoints).
///
/// Every block with a replaced fact counts as outdated ("loose"). So a fact that states a deletion
/// is dropped together with all facts that it has deleted.
package struct Checkpoints: StateTable {
  package let database: Database

  private typealias Stage = BlockTable.Stage
  /// The level from which parts are small, and an erasure copies only outdated blocks.
  package static let levelOfSmallParts: UInt32 = 2
  private static let week = Duration.days(7)

  /// Returns whether a checkpoint of the journal is running or should begin.
  package func areDue(at now: Timestamp) throws -> Bool {
    if try database.meta("checkpoint_kind") > 0 { return true }
    let changes = try database.meta("unchecked_blocks")
    let since = Timestamp(milliseconds: UInt64(try database.meta("unchecked_since")))
    // A time in the future comes from a wrong clock, and must not delay the checkpoint.
    let isOld = now.distance(to: since) >= Self.week
    // Each unmerged block lengthens the manifest that an erasure writes.
    let maximum: Int64 = try hasSmallParts() ? 2000 : 20_000
    if changes >= maximum || changes > 0 && isOld { return true }
    return try rewrappedKeys().contains { try blockTable.count(underKey: $0) > 0 }
  }

  private func hasSmallParts() throws -> Bool { try database.level() >= Self.levelOfSmallParts }

  /// The closed versions of K_rEK that no object needs.
  private func rewrappedKeys() throws -> [UInt32] {
    try database.all(
      """
      SELECT version FROM closed_keys c WHERE kind = ? AND version < ? AND NOT EXISTS (
        SELECT 1 FROM key_usage u WHERE u.kind = c.kind AND u.version = c.version AND records > 0)
      """, [.number(KeyKind.threshold.rawValue), .integer(blockTable.keyVersion())]
    ) { UInt32($0.integer(0)) }
  }

  func noteChange(at time: Timestamp) throws {
    let changes = try database.meta("unchecked_blocks")
    if changes == 0 { try database.setMeta("unchecked_since", Int64(clamping: time.milliseconds)) }
    try database.setMeta("unchecked_blocks", changes + 1)
  }

  func loosen(_ sequence: UInt64) throws {
    try database.query(
      "UPDATE blocks SET stage = max(stage, ?) WHERE sequence = ?",
      [Stage.loose.value, .number(sequence)])
  }

  /// Returns where the journal has the next features that the running checkpoint must copy, about
  /// as many as fill one block. The leader must read them from the slaves. The list is empty unless
  /// a checkpoint is copying features.
  package func nextFeatures() throws -> [FeaturePlace] {
    guard try database.meta("checkpoint_kind") == FactKind.features.rawValue else { return [] }
    var places: [FeaturePlace] = []
    var bytes = 0
    for fact in try leaving(Int64(FactKind.features.rawValue), limit: 2000)
    where bytes < BlockWriter.fullBytes {
      guard let id = try ObjectID(FactKey(decoding: fact.key).id),
        let place = try featureTable.place(of: id, withRegions: true)
      else { continue }
      places.append(place)
      bytes += place.range.count + Self.leastFactBytes
    }
    return places
  }

  /// The bytes that a fact of features needs at least in addition to its content.
  private static let leastFactBytes = 28

  /// Applies one step of a checkpoint, which writes about as much as one full block has. Returns
  /// the ids of the objects whose features are lost.
  func apply(_ step: ContinueCheckpoint, of command: LogCommand) throws -> Set<ObjectID> {
    for sequence in step.lost.prefix(1000) { try loosen(sequence) }
    let kind = try database.meta("checkpoint_kind")
    // Features can wait long for a master or a slave. Other lost facts must not wait with them.
    let isUrgent =
      try kind == FactKind.features.rawValue
      && step.lost.prefix(1000).contains {
        try database.hasRow("facts WHERE block = ? AND kind < ?", [.number($0), .integer(kind)])
      }
    if kind == 0 || isUrgent { try begin(merges: !(step.onlyOutdated && hasSmallParts())) }
    var part = try BlockWriter(.part, for: command, in: database)
    let lost = try copy(step.features, to: &part)
    var written = 0
    while written + part.sizeBytes < BlockWriter.fullBytes, let key = try nextFact(),
      key.kind != .features
    {
      if part.isFull {
        written += part.sizeBytes
        try part.finish()
        part = try BlockWriter(.part, for: command, in: database)
      }
      try part.add(FactSource(database: database).fact(key))
    }
    // The command KeepAudit copies the audit.
    let isComplete =
      try written + part.sizeBytes < BlockWriter.fullBytes && nextFact() == nil
      && leaving(Int64(FactKind.audit.rawValue), limit: 1).isEmpty
    try part.finish()
    if isComplete { try end(command) }
    return lost
  }

  /// Copies the features that the leader has supplied into the part, except those that have changed
  /// or moved since the leader read them. Returns the ids of the objects whose features are lost.
  private func copy(_ supplied: [Fact], to part: inout BlockWriter) throws -> Set<ObjectID> {
    var lost: Set<ObjectID> = []
    for fact in supplied where !part.isFull {
      guard let id = ObjectID(fact.key?.id ?? []), let entry = try objectTable.entry(id),
        let place = try featureTable.place(of: id, withRegions: true),
        place.block.sequence == fact.position
      else { continue }
      if case .features(let read) = fact.value, let features = place.verified(read.content) {
        try part.add(Fact(key: FactKey(kind: .features, id: id.bytes), value: .features(features)))
      } else if fact.value == nil {
        try featureTable.delete(of: entry)
        lost.insert(id)
      }
    }
    return lost
  }

  func leaving(_ kind: Int64, through last: Int64? = nil, limit: Int) throws
    -> [(key: [UInt8], block: Int64)]
  {
    try database.all(
      """
      SELECT key, sequence FROM blocks CROSS JOIN facts INDEXED BY facts_by_block
      ON block = sequence AND kind BETWEEN ? AND ? WHERE stage = ? AND sequence >= ?
      ORDER BY sequence, kind, key LIMIT ?
      """,
      [
        .integer(kind), .integer(last ?? kind), Stage.leaving.value,
        .integer(database.meta("checkpoint_block")), .number(limit),
      ]
    ) { ($0.blob(0), $0.integer(1)) }
  }

  /// Begins a checkpoint.
  ///
  /// - Parameter merges: false to leave the blocks whose facts all still hold.
  private func begin(merges: Bool) throws {
    try database.query(
      "UPDATE blocks SET stage = ? WHERE stage IN (?, ?)",
      [Stage.leaving.value, Stage.loose.value, (merges ? Stage.unmerged : .loose).value])
    for version in try rewrappedKeys() {
      try database.query(
        "UPDATE blocks SET stage = ? WHERE key_version = ?",
        [Stage.leaving.value, .number(version)])
    }
    try database.setMeta("checkpoint_begun", Int64(blockTable.position().last))
    try database.setMeta("checkpoint_kind", Int64(FactKind.row.rawValue))
    try database.setMeta("checkpoint_block", 0)
    if merges { try database.setMeta("unchecked_blocks", 0) }
  }

  /// Returns the key of the next fact to copy, or nil if none is left.
  ///
  /// Features come last, so that a later label or repair does not outdate a part with large
  /// features. Level 1 copies the other facts kind by kind. Later levels copy them block by block,
  /// which keeps those of one upload in one part.
  private func nextFact() throws -> FactKey? {
    let features = Int64(FactKind.features.rawValue)
    while case let kind = try database.meta("checkpoint_kind"), kind <= features {
      let last = try kind < features && hasSmallParts() ? features - 1 : kind
      let found = try leaving(kind, through: last, limit: 1).first
      try database.setMeta("checkpoint_block", found?.block ?? 0)
      if let found { return try FactKey(decoding: found.key) }
      try database.setMeta("checkpoint_kind", last + 1)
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
