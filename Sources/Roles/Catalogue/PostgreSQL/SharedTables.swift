import Base
import Messages
import PostgreSQL
import RPC
import Similarity
import Words

/// The PostgreSQL schema in which the user daemons of a site keep their index of series and
/// descriptors. Daemons share a schema only if they use the same models, and the same lists of
/// words for the text search. Searches and maintenance have connections of their own, so that lists
/// of series never wait for them.
package final class SharedTables: Sendable {
  private let database: IndexDatabase
  private let schema: String
  private let idle = Locked<[Connection]>([])
  private let searches = AdmissionGate(
    name: "searches in PostgreSQL", places: 4, bytes: 1, queueLimit: 4096)

  /// The fewest pictures for which a part gets vector indexes. A smaller part is scanned as a
  /// whole.
  private static let leastIndexedPictures = 2000
  private static let catalogueTables = [
    "series", "objects", "named", "reports", "records", "labels",
  ]

  init(_ database: IndexDatabase, coding: Coding, lists: WordLists) {
    self.database = database
    let models = IndexSchema.name(coding, lists) + (database.isPseudonymised ? " research" : "")
    schema = database.prefix + sha256(Array(models.utf8)).hex.prefix(12)
  }

  /// Returns a connection to the schema. Its commits are asynchronous: the index is a cache, so a
  /// crash may lose its last updates.
  func connect(timeout: Duration = .seconds(30)) -> Connection {
    Connection(
      url: database.url,
      setUp: """
        SET search_path = \(schema), public; SET synchronous_commit = off; SET jit = off;
        SET ivfflat.probes = 12; SET ivfflat.iterative_scan = relaxed_order;
        SET random_page_cost = 1.1; SET maintenance_work_mem = '2GB';
        SELECT pg_advisory_lock_shared(hashtext('\(schema) in use'))
        """, timeout: timeout)
  }

  func create(on connection: Connection) throws {
    let shards = try IndexDatabase.shards(connection)
    try connection.transaction {
      try connection.execute("SELECT pg_advisory_xact_lock(hashtext('\(schema)'))")
      let others = try connection.all("SELECT FROM pg_namespace WHERE nspname = '\(schema)'") { _ in
        1
      }
      guard others.isEmpty else { return }
      try connection.execute("CREATE SCHEMA \(schema); \(Self.catalogue)")
      for shard in shards {
        try connection.execute(
          "DROP SCHEMA IF EXISTS \(schema) CASCADE; CREATE SCHEMA \(schema)", on: shard)
      }
      for part in 0..<PictureRows.parts {
        let table = name(of: part)
        let shard = shards.isEmpty ? nil : shards[part % shards.count]
        try connection.execute(
          """
          CREATE TABLE \(table) (\(PictureRows.definition));
          CREATE INDEX ON \(table) (object); CREATE INDEX ON \(table) (series);
          \(Self.withoutStatistics(table, "object, patient, descriptor, appearance"))
          """, on: shard)
        if let shard {
          try connection.execute(
            "CREATE FOREIGN TABLE \(table) (\(PictureRows.definition)) SERVER \"\(shard)\"")
        }
        try connection.query(
          "INSERT INTO parts (number, shard) VALUES ($1, $2)",
          [.integer(Int64(part)), .text(shard ?? "")])
      }
      try connection.query(
        "INSERT INTO state VALUES ($1, 0, $2, '')",
        [.bytes(Runtime.entropy.bytes(32)), .integer(Int64(shards.count))])
    }
  }

  /// Drops the schema. The next ``PostgreSQLEngine/load()`` creates it again.
  func drop(on connection: Connection) throws {
    try connection.execute("DROP SCHEMA IF EXISTS \(schema) CASCADE")
  }

  private func name(of part: Int) -> String { "\(schema).pictures_\(part)" }

  private static let catalogue =
    IndexSchema.text(replacing: [
      "OBJECT_ROW": "rowid INTEGER GENERATED ALWAYS AS IDENTITY PRIMARY KEY", "NO_ROW": "",
      "INTEGER": "BIGINT", "BLOB": "BYTEA",
    ]) + """
      CREATE TABLE state (seed BYTEA, revision BIGINT, shards BIGINT, progress BYTEA);
      -- The counts of pictures and removals, and what they were at the last indexing and purge.
      CREATE TABLE parts (
        number BIGINT PRIMARY KEY, shard TEXT, pictures BIGINT DEFAULT 0, indexed BIGINT DEFAULT 0,
        removals BIGINT DEFAULT 0, purged BIGINT DEFAULT 0);
      ALTER TABLE series ADD terms TSVECTOR, ADD lines TEXT;
      CREATE INDEX ON series (position); CREATE INDEX ON series USING gin (terms);
      CREATE INDEX series_by_facet ON series USING gin (string_to_array(facets, ' '));
      ALTER INDEX series_by_facet ALTER 1 SET STATISTICS 0;
      """
    + [
      ("series", "entry, facets, words, counted, names, terms, lines, study_values"),
      ("named", "id"),
      ("objects", "id, places, files, entry, labels, source_values"), ("reports", "text"),
      ("records", "id, versions"),
      ("labels", "id, classes"),
    ].map(withoutStatistics).joined()

  /// Returns SQL that turns off the planner's statistics for these columns. They keep sample
  /// values, which no erasure would reach.
  private static func withoutStatistics(_ table: String, _ columns: String) -> String {
    let names = columns.split(separator: ", ") + (table.contains("pictures") ? ["embedding"] : [])
    let changes = names.map { "ALTER \($0) SET STATISTICS 0" }
    return "ALTER TABLE \(table) \(changes.joined(separator: ", "));"
  }

  func candidates(for query: CandidateQuery) async throws -> DescriptorSet {
    try await searches.run(for: nil) {
      try await blocking { [self] in
        func search(on connection: Connection) throws -> DescriptorSet {
          let pictures = try NearestRows(query, in: schema, on: connection).pictures()
          idle.withLock { $0.append(connection) }
          return pictures
        }
        return try translating {
          let start = Instant.now
          if let used = idle.withLock({ $0.popLast() }) {
            // After a quick failure, try a new connection: this one's link to a shard may be from
            // before that shard's restart.
            do { return try search(on: used) } catch  where .now < start + .seconds(1) {}
          }
          return try search(on: connect(timeout: .seconds(10)))
        }
      }
    }
  }

  // MARK: Maintenance

  private typealias Part = (
    number: Int, shard: String?, pictures: Int64, indexed: Int64, removals: Int64, purged: Int64
  )

  /// Runs long statements under a lock that only one daemon holds at a time. Returns nil if another
  /// daemon has the lock and `waits` is false.
  private func maintaining<Value: Sendable>(
    waits: Bool, _ body: @escaping @Sendable (Connection, [Part]) throws -> Value
  ) async throws -> Value? {
    let connection = connect(timeout: .seconds(6 * 3600))
    return try await withTaskCancellationHandler {
      try await blocking { [schema] in
        try translating {
          let lock = "(hashtext('\(schema) maintenance'))"
          if waits { try connection.execute("SELECT pg_advisory_lock\(lock)") }
          guard
            try connection.all("SELECT pg_try_advisory_lock\(lock)", [], { $0.integer(0) }) == [1]
          else { return nil }
          let parts: [Part] = try connection.all(
            "SELECT number, shard, pictures, indexed, removals, purged FROM parts ORDER BY number"
          ) {
            (
              Int($0.integer(0)), $0.text(1).isEmpty ? nil : $0.text(1), $0.integer(2),
              $0.integer(3), $0.integer(4), $0.integer(5)
            )
          }
          return try body(connection, parts)
        }
      }
    } onCancel: {
      connection.cancel()
    }
  }

  /// Checks that the PostgreSQL index still has its tables of pictures on all its servers (shards).
  /// If a table is missing, the schema is dropped and later filled again.
  ///
  /// Also rebuilds the vector indexes of each table whose pictures have doubled since the last
  /// build. pgvector's IVFFlat index clusters the rows when it is built, so an old one is slow.
  ///
  /// - Parameter buildsIndexes: false to check only, as while the index is first filled.
  package func maintain(buildsIndexes: Bool = true) async throws {
    _ = try await maintaining(waits: false) { [self] connection, parts in
      _ = try IndexDatabase.shards(connection)
      for part in parts {
        do {
          try connection.execute(
            "DO $$ BEGIN PERFORM FROM \(name(of: part.number)) LIMIT 0; END $$", on: part.shard)
        } catch let error as PostgreSQLError where error.state == "42P01" {
          return try drop(on: connection)
        }
      }
      guard buildsIndexes else { return }
      for part in parts
      where part.pictures >= max(Int64(Self.leastIndexedPictures), 2 * part.indexed) {
        let table = name(of: part.number)
        let lists = Int(Double(part.pictures).squareRoot())
        for (column, distance) in [("embedding", "cosine"), ("appearance", "l2")] {
          let index = "\(column)_\(part.number)"
          for sql in [
            "DROP INDEX IF EXISTS \(schema).\(index)_new",
            "CREATE INDEX CONCURRENTLY \(index)_new ON \(table) "
              + "USING ivfflat (\(column) halfvec_\(distance)_ops) WITH (lists = \(lists))",
            "DROP INDEX IF EXISTS \(schema).\(index); "
              + "ALTER INDEX \(schema).\(index)_new RENAME TO \(index)",
          ] {
            try connection.execute(sql, on: part.shard)
          }
        }
        try connection.execute("ANALYZE \(table)", on: part.shard)
        try connection.execute(
          "UPDATE parts SET indexed = \(part.pictures) WHERE number = \(part.number)")
      }
    }
  }

  /// Removes the bytes of deleted rows from all files of the PostgreSQL server and its shards.
  ///
  /// - Returns: sentences about what may be left, such as rows in the write-ahead log.
  package func purge() async throws -> [String] {
    try await maintaining(waits: true) { [self] connection, parts in
      let servers = [nil] + Set(parts.compactMap(\.shard)).sorted()
      let due = parts.filter { $0.removals != $0.purged }
      try connection.execute(unusedSchemas)
      let kept = try connection.all("SELECT quote_literal(nspname) FROM pg_namespace") {
        $0.text(0)
      }
      for server in servers { try connection.execute(preparation(keeping: kept), on: server) }
      for part in due {
        try connection.execute("VACUUM FULL \(name(of: part.number))", on: part.shard)
      }
      if !due.isEmpty {
        try connection.execute("VACUUM FULL \(Self.catalogueTables.joined(separator: ", "))")
      }
      for part in due {
        try connection.execute(
          "UPDATE parts SET purged = \(part.removals) WHERE number = \(part.number)")
      }
      return try servers.compactMap { server in
        do {
          for sql in [Self.switchLog, "CHECKPOINT", "CHECKPOINT", Self.checkLog] {
            try connection.execute(sql, on: server)
          }
          return nil
        } catch let error as PostgreSQLError where ["42501", "P0001"].contains(error.state) {
          return "the write-ahead log may keep deleted rows. \(error)"
        }
      }
    } ?? []
  }

  /// The SQL that drops the schemas of earlier models. A daemon that still uses one purges it
  /// itself.
  private var unusedSchemas: String {
    """
    DO $$ DECLARE other TEXT; BEGIN
      FOR other IN SELECT nspname FROM pg_namespace
        WHERE starts_with(nspname, '\(database.prefix)') AND nspname <> '\(schema)' LOOP
        IF pg_try_advisory_xact_lock(hashtext(other || ' in use')) THEN
          EXECUTE format('DROP SCHEMA %I CASCADE', other);
        END IF;
      END LOOP;
    END $$
    """
  }

  /// Returns SQL that drops the site's schemas except the given ones, and waits for the
  /// transactions that keep deleted rows alive: readers of this database, and writers of any.
  private func preparation(keeping schemas: [String]) -> String {
    """
    DO $$ DECLARE other TEXT; start XID8 := pg_current_xact_id(); BEGIN
      FOR second IN 0..60 LOOP
        PERFORM pg_stat_clear_snapshot();
        EXIT WHEN pg_snapshot_xmin(pg_current_snapshot()) >= start AND NOT EXISTS (
          SELECT FROM pg_stat_activity WHERE coalesce(datname = current_database(), true)
          AND pid <> pg_backend_pid() AND backend_type IS DISTINCT FROM 'autovacuum worker'
          AND age(backend_xmin) > age(start::xid));
        IF second = 60 THEN RAISE 'an old transaction keeps deleted rows'; END IF;
        PERFORM pg_sleep(1);
      END LOOP;
      FOR other IN SELECT nspname FROM pg_namespace WHERE starts_with(nspname, '\(database.prefix)')
        AND nspname NOT IN (\(schemas.joined(separator: ", "))) LOOP
        EXECUTE format('DROP SCHEMA %I CASCADE', other);
      END LOOP;
    END $$
    """
  }

  private static let switchLog = "DO $$ BEGIN PERFORM pg_switch_wal(); END $$"
  private static let checkLog = """
    DO $$ BEGIN
      IF current_setting('wal_recycle') = 'on' THEN RAISE 'set wal_recycle = off';
      ELSIF current_setting('archive_mode') <> 'off' OR current_setting('wal_keep_size') <> '0'
        OR EXISTS (SELECT FROM pg_replication_slots) OR EXISTS (SELECT FROM pg_stat_replication)
        THEN RAISE 'it is archived or replicated';
      END IF;
    END $$
    """
}
