import Base
import Keys
import Messages
import RPC
import SQLite

/// The searchable pictures of objects. They can be computed again, so they have no history.
package struct PictureTable: StateTable {
  package let database: Database

  package func pictures(of entry: ObjectEntry, withRegions: Bool = false) throws
    -> [SearchablePicture]
  {
    var pictures = try stored(in: "pictures", entry)
    guard withRegions else { return pictures }
    for (place, picture) in zip(pictures.indices, try stored(in: "regions", entry)) {
      pictures[place].sealedRegions = picture.sealedRegions
    }
    return pictures
  }

  /// The pictures of the files that are not removed.
  func visiblePictures(of entry: ObjectEntry, withRegions: Bool = false) throws
    -> [SearchablePicture]
  {
    if entry.visibleFiles == 0 { return [] }
    let all = try pictures(of: entry, withRegions: withRegions)
    if entry.visibleFiles == entry.keptFiles { return all }
    let files = try fileTable.files(of: entry)
    return all.filter { files[Int($0.file)].isVisible }
  }

  /// The numbers and ids of the files with pictures, if these are several. This copy saves a
  /// listing from reading `files`, which is most of the state.
  ///
  /// - Parameter numbers: the files of all pictures of the object.
  func files(_ numbers: Set<UInt32>, of entry: ObjectEntry) throws -> [ObjectFile] {
    guard numbers.count > 1 else { return [] }
    let ids = try database.first(
      "SELECT file_ids FROM pictures WHERE object = ?", [.integer(entry.number)]
    ) { $0.blob(0) }
    guard let ids, ids.count == numbers.count * FileID.byteCount else { return [] }
    return zip(numbers.sorted(), stride(from: 0, to: ids.count, by: FileID.byteCount)).map {
      ObjectFile(number: $0, fileID: Array(ids[$1..<$1 + FileID.byteCount]))
    }
  }

  func coding(of entry: ObjectEntry) throws -> [UInt8] {
    try database.first("SELECT coding FROM pictures WHERE object = ?", [.integer(entry.number)]) {
      $0.blob(0)
    } ?? []
  }

  private func stored(in table: String, _ entry: ObjectEntry) throws -> [SearchablePicture] {
    let record: ObjectRecord? = try database.message(
      "SELECT record FROM \(table) WHERE object = ?", [.integer(entry.number)])
    return record?.pictures ?? []
  }

  func replace(_ old: [SearchablePicture], by new: [SearchablePicture], of entry: ObjectEntry)
    throws
  {
    let number = DatabaseValue.integer(entry.number)
    try keyTable.count(old.indexKeys, of: entry.site, by: -1)
    try keyTable.count(new.indexKeys, of: entry.site, by: 1)
    for table in ["pictures", "regions"] where !old.isEmpty {
      try database.query("DELETE FROM \(table) WHERE object = ?", [number])
    }
    if new.isEmpty { return }
    var record = ObjectRecord(pictures: new)
    for place in new.indices { record.pictures[place].sealedRegions = [] }
    let pictured = Set(new.map(\.file))
    let ids = pictured.count > 1 ? try fileTable.files(pictured, of: entry).flatMap(\.fileID) : []
    try database.query(
      "INSERT INTO pictures VALUES (?, ?, ?, ?)",
      [number, .blob(record.coding.encoded()), .blob(ids), .blob(record.encoded())])
    if new.allSatisfy(\.sealedRegions.isEmpty) { return }
    record.pictures = new.map { SearchablePicture(sealedRegions: $0.sealedRegions) }
    try database.query("INSERT INTO regions VALUES (?, ?)", [number, .blob(record.encoded())])
  }

  func apply(_ set: SetCodes) throws -> Applied {
    let entries = try set.objects.map { try objectTable.entry($0.objectID) }
    guard entries.allSatisfy({ $0 == nil || $0?.site == set.site }) else {
      throw RPCError(.notOwner, "the object belongs to another site")
    }
    var outcome = LogOutcome()
    var changed: Set<[UInt8]> = []
    for (new, entry) in zip(set.objects, entries) {
      let old = try entry.map { try pictures(of: $0, withRegions: true) }
      // A retry finds its own pictures.
      if old == new.pictures { continue }
      guard let entry, let old, ObjectRecord(pictures: old).revision == new.previousDigest,
        let pictures = try result(of: new, on: old, entry),
        try !new.pictures.indexKeys.contains(where: keyTable.isClosed)
      else {
        outcome.skipped += 1
        continue
      }
      try replace(old, by: pictures, of: entry)
      changed.insert(entry.id)
    }
    return Applied(outcome: outcome, changed: changed)
  }

  /// Returns nil if the change does not suit the object.
  private func result(of change: RecodedObject, on old: [SearchablePicture], _ entry: ObjectEntry)
    throws -> [SearchablePicture]?
  {
    guard change.adds else {
      return change.pictures.map(\.index) == old.map(\.index) ? change.pictures : nil
    }
    let coding = ObjectRecord(pictures: old).coding
    for picture in change.pictures {
      guard ObjectRecord(pictures: [picture]).coding == coding,
        try fileTable.file(picture.file, of: entry)?.isKept == true
      else { return nil }
    }
    let all = (old + change.pictures).sorted { $0.index < $1.index }
    return (try? RecordRules.check(all)) == nil ? nil : all
  }
}

extension [SearchablePicture] {
  /// The keys that have masked their codes.
  package var indexKeys: Set<KeyID> {
    Set(compactMap(\.code).map { KeyID(.index, $0.indexKeyVersion) })
  }
}
