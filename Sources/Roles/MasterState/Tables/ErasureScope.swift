import Base
import Messages
import SQLite

/// Finds the files and rows that an erasure order covers in the present state
/// (docs/design/archive.md, section 7).
struct ErasureScope: StateTable {
  let database: Database
  let order: ErasureOrder

  /// The number of files that one log entry erases, which bounds its work. An entry may exceed it
  /// by one object, and by replaced copies.
  private static let filesAtOnce = 1000

  private var rows: RowTable { rowTable(of: order.site) }
  private var names: NameTable { nameTable(of: order.site) }

  /// Returns the next copies of files to erase. Expired copies are included, because their bytes
  /// are still in the shadows. A copy may be listed twice.
  func nextCopies() throws -> [FileTable.Copy] {
    var found: [FileTable.Copy] = []
    func add(_ objects: [ObjectID], removedAndStoredUntil time: Timestamp? = nil) throws {
      for id in objects where found.count < Self.filesAtOnce {
        guard let entry = try objectTable.entry(id), entry.storedAt <= time ?? .latest
        else { continue }
        found += try fileTable.files(of: entry).filter {
          !$0.erased && (time == nil || !$0.isVisible)
        }
        .map { FileTable.Copy(objectID: id, site: entry.site, file: $0) }
      }
    }
    if order.wholeSite {
      try add(
        database.objectIDs(
          "SELECT object_id FROM objects WHERE site = ? ORDER BY series, number LIMIT ?",
          [.text(order.site), .number(Self.filesAtOnce)]))
    }
    for id in order.subjectIDs where found.count < Self.filesAtOnce {
      found += try copies(ofFile: id)
      try add(objects(of: id))
      for study in try movedStudies(of: id) {
        try add(objects(of: study.id), removedAndStoredUntil: study.leftAt)
      }
    }
    // A correction may have left the former copy of an instance in another series.
    let others = try found.flatMap {
      try fileTable.copies(named: $0.file.instanceToken, at: order.site)
    }
    return found + others.filter { !$0.file.isVisible }
  }

  /// Whether the site has anything under this id.
  func exists(_ id: [UInt8]) throws -> Bool {
    try !copies(ofFile: id).isEmpty
      || [RowKind.object, .series, .study].contains { try rows.hasChild($0, of: id) }
  }

  private func copies(ofFile id: [UInt8]) throws -> [FileTable.Copy] {
    guard let file = FileID(id) else { return [] }
    return try fileTable.copies(of: file).filter { $0.site == order.site && !$0.file.erased }
  }

  private func objects(of id: [UInt8]) throws -> [ObjectID] {
    try names.objects(below: id).map(\.objectID).sorted()
  }

  /// Returns the studies that belonged to this patient and now belong to another one, with the time
  /// of the move.
  func movedStudies(of patient: [UInt8]) throws -> [(id: [UInt8], leftAt: Timestamp)] {
    try database.all(
      "SELECT id, max(replaced_at) \(Self.children) GROUP BY id"
        + " HAVING min(replaced_at) > 0 ORDER BY id", key(.study, patient)
    ) { (id: $0.blob(0), leftAt: $0.time(1)) }
  }

  private static let children =
    "FROM rows INDEXED BY rows_by_parent WHERE site = ? AND kind = ?"
    + " AND parent = ? AND parent != x''"

  private func key(_ kind: RowKind, _ parent: [UInt8]) -> [DatabaseValue] {
    [.text(order.site), .number(kind.rawValue), .blob(parent)]
  }

  /// Deletes the former versions that name an erased patient or study, and so keep its rows.
  func dropRows() throws {
    if order.wholeSite { return try rows.dropAll() }
    for id in order.subjectIDs {
      let studies = try database.all(
        "SELECT id \(Self.children) AND replaced_at = 0", key(.study, id)
      ) { $0.blob(0) }
      for study in Subject(id)?.level == .study ? [id] : studies.inOrder {
        try dropFormer(.series, of: study)
      }
      if Subject(id)?.level == .patient { try dropFormer(.study, of: id) }
    }
  }

  private func dropFormer(_ kind: RowKind, of parent: [UInt8]) throws {
    try database.query("DELETE \(Self.children) AND replaced_at > 0", key(kind, parent))
    try rows.dropIfEmpty(parent, of: kind)
  }

  /// Deletes the versions from before the order of all lists that have changed since.
  /// Masters cannot read which of them name erased files.
  func forgetLists() throws {
    // The clocks of the key control entity and the leader may differ by a minute.
    let skew = Duration.seconds(60)
    let time = Timestamp(milliseconds: order.orderedAtMilliseconds)
    for site in try database.all(
      "SELECT DISTINCT site FROM key_usage ORDER BY site", [], { $0.text(0) })
    {
      let table = rowTable(of: site)
      let lists: [DatabaseValue] = [.text(site), .number(RowKind.list.rawValue)]
      let changed = try database.all(
        "SELECT kind, id FROM rows WHERE site = ? AND kind = ? GROUP BY id"
          + " HAVING max(replaced_at) >= ?", lists + [.time(time - skew)], RowName.init)
      for name in changed where try table.present(name)?.stated.deleted == false {
        try database.query(
          "DELETE FROM rows WHERE site = ? AND kind = ? AND id = ? AND replaced_at > 0"
            + " AND written_at <= ?", lists + [.blob(name.id), .time(time + skew)])
      }
    }
  }
}
