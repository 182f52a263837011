import Base
import Messages
import SQLite

/// The table of the files in each object, and of their removals.
///
/// A file is *visible* until it is removed. It is *kept* while the removal can be undone, and
/// *gone* once its salt is deleted, without which it cannot be decrypted.
///
/// Invariant: of a site's files with one id or one instance token, at most one is visible.
package struct FileTable: StateTable {
  package let database: Database

  /// One stored copy of a file, with the object and the site that have it.
  package struct Copy: Sendable {
    package let objectID: ObjectID
    package let site: String
    /// The entry of one stored copy of a file in its object. The entry keeps the file's id even
    /// after a removal can no longer be undone, because officers can still name that id to erase
    /// the bytes.
    package let file: ObjectFile
  }

  /// The place of a removed file in the order of removals.
  package struct RemovalPlace: Sendable {
    let time: Int64
    let object: Int64
    let number: Int64
  }

  /// The names by which files are found.
  enum Key: CaseIterable {
    case id, instance

    func value(of file: ObjectFile) -> [UInt8] { self == .id ? file.fileID : file.instanceToken }
  }

  /// The largest number of a site's files whose ids or tokens have the same indexed digits. It
  /// bounds a lookup, because an owner could choose ids that begin alike.
  static let maximumAlike = 64
  // MARK: Reads

  private func groups(of entry: ObjectEntry) throws -> [FileGroup] {
    try database.all(
      "SELECT place, names FROM files WHERE place BETWEEN ? AND ? ORDER BY place",
      FileGroup.places(of: entry.number), FileGroup.init)
  }

  private func group(at place: Int64) throws -> FileGroup {
    try database.first(
      "SELECT place, names FROM files WHERE place = ?", [.integer(place)], FileGroup.init)
      ?? FileGroup(place: place)
  }

  /// Returns the files with their times of removal and their erasures filled in.
  ///
  /// - Parameter files: in the order of their numbers.
  func withRemovals(_ files: [ObjectFile], of object: Int64) throws -> [ObjectFile] {
    guard let first = files.first, let last = files.last else { return [] }
    var files = files
    var at = 0
    try database.query(
      "SELECT number, removed_at, erased FROM removals"
        + " WHERE object = ? AND number BETWEEN ? AND ? ORDER BY number",
      [.integer(object), .number(first.number), .number(last.number)]
    ) { (row) throws(DatabaseError) in
      while files[at].number < row.integer(0) { at += 1 }
      guard files[at].number == row.integer(0) else { return }
      files[at].removedAtMilliseconds = UInt64(row.integer(1))
      files[at].erased = row.integer(2) != 0
    }
    return files
  }

  /// Returns all files of an object in the order of their numbers, including removed and erased
  /// ones.
  package func files(of entry: ObjectEntry) throws -> [ObjectFile] {
    try withRemovals(groups(of: entry).flatMap(\.files), of: entry.number)
  }

  /// The files with these numbers, in their order.
  func files(_ numbers: Set<UInt32>, of entry: ObjectEntry) throws -> [ObjectFile] {
    try withRemovals(names(of: numbers, in: entry.number), of: entry.number)
  }

  private func names(of numbers: Set<UInt32>, in object: Int64) throws -> [ObjectFile] {
    let places = numbers.filter { $0 < ObjectLimits.files }.map {
      FileGroup.place(ofFile: $0, in: object)
    }
    return try Set(places).sorted().flatMap { try group(at: $0).files }.filter {
      numbers.contains($0.number)
    }
  }

  func file(_ number: UInt32, of entry: ObjectEntry) throws -> ObjectFile? {
    try files([number], of: entry).first
  }

  /// The files of all sites whose names have the same indexed digits, the oldest first.
  func copies(_ key: Key, startingLike name: [UInt8]) throws -> [Copy] {
    if name.isEmpty { return [] }
    return try fileIndex.groups(like: name).flatMap { group -> [Copy] in
      let alike = group.files.filter {
        !key.value(of: $0).isEmpty
          && FileIndex.prefix(of: key.value(of: $0)) == FileIndex.prefix(of: name)
      }
      let files = try withRemovals(alike, of: group.object)
      var found: [Copy] = []
      try database.query(
        "SELECT object_id, site FROM objects WHERE number = ?", [.integer(group.object)]
      ) { (row) throws(DatabaseError) in
        let id = try row.objectID(0)
        found = files.map { Copy(objectID: id, site: row.text(1), file: $0) }
      }
      return found
    }
  }

  /// Returns the copies of the file with this id at all sites, including removed and erased ones.
  package func copies(of id: FileID) throws -> [Copy] {
    try copies(.id, startingLike: id.bytes).filter { FileID($0.file.fileID) == id }
  }

  /// Returns the site's copies of the file with this id or instance token (the keyed hash of its
  /// SOP Instance UID), the oldest first. Removed copies are included while their removal can be
  /// undone.
  package func copies(named name: [UInt8], at site: String) throws -> [Copy] {
    for key in Key.allCases where key != .id || Subject(name)?.level == .file {
      let found = try copies(key, startingLike: name).filter {
        $0.site == site && $0.file.isKept && key.value(of: $0.file) == name
      }
      if !found.isEmpty { return found }
    }
    return []
  }

  /// Whether the site has a file that is not removed, and that has this id or this instance token
  /// (the keyed hash of its SOP Instance UID).
  package func has(_ name: [UInt8], at site: String) throws -> Bool {
    try copies(named: name, at: site).contains(where: \.file.isVisible)
  }

  /// Whether the copy was removed before this running time.
  func wasRemoved(_ copy: Copy, before time: RunningTime) throws -> Bool {
    try database.hasRow(
      """
      removals WHERE object = (SELECT number FROM objects WHERE object_id = ?) AND number = ?
      AND removed_after < ?
      """, [.id(copy.objectID), .number(copy.file.number), .number(time.milliseconds)])
  }

  /// Examines the next `limit` files that were removed before `time` and can still be restored.
  /// `time` is no date, but the total time for which the cluster has had a leader.
  ///
  /// - Parameter replacedObjects: how many objects with replaced files to take at most.
  /// - Returns: the ids of those that no hold or data set keeps; their last place, or nil if there
  ///   was none; and how many objects with replaced files were taken.
  package func removedFiles(
    until time: RunningTime, after place: RemovalPlace?, limit: Int, replacedObjects: UInt64 = .max
  ) throws -> (ids: [FileID], last: RemovalPlace?, replacedObjects: UInt64) {
    let start: [Int64] = [place?.time ?? -1, place?.object ?? 0, place?.number ?? 0]
    let places = try database.all(
      """
      SELECT removed_after, object, number FROM removals INDEXED BY removals_by_age
      WHERE NOT gone AND removed_after < ? AND (removed_after, object, number) > (?, ?, ?)
      ORDER BY 1, 2, 3 LIMIT ?
      """, [.number(time.milliseconds)] + start.map(DatabaseValue.integer) + [.number(limit)]
    ) { RemovalPlace(time: $0.integer(0), object: $0.integer(1), number: $0.integer(2)) }
    let byObject = Dictionary(grouping: places, by: \.object)
    let entries = try byObject.keys.sorted().flatMap {
      try objectTable.entries(from: "objects o WHERE number = ?", [.integer($0)])
    }
    var files: [FileID] = []
    var taken: UInt64 = 0
    for entry in try expiring(entries) {
      let numbers = byObject[entry.number, default: []].map { UInt32($0.number) }
      let kept = try datasetTable(of: entry.site).keptFiles(in: entry.series)
      let due = try names(of: Set(numbers), in: entry.number).compactMap { FileID($0.fileID) }
        .filter { !kept.contains($0) }
      if !due.isEmpty, try replacedFiles.contains(of: entry.id) {
        guard taken < replacedObjects else { continue }
        taken += 1
      }
      files += due
    }
    return (files, places.last, taken)
  }

  /// Returns the files that a new version of an object's row would remove or restore, in their
  /// state before that change.
  package func files(changedBy row: SealedRow, at site: String) throws -> [Copy] {
    guard row.kind == .object, let entry = try objectTable.entry(named: row.id), entry.site == site
    else {
      return []
    }
    let removed = Set(row.stated.removed)
    if removed.isEmpty, entry.visibleFiles == entry.keptFiles { return [] }
    return try files(of: entry).filter { $0.isKept && $0.isVisible == removed.contains($0.number) }
      .map { Copy(objectID: entry.id, site: site, file: $0) }
  }

  // MARK: Changes

  private func replace(_ old: FileGroup, by new: FileGroup) throws {
    try fileIndex.replace(old, by: new)
    if new.files.isEmpty {
      return try database.query("DELETE FROM files WHERE place = ?", [.integer(new.place)])
    }
    try database.query(
      "INSERT OR REPLACE INTO files VALUES (?, ?)", [.integer(new.place), .blob(new.bytes)])
  }

  /// Stores the files of a new object.
  ///
  /// - Parameter files: All files of the object. They can be removed or gone only if they come from
  ///   a restore.
  func insert(_ files: [ObjectFile], of entry: ObjectEntry) throws {
    for first in stride(from: 0, to: files.count, by: FileGroup.size) {
      let place = FileGroup.place(ofFile: UInt32(first), in: entry.number)
      try replace(
        FileGroup(place: place),
        by: FileGroup(place: place, files: Array(files[first...].prefix(FileGroup.size))))
    }
    for file in files where !file.isVisible {
      try database.query(
        "INSERT INTO removals VALUES (?, ?, ?, 0, ?, ?)",
        [
          .integer(entry.number), .number(file.number), .number(file.removedAtMilliseconds),
          .integer(file.isKept ? 0 : 1), .integer(file.erased ? 1 : 0),
        ])
    }
  }

  func deleteFiles(of entry: ObjectEntry) throws {
    for group in try groups(of: entry) { try replace(group, by: FileGroup(place: group.place)) }
    try database.query("DELETE FROM removals WHERE object = ?", [.integer(entry.number)])
  }

  /// Removes a visible file, or restores a removed one.
  func toggle(_ copy: Copy, at time: Timestamp) throws {
    let object = "(SELECT number FROM objects WHERE object_id = ?)"
    let key: [DatabaseValue] = [.id(copy.objectID), .number(copy.file.number)]
    guard copy.file.isVisible else {
      return try database.query("DELETE FROM removals WHERE object = \(object) AND number = ?", key)
    }
    try database.query(
      "INSERT OR REPLACE INTO removals VALUES (\(object), ?, ?, \(RunningTime.now), 0, 0)",
      key + [.number(max(1, time.milliseconds))])
  }

  /// Deletes the salts and the pictures of these files. Without its salt a file cannot be
  /// decrypted. A file's labels are deleted with its last copy.
  ///
  /// - Parameter isOrdered: Whether officers have ordered the erasure. An owner must then write the
  ///   object anew at once.
  func forget(_ files: [ObjectFile], of entry: ObjectEntry, isOrdered: Bool) throws {
    for file in files {
      let old = try group(at: FileGroup.place(ofFile: file.number, in: entry.number))
      var new = old
      new.files[Int(file.number) % FileGroup.size] = ObjectFile(
        number: file.number, fileID: file.fileID)
      try replace(old, by: new)
      try database.query(
        """
        INSERT INTO removals VALUES (?, ?, 1, 0, 1, ?)
        ON CONFLICT DO UPDATE SET gone = 1, erased = excluded.erased
        """, [.integer(entry.number), .number(file.number), .integer(isOrdered ? 1 : 0)])
      if try copies(named: file.fileID, at: entry.site).isEmpty {
        try rowTable(of: entry.site).drop(RowName(.labels, file.fileID))
      }
    }
    let numbers = Set(files.map(\.number))
    let old = try pictureTable.pictures(of: entry)
    try pictureTable.replace(old, by: old.filter { !numbers.contains($0.file) }, of: entry)
  }
}

extension ObjectFile {
  /// Whether the file is in normal use: it is neither removed nor erased.
  package var isVisible: Bool { removedAtMilliseconds == 0 }
  /// Whether the file can still be decrypted, also if it is removed: the masters still have its
  /// salt, which is an input to its keys. This is meaningful only for a file that was read from the
  /// masters' state.
  package var isKept: Bool { !salt.isEmpty }
}
