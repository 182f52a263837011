import Base
import Keys
import Messages
import SQLite

/// The present rows of one site, and their former versions (docs/formats/rows.md).
package struct RowTable: StateTable {
  package let database: Database
  let site: String

  private static let named = "rows WHERE site = ? AND kind = ? AND id = ?"
  private static let latest = "SELECT body FROM \(named) ORDER BY version DESC LIMIT 1"

  private var index: TypedRowIndex { typedRowIndex(of: site) }

  private func key(_ name: RowName) -> [DatabaseValue] {
    [.text(site), .number(name.kind.rawValue), .blob(name.id)]
  }

  // MARK: Reads

  /// Returns the present version of a row, or nil if the row does not exist.
  package func present(_ name: RowName) throws -> SealedRow? {
    try database.message(Self.latest, key(name))
  }

  /// Returns the number of the row's present version, or 0 if the row does not exist.
  func version(of name: RowName) throws -> UInt32 {
    try database.first("SELECT max(version) FROM \(Self.named)", key(name)) {
      UInt32($0.integer(0))
    } ?? 0
  }

  /// Returns the part of a row that masters can read. It is empty if the row does not exist.
  func facts(_ kind: RowKind, _ id: [UInt8]) throws -> RowFacts {
    try present(RowName(kind, id))?.facts ?? RowFacts()
  }

  package func row(_ wanted: RowVersion) throws -> SealedRow? {
    try database.message(
      "SELECT body FROM \(Self.named) AND version = ?",
      key(RowName(wanted.kind, wanted.id)) + [.number(wanted.version)]
    )
  }

  /// Returns all versions of a row that are still kept, the oldest first.
  package func versions(of name: RowName) throws -> [RowVersion] {
    try database.all("SELECT version FROM \(Self.named) ORDER BY version", key(name)) {
      RowVersion(kind: name.kind, id: name.id, version: UInt32($0.integer(0)))
    }
  }

  /// Returns the names of up to `limit` rows that follow `name`, in the order of kinds and ids.
  package func names(after name: RowName, limit: Int) throws -> [RowName] {
    try database.all(
      "SELECT DISTINCT kind, id FROM rows WHERE site = ? AND (kind, id) > (?, ?)"
        + " ORDER BY kind, id LIMIT ?", key(name) + [.number(limit)], RowName.init)
  }

  /// Returns the names of the rows that describe an object or file that a lookup has found.
  ///
  /// These are the rows of the object, its series, its study and the study's consents, and those
  /// with the labels of its patient, study and series, and the typed rows of these three. If any
  /// file of the series has labels, the rows with the labels of the found files follow. Rows of
  /// consents and labels need not exist.
  package func names(applyingTo match: NameTable.Match) throws -> [RowName] {
    guard let entry = try objectTable.entry(match.objectID) else { return [] }
    let parents = [entry.patient?.bytes, entry.study?.bytes, entry.series?.bytes]
    let names = try entry.rowNames + parents.compactMap { $0 }.flatMap(typedRows(below:))
    guard try hasFileLabels(in: entry.series) else { return names }
    let files = try fileTable.files(of: entry).filter { $0.number == match.file ?? $0.number }
    return names + files.map { RowName(.labels, $0.fileID) }
  }

  /// Returns the names of the typed rows of which a kept version names this parent.
  package func typedRows(below parent: [UInt8]) throws -> [RowName] {
    try names(.typed, below: parent)
  }

  /// Returns the names of the rows of this kind of which a kept version names this parent.
  package func names(_ kind: RowKind, below parent: [UInt8]) throws -> [RowName] {
    try database.all(
      """
      SELECT DISTINCT kind, id FROM rows INDEXED BY rows_by_parent
      WHERE site = ? AND kind = ? AND parent = ? AND parent != x'' ORDER BY id
      """, key(RowName(kind, parent)), RowName.init)
  }

  /// Whether a single file of the series has labels, or had some that an undo can restore.
  func hasFileLabels(in series: SeriesID?) throws -> Bool {
    guard let series else { return false }
    return try hasChild(.labels, of: series.bytes)
  }

  /// Whether a kept version of a row of this kind names the parent.
  func hasChild(_ kind: RowKind, of parent: [UInt8]) throws -> Bool {
    try database.hasRow(
      "rows INDEXED BY rows_by_parent WHERE site = ? AND kind = ? AND parent = ? AND parent != x''",
      key(RowName(kind, parent)))
  }

  // MARK: Changes

  /// Stores a row as its present version, and keeps the replaced version as history.
  package func write(_ row: SealedRow, at time: Timestamp) throws {
    let old = try present(row.name)
    if let old { try keyTable.count(Set(old.keys(at: site)), of: site, by: -1) }
    try index.replace(old, by: row)
    if row.stated.hasNoHistory {
      try database.query("DELETE FROM \(Self.named)", key(row.name))
      if row.stated.deleted { return }
    } else if var old {
      // Only the row's own site reads former versions. So they need no key of a collection.
      old.shared = []
      try database.query(
        """
        UPDATE rows SET replaced_at = ?, replaced_after = \(RunningTime.now), body = ?
        WHERE site = ? AND kind = ? AND id = ? AND version = ?
        """,
        [.number(max(1, time.milliseconds)), .blob(old.encoded())] + key(row.name)
          + [.number(old.version)])
    }
    // Without a date, no search for changes finds the row.
    let date = row.stated.hasNoHistory ? 0 : time.milliseconds
    try database.query(
      "INSERT INTO rows VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, 0, ?, 0)",
      key(row.name) + [
        .number(row.version), .blob(row.stated.parent), .blob(row.command),
        .number(UInt32(bigEndian: row.sealed, at: 1) ?? 0), .number(date), .blob(row.encoded()),
      ])
    try keyTable.count(Set(row.keys(at: site)), of: site, by: 1)
    try rowReferences(of: site).add(row)
    if row.stated.withheld != (old?.stated.withheld ?? false) {
      try exclusionTable.noteChange(of: row.id, at: site)
    }
  }

  /// Deletes all versions of a row, and the rows above it that nothing else names.
  func drop(_ name: RowName) throws {
    guard let row = try present(name) else { return }
    try keyTable.count(Set(row.keys(at: site)), of: site, by: -1)
    try index.replace(row, by: nil)
    let parents = try database.all("SELECT parent FROM \(Self.named)", key(name)) { $0.blob(0) }
    try database.query("DELETE FROM \(Self.named)", key(name))
    try rowReferences(of: site).remove(name)
    for parent in Set(parents) { try dropIfEmpty(parent, of: name.kind) }
  }

  /// Deletes the rows of a series, a study or a patient if no child of this kind is left.
  func dropIfEmpty(_ parent: [UInt8], of childKind: RowKind) throws {
    guard [.object, .series, .study].contains(childKind), try !hasChild(childKind, of: parent)
    else { return }
    try drop(RowName(.labels, parent))
    for name in try typedRows(below: parent) {
      let facts = try facts(.typed, name.id)
      if facts.parent == parent, !facts.outlastsParent { try drop(name) }
    }
    if let kind = childKind.parentKind { try drop(RowName(kind, parent)) }
  }

  /// Deletes the remaining rows of a site that has no objects left.
  func dropAll() throws {
    if try database.hasRow("objects WHERE site = ?", [.text(site)]) { return }
    for table in [
      "rows", "typed_keys", "row_references", "awaited_references", "key_usage", "budgets",
    ] {
      try database.query("DELETE FROM \(table) WHERE site = ?", [.text(site)])
    }
    try exclusionTable.noteChange(of: [], at: site)
  }
}

extension RowName {
  /// Reads the columns `kind, id`.
  init(_ row: Database.Row) { self.init(RowKind(rawValue: UInt32(row.integer(0))), row.blob(1)) }
}

extension RowKind {
  /// The kind of the parent's row, or nil if the parent has no row, as for the patient of a study.
  var parentKind: RowKind? { self == .object ? .series : self == .series ? .study : nil }

  /// Whether this kind is a list or a setting. Users' daemons read and write only rows of these two
  /// kinds.
  package var isForUsers: Bool { self == .list || self == .setting }

  /// Whether a version of such a row can say that the row is deleted.
  var canBeDeleted: Bool { isForUsers || self == .typed }
}

extension RowFacts {
  /// Whether this is the row of a hold or a rule that is in force.
  var isHolding: Bool { effect == .hold && !deleted }

  var outlastsParent: Bool { effect == .tombstone || effect == .hold }
}

extension SealedRow {
  var stated: RowFacts { facts ?? RowFacts() }
}
