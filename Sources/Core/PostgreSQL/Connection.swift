import Base
import CPostgreSQL
import Glibc

/// The error of a PostgreSQL server that has refused a statement, or cannot be reached.
package struct PostgreSQLError: Error, CustomStringConvertible {
  /// The SQLSTATE; empty if the server has not answered.
  package let state: String
  package let description: String

  package init(state: String = "", _ problem: String) {
    self.state = state
    description = "PostgreSQL: " + problem.split(whereSeparator: \.isNewline).prefix(1).joined()
  }
}

/// One connection to PostgreSQL, with its prepared statements. It connects when it is needed, and
/// again after a failure. Calls block, and only one thread at a time may make them.
package final class Connection: @unchecked Sendable {
  /// A value for a parameter of an SQL statement.
  package enum Value: Sendable {
    case integer(Int64)
    /// A text. Its zero bytes are dropped, because the server refuses them.
    case text(String)
    case bytes([UInt8])
    /// A value in PostgreSQL's binary form. The server infers its type from the statement.
    case other([UInt8])

    fileprivate var encoded: (type: Oid, bytes: [UInt8]) {
      switch self {
      case .integer(let number): (20, withUnsafeBytes(of: number.bigEndian, Array.init))
      case .text(let text): (25, text.utf8.filter { $0 != 0 })
      case .bytes(let bytes): (17, bytes)
      case .other(let bytes): (0, bytes)
      }
    }
  }

  /// One row of a query's result, valid only inside the function that receives it. NULL reads as 0
  /// or as empty.
  package struct Row {
    fileprivate let result: OpaquePointer
    fileprivate let number: Int32

    package func bytes(_ column: Int32) -> [UInt8] { Array(raw(column)) }
    package func text(_ column: Int32) -> String { String(decoding: raw(column), as: UTF8.self) }

    /// Returns the value of a BIGINT column. Smaller integer types can be read too, if the value is
    /// not negative.
    package func integer(_ column: Int32) -> Int64 { raw(column).reduce(0) { $0 << 8 | Int64($1) } }

    private func raw(_ column: Int32) -> UnsafeRawBufferPointer {
      UnsafeRawBufferPointer(
        start: PQgetvalue(result, number, column), count: Int(PQgetlength(result, number, column)))
    }
  }

  private let url: String
  private let setUp: String
  private let timeout: Duration
  private let isCancelled = Locked(false)
  private var handle: OpaquePointer?
  private var prepared: [String: String] = [:]
  private var isInTransaction = false
  /// The last timeout, and the time until which calls repeat its error at once (two seconds).
  /// Otherwise each call would wait in turn.
  private var silence: (error: PostgreSQLError, until: Instant)?

  /// Creates a connection to the database at `url`. It connects at the first statement.
  ///
  /// - Parameters:
  ///   - setUp: SQL statements that run each time it has connected.
  ///   - timeout: the longest time that one statement may take.
  package init(url: String, setUp: String = "", timeout: Duration = .seconds(30)) {
    self.url = url
    self.timeout = timeout
    self.setUp = """
      SET statement_timeout = \(timeout.components.seconds * 1000);
      SET idle_in_transaction_session_timeout = '60s'; SET client_connection_check_interval = '5s';
      SET client_min_messages = error; \(setUp)
      """
  }

  deinit { close() }

  /// Returns the reason why a PostgreSQL URL cannot be used, or nil if it can. A URL must not
  /// contain a password.
  package static func problem(withURL url: String) -> String? {
    guard url.hasPrefix("postgres"), let options = PQconninfoParse(url, nil) else {
      return "is not \"postgresql://USER@HOST/DATABASE\""
    }
    defer { PQconninfoFree(options) }
    var option = options
    while let keyword = option.pointee.keyword {
      if String(cString: keyword).hasSuffix("password"), option.pointee.val != nil {
        return "has a password; put it into a file, and add ?passfile=PATH"
      }
      option += 1
    }
    return nil
  }

  /// Makes the running SQL statement and all later ones on this connection fail. Any thread may
  /// call this method.
  package func cancel() { isCancelled.withLock { $0 = true } }

  /// Runs SQL statements that have no parameters, and discards their results.
  package func execute(_ sql: String) throws(PostgreSQLError) {
    try connected { handle throws(PostgreSQLError) in try finish(PQsendQuery(handle, sql)) }
  }

  /// Runs one SQL statement with `values` for $1, $2 and so on, and calls `row` for each row.
  ///
  /// - Parameter isReused: keeps the statement prepared. Use it only for a small, fixed set of
  ///   statements.
  package func query(
    _ sql: String, _ values: [Value] = [], isReused: Bool = false, _ row: (Row) -> Void = { _ in }
  ) throws(PostgreSQLError) {
    var types: [Oid] = []
    var lengths: [Int32] = []
    var bytes: [UInt8] = []
    for (type, encoded) in values.map(\.encoded) {
      types.append(type)
      lengths.append(Int32(encoded.count))
      bytes += encoded
    }
    // A null pointer would mean NULL.
    bytes.append(0)
    let count = Int32(values.count)
    let binary = values.map { _ in Int32(1) }
    try connected { handle throws(PostgreSQLError) in
      if isReused, prepared[sql] == nil {
        let name = "s\(prepared.count)"
        try finish(PQsendPrepare(handle, name, sql, count, types))
        prepared[sql] = name
      }
      let sent = bytes.withUnsafeBytes { all in
        var next = all.baseAddress!.assumingMemoryBound(to: CChar.self)
        let starts: [UnsafePointer<CChar>?] = lengths.map { exchange(&next, with: next + Int($0)) }
        return prepared[sql].map {
          PQsendQueryPrepared(handle, $0, count, starts, lengths, binary, 1)
        }
          ?? PQsendQueryParams(handle, sql, count, types, starts, lengths, binary, 1)
      }
      try finish(sent, row)
    }
  }

  /// Runs one SQL statement, and returns the result of `read` for each row.
  package func all<Result>(_ sql: String, _ values: [Value] = [], _ read: (Row) -> Result)
    throws(PostgreSQLError) -> [Result]
  {
    var found: [Result] = []
    try query(sql, values) { found.append(read($0)) }
    return found
  }

  /// Runs `body` in a transaction, which is rolled back if `body` throws.
  package func transaction<Result>(_ body: () throws -> Result) throws -> Result {
    try execute("BEGIN")
    isInTransaction = true
    defer { isInTransaction = false }
    do {
      let result = try body()
      try execute("COMMIT")
      return result
    } catch {
      close()
      throw error
    }
  }

  private func close() {
    PQfinish(handle.take())
    prepared = [:]
  }

  /// Runs `body` with an open connection. Repeats it once if the server has closed an idle
  /// connection.
  private func connected(_ body: (OpaquePointer) throws(PostgreSQLError) -> Void)
    throws(PostgreSQLError)
  {
    if let handle {
      do { return try body(handle) } catch {
        if self.handle == nil || PQstatus(handle) == CONNECTION_OK { throw error }
        close()
        if isInTransaction { throw error }
      }
    }
    guard !isInTransaction else { throw PostgreSQLError("the transaction was lost") }
    if let silence, .now < silence.until { throw silence.error }
    let began = Instant.now
    do { try body(connect()) } catch {
      if handle == nil, began + .seconds(4) < .now { silence = (error, .now + .seconds(2)) }
      throw error
    }
  }

  private func connect() throws(PostgreSQLError) -> OpaquePointer {
    let settings = [
      ("connect_timeout", "5"), ("fallback_application_name", "sfmedir"),
      ("sslmode", "verify-full"), ("dbname", url),
      ("client_encoding", "UTF8"),
    ]
    let keys = settings.map { strdup($0.0) }
    let values = settings.map { strdup($0.1) }
    defer { for text in keys + values { free(text) } }
    handle = PQconnectdbParams(
      keys.map { UnsafePointer($0) } + [nil], values.map { UnsafePointer($0) } + [nil], 1)
    do throws(PostgreSQLError) {
      guard let handle, PQstatus(handle) == CONNECTION_OK, PQsetnonblocking(handle, 1) == 0 else {
        throw refusal
      }
      PQsetNoticeProcessor(handle, { _, _ in }, nil)
      try finish(PQsendQuery(handle, setUp))
      return handle
    } catch {
      close()
      throw error
    }
  }

  /// The error for a failed attempt to connect, with advice on the part of the URL to change.
  private var refusal: PostgreSQLError {
    // libpq does not say which of the three causes in this message applies.
    guard PQconnectionNeedsPassword(handle) == 0 else {
      return PostgreSQLError(
        "no password: the URL's passfile is missing, is open to other users, or has no line for"
          + " this server and role")
    }
    let problem = String(cString: PQerrorMessage(handle)).prefix { !$0.isNewline }
    let advice = [
      ("not support SSL", "; turn it on, or add sslmode=disable to the URL if the network is safe"),
      ("root certificate", "; the URL's sslrootcert must be the server's authority"),
      ("verify failed", "; the URL's sslrootcert must be the server's authority"),
    ]
    return PostgreSQLError(String(problem) + (advice.first { problem.contains($0.0) }?.1 ?? ""))
  }

  private var failure: PostgreSQLError { PostgreSQLError(String(cString: PQerrorMessage(handle))) }

  /// Waits for all results of what was sent.
  private func finish(_ sent: Int32, _ row: (Row) -> Void = { _ in }) throws(PostgreSQLError) {
    guard sent == 1 else { throw failure }
    // The server's own limit gives the better message.
    let deadline = Instant.now + timeout + .seconds(2)
    var problem: PostgreSQLError?
    while true {
      do { try wait(until: deadline) } catch { throw problem ?? error }
      guard let result = PQgetResult(handle) else { break }
      defer { PQclear(result) }
      if [PGRES_TUPLES_OK, PGRES_COMMAND_OK].contains(PQresultStatus(result)) {
        for number in 0..<PQntuples(result) { row(Row(result: result, number: number)) }
      } else if problem == nil {
        // Only the primary message, because the details may quote a row.
        let fields = ["C", "M"].map { code in
          PQresultErrorField(result, Int32(code.utf8.first!)).map { String(cString: $0) }
        }
        problem = fields[1].map { PostgreSQLError(state: fields[0] ?? "", $0) } ?? failure
      }
    }
    if let problem { throw problem }
  }

  private func wait(until deadline: Instant) throws(PostgreSQLError) {
    assertMayBlock("PostgreSQL")
    while case let unsent = PQflush(handle), unsent != 0 || PQisBusy(handle) == 1 {
      guard unsent >= 0 else { throw failure }
      guard .now < deadline, !isCancelled.withLock({ $0 }) else {
        close()
        let error = PostgreSQLError("the server does not answer in time")
        silence = (error, .now + .seconds(2))
        throw error
      }
      var socket = pollfd(
        fd: PQsocket(handle), events: Int16(POLLIN | (unsent == 1 ? POLLOUT : 0)), revents: 0)
      guard poll(&socket, 1, 500) <= 0 || PQconsumeInput(handle) == 1 else { throw failure }
    }
  }
}
