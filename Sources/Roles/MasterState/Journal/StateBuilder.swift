import Base
import Enrollment
import Keys
import Messages
import RPC
import SQLite

/// Builds the masters' state during a restore, from the facts of the journal: the latest values of
/// records, rows and other items. After an interruption it continues with its last step.
///
/// An attacker who controlled a master may have written the facts, and some may be missing because
/// their block is lost. So each fact is checked, and an unusable one is left out.
package struct StateBuilder: StateTable {
  package let machine: StateMachine
  private let path: String
  package var database: Database { machine.database }

  /// Describes the journal that a restore has read, so that the restored masters can continue it:
  /// its last block, its highest sequence number, its unreadable blocks, and a generation, which is
  /// a number that each restore raises.
  package struct Origin: Sendable {
    package var last: BlockName
    package var generation: UInt32
    package var highestSequence: UInt64
    package var copies: UInt32
    /// The sequence numbers of the journal blocks that the restore could not read.
    package var gaps: [UInt64] = []
    /// The format of the last block. The restored cluster continues at the level of this format.
    package var format: UInt32 = 0

    package init(last: BlockName, generation: UInt32, highestSequence: UInt64, copies: UInt32) {
      self.last = last
      self.generation = generation
      self.highestSequence = highestSequence
      self.copies = copies
    }
  }

  private static let factsAtOnce = 200
  private static let cursor = ["built_kind", "built_position", "built_row"]
  private static let positionLimit: UInt64 = 1 << 48

  package init(path: String) throws {
    machine = try StateMachine(path: path)
    self.path = path
    try database.execute("PRAGMA wal_autocheckpoint = 16000")
    if try builtFacts() == 0, try appliedIndex() == 0 { try fileIndex.suspend() }
  }

  /// Returns how many facts of the journal the restore has processed so far, including the unusable
  /// ones. A fact is one keyed value in the journal, such as a version of a row or an object.
  package func builtFacts() throws -> Int { Int(try database.meta("built_facts")) }
  /// Returns how many facts of the journal (keyed values such as rows and objects) the restore has
  /// left out because their kind is unknown, or because they failed their checks.
  package func unusableFacts() throws -> Int { Int(try database.meta("unusable_facts")) }

  /// Inserts the next batch of up to 200 facts into the masters' state, during a restore. Facts are
  /// the keyed values of the journal, such as rows and objects; `staged` has the latest one of each
  /// key. Returns false if no fact is left.
  package func step(from staged: StagedFacts) throws -> Bool {
    let after = try Self.cursor.map { DatabaseValue.integer(try database.meta($0)) }
    // SQLite would scan all equal positions to compare three columns at once.
    var rows = try next(staged, "kind = ? AND position = ? AND rowid > ?", after)
    if rows.isEmpty { rows = try next(staged, "(kind, position) > (?, ?)", Array(after[..<2])) }
    guard let last = rows.last else { return false }
    try database.begin()
    for row in rows {
      let fact = try Fact(decoding: row.fact)
      let key = fact.key ?? FactKey()
      // The decoder drops the value of an unknown kind, so such a fact looks like a deletion.
      if key.hasKnownKind, fact.value == nil { continue }
      guard key.hasKnownKind, fact.position < Self.positionLimit, try insert(fact, key, staged)
      else {
        try database.addToMeta("unusable_facts", 1)
        continue
      }
      try database.query(
        "INSERT INTO facts VALUES (?, ?, ?)",
        [.blob(key.encoded()), .number(key.kind.rawValue), .integer(row.block)])
    }
    for (name, value) in zip(Self.cursor, last.cursor) { try database.setMeta(name, value) }
    try database.addToMeta("built_facts", Int64(rows.count))
    try database.query("DELETE FROM touched")
    try database.commit()
    return true
  }

  private func next(_ staged: StagedFacts, _ condition: String, _ values: [DatabaseValue]) throws
    -> [(cursor: [Int64], block: Int64, fact: [UInt8])]
  {
    try staged.database.all(
      """
      SELECT kind, position, rowid, block, fact FROM facts INDEXED BY facts_in_order
      WHERE \(condition) ORDER BY kind, position, rowid LIMIT \(Self.factsAtOnce)
      """, values
    ) { ([$0.integer(0), $0.integer(1), $0.integer(2)], $0.integer(3), $0.blob(4)) }
  }

  /// Completes the masters' state after a restore has inserted all facts of the journal: its
  /// records, rows and other items. Then appends a manifest to the journal, a block that lists all
  /// blocks in use. Does nothing if the state is complete already.
  ///
  /// - Parameters:
  ///   - staged: The facts and blocks that the restore has read.
  ///   - origin: Says where the restored journal ends, and so where the masters continue it.
  ///   - later: Rows from after the restored time that the state must keep: objections, holds and
  ///     rules. It is evaluated when the state can find files.
  ///   - erasures: The erasures that the state must have, in order. Those that it lacks are carried
  ///     out, or only noted if they are void.
  ///   - audit: Pieces of the audit from after the restored time, which the state keeps too.
  ///   - keys: The cluster's keys. They give the version of the key that seals new blocks.
  ///   - addUploads: Adds later uploads, once the state has the rows of `later`.
  package func finish(
    _ staged: StagedFacts, as origin: Origin, keeping later: @autoclosure () throws -> [Fact],
    erasures: [Erasure] = [], audit: [AuditPiece] = [], keys: KeyRing,
    addUploads: () throws -> Void = {}
  ) throws {
    guard try appliedIndex() == 0 else { return }
    try indexFiles()
    let rows = try later()
    try database.begin()
    try takeBlocks(of: staged)
    try database.setMeta("generation", Int64(origin.generation))
    try database.setLevel(origin.format)
    try database.setMeta("seen_by_restore", Int64(origin.highestSequence))
    try database.setMeta("block_key", Int64(keys.current(.threshold)?.version ?? 0))
    try database.setConsensus(
      "gaps", origin.gaps.prefix(1000).reduce(into: []) { $0.append(bigEndian: $1) })
    try database.setConsensus("last_block", origin.last.bytes)
    let time = try staged.outline(of: origin.last)?.atMilliseconds ?? 0
    let command = LogCommand(proposedAtMilliseconds: time, copies: origin.copies)
    try Checkpoints(database: database).noteChange(at: Timestamp(milliseconds: time))
    var manifest = try BlockWriter(.manifest, for: command, in: database)
    try manifest.writeManifest()
    for var fact in rows {
      fact.position = 0
      guard let key = fact.key, try insert(fact, key, staged) else { continue }
      try objectTable.refresh(Set(nameTable(of: key.scope).matches(of: key.id).map(\.objectID)))
    }
    try addUploads()
    try blockTable.recordChanges(of: command)
    try erasureTable.beginRestore(with: erasures, as: command)
    try auditTable.append(audit, of: command)

    // No reader has this history, so all start again.
    let history = Runtime.entropy.bytes(32)
    try database.setConsensus("history", history)
    try machine.changeLog.keep(nil, at: ChangeMark(index: 1, history: Array(history.prefix(8))))
    for site in try siteTable.sites() { try exclusionTable.noteChange(of: history, at: site.site) }
    try database.setMeta("applied_index", 1)
    try database.setMeta("applied_term", 1)
    try machine.checkpoint()
  }

  /// Builds the index of files through a second connection, which sorts in a temporary file. The
  /// state machine's own connection would sort in memory.
  package func indexFiles() throws {
    let sorter = try Database(path: path)
    defer { sorter.close() }
    try sorter.execute("PRAGMA temp_store = FILE; PRAGMA wal_checkpoint(TRUNCATE)")
    try FileIndex(database: sorter).rebuild()
  }

  /// Returns the sequence number of the last journal block that removed a slave or declared one
  /// lost, or 0 if there is none.
  package func lastRetirement() throws -> UInt64 {
    let roster = try slaveTable.roster()
    let lost = roster.decisions.filter { $0.value.condition == .lost }.keys
    return try (Array(roster.removed) + lost).compactMap { node in
      try database.first(
        "SELECT block FROM facts WHERE key = ?",
        [.blob(FactKey(kind: .slave, scope: node).encoded())]
      ) { UInt64($0.integer(0)) }
    }.max() ?? 0
  }

  private func takeBlocks(of staged: StagedFacts) throws {
    try staged.database.query("SELECT sequence, key, key_version, size, settled FROM blocks") {
      (row) throws(DatabaseError) in
      let sequence = DatabaseValue.integer(row.integer(0))
      let key = row.blob(1)
      let held = try database.first("SELECT count(*) FROM facts WHERE block = ?", [sequence]) {
        $0.integer(0)
      }
      let stage: BlockTable.Stage = held == row.integer(4) ? .settled : .loose
      try database.query(
        "INSERT INTO blocks VALUES (?, ?, ?, ?, ?)",
        [
          sequence, .blob(Array(key[..<BlockName.byteCount])), .integer(row.integer(2)),
          .integer(row.integer(3)), stage.value,
        ])
      try database.query(
        "INSERT INTO block_checksums VALUES (?, ?)",
        [sequence, .blob(Array(key[BlockName.byteCount...]))])
    }
  }

  // MARK: Facts

  private func insert(_ fact: Fact, _ key: FactKey, _ staged: StagedFacts) throws -> Bool {
    let named: [DatabaseValue] = [.text(key.scope), .blob(key.id)]
    switch (key.kind, fact.value) {
    case (.row, .row(let row)): return try insert(row, key, position: Int64(fact.position))
    case (.object, .object(let object)):
      return try insert(object, key, position: Int64(fact.position), staged)
    case (.sharing, .sharing): return try objectTable.entry(named: key.id) != nil
    case (.pictures, .pictures(let stated)):
      guard let id = ObjectID(key.id) else { return false }
      return try insert(stated.pictures, of: id)
    case (.features, .features(let features)):
      guard key == FactKey(kind: .features, id: key.id),
        let entry = try objectTable.entry(named: key.id),
        features.content.count <= FeatureOutline.maximumBytes, features.regionsStart > 0,
        features.regionsStart <= features.content.count,
        try pictureTable.pictures(of: entry).first?.encoder ?? 0 != 0
      else { return false }
      try featureTable.insert(features, at: fact.position, of: entry)
      try objectTable.refresh([entry.id])
    case (.audit, .audit(let pieces)): return try auditTable.insert(pieces, as: key)
    case (.tombstone, .tombstone(let tombstone)) where key.number != 0:
      try erasedNames(of: key.scope).insert(tombstone, of: key.id, by: key.number)
    case (.tombstone, .tombstone(let tombstone)):
      try database.query(
        "INSERT OR IGNORE INTO tombstones (site, name, is_instance) VALUES (?, ?, ?)",
        named + [.integer(tombstone.isInstance ? 1 : 0)])
    case (.order, .order(let order)):
      try database.query(
        "INSERT OR IGNORE INTO orders (number, body) VALUES (?, ?)",
        [key.storedNumber, .blob(order.encoded())])
    case (.erased, .erased(let erased)):
      for id in erased.fileIDs {
        try database.query(
          "INSERT OR IGNORE INTO erasures (number, object_id, file_id) VALUES (?, ?, ?)",
          [key.storedNumber, .blob(key.id), .blob(id)])
      }
    case (.garbage, .garbage(let garbage)):
      guard try !placementTable.knows(key.id, on: key.scope) else { return false }
      try database.query(
        "INSERT INTO garbage (slave, name, object_id, epoch, shadow) VALUES (?, ?, ?, ?, ?)",
        named + [.blob(garbage.objectID), .number(garbage.epoch), .number(garbage.index)])
    case (.slave, .slave(let slave)):
      try slaveTable.set(
        key.scope, to: slave.entry.flatMap(SlaveAddress.init),
        configured: slave.configured.flatMap(SlaveAddress.init))
      _ = try slaveTable.apply(
        SetSlaveCondition(
          slave: key.scope, condition: slave.condition, replacement: slave.replacement))
    case (.quota, .quota(let quota)):
      try siteTable.store(
        SetQuota(
          site: key.scope, maximumBytes: quota.maximumBytes, maximumFiles: quota.maximumFiles))
    default: return false
    }
    return true
  }

  private func insert(_ fact: RowFact, _ key: FactKey, position: Int64) throws -> Bool {
    let rows = rowTable(of: key.scope)
    guard let row = fact.row, Identity.isName(key.scope), row.name == RowName(key.rowKind, key.id),
      row.version == key.number, try row.version > rows.version(of: row.name)
    else { return false }
    try rows.write(row, at: Timestamp(milliseconds: fact.writtenAtMilliseconds))
    try database.query(
      "UPDATE rows SET number = ?1 WHERE number = (SELECT max(number) FROM rows) AND number < ?1",
      [.integer(position)])
    return true
  }

  private func insert(_ fact: ObjectFact, _ key: FactKey, position: Int64, _ staged: StagedFacts)
    throws -> Bool
  {
    let other: Fact? = try staged.database.message(
      "SELECT fact FROM facts WHERE key = ?", [.blob(FactKey(kind: .sharing, id: key.id).encoded())]
    )
    guard key == FactKey(kind: .object, id: fact.record?.objectID ?? []),
      case .sharing(let sharing) = other?.value
    else { return false }
    return try insert(fact, sharing, position: position)
  }

  /// Adds an object with the places of its shadows. Returns false if its record is invalid.
  package func insert(_ fact: ObjectFact, _ sharing: SharingFact, position: Int64) throws -> Bool {
    guard let record = fact.record, RecordRules.isPlausible(stored: record),
      let id = ObjectID(record.objectID)
    else { return false }
    try objectTable.insert(
      record, in: SeriesID(fact.seriesID), epoch: sharing.epoch,
      threshold: sharing.encryptedThreshold,
      number: position)
    for placement in sharing.placements {
      try placementTable.insert(placement, of: id, epoch: sharing.epoch)
    }
    try database.query(
      "INSERT INTO epochs VALUES (?, ?, 0, x'', x'')", [.id(id), .number(sharing.epoch)])
    try objectTable.refresh([id])
    return true
  }

  private func insert(_ pictures: [SearchablePicture], of id: ObjectID) throws -> Bool {
    guard let entry = try objectTable.entry(id),
      (try? RecordRules.check(pictures, areStored: true)) != nil
    else {
      return false
    }
    let count = try objectTable.record(of: entry).fileCount
    guard pictures.allSatisfy({ $0.file < count }) else { return false }
    try pictureTable.replace(pictureTable.pictures(of: entry), by: pictures, of: entry)
    try objectTable.refresh([id])
    return true
  }
}

extension FactKey {
  /// Whether this version knows this kind of fact and, for a row, this kind of row.
  fileprivate var hasKnownKind: Bool {
    let facts = FactKind.row.rawValue...FactKind.audit.rawValue
    let rows = RowKind.consent.rawValue...RowKind.typed.rawValue
    return facts.contains(kind.rawValue) && (kind != .row || rows.contains(rowKind.rawValue))
  }
}
