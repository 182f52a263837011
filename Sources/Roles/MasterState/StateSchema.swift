import Base
import Messages
import SQLite

/// The tables of ``StateMachine``.
struct StateSchema {
  private let database: Database

  /// The version of ``tables``. It changes only when a table goes, because the first release
  /// refuses any other version, and a cluster may return to that release until its level is raised.
  static let version: Int64 = 18

  /// The steps that add tables and indexes to ``tables``, in their order. A master takes the
  /// missing ones when it opens a state or a snapshot (docs/design/raft.md#levels).
  ///
  /// A step changes no fact, and adds no column: older programs insert without naming columns. They
  /// also ignore a new table, so only commands of a higher level may depend on its content.
  static let additions: [String] = [
    AuditTable.schema, TypedRowIndex.schema, ErasedNames.schema, RowReferences.schema,
    ReplacedFiles.schema,
  ]

  init(_ database: Database) { self.database = database }

  /// Creates the tables, or adds the missing ones, in one transaction.
  ///
  /// - Parameter check: Throws if the state must not be used. It runs before any addition.
  func prepare(
    adding additions: [String] = Self.additions, check: () throws(DatabaseError) -> Void
  ) throws(DatabaseError) {
    try database.transaction { () throws(DatabaseError) in
      try database.execute(
        "CREATE TABLE IF NOT EXISTS meta (key TEXT PRIMARY KEY, value INTEGER NOT NULL)")
      switch try database.meta("format_version") {
      case 0:
        try database.execute(Self.tables)
        try database.setMeta("format_version", Self.version)
      case Self.version: break
      case let found: throw Self.refusal(ofVersion: found)
      }
      try check()
      let taken = Int(clamping: max(0, try database.meta("additions")))
      guard taken < additions.count else { return }
      for step in additions[taken...] { try database.execute(step) }
      try database.setMeta("additions", Int64(additions.count))
    }
  }

  private static func refusal(ofVersion found: Int64) -> DatabaseError {
    let advice =
      found > version
      ? "a newer version of SFMedIR wrote it: install that version again"
      : "it belongs to an archive of format 0: install the former version again, and move the"
        + " files with 'sfmedir export --all' as docs/operate/upgrade-from-format-0.md describes"
    return DatabaseError(
      code: 0,
      description: "the state has version \(found), and this program reads version \(version);"
        + " nothing was changed; \(advice)")
  }

