import Base
import Keys
import Messages
import RPC
import SQLite

/// The kind of caller that reads records. It determines which objects and which sealed parts the
/// caller gets.
package enum Audience: Sendable {
  /// An owner's daemon. It sees all objects of its site and no others, whatever is granted.
  case owner(site: String)
  /// A user's daemon. It sees the files of its site and of granted collections, unless they are
  /// removed.
  case user(site: String, CollectionAccess)
  /// Any other caller, such as an operator. It sees all objects, but none of their sealed parts.
  case person

  package init(_ caller: Identity, grants: [Grant]) {
    self =
      switch caller.role {
      case .imageOwner: .owner(site: caller.site)
      case .imageUser: .user(site: caller.site, CollectionAccess(of: caller, grants: grants))
      default: .person
      }
  }

  /// Returns whether this caller may learn that the object exists.
  package func sees(_ entry: ObjectEntry) -> Bool {
    switch self {
    case .owner(let site): entry.site == site
    case .user(let site, let access):
      entry.visibleFiles > 0
        && (entry.site == site || !entry.share.isEmpty && access.opens(entry.collection))
    case .person: true
    }
  }

  fileprivate var isOwner: Bool { if case .owner = self { true } else { false } }
  fileprivate var isUser: Bool { if case .user = self { true } else { false } }

  fileprivate var site: String? {
    switch self {
    case .owner(let site), .user(let site, _): site
    case .person: nil
    }
  }
}

