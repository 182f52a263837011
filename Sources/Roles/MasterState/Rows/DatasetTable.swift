import Base
import Messages
import RPC
import SQLite

/// Finds the files that the data sets of one site keep (docs/use/datasets.md).
package struct DatasetTable: StateTable {
  package let database: Database
  let site: String

  private var rows: RowTable { rowTable(of: site) }

  /// Returns the names of the rows that a selection of cases means. They need not exist.
  package func names(_ selection: DatasetRowSelection, limit: Int) throws -> [RowName] {
    var names = selection.ids.map { RowName(.typed, $0) }.filter(DatasetRows.isName)
    if !selection.after.isEmpty {
      let set = DatasetRows.set(of: selection.after)
      names += try database.all(
        "SELECT id FROM rows WHERE site = ? AND kind = ? AND id > ? AND id <= ?"
          + " ORDER BY id LIMIT ?",
        [
          .text(site), .number(RowKind.typed.rawValue), .blob(selection.after),
          .blob(DatasetRows.name(ofCase: .max, in: set).id), .number(limit),
        ]
      ) { RowName(.typed, $0.blob(0)) }.filter(DatasetRows.isName)
    }
    return names
  }

  /// Returns the names of the cases of all sets in the series under an id of any level.
  package func names(under id: [UInt8]) throws -> [RowName] {
    let objects = try nameTable(of: site).matches(of: id).map(\.objectID)
    let series = Set(try objects.compactMap { try objectTable.entry($0)?.series })
    return try series.sorted().flatMap { try names(in: $0) }
  }

  private func names(in series: SeriesID?) throws -> [RowName] {
    guard let series else { return [] }
    return try rows.typedRows(below: series.bytes).filter(DatasetRows.isName)
  }

  private func files(of name: RowName) throws -> [FileID] {
    DatasetRows.files(in: try rows.facts(.typed, name.id).keptFiles)
  }

  /// Returns the files of a series that must not expire.
  func keptFiles(in series: SeriesID?) throws -> Set<FileID> {
    Set(try names(in: series).flatMap(files))
  }

  /// Returns a removed copy of a file that a set keeps, or nil. The objection of each patient with
  /// a copy of its instance counts. If a correction has given the instance to another patient under
  /// new UIDs, the copy would show it as the former one's, and is left out. So it is while the
  /// instance's new study is in doubt, because readers see only the doubts of the copy's own study.
  package func removedCopy(of id: FileID, in objectID: ObjectID?) throws -> (
    ObjectFile, ObjectEntry
  )? {
    let copies = try fileTable.copies(named: id.bytes, at: site)
    guard let copy = copies.last(where: { $0.objectID == objectID ?? $0.objectID }),
      let entry = try objectTable.entry(copy.objectID), try keptFiles(in: entry.series).contains(id)
    else { return nil }
    let others = try fileTable.copies(named: copy.file.instanceToken, at: site)
    // The copy that was visible last says whose the instance is.
    let latest =
      others.first(where: \.file.isVisible)
      ?? others.reversed().max { $0.file.removedAtMilliseconds < $1.file.removedAtMilliseconds }
    for other in others {
      guard let place = try objectTable.entry(other.objectID) else { continue }
      if place.isWithheld { return nil }
      guard other.objectID == latest?.objectID else { continue }
      if place.patient != entry.patient { return nil }
      if let study = place.study, study != entry.study, try isInDoubt(study) { return nil }
    }
    return (copy.file, entry)
  }

  private func isInDoubt(_ study: StudyID) throws -> Bool {
    try rows.typedRows(below: study.bytes).contains { name in
      let facts = try rows.facts(.typed, name.id)
      return facts.type == DatasetRows.doubtsType && !facts.deleted && !facts.tokens.isEmpty
    }
  }

  /// Throws unless each file that a new row keeps is visible in its series. So no set loses a file
  /// to a race with its expiry, and none brings a removed file back.
  func checkFiles(of row: SealedRow) throws {
    guard !row.stated.keptFiles.isEmpty, !row.stated.deleted,
      try rows.facts(.typed, row.id) != row.stated
    else { return }
    var missing = Set(DatasetRows.files(in: row.stated.keptFiles))
    for match in try nameTable(of: site).objects(below: row.stated.parent) {
      guard let entry = try objectTable.entry(match.objectID) else { continue }
      missing.subtract(
        try fileTable.files(of: entry).compactMap {
          $0.isVisible ? FileID($0.fileID) : nil
        })
    }
    guard missing.isEmpty else {
      throw RPCError(.rowChanged, "a file of the row '\(row.name)' was removed meanwhile")
    }
  }

  /// Drops the cases that have any of these erased files, and returns the ids of their sets.
  func dropCases(with copies: [FileTable.Copy]) throws -> [[UInt8]] {
    let erased = Set(copies.compactMap { FileID($0.file.fileID) })
    let series = Set(
      try Set(copies.map(\.objectID)).compactMap { try objectTable.entry($0)?.series })
    var sets: Set<[UInt8]> = []
    for name in try series.sorted().flatMap({ try names(in: $0) })
    where try !erased.isDisjoint(with: files(of: name)) {
      try rows.drop(name)
      sets.insert(DatasetRows.set(of: name.id))
    }
    return sets.inOrder
  }
}

extension StateTable {
  package func datasetTable(of site: String) -> DatasetTable {
    DatasetTable(database: database, site: site)
  }
}
