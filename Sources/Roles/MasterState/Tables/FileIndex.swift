import Base
import SQLite

/// An index that finds stored files by their id or by their instance token, the keyed hash of the
/// SOP Instance UID. It returns the groups that may contain a match; a group is one row of the SQL
/// table `files`, with up to eight consecutive files of an object.
///
/// Each entry is one number: 32 bits of the id or token, and the lower 32 bits of the group's
/// primary key. To need half the space of an SQL index, each SQL row packs many sorted entries:
/// those from the value in its column `least` up to that of the next row.
package struct FileIndex: StateTable {
  package let database: Database

  private static let maximumKeys = 48
  private static let lowerHalf = Int64(UInt32.max)

  /// Returns the hexadecimal digits 2 to 9 of an id or token as the upper half of a key. The first
  /// digit is the same in all file ids.
  static func prefix(of name: [UInt8]) -> Int64 {
    (Int64(bigEndian: name, at: 0) ?? 0) << 4 & ~lowerHalf
  }

  private static func keys(of group: FileGroup) -> Set<Int64> {
    let names = group.files.flatMap { [$0.fileID, $0.instanceToken] }
    return Set(names.filter { !$0.isEmpty }.map { prefix(of: $0) | group.place & lowerHalf })
  }

  /// Returns the groups that may have a file with this id or token, in the order of their places.
  func groups(like name: [UInt8]) throws -> [FileGroup] {
    let range = Self.prefix(of: name)...Self.prefix(of: name) | Self.lowerHalf
    var groups: [FileGroup] = []
    var end = range.upperBound
    while let run = try run(with: end) {
      for key in run.keys where range.contains(key) {
        groups += try self.groups(endingIn: key & Self.lowerHalf)
      }
      if run.least <= range.lowerBound { break }
      end = run.least - 1
    }
    return groups.sorted { $0.place < $1.place }
  }

  private func groups(endingIn half: Int64) throws -> [FileGroup] {
    var groups: [FileGroup] = []
    var place = half
    while let next = try database.first(
      "SELECT place, names FROM files WHERE place >= ? ORDER BY place LIMIT 1", [.integer(place)],
      FileGroup.init)
    {
      if next.place & Self.lowerHalf == half { groups.append(next) }
      place = next.place + 1 + (half - next.place - 1) & Self.lowerHalf
    }
    return groups
  }

  private func run(with key: Int64) throws -> (least: Int64, keys: [Int64])? {
    try database.first(
      "SELECT least, keys FROM file_index WHERE least <= ? ORDER BY least DESC LIMIT 1",
      [.integer(key)]
    ) { row in
      let bytes = row.blob(1)
      return (
        row.integer(0),
        stride(from: 0, to: bytes.count, by: 8).compactMap { Int64(bigEndian: bytes, at: $0) }
      )
    }
  }

  private func write(_ keys: ArraySlice<Int64>, from least: Int64) throws(DatabaseError) {
    if keys.isEmpty {
      return try database.query("DELETE FROM file_index WHERE least = ?", [.integer(least)])
    }
    try database.query(
      "INSERT OR REPLACE INTO file_index VALUES (?, ?)",
      [.integer(least), .blob(keys.map(\.bigEndian).withUnsafeBytes(Array.init))])
  }

  /// Updates the index after a group has changed. Groups with the same lower half of their place
  /// can share a key.
  func replace(_ old: FileGroup, by new: FileGroup) throws {
    guard try !isSuspended else { return }
    var changed = Self.keys(of: old).symmetricDifference(Self.keys(of: new))
    for other in try groups(endingIn: new.place & Self.lowerHalf) where other.place != new.place {
      changed.subtract(Self.keys(of: other))
    }
    for key in changed.sorted() {
      var (least, keys) = try run(with: key) ?? (.min, [])
      let at = keys.firstIndex { $0 >= key } ?? keys.count
      if at < keys.count, keys[at] == key { keys.remove(at: at) } else { keys.insert(key, at: at) }
      let kept = keys.count > Self.maximumKeys ? keys.count / 2 : keys.count
      try write(keys[..<kept], from: least)
      if kept < keys.count { try write(keys[kept...], from: keys[kept]) }
    }
  }

  // MARK: Many files at once

  private var isSuspended: Bool { get throws { try database.meta("files_unindexed") != 0 } }

  /// Stops updating the index of file ids until ``rebuild()``. That speeds up the insertion of many
  /// files, because the index's keys are random, and so each file would make SQLite write two
  /// pages.
  package func suspend() throws { try database.setMeta("files_unindexed", 1) }

  /// Builds the index from all files in one sorted pass, and resumes its updates. Does nothing
  /// unless the index is suspended.
  package func rebuild() throws {
    guard try isSuspended else { return }
    try database.begin()
    try database.execute("DELETE FROM file_index; CREATE TEMP TABLE unsorted (key INTEGER)")
    try database.query("SELECT place, names FROM files") { (row) throws(DatabaseError) in
      let keys = Self.keys(of: FileGroup(row)).map(DatabaseValue.integer)
      try database.query(
        "INSERT INTO unsorted VALUES (?)" + String(repeating: ", (?)", count: keys.count - 1), keys)
    }
    var run: [Int64] = []
    try database.query("SELECT key FROM unsorted ORDER BY key") { (row) throws(DatabaseError) in
      if run.last == row.integer(0) { return }
      if run.count == Self.maximumKeys {
        try write(run[...], from: run[0])
        run = []
      }
      run.append(row.integer(0))
    }
    if let least = run.first { try write(run[...], from: least) }
    try database.execute("DROP TABLE unsorted")
    try database.setMeta("files_unindexed", 0)
    try database.commit()
  }
}
