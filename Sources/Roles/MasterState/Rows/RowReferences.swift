import Base
import Messages
import SQLite

/// Keeps a typed row with the effect `referenced` as long as a kept version of another row refers
/// to its token (docs/formats/rows.md#typed-rows).
struct RowReferences: StateTable {
  let database: Database
  let site: String

  /// `awaited_references` has the tokens of stored rows to which nothing has referred yet.
  static let schema = """
    CREATE TABLE row_references (
      site TEXT NOT NULL, kind INTEGER NOT NULL, id BLOB NOT NULL, version INTEGER NOT NULL,
      token BLOB NOT NULL, PRIMARY KEY (site, kind, id, version, token)
    ) WITHOUT ROWID;
    CREATE INDEX row_references_by_token ON row_references (site, token);
    CREATE TABLE awaited_references (
      site TEXT NOT NULL, token BLOB NOT NULL, since INTEGER NOT NULL, PRIMARY KEY (site, token)
    ) WITHOUT ROWID;
    """

  /// How long a row waits for its first reference. Its writer commits that within one call.
  private static let patience = Duration.hours(1)

  /// Whether a row may refer to this token. A row that a gap in the journal has lost must not block
  /// the labels that referred to it.
  func accepts(_ token: [UInt8]) throws -> Bool {
    try isReferenced(token) || !typedRowIndex(of: site).names(.token(token), limit: 1).isEmpty
  }

  /// Follows the writing of a version.
  func add(_ row: SealedRow) throws {
    for token in row.stated.references {
      try database.query(
        "INSERT OR IGNORE INTO row_references VALUES (?, ?, ?, ?, ?)",
        key(row.name) + [.number(row.version), .blob(token)])
      try endWait(for: token)
    }
    for token in row.stated.tokens
    where try row.stated.effect == .referenced && !isReferenced(token) {
      try database.query(
        "INSERT OR REPLACE INTO awaited_references VALUES (?, ?, \(RunningTime.now))",
        [.text(site), .blob(token)])
    }
  }

  /// Follows the deletion of one version of a row, or of all, and drops what only those needed.
  func remove(_ name: RowName, version: Int64? = nil) throws {
    guard name.kind.canRefer else { return }
    let source = "row_references WHERE site = ? AND kind = ? AND id = ? AND version BETWEEN ? AND ?"
    let values = key(name) + [.integer(version ?? 0), .integer(version ?? .max)]
    let tokens = try database.all("SELECT token FROM \(source)", values) { $0.blob(0) }
    if tokens.isEmpty { return }
    try database.query("DELETE FROM \(source)", values)
    for token in Set(tokens).inOrder where try !isReferenced(token) { try dropRows(with: token) }
  }

  /// Drops the next rows whose writers have failed before they referred to them.
  static func dropAbandoned(in table: some StateTable) throws {
    let limit = try table.runningTime() - patience
    let found = try table.database.all(
      "SELECT site, token FROM awaited_references WHERE since < ? ORDER BY site, token LIMIT 100",
      [.number(limit.milliseconds)]
    ) { (site: $0.text(0), token: $0.blob(1)) }
    for (site, token) in found { try table.rowReferences(of: site).dropRows(with: token) }
  }

  private func dropRows(with token: [UInt8]) throws {
    let rows = rowTable(of: site)
    for name in try typedRowIndex(of: site).names(.token(token))
    where try rows.facts(.typed, name.id).effect == .referenced {
      try rows.drop(name)
    }
    try endWait(for: token)
  }

  private func endWait(for token: [UInt8]) throws {
    try database.query(
      "DELETE FROM awaited_references WHERE site = ? AND token = ?", [.text(site), .blob(token)])
  }

  private func isReferenced(_ token: [UInt8]) throws -> Bool {
    try database.hasRow(
      "row_references INDEXED BY row_references_by_token WHERE site = ? AND token = ?",
      [.text(site), .blob(token)])
  }

  private func key(_ name: RowName) -> [DatabaseValue] {
    [.text(site), .number(name.kind.rawValue), .blob(name.id)]
  }
}

extension StateTable {
  func rowReferences(of site: String) -> RowReferences {
    RowReferences(database: database, site: site)
  }
}

extension RowKind {
  /// Whether such a row may have references.
  var canRefer: Bool { self == .labels || self == .object }
}
