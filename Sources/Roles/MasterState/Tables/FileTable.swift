import Messages
import SQLite

/// The files of objects.
///
/// Invariant: of a site's files with one id or one instance token, at most one is visible.
package struct FileTable: StateTable {
  package let database: Database

  /// A file in one object.
  package struct Copy: Sendable {
    package let objectID: [UInt8]
    package let site: String
    /// Has its id even if it is gone, because an order can still erase its bytes.
    package let file: ObjectFile
  }

  /// The columns by which files are found.
  enum Key: String, CaseIterable {
    case id = "file_id"
    case instance

    func value(of file: ObjectFile) -> [UInt8] { self == .id ? file.fileID : file.instanceToken }
  }

  /// Of ids and tokens, as in the indexes.
  static let indexedBytes = 6
  /// For each site. Bounds a lookup, because an owner could choose ids that begin alike.
  static let maximumAlike = 64
  private static let columns = "f.number, file_id, removed_at, erased, instance, salt"
  private static let byNumber = "SELECT \(columns) FROM files f WHERE object = ? AND number = ?"
  private static let byID = selection(by: .id)
  private static let byInstance = selection(by: .instance)

  private static func selection(by key: Key) -> String {
    """
    SELECT \(columns), object_id, site FROM files f CROSS JOIN objects o ON o.number = object
    WHERE substr(\(key.rawValue), 1, \(indexedBytes)) = ? ORDER BY object, f.number
    """
  }

  // MARK: Reads

  private static func file(_ row: Database.Row) -> ObjectFile {
    ObjectFile(
      number: UInt32(row.integer(0)), fileID: row.blob(1),
      removedAtMilliseconds: UInt64(row.integer(2)), erased: row.integer(3) != 0,
      instanceToken: row.blob(4), salt: row.blob(5))
  }

  /// All files in the order of their numbers, also those that are gone.
  package func files(of entry: ObjectEntry) throws -> [ObjectFile] {
    try database.all(
      "SELECT \(Self.columns) FROM files f WHERE object = ? ORDER BY number",
      [.integer(entry.number)], Self.file)
  }

  /// The files with these numbers, in their order.
  func files(_ numbers: Set<UInt32>, of entry: ObjectEntry) throws -> [ObjectFile] {
    try numbers.sorted().compactMap { try file($0, of: entry) }
  }

  func file(_ number: UInt32, of entry: ObjectEntry) throws -> ObjectFile? {
    try database.first(
      Self.byNumber, [.integer(entry.number), .integer(Int64(number))], Self.file)
  }

  /// The files of all sites with the same indexed bytes, the oldest first.
  func copies(_ key: Key, startingLike name: [UInt8]) throws -> [Copy] {
    if name.isEmpty { return [] }
    return try database.all(
      key == .id ? Self.byID : Self.byInstance, [.blob(Array(name.prefix(Self.indexedBytes)))]
    ) { Copy(objectID: $0.blob(6), site: $0.text(7), file: Self.file($0)) }
  }

  /// The files of all sites with this id, also those that are gone.
  package func copies(of id: [UInt8]) throws -> [Copy] {
    try copies(.id, startingLike: id).filter { $0.file.fileID == id }
  }

  /// The site's files with this id or instance token that are not gone, the oldest first.
  package func copies(named name: [UInt8], at site: String) throws -> [Copy] {
    for key in Key.allCases where key != .id || Subject(name)?.level == .file {
      let found = try copies(key, startingLike: name).filter {
        $0.site == site && $0.file.isKept && key.value(of: $0.file) == name
      }
      if !found.isEmpty { return found }
    }
    return []
  }

  /// Whether the site has a file with this id or instance token that is not removed.
  package func has(_ name: [UInt8], at site: String) throws -> Bool {
    try copies(named: name, at: site).contains(where: \.file.isVisible)
  }

  /// Whether the copy was removed before this running time.
  func wasRemoved(_ copy: Copy, before time: UInt64) throws -> Bool {
    try database.hasRow(
      """
      files WHERE object = (SELECT number FROM objects WHERE object_id = ?) AND number = ?
        AND removed_at > 0 AND removed_after < ?
      """, [.blob(copy.objectID), .number(copy.file.number), .number(time)])
  }

  /// The kept files that were removed before this running time.
  package func removedFiles(until time: UInt64, limit: Int) throws -> [[UInt8]] {
    try database.all(
      "SELECT file_id FROM files WHERE removed_at > 0 AND salt != x'' AND removed_after < ?"
        + " LIMIT ?",
      [.number(time), .number(limit)]
    ) { $0.blob(0) }
  }

  /// The files that a new version of an object's row removes or restores, as they are now.
  package func files(changedBy row: SealedRow, at site: String) throws -> [Copy] {
    guard row.kind == .object, let entry = try objectTable.entry(row.id), entry.site == site else {
      return []
    }
    let removed = Set(row.stated.removed)
    if removed.isEmpty, entry.visibleFiles == entry.keptFiles { return [] }
    return try files(of: entry).filter { $0.isKept && $0.isVisible == removed.contains($0.number) }
      .map { Copy(objectID: entry.id, site: site, file: $0) }
  }

  // MARK: Changes

  func insert(_ files: [ObjectFile], of entry: ObjectEntry) throws {
    for file in files {
      try database.query(
        "INSERT INTO files VALUES (?, ?, ?, ?, ?, 0, 0, 0)",
        [
          .integer(entry.number), .number(file.number), .blob(file.fileID),
          .blob(file.instanceToken), .blob(file.salt),
        ])
    }
  }

  /// Removes a visible file, or restores a removed one.
  func toggle(_ copy: Copy, at time: UInt64) throws {
    try database.query(
      """
      UPDATE files SET removed_at = ?, removed_after = \(RunningTime.now)
      WHERE object = (SELECT number FROM objects WHERE object_id = ?) AND number = ?
      """,
      [
        .number(copy.file.isVisible ? max(1, time) : 0), .blob(copy.objectID),
        .number(copy.file.number),
      ])
  }

  /// Deletes the salts, without which files cannot be decrypted, and their pictures. Labels go with
  /// the last copy of their file.
  ///
  /// - Parameter isOrdered: an owner must write the object anew at once.
  func forget(_ files: [ObjectFile], of entry: ObjectEntry, isOrdered: Bool) throws {
    for file in files {
      try database.query(
        """
        UPDATE files SET instance = x'', salt = x'', removed_at = max(1, removed_at), erased = ?
        WHERE object = ? AND number = ?
        """, [.integer(isOrdered ? 1 : 0), .integer(entry.number), .number(file.number)])
      if try copies(named: file.fileID, at: entry.site).isEmpty {
        try rowTable(of: entry.site).drop(RowName(.labels, file.fileID))
      }
    }
    let numbers = Set(files.map(\.number))
    let old = try pictureTable.pictures(of: entry, withRegions: true)
    try pictureTable.replace(old, by: old.filter { !numbers.contains($0.file) }, of: entry)
  }
}

extension ObjectFile {
  /// Neither removed nor gone.
  package var isVisible: Bool { removedAtMilliseconds == 0 }
  /// For a file of the state: not gone.
  package var isKept: Bool { !salt.isEmpty }
}
