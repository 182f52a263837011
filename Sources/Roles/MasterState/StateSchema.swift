import Messages
import SQLite

/// The tables of ``StateMachine``.
struct StateSchema {
  private let database: Database

  /// The version of these tables. A state with any other version is refused.
  static let version: Int64 = 15

  init(_ database: Database) { self.database = database }

  func prepare() throws(DatabaseError) {
    try database.transaction { () throws(DatabaseError) in
      try database.execute(
        "CREATE TABLE IF NOT EXISTS meta (key TEXT PRIMARY KEY, value INTEGER NOT NULL)")
      switch try database.meta("format_version") {
      case 0:
        try database.execute(Self.tables)
        try database.setMeta("format_version", Self.version)
      case Self.version: return
      case let found:
        throw DatabaseError(
          code: 0,
          description: "the state has format version \(found); this program reads version"
            + " \(Self.version) only")
      }
    }
  }

  private static let tables = """
    -- Large rows are in tables with row ids, because others waste most of an overflow page.
    -- Records without their pictures. The search index and readers of changes need only the
    -- pictures, whose rows are a quarter as long as a whole record.
    CREATE TABLE images (
      object_id BLOB PRIMARY KEY, owner TEXT NOT NULL, epoch INTEGER NOT NULL,
      record BLOB NOT NULL, encrypted_threshold BLOB NOT NULL, sealed_bytes INTEGER NOT NULL
    );
    -- removed_at is 0 unless the image is hidden and waits for its erasure.
    CREATE TABLE pictures (
      object_id BLOB PRIMARY KEY, removed_at INTEGER NOT NULL, record BLOB NOT NULL
    );
    CREATE INDEX pictures_by_removal ON pictures (removed_at) WHERE removed_at > 0;
    -- Only images that have regions.
    CREATE TABLE regions (object_id BLOB PRIMARY KEY, regions BLOB NOT NULL);
    -- What pseudonymisation has removed from a file. Lists do not read it.
    CREATE TABLE remainders (object_id BLOB NOT NULL UNIQUE, remainder BLOB NOT NULL);
    -- The files of packs. There are hundreds of millions, so their indexes have only the first
    -- bytes. A file that is gone has no salt and no instance token.
    CREATE TABLE packs (number INTEGER PRIMARY KEY, object_id BLOB NOT NULL UNIQUE);
    CREATE TABLE files (
      pack INTEGER NOT NULL, number INTEGER NOT NULL, object_id BLOB NOT NULL,
      instance BLOB NOT NULL, salt BLOB NOT NULL, removed_at INTEGER NOT NULL,
      erased INTEGER NOT NULL, PRIMARY KEY (pack, number)
    ) WITHOUT ROWID;
    CREATE INDEX files_by_id ON files (substr(object_id, 1, 6));
    CREATE INDEX files_by_instance ON files (substr(instance, 1, 6));
    CREATE INDEX files_by_removal ON files (removed_at) WHERE removed_at > 0 AND salt != x'';
    -- The tokens of each record, removed ones too. purpose is a TokenPurpose.
    CREATE TABLE tokens (
      token BLOB NOT NULL, purpose INTEGER NOT NULL, object_id BLOB NOT NULL,
      PRIMARY KEY (token, purpose, object_id)
    ) WITHOUT ROWID;
    -- The last epoch that was used, and the log index at which the image was last stored or
    -- deleted. A row outlives its image, so that an epoch is never used twice.
    CREATE TABLE epochs (
      object_id BLOB PRIMARY KEY, epoch INTEGER NOT NULL, changed INTEGER NOT NULL
    ) WITHOUT ROWID;
    -- Images that were stored or deleted. history is the start of the hash of all entries so far.
    -- replaced is the image that the same entry has removed, or empty.
    CREATE TABLE changes (
      log_index INTEGER NOT NULL, object_id BLOB NOT NULL, history BLOB NOT NULL,
      replaced BLOB NOT NULL, PRIMARY KEY (log_index, object_id)
    ) WITHOUT ROWID;
    CREATE TABLE uploads (
      object_id BLOB NOT NULL, epoch INTEGER NOT NULL, begun_at INTEGER NOT NULL,
      owner TEXT NOT NULL, sealed_bytes INTEGER NOT NULL, files INTEGER NOT NULL,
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
    -- Shadows to delete. Until one is deleted, its slave gets no other shadow of the same image.
    CREATE TABLE garbage (
      slave TEXT NOT NULL, name BLOB NOT NULL, object_id BLOB NOT NULL, epoch INTEGER NOT NULL,
      shadow INTEGER NOT NULL, PRIMARY KEY (slave, name)
    ) WITHOUT ROWID;
    CREATE INDEX garbage_by_image ON garbage (object_id, epoch);
    -- All slaves, as SlaveEntry. A removed one has an empty entry, so that a master's file cannot
    -- add it again. configured is the last entry that came from a file, or empty.
    CREATE TABLE roster (
      slave TEXT PRIMARY KEY, entry BLOB NOT NULL, configured BLOB NOT NULL
    ) WITHOUT ROWID;
    -- Slaves that are draining or lost. All others are active.
    CREATE TABLE slaves (
      slave TEXT PRIMARY KEY, condition INTEGER NOT NULL, replacement TEXT NOT NULL
    ) WITHOUT ROWID;
    -- Totals of each owner, updated with every change so that nothing has to count images. The
    -- quotas are maximum (bytes) and maximum_images; 0 means no limit.
    CREATE TABLE owners (
      owner TEXT PRIMARY KEY, images INTEGER NOT NULL, bytes INTEGER NOT NULL,
      maximum INTEGER NOT NULL, maximum_images INTEGER NOT NULL
    ) WITHOUT ROWID;
    -- The number of images in each collection that are not removed.
    CREATE TABLE collections (
      owner TEXT NOT NULL, name TEXT NOT NULL, images INTEGER NOT NULL, PRIMARY KEY (owner, name)
    ) WITHOUT ROWID;
    -- The number of images with each Coding that are not removed. No row has 0.
    CREATE TABLE codings (
      owner TEXT NOT NULL, coding BLOB NOT NULL, images INTEGER NOT NULL,
      PRIMARY KEY (owner, coding)
    ) WITHOUT ROWID;
    -- How many records of each owner need a version of a key.
    CREATE TABLE key_usage (
      kind INTEGER NOT NULL, scope TEXT NOT NULL, version INTEGER NOT NULL, owner TEXT NOT NULL,
      records INTEGER NOT NULL, PRIMARY KEY (kind, scope, version, owner)
    ) WITHOUT ROWID;
    -- Versions under which no new record is accepted.
    CREATE TABLE closed_keys (
      kind INTEGER NOT NULL, scope TEXT NOT NULL, version INTEGER NOT NULL,
      PRIMARY KEY (kind, scope, version)
    ) WITHOUT ROWID;
    -- Records as they were before their owner resealed them, with the keys that they need.
    CREATE TABLE superseded (
      object_id BLOB NOT NULL UNIQUE, resealed_at INTEGER NOT NULL, scope TEXT NOT NULL,
      version INTEGER NOT NULL, index_version INTEGER NOT NULL, site_scope TEXT NOT NULL,
      site_version INTEGER NOT NULL, record BLOB NOT NULL
    );
    CREATE INDEX superseded_by_time ON superseded (resealed_at);
    CREATE INDEX superseded_by_key ON superseded (scope, version);
    CREATE INDEX superseded_by_site_key ON superseded (site_scope, site_version);
    CREATE INDEX superseded_by_index_key ON superseded (index_version);
    CREATE TABLE withheld (
      owner TEXT NOT NULL, patient BLOB NOT NULL, PRIMARY KEY (owner, patient)
    ) WITHOUT ROWID;
    -- The images that each order of officers has erased. stored_id is the image's pack, or itself.
    CREATE TABLE erasures (
      number INTEGER NOT NULL, stored_id BLOB NOT NULL, object_id BLOB NOT NULL,
      PRIMARY KEY (number, stored_id, object_id)
    ) WITHOUT ROWID;
    -- The orders whose records are all erased, as ErasureOrder.
    CREATE TABLE orders (number INTEGER PRIMARY KEY, body BLOB NOT NULL);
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

extension Database {
  /// A counter of the whole state; 0 if it is not set.
  func meta(_ key: String) throws(DatabaseError) -> Int64 {
    try first("SELECT value FROM meta WHERE key = ?", [.text(key)]) { $0.integer(0) } ?? 0
  }

  /// - Parameter rows: a table and a condition.
  func hasRow(_ rows: String, _ values: [DatabaseValue]) throws(DatabaseError) -> Bool {
    try first("SELECT 1 FROM \(rows) LIMIT 1", values) { _ in true } ?? false
  }

  func setMeta(_ key: String, _ value: Int64) throws(DatabaseError) {
    try query(
      "INSERT INTO meta VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value",
      [.text(key), .integer(value)])
  }

  /// A value of the consensus; empty if it is not set.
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