  private static let tables = """
    -- Large rows are in tables with row ids, because others waste most of an overflow page.
    -- An ObjectEntry. The columns from study on follow from its rows, files and pictures.
    CREATE TABLE objects (
      number INTEGER PRIMARY KEY, object_id BLOB NOT NULL UNIQUE, site TEXT NOT NULL,
      epoch INTEGER NOT NULL, encrypted_threshold BLOB NOT NULL, sealed_bytes INTEGER NOT NULL,
      stored_at INTEGER NOT NULL, series BLOB NOT NULL, tokens BLOB NOT NULL, study BLOB NOT NULL,
      patient BLOB NOT NULL, consents BLOB NOT NULL, withheld INTEGER NOT NULL, share TEXT NOT NULL,
      kept INTEGER NOT NULL, visible INTEGER NOT NULL, coding BLOB NOT NULL
    );
    CREATE INDEX objects_by_series ON objects (site, series);
    CREATE INDEX objects_by_time ON objects (site, stored_at);
    CREATE INDEX objects_by_coding ON objects (site, coding, object_id)
      WHERE visible > 0 AND coding != x'';
    -- The ObjectRecord without files and pictures, in short pieces, which fill pages. A place is
    -- the object's number, and then 10 bits for the piece.
    CREATE TABLE records (place INTEGER PRIMARY KEY, piece BLOB NOT NULL);
    CREATE TABLE pictures (object INTEGER PRIMARY KEY, coding BLOB NOT NULL, record BLOB NOT NULL);
    -- See FeaturePlace. The table facts names the block.
    CREATE TABLE features (
      object INTEGER PRIMARY KEY, start INTEGER NOT NULL, regions_start INTEGER NOT NULL,
      size INTEGER NOT NULL, digests BLOB NOT NULL
    );
    -- There may be a billion files. See FileGroup and FileIndex.
    CREATE TABLE files (place INTEGER PRIMARY KEY, names BLOB NOT NULL);
    CREATE TABLE file_index (least INTEGER PRIMARY KEY, keys BLOB NOT NULL);
    -- The files that are not visible. removed_after is a RunningTime.
    CREATE TABLE removals (
      object INTEGER NOT NULL, number INTEGER NOT NULL, removed_at INTEGER NOT NULL,
      removed_after INTEGER NOT NULL, gone INTEGER NOT NULL, erased INTEGER NOT NULL,
      PRIMARY KEY (object, number)
    ) WITHOUT ROWID;
    CREATE INDEX gone_files ON removals (object, erased) WHERE gone;
    CREATE INDEX removals_by_age ON removals (removed_after) WHERE NOT gone;
    -- All kept versions, as SealedRow. replaced_at is 0 for the present one.
    -- replaced_after is a RunningTime.
    CREATE TABLE rows (
      number INTEGER PRIMARY KEY, site TEXT NOT NULL, kind INTEGER NOT NULL, id BLOB NOT NULL,
      version INTEGER NOT NULL, parent BLOB NOT NULL, command BLOB NOT NULL,
      key_version INTEGER NOT NULL, written_at INTEGER NOT NULL, replaced_at INTEGER NOT NULL,
      body BLOB NOT NULL, replaced_after INTEGER NOT NULL DEFAULT 0,
      UNIQUE (site, kind, id, version)
    );
    CREATE INDEX rows_by_parent ON rows (site, kind, parent) WHERE parent != x'';
    CREATE INDEX rows_by_command ON rows (site, command, written_at);
    CREATE INDEX rows_by_time ON rows (site, written_at);
    CREATE INDEX history_by_time ON rows (replaced_at) WHERE replaced_at > 0;
    CREATE INDEX history_by_age ON rows (replaced_after) WHERE replaced_at > 0;
    CREATE INDEX history_by_key ON rows (site, key_version) WHERE replaced_at > 0;
    -- The objects and visible files that an id or a token covers in each series.
    CREATE TABLE names (
      site TEXT NOT NULL, name BLOB NOT NULL, series BLOB NOT NULL, study BLOB NOT NULL,
      patient BLOB NOT NULL, objects INTEGER NOT NULL, files INTEGER NOT NULL,
      PRIMARY KEY (site, name, series, study, patient)
    ) WITHOUT ROWID;
    -- The instances that rejection notes name.
    CREATE TABLE rejections (
      site TEXT NOT NULL, instance BLOB NOT NULL, object INTEGER NOT NULL,
      PRIMARY KEY (site, instance, object)
    ) WITHOUT ROWID;
    CREATE INDEX rejections_by_object ON rejections (object);
    -- The last epoch that was used, the log index of the last change, and the commit that stored
    -- the object with its CommitReply. A row outlives its object, so that nothing is used twice.
    CREATE TABLE epochs (
      object_id BLOB PRIMARY KEY, epoch INTEGER NOT NULL, changed INTEGER NOT NULL,
      request BLOB NOT NULL, reply BLOB NOT NULL
    ) WITHOUT ROWID;
    -- Objects that have changed. history is the start of the hash of all entries so far.
    CREATE TABLE changes (
      log_index INTEGER NOT NULL, object_id BLOB NOT NULL, history BLOB NOT NULL,
      PRIMARY KEY (log_index, object_id)
    ) WITHOUT ROWID;
    CREATE TABLE uploads (
      object_id BLOB NOT NULL, epoch INTEGER NOT NULL, begun_at INTEGER NOT NULL,
      site TEXT NOT NULL, sealed_bytes INTEGER NOT NULL, files INTEGER NOT NULL,
      PRIMARY KEY (object_id, epoch)
    ) WITHOUT ROWID;
    CREATE TABLE placements (
      object_id BLOB NOT NULL, epoch INTEGER NOT NULL, shadow INTEGER NOT NULL,
      slave TEXT NOT NULL, name BLOB NOT NULL,
      PRIMARY KEY (object_id, epoch, shadow)
    ) WITHOUT ROWID;
    CREATE INDEX placements_by_slave ON placements (slave, name);
    CREATE TABLE moves (
      object_id BLOB NOT NULL, epoch INTEGER NOT NULL, shadow INTEGER NOT NULL,
      slave TEXT NOT NULL, name BLOB NOT NULL, PRIMARY KEY (object_id, epoch, shadow)
    ) WITHOUT ROWID;
    -- Shadows to delete. Until one is deleted, its slave gets no other shadow of the same object.
    CREATE TABLE garbage (
      slave TEXT NOT NULL, name BLOB NOT NULL, object_id BLOB NOT NULL, epoch INTEGER NOT NULL,
      shadow INTEGER NOT NULL, PRIMARY KEY (slave, name)
    ) WITHOUT ROWID;
    CREATE INDEX garbage_by_object ON garbage (object_id, epoch);
    -- All slaves, as SlaveEntry. A removed one has an empty entry, so that a master's file cannot
    -- add it again. configured is the last entry that came from a file, or empty.
    CREATE TABLE roster (
      slave TEXT PRIMARY KEY, entry BLOB NOT NULL, configured BLOB NOT NULL
    ) WITHOUT ROWID;
    -- Slaves that are draining or lost. All others are active.
    CREATE TABLE slaves (
      slave TEXT PRIMARY KEY, condition INTEGER NOT NULL, replacement TEXT NOT NULL
    ) WITHOUT ROWID;
    -- Totals of each site, updated with every change so that nothing has to count files. The
    -- quotas are maximum (bytes) and maximum_files; 0 means no limit.
    CREATE TABLE sites (
      site TEXT PRIMARY KEY, files INTEGER NOT NULL, bytes INTEGER NOT NULL,
      maximum INTEGER NOT NULL, maximum_files INTEGER NOT NULL
    ) WITHOUT ROWID;
    -- The number of files in each collection that are not removed.
    CREATE TABLE collections (
      site TEXT NOT NULL, share TEXT NOT NULL, files INTEGER NOT NULL, PRIMARY KEY (site, share)
    ) WITHOUT ROWID;
    -- The number of files with each Coding that are not removed. No row has 0.
    CREATE TABLE codings (
      site TEXT NOT NULL, coding BLOB NOT NULL, files INTEGER NOT NULL,
      PRIMARY KEY (site, coding)
    ) WITHOUT ROWID;
    -- How many objects and present rows of each site need a version of a key.
    CREATE TABLE key_usage (
      kind INTEGER NOT NULL, scope TEXT NOT NULL, version INTEGER NOT NULL, site TEXT NOT NULL,
      records INTEGER NOT NULL, PRIMARY KEY (kind, scope, version, site)
    ) WITHOUT ROWID;
    -- Versions under which no new record is accepted.
    CREATE TABLE closed_keys (
      kind INTEGER NOT NULL, scope TEXT NOT NULL, version INTEGER NOT NULL,
      PRIMARY KEY (kind, scope, version)
    ) WITHOUT ROWID;
    -- The effects of each caller's commits, as CommitReply.
    CREATE TABLE budgets (
      site TEXT NOT NULL, caller BLOB NOT NULL, since INTEGER NOT NULL, sums BLOB NOT NULL,
      PRIMARY KEY (site, caller)
    ) WITHOUT ROWID;
    CREATE INDEX budgets_by_time ON budgets (since);
    -- The ids and instance tokens of the files that officers have erased.
    CREATE TABLE tombstones (
      site TEXT NOT NULL, name BLOB NOT NULL, is_instance INTEGER NOT NULL, PRIMARY KEY (site, name)
    ) WITHOUT ROWID;
    -- The copies that each order has erased. Further rows have a subject that the order has found
    -- as object_id, and as file_id the same id, a study that has left this patient, or a patient
    -- who has had this study.
    CREATE TABLE erasures (
      number INTEGER NOT NULL, object_id BLOB NOT NULL, file_id BLOB NOT NULL,
      PRIMARY KEY (number, object_id, file_id)
    ) WITHOUT ROWID;
    -- The orders whose records are all erased, as ErasureOrder. One that was refused or undone
    -- has only its number and site.
    CREATE TABLE orders (number INTEGER PRIMARY KEY, body BLOB NOT NULL);
    -- The blocks of the journal that are in use, and the block that has each fact, by its FactKey.
    CREATE TABLE blocks (
      sequence INTEGER PRIMARY KEY, name BLOB NOT NULL, key_version INTEGER NOT NULL,
      size INTEGER NOT NULL, stage INTEGER NOT NULL
    );
    CREATE INDEX blocks_by_key ON blocks (key_version);
    CREATE TABLE facts (key BLOB PRIMARY KEY, kind INTEGER NOT NULL, block INTEGER NOT NULL)
      WITHOUT ROWID;
    CREATE INDEX facts_by_block ON facts (block, kind);

    -- These two differ between masters: blocks that this one has yet to send, and the others.
    CREATE TABLE outbox (sequence INTEGER PRIMARY KEY, text BLOB NOT NULL);
    CREATE TABLE block_checksums (sequence INTEGER PRIMARY KEY, checksum BLOB NOT NULL);

    -- Values of the consensus: membership, hashes, key inventory.
    CREATE TABLE consensus (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
    -- Answers to requests, kept for as long as a client may repeat them.
    CREATE TABLE requests (
      client BLOB NOT NULL, sequence INTEGER NOT NULL, applied_index INTEGER NOT NULL,
      outcome BLOB NOT NULL, PRIMARY KEY (client, sequence)
    ) WITHOUT ROWID;
    CREATE INDEX requests_by_index ON requests (applied_index);
    """

}

