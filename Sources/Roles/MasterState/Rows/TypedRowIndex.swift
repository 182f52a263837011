import Base
import Messages
import SQLite

/// Finds the typed rows of one site by what masters can read of their present versions
/// (docs/formats/rows.md#typed-rows). Of deleted rows, the index has only released holds.
package struct TypedRowIndex: StateTable {
  package let database: Database
  let site: String

  /// A value by which rows are found.
  package enum Key: Sendable {
    case token([UInt8])
    case attached(to: [UInt8])
    case type(UInt32)
    /// All holds that cover something, also released ones.
    case holds
    /// All holds and rules that are in force.
    case lasting

    var bytes: [UInt8] {
      switch self {
      case .token(let token): return [1] + token
      case .attached(let parent): return [2] + parent
      case .holds: return [4]
      case .lasting: return [5]
      case .type(let number):
        var bytes: [UInt8] = [3]
        bytes.append(bigEndian: number)
        return bytes
      }
    }
  }

  static let schema = """
    CREATE TABLE typed_keys (
      site TEXT NOT NULL, key BLOB NOT NULL, id BLOB NOT NULL, PRIMARY KEY (site, key, id)
    ) WITHOUT ROWID;
    """

  private static let subjectsAtOnce = 1000

  /// Returns the names of the rows with this key, in the order of their ids.
  package func names(_ key: Key, after id: [UInt8] = [], limit: Int = .max) throws -> [RowName] {
    try database.all(
      "SELECT id FROM typed_keys WHERE site = ? AND key = ? AND id > ? ORDER BY id LIMIT ?",
      [.text(site), .blob(key.bytes), .blob(id), .number(limit)]
    ) { RowName(.typed, $0.blob(0)) }
  }

  /// Returns the names of the rows that are attached to an object's patient, study or series.
  func names(attachedAbove entry: ObjectEntry) throws -> [RowName] {
    let parents = [entry.patient?.bytes, entry.study?.bytes, entry.series?.bytes]
    return try database.all(
      "SELECT id FROM typed_keys WHERE site = ? AND key IN (?, ?, ?) ORDER BY key, id",
      [.text(site)] + parents.map { .blob(Key.attached(to: $0 ?? []).bytes) }
    ) { RowName(.typed, $0.blob(0)) }
  }

  /// Returns the ids of merged patients that begin with the prefix. They are tokens of the
  /// survivor's row.
  func formerPatients(startingWith prefix: IDPrefix) throws -> [[UInt8]] {
    guard PatientID.isMarked(prefix.first) else { return [] }
    return try database.all(
      "SELECT DISTINCT key FROM typed_keys WHERE site = ? AND key BETWEEN ? AND ? LIMIT 100",
      [.text(site), .blob(Key.token(prefix.first).bytes), .blob(Key.token(prefix.last).bytes)]
    ) { Array($0.blob(0).dropFirst()) }
  }

  /// Examines the next patients or series after `id`.
  ///
  /// - Returns: Those without a row that has the token, and the id after which to go on.
  ///   That id is empty after the last subject.
  package func subjects(_ wanted: UnmarkedSubjects, after id: [UInt8]) throws
    -> (unmarked: [[UInt8]], next: [UInt8])
  {
    let source =
      wanted.level == .patient
      ? "name FROM names WHERE site = ? AND name > max(?, x'c0') AND name < x'd0'"
        + " AND name = patient"
      : "series FROM objects INDEXED BY objects_by_series WHERE site = ? AND series > ?"
    let subjects = try database.all(
      "SELECT DISTINCT \(source) ORDER BY 1 LIMIT \(Self.subjectsAtOnce)", [.text(site), .blob(id)]
    ) { $0.blob(0) }
    let unmarked = try subjects.filter {
      try !database.hasRow(
        """
        rows r INDEXED BY rows_by_parent CROSS JOIN typed_keys t
          ON t.site = r.site AND t.key = ?3 AND t.id = r.id
        WHERE r.site = ?1 AND r.kind = \(RowKind.typed.rawValue) AND r.parent = ?2
          AND r.parent != x'' AND r.replaced_at = 0
        """,
        [.text(site), .blob($0), .blob(Key.token(wanted.token).bytes)])
    }
    return (unmarked, subjects.count < Self.subjectsAtOnce ? [] : subjects[subjects.count - 1])
  }

  /// Follows the change of a row's present version. Nil stands for a row that does not exist.
  func replace(_ old: SealedRow?, by new: SealedRow?) throws {
    guard let id = (new ?? old)?.id else { return }
    let before = Self.keys(of: old)
    let after = Self.keys(of: new)
    for key in before.subtracting(after) {
      try database.query(
        "DELETE FROM typed_keys WHERE site = ? AND key = ? AND id = ?",
        [.text(site), .blob(key), .blob(id)])
    }
    for key in after.subtracting(before) {
      try database.query(
        "INSERT INTO typed_keys VALUES (?, ?, ?)", [.text(site), .blob(key), .blob(id)])
    }
  }

  private static func keys(of row: SealedRow?) -> Set<[UInt8]> {
    guard let row, row.kind == .typed else { return [] }
    let isHold = row.stated.effect == .hold && !row.stated.tokens.isEmpty
    guard isHold || !row.stated.deleted else { return [] }
    var keys = row.stated.tokens.map(Key.token)
    if isHold { keys.append(.holds) }
    if row.stated.isHolding { keys.append(.lasting) }
    if !row.stated.deleted { keys.append(.type(row.stated.type)) }
    if let parent = row.attachedParent { keys.append(.attached(to: parent)) }
    return Set(keys.map(\.bytes))
  }
}

extension SealedRow {
  /// The id of the subject with whose records this typed row comes, or nil.
  var attachedParent: [UInt8]? {
    stated.effect == .attached && !stated.deleted ? stated.parent : nil
  }
}