/// Builds the records that a master returns to one caller: it attaches the rows, and leaves out
/// what the caller must not get.
package struct RecordReader: StateTable {
  package let database: Database
  let audience: Audience

  /// Returns the ``ObjectEntry`` of an object (its site, series and numbers of files), or nil if
  /// the object is not stored or the caller must not learn that it exists.
  package func entry(_ id: ObjectID) throws -> ObjectEntry? {
    try objectTable.entry(id).flatMap { audience.sees($0) ? $0 : nil }
  }

  /// Returns the record of an object, or nil if the object is not stored or the caller must not
  /// learn that it exists.
  ///
  /// The record lists only some files: the middle one of those that are not removed, and those that
  /// have a picture or labels, or are removed or erased. Its pictures lack their features.
  ///
  /// - Parameter isAdded: Selects further files by their numbers.
  package func record(
    _ id: ObjectID, withPictures: Bool = true,
    adding isAdded: (UInt32) -> Bool = { _ in false }
  ) throws -> ObjectRecord? {
    try entry(id).map { try record(of: $0, withPictures: withPictures, adding: isAdded) }
  }

  /// Returns the record of an object that a search by hash codes has found, or nil if the caller
  /// must not learn that it exists. The record of a large object is shortened to the nearest
  /// picture and its file. An object is large if it has at least `search.idsOnlyFromFiles` files;
  /// the value 0 shortens no record.
  package func record(_ id: ObjectID, foundBy search: SearchCodesRequest) throws -> ObjectRecord? {
    guard let entry = try entry(id) else { return nil }
    guard search.idsOnlyFromFiles > 0, entry.keptFiles >= search.idsOnlyFromFiles else {
      return try record(of: entry, withPictures: true) { _ in false }
    }
    guard let nearest = try pictureTable.visiblePictures(of: entry).nearest(to: search.codes),
      let file = try fileTable.file(nearest.file, of: entry)
    else { return nil }
    var record = ObjectRecord(objectID: id.bytes, site: entry.site)
    record.files = [shown(file)]
    record.pictures = [nearest]
    return record
  }

  private func record(
    of entry: ObjectEntry, withPictures: Bool, adding isAdded: (UInt32) -> Bool
  ) throws -> ObjectRecord {
    let pictures = try pictureTable.pictures(of: entry)
    let pictured = Set(pictures.map(\.file))
    let hasLabels = try rowTable(of: entry.site).hasFileLabels(in: entry.series)
    var record = try bareRecord(of: entry)
    if !hasLabels, case let count = record.fileCount, entry.visibleFiles == count {
      // Decoding all files would take most of the time of a listing.
      let numbers = pictured.union([count / 2] + (0..<count).filter(isAdded))
      record.files = try fileTable.files(numbers, of: entry).map(shown)
      if withPictures { record.pictures = pictures }
      return record
    }
    let files = try fileTable.files(of: entry)
    let visible = files.filter(\.isVisible)
    let middle = visible.dropFirst(visible.count / 2).first?.number
    for file in files {
      let labels = hasLabels ? try labels(of: file, in: entry) : nil
      let isUsual = !file.isVisible || file.number == middle || pictured.contains(file.number)
      guard isUsual || labels != nil || isAdded(file.number) else { continue }
      record.files.append(shown(file))
      if let labels { record.rows.append(labels) }
    }
    if withPictures {
      record.pictures = pictures.filter { audience.isOwner || files[Int($0.file)].isVisible }
    }
    return record
  }

  /// Returns an object's record for the RPC `SampleObjects`, with which a site checks that it can
  /// still decrypt its objects. Unlike in other replies, the rows have both sealed parts: the one
  /// for the own site and the one for other sites.
  ///
  /// Removed objects are included. Returns nil unless the object belongs to the caller's site.
  package func sample(of id: ObjectID) throws -> ObjectSample? {
    guard let entry = try objectTable.entry(id), entry.site == audience.site else { return nil }
    let stored = try objectTable.wholeRecord(of: entry)
    var record = try record(of: entry, withPictures: true) { _ in false }
    record.sharedSummary = stored.sharedSummary
    record.rows = try record.rows.compactMap { try rowTable(of: entry.site).present($0.name) }
    let digest = stored.files.allSatisfy(\.isKept) ? stored.uploadDigest : []
    return ObjectSample(objectID: id.bytes, record: record, recordDigest: digest)
  }

  /// Returns the record of an object with its rows, but without files and pictures.
  ///
  /// - Parameter object: The stored object, if the caller has it. That saves a read.
  package func bareRecord(of entry: ObjectEntry, _ object: StoredObject? = nil) throws
    -> ObjectRecord
  {
    var record = try object?.record ?? objectTable.record(of: entry)
    record.files = []
    record.partBytes = []
    if audience.site != entry.site { record.sealedSummary = [] }
    // An owner learns from it whether an old object has a pseudonymised form to renew.
    if !audience.isUser, !audience.isOwner || entry.id.hasFormMark { record.sharedSummary = [] }
    let typed = try typedRowIndex(of: entry.site).names(attachedAbove: entry)
    record.rows = try (entry.rowNames + typed).compactMap { try row($0, at: entry.site) }
    return record
  }

  /// Prepares one file of an object for a reply: adds its encrypted size, its row of labels, and
  /// its salt, which is an input to the file's keys. The result lacks the file's sealed metadata,
  /// which must be read from the shadows. `entry` is the masters' summary of `object`.
  package func requested(_ file: ObjectFile, of object: StoredObject, _ entry: ObjectEntry) throws
    -> RequestedFile
  {
    var shown = shown(file)
    shown.salt = file.salt
    shown.sealedBytes = object.record.partBytes[object.parts(ofFile: file.number).content]
    return RequestedFile(object: object, file: shown, labels: try labels(of: file, in: entry))
  }

  /// Returns the files of an object that the caller may get and that `isSelected` accepts, in the
  /// order of their numbers.
  package func requestedFiles(of id: ObjectID, where isSelected: (ObjectFile) -> Bool) throws
    -> [RequestedFile]
  {
    guard let entry = try entry(id), let object = try objectTable.object(of: entry) else {
      return []
    }
    return try fileTable.files(of: entry).filter { isNamed($0) && isSelected($0) }.map {
      try requested($0, of: object, entry)
    }
  }

  /// Returns the ids of the objects, at any site, that belong to a patient, study, series, file or
  /// object with this id.
  package func objectIDs(coveredBy id: [UInt8]) throws -> [ObjectID] {
    try siteTable.sites().flatMap { try nameTable(of: $0.site).matches(of: id) }.map(\.objectID)
  }

  /// Returns the stored copy of the file with this id and the entry of its object, or nil if the
  /// caller sees none. The caller's own site comes first, and then the oldest copy, so a site
  /// cannot take over the id of another site's file.
  ///
  /// - Parameter objectID: If not nil, only this object is searched, and an owner also gets a
  ///   removed file.
  package func copy(of id: FileID, in objectID: ObjectID?) throws -> (ObjectFile, ObjectEntry)? {
    let copies = try fileTable.copies(of: id).filter {
      objectID == nil ? $0.file.isVisible : $0.objectID == objectID && isNamed($0.file)
    }
    for copy in copies.filter({ $0.site == audience.site }) + copies {
      if let entry = try entry(copy.objectID) { return (copy.file, entry) }
    }
    return nil
  }

  /// Returns a record with only the key slices of an object (its pictures with an embedding) and
  /// the rows that are needed to decrypt them. Returns nil if the object has no key slices.
  package func keySlices(of id: ObjectID) throws -> ObjectRecord? {
    guard let entry = try entry(id) else { return nil }
    let pictures = try pictureTable.visiblePictures(of: entry).filter {
      !$0.sealedEmbedding.isEmpty
    }
    if pictures.isEmpty { return nil }
    let rows = try entry.rowNames.filter { $0.kind != .labels }.compactMap {
      try row($0, at: entry.site)
    }
    return ObjectRecord(objectID: id.bytes, site: entry.site, pictures: pictures, rows: rows)
  }

  /// Returns the ids of patients, studies, series, files and objects that begin with the prefix and
  /// that the caller sees. If the caller's own site has such ids, those of other sites are left
  /// out.
  package func ids(startingWith prefix: IDPrefix) throws -> [[UInt8]] {
    var found: [String: Set<[UInt8]>] = [:]
    for copy in try fileTable.copies(.id, startingLike: prefix.first)
    where try prefix.matches(copy.file.fileID) && isNamed(copy.file) && entry(copy.objectID) != nil
    {
      found[copy.site, default: []].insert(copy.file.fileID)
    }
    let objects = try objectTable.entries(
      from: "objects o WHERE object_id BETWEEN ? AND ? LIMIT 100",
      [.blob(prefix.first), .blob(prefix.last)])
    for entry in objects where audience.sees(entry) {
      found[entry.site, default: []].insert(entry.id.bytes)
    }
    for site in try siteTable.sites().map(\.site) {
      let names = nameTable(of: site)
      for id in try names.subjects(startingWith: prefix)
      where try names.matches(of: id).contains(where: { try entry($0.objectID) != nil }) {
        found[site, default: []].insert(id)
      }
      guard site == audience.site else { continue }
      for id in try typedRowIndex(of: site).formerPatients(startingWith: prefix) {
        found[site, default: []].insert(id)
      }
    }
    return (audience.site.flatMap { found[$0] } ?? Set(found.values.joined())).inOrder
  }

  /// Returns the present version of a row with only the sealed part that is meant for the caller. A
  /// row has one sealed part for its own site, and may have a second one (`shared`) for other
  /// sites. Returns nil if the row does not exist, or if a user of another site asks for a row
  /// without that second part.
  package func row(_ name: RowName, at site: String) throws -> SealedRow? {
    try rowTable(of: site).present(name).flatMap { shown($0, at: site) }
  }

  package func row(_ version: RowVersion, at site: String) throws -> SealedRow? {
    try rowTable(of: site).row(version).flatMap { shown($0, at: site) }
  }

  private func shown(_ row: SealedRow, at site: String) -> SealedRow? {
    var row = row
    if audience.site != site { row.sealed = [] }
    if audience.site != site, audience.isUser { return row.shared.isEmpty ? nil : row }
    row.shared = []
    return row
  }

  private func labels(of file: ObjectFile, in entry: ObjectEntry) throws -> SealedRow? {
    guard isNamed(file), let row = try row(RowName(.labels, file.fileID), at: entry.site) else {
      return nil
    }
    return row.stated.parent == entry.series?.bytes ? row : nil
  }

  /// Whether the caller gets the file's id.
  private func isNamed(_ file: ObjectFile) -> Bool {
    audience.isUser ? file.isVisible : file.isKept
  }

  private func shown(_ file: ObjectFile) -> ObjectFile {
    ObjectFile(
      number: file.number, fileID: isNamed(file) ? file.fileID : [],
      removedAtMilliseconds: file.removedAtMilliseconds, erased: file.erased && !audience.isUser,
      instanceToken: audience.isOwner ? file.instanceToken : [])
  }
}

/// A file that a caller wants to fetch or list, with its object and its labels.
package struct RequestedFile: Sendable {
  package let object: StoredObject
  package var file: ObjectFile
  let labels: SealedRow?

  /// An upper bound of the bytes that the file, its description and its labels add to a record.
  package var recordBytes: Int {
    Int(object.record.partBytes[object.parts(ofFile: file.number).description])
      + (labels?.answerBytes ?? 0) + 200
  }
}

extension ObjectRecord {
  /// Adds a file and its row of labels to this record, which a master sends to `audience`.
  ///
  /// Every caller gets the file's sealed metadata. Only a caller of the object's own site also gets
  /// the two sealed parts that identify the patient: the metadata of the original file, and the
  /// data that pseudonymisation has removed from it.
  package mutating func add(_ requested: RequestedFile, for audience: Audience) {
    var file = requested.file
    if audience.site != site {
      file.sealed = file.sealed.map { FileDescription(sealedMetadata: $0.sealedMetadata) }
    }
    if file.sealed == nil { file.salt = [] }
    files.append(file)
    if let labels = requested.labels, !rows.contains(where: { $0.name == labels.name }) {
      rows.append(labels)
    }
  }
}