extension DatabaseValue {
  static func number(_ value: some BinaryInteger) -> Self { .integer(Int64(clamping: value)) }
  /// Returns the value of an id. A missing id is an empty blob, which sorts before all ids.
  static func id<Kind>(_ id: Identifier<Kind>?) -> Self { .blob(id?.bytes ?? []) }
  static func time(_ time: Timestamp) -> Self { .number(time.milliseconds) }
}

extension Database.Row {
  /// Reads a column of milliseconds since 1970.
  func time(_ column: Int32) -> Timestamp {
    Timestamp(milliseconds: UInt64(clamping: integer(column)))
  }

  /// Reads the id of a stored object. Ids are checked before an object is stored, so an error means
  /// that the state is damaged.
  func objectID(_ column: Int32) throws(DatabaseError) -> ObjectID {
    guard let id = ObjectID(blob(column)) else {
      throw DatabaseError(code: 0, description: "a stored object id has \(byteCount(column)) bytes")
    }
    return id
  }
}

extension Database {
  /// Runs a query, and decodes the first column of its first row as a message. Returns nil if there
  /// is no row.
  func message<Stored: WireMessage>(_ sql: String, _ values: [DatabaseValue]) throws -> Stored? {
    try first(sql, values) { $0.blob(0) }.map(decode)
  }

