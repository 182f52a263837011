import Base
import CSQLite

/// An error of SQLite. It means a bug or a fault of the machine, never a client's mistake.
public struct DatabaseError: Error, Equatable, CustomStringConvertible {
  package let code: Int32
  public let description: String

  package init(code: Int32, description: String) {
    self.code = code
    self.description = description
  }
}

/// A value for a parameter of an SQLite statement.
package enum DatabaseValue: Equatable, Sendable {
  case integer(Int64)
  case text(String)
  case blob([UInt8])
}

/// One SQLite connection with its prepared statements. Only one thread may use it.
package final class Database {
  private(set) var connection: OpaquePointer?
  private var statements: [StatementKey: OpaquePointer] = [:]

  /// The key of a prepared statement. It hashes only the length, because statements are long and
  /// few.
  private struct StatementKey: Hashable {
    let sql: String

    func hash(into hasher: inout Hasher) { hasher.combine(sql.utf8.count) }
  }

  init(name: String, vfs: UnsafePointer<CChar>?) throws(DatabaseError) {
    assertMayBlock("SQLite")
    let flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX
    guard sqlite3_open_v2(name, &connection, flags, vfs) == SQLITE_OK else {
      let error = failure("open \(name)")
      sqlite3_close_v2(connection)
      connection = nil
      throw error
    }
  }

  /// Creates a database in memory, which writes no file, not even to sort. It cannot roll back.
  package static func inMemory() throws(DatabaseError) -> Database {
    let database = try Database(name: ":memory:", vfs: nil)
    try database.execute(Self.memorySettings)
    return database
  }

  /// Adds a second database in memory to a connection from ``inMemory()``.
  package func attachInMemory(as name: String) throws(DatabaseError) {
    try execute(
      """
      ATTACH ':memory:' AS \(name); PRAGMA \(name).page_size = \(Self.memoryPageBytes);
      PRAGMA \(name).journal_mode = OFF; PRAGMA \(name).secure_delete = ON
      """)
  }

  /// The page size, in bytes, of an SQLite database in memory. On average, the space of half a
  /// table row stays unused in each page, so large pages waste less.
  package static let memoryPageBytes = 32 << 10

  static let memorySettings = """
    PRAGMA page_size = \(memoryPageBytes); PRAGMA temp_store = MEMORY; PRAGMA journal_mode = OFF;
    PRAGMA secure_delete = ON
    """

  /// Opens or creates an SQLite database file in write-ahead mode.
  ///
  /// Commits are not flushed to disk, so a crash may lose the last transactions. A master recovers
  /// them from its Raft log: every transaction stores the index of the last log entry that it has
  /// applied.
  package convenience init(path: String) throws(DatabaseError) {
    try self.init(name: path, vfs: sfm_sqlite_wiping_vfs())
    // Wait if a person reads the file with another tool, instead of stopping the master.
    sqlite3_busy_timeout(connection, 10_000)
    // The VFS recognizes b-tree pages only under these two conditions.
    try execute("PRAGMA max_page_count = \(SFM_SQLITE_MAXIMUM_PAGES)")
    try query("PRAGMA auto_vacuum") { (row) throws(DatabaseError) in
      guard row.integer(0) == 0 else {
        throw DatabaseError(code: 0, description: "SQLite: \(path) uses auto_vacuum; turn it off")
      }
    }
    try execute("PRAGMA journal_mode = WAL")
    try execute("PRAGMA synchronous = NORMAL")
    // Deleting a record must shred its wrapped key: the bytes must not stay in free pages.
    try execute("PRAGMA secure_delete = ON")
    // Large transactions must fit the cache, so that they are not written before their end.
    try execute("PRAGMA cache_size = -65536")
    // Checkpoints run when the log requests them. An automatic one would delay a commit.
    try execute("PRAGMA wal_autocheckpoint = 0")
  }

  deinit { close() }

  /// Rolls back an open transaction, and closes the files. All later statements fail.
  package func close() {
    for statement in exchange(&statements, with: [:]).values { sqlite3_finalize(statement) }
    sqlite3_close_v2(connection.take())
    isInTransaction = false
    refusal = DatabaseError(code: SQLITE_MISUSE, description: "SQLite: the database is closed")
  }

  func failure(_ what: String) -> DatabaseError {
    let text = connection.map { String(cString: sqlite3_errmsg($0)) } ?? "out of memory"
    return DatabaseError(
      code: connection.map { sqlite3_extended_errcode($0) } ?? SQLITE_NOMEM,
      description: "SQLite: \(what): \(text)")
  }

  /// Why all statements fail: the connection is closed, or its transaction was lost, so that its
  /// callers have seen changes that no longer exist.
  private var refusal: DatabaseError?

  /// Returns the statement's error. If SQLite also rolled back the transaction, all later
  /// statements fail too.
  private func failed(_ sql: String) -> DatabaseError {
    let error = failure(sql)
    if isInTransaction, sqlite3_get_autocommit(connection) != 0 { refusal = error }
    return error
  }

  /// Runs SQL statements that have neither parameters nor results.
  package func execute(_ sql: String) throws(DatabaseError) {
    if let refusal { throw refusal }
    assertMayBlock("SQLite")
    guard sqlite3_exec(connection, sql, nil, nil, nil) == SQLITE_OK else { throw failed(sql) }
  }

  /// Runs one statement and calls `row` for each row.
  package func query(
    _ sql: String, _ values: [DatabaseValue] = [],
    _ row: (Row) throws(DatabaseError) -> Void = { (_) throws(DatabaseError) in }
  ) throws(DatabaseError) {
    try scan(sql, values) { (found) throws(DatabaseError) in
      try row(found)
      return true
    }
  }

  /// Runs one SQL statement, and returns the result of `read` for each row.
  package func all<Value>(_ sql: String, _ values: [DatabaseValue], _ read: (Row) -> Value)
    throws(DatabaseError) -> [Value]
  {
    var found: [Value] = []
    try query(sql, values) { found.append(read($0)) }
    return found
  }

  /// Runs one SQL statement, and returns the result of `read` for its first row, or nil if it has
  /// no row.
  package func first<Value>(_ sql: String, _ values: [DatabaseValue], _ read: (Row) -> Value)
    throws(DatabaseError) -> Value?
  {
    var found: Value?
    try query(sql, values) { if found == nil { found = read($0) } }
    return found
  }

  /// Runs one statement and calls `row` for each row until it returns false.
  package func scan(
    _ sql: String, _ values: [DatabaseValue], _ row: (Row) throws(DatabaseError) -> Bool
  ) throws(DatabaseError) {
    if let refusal { throw refusal }
    let statement = try prepared(sql)
    defer {
      sqlite3_reset(statement)
      sqlite3_clear_bindings(statement)
    }
    for (index, value) in values.enumerated() {
      let position = Int32(index + 1)
      let bound =
        switch value {
        case .integer(let number): sqlite3_bind_int64(statement, position, number)
        case .text(let text):
          sfm_sqlite_bind_text(statement, position, text, Int32(text.utf8.count))
        case .blob(let bytes):
          sfm_sqlite_bind_blob(statement, position, bytes, Int32(bytes.count))
        }
      guard bound == SQLITE_OK else { throw failure(sql) }
    }
    assertMayBlock("SQLite")
    while true {
      switch sqlite3_step(statement) {
      case SQLITE_ROW: if try !row(Row(statement: statement)) { return }
      case SQLITE_DONE: return
      default: throw failed(sql)
      }
    }
  }

  /// The number of rows that the last statement changed.
  package var changes: Int { Int(sqlite3_changes(connection)) }

  package private(set) var isInTransaction = false

  /// Begins a transaction that lasts until ``commit()``. Does nothing if one is open.
  package func begin() throws(DatabaseError) {
    guard !isInTransaction else { return }
    try query("BEGIN IMMEDIATE")
    isInTransaction = true
  }

  package func commit() throws(DatabaseError) {
    if let refusal { throw refusal }
    guard isInTransaction else { return }
    do throws(DatabaseError) { try query("COMMIT") } catch {
      abandonTransaction(error)
      throw error
    }
    isInTransaction = false
  }

  /// Gives up the connection after a failure: rolls back the open transaction, and makes all later
  /// statements throw. `error` is the failure that they report.
  package func abandonTransaction(_ error: DatabaseError) {
    // SQLite may have rolled back already.
    sqlite3_exec(connection, "ROLLBACK", nil, nil, nil)
    refusal = refusal ?? error
  }

  /// Runs `body` in a transaction of its own, which is rolled back if `body` throws.
  package func transaction<Result>(
    _ body: () throws(DatabaseError) -> Result
  ) throws(DatabaseError) -> Result {
    try execute("BEGIN IMMEDIATE")
    do {
      let result = try body()
      try execute("COMMIT")
      return result
    } catch {
      // Report the first error, not that of the rollback.
      try? execute("ROLLBACK")
      throw error
    }
  }

  /// Runs `body`, which only reads, in one transaction, and returns its result. This is faster than
  /// separate queries, each of which would lock and unlock the database file.
  package func reading<Result>(_ body: () throws -> Result) rethrows -> Result {
    // If the connection is unusable, the queries report that.
    guard !isInTransaction, (try? query("BEGIN")) != nil else { return try body() }
    // A transaction that stays open would make the next write fail.
    defer { if (try? query("COMMIT")) == nil { try? execute("ROLLBACK") } }
    return try body()
  }

  private func prepared(_ sql: String) throws(DatabaseError) -> OpaquePointer {
    if let known = statements[StatementKey(sql: sql)] { return known }
    var statement: OpaquePointer?
    guard sqlite3_prepare_v2(connection, sql, -1, &statement, nil) == SQLITE_OK, let statement
    else { throw failure(sql) }
    statements[StatementKey(sql: sql)] = statement
    return statement
  }

  /// The current row of a statement. It is valid only inside the closure that receives it.
  package struct Row {
    let statement: OpaquePointer

    package func integer(_ column: Int32) -> Int64 { sqlite3_column_int64(statement, column) }

    package func text(_ column: Int32) -> String {
      sqlite3_column_text(statement, column).map { String(cString: $0) } ?? ""
    }

    package func byteCount(_ column: Int32) -> Int { Int(sqlite3_column_bytes(statement, column)) }

    package func blob(_ column: Int32) -> [UInt8] {
      let count = byteCount(column)
      guard count > 0, let start = sqlite3_column_blob(statement, column) else { return [] }
      return [UInt8](UnsafeRawBufferPointer(start: start, count: count))
    }
  }
}