  /// Runs a query whose first column has ids of stored objects, and returns these ids.
  func objectIDs(_ sql: String, _ values: [DatabaseValue]) throws(DatabaseError) -> [ObjectID] {
    var ids: [ObjectID] = []
    try query(sql, values) { (row) throws(DatabaseError) in ids.append(try row.objectID(0)) }
    return ids
  }

  func decode<Stored: WireMessage>(_ bytes: [UInt8]) throws -> Stored {
    guard let message = try? Stored(decoding: bytes) else {
      throw DatabaseError(code: 0, description: "a stored \(Stored.self) cannot be decoded")
    }
    return message
  }

  /// Returns a number from the table `meta`, or 0 if it is not set.
  func meta(_ key: String) throws(DatabaseError) -> Int64 {
    try first("SELECT value FROM meta WHERE key = ?", [.text(key)]) { $0.integer(0) } ?? 0
  }

  /// Returns whether a table has a row that meets a condition.
  ///
  /// - Parameter rows: a table and a condition.
  func hasRow(_ rows: String, _ values: [DatabaseValue]) throws(DatabaseError) -> Bool {
    try first("SELECT 1 FROM \(rows) LIMIT 1", values) { _ in true } ?? false
  }

  func setMeta(_ key: String, _ value: Int64) throws(DatabaseError) {
    try query(
      "INSERT INTO meta VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value",
      [.text(key), .integer(value)])
  }

  /// Returns the bytes under a key of the table `consensus`, which has single values such as the
  /// voters and the state's hashes. The result is empty if the key is not set.
  package func consensus(_ key: String) throws(DatabaseError) -> [UInt8] {
    try first("SELECT value FROM consensus WHERE key = ?", [.text(key)]) { $0.blob(0) } ?? []
  }

  func setConsensus(_ key: String, _ value: [UInt8]) throws(DatabaseError) {
    try query(
      "INSERT INTO consensus VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value",
      [.text(key), .blob(value)])
  }

  func addToMeta(_ key: String, _ value: Int64) throws(DatabaseError) {
    try query(
      """
      INSERT INTO meta VALUES (?, ?)
      ON CONFLICT (key) DO UPDATE SET value = value + excluded.value
      """, [.text(key), .integer(value)])
  }
}
