import Base
import Messages
import RPC
import SQLite

/// A file with the image that has it: itself, or its pack.
package struct StoredFile: Sendable {
  package var image: StoredObject
  /// That of the file.
  package var record: ObjectRecord
}

/// The files of packs (docs/formats/pack.md).
///
/// Invariant: of all images and files with one id, at most one is not gone.
package struct PackTable: StateTable {
  package let database: Database

  package struct Member: Sendable {
    package let packID: [UInt8]
    /// It has its id, also if it is gone.
    package var file: ObjectFile

    package var isGone: Bool { file.salt.isEmpty }
  }

  /// Of ids and tokens, as in the indexes.
  static let indexedBytes = 6
  /// Bounds a lookup, because an owner could choose ids that begin alike.
  private static let maximumAlike = 8

  // MARK: Reads

  private func members(where condition: String, _ values: [DatabaseValue]) throws(DatabaseError)
    -> [Member]
  {
    try database.all(
      """
      SELECT p.object_id, f.number, f.object_id, removed_at, erased, instance, salt
      FROM files f JOIN packs p ON p.number = f.pack WHERE \(condition) ORDER BY f.pack, f.number
      """, values
    ) {
      Member(
        packID: $0.blob(0),
        file: ObjectFile(
          number: UInt32($0.integer(1)), objectID: $0.blob(2),
          removedAtMilliseconds: UInt64($0.integer(3)), erased: $0.integer(4) != 0,
          instanceToken: $0.blob(5), salt: $0.blob(6)))
    }
  }

  private func members(_ column: String, startingLike name: [UInt8]) throws(DatabaseError)
    -> [Member]
  {
    if name.isEmpty { return [] }
    return try members(
      where: "substr(f.\(column), 1, \(Self.indexedBytes)) = ?",
      [.blob(Array(name.prefix(Self.indexedBytes)))])
  }

  /// In the order of their numbers, also those that are gone.
  package func members(of packID: [UInt8]) throws(DatabaseError) -> [Member] {
    try members(where: "p.object_id = ?", [.blob(packID)])
  }

  /// The files with this id, also those that are gone.
  func copies(of id: [UInt8]) throws(DatabaseError) -> [Member] {
    try members("object_id", startingLike: id).filter { $0.file.objectID == id }
  }

  package func member(_ id: [UInt8]) throws(DatabaseError) -> Member? {
    try copies(of: id).first { !$0.isGone }
  }

  /// The id of the image whose shadows have this file.
  package func storedID(of id: [UInt8]) throws(DatabaseError) -> [UInt8] {
    try member(id)?.packID ?? id
  }

  func objectIDs(startingWith prefix: IDPrefix) throws(DatabaseError) -> [[UInt8]] {
    try members("object_id", startingLike: prefix.range.lowerBound.bytes).filter {
      !$0.isGone && ObjectID($0.file.objectID).map(prefix.range.contains) == true
    }.map(\.file.objectID)
  }

  /// The id of the owner's file that has this token and is not removed.
  package func instance(_ token: [UInt8], owner: String) throws(DatabaseError) -> [UInt8]? {
    for member in try members("instance", startingLike: token)
    where member.file.instanceToken == token && member.file.isVisible {
      if try imageTable.owner(of: member.packID) == owner { return member.file.objectID }
    }
    return nil
  }

  func hiddenNumbers(of packID: [UInt8]) throws(DatabaseError) -> Set<UInt32> {
    Set(
      try members(where: "p.object_id = ? AND removed_at > 0", [.blob(packID)]).map(\.file.number))
  }

  func removedFiles(until time: UInt64, limit: Int) throws(DatabaseError) -> [[UInt8]] {
    try database.all(
      "SELECT object_id FROM files WHERE removed_at > 0 AND salt != x'' AND removed_at <= ? LIMIT ?",
      [.integer(Int64(clamping: time)), .integer(Int64(limit))]
    ) { $0.blob(0) }
  }

  /// A file by its id, also a removed one. Nil for the id of a pack.
  ///
  /// - Parameter known: is not read again.
  package func file(_ id: [UInt8], near known: StoredObject? = nil) throws -> StoredFile? {
    guard let member = try member(id) else {
      guard let image = try imageTable.image(id), !image.record.isPack else { return nil }
      return StoredFile(image: image, record: image.record)
    }
    let image =
      known?.record.objectID == member.packID ? known : try imageTable.image(member.packID)
    return image.map { StoredFile(image: $0, record: $0.record.record(of: $0.sized(member.file))) }
  }

  /// Whether a file cannot join a new pack. Only the upload of one file replaces or restores
  /// another.
  package func isTaken(_ file: ObjectFile, owner: String, study: [UInt8]) throws(DatabaseError)
    -> Bool
  {
    let alike = try members("object_id", startingLike: file.objectID)
    let instances = try members("instance", startingLike: file.instanceToken)
    guard max(alike.count, instances.count) < Self.maximumAlike,
      !alike.contains(where: { $0.file.objectID == file.objectID && !$0.isGone }),
      try imageTable.owner(of: file.objectID) == nil
    else { return true }
    let isKnown = try database.hasRow("tokens WHERE token = ?", [.blob(file.instanceToken)])
    guard isKnown || !instances.isEmpty else { return false }
    let record = ObjectRecord(
      objectID: file.objectID, owner: owner,
      tokens: StudyTokens(study: study, instance: file.instanceToken))
    return try tokenTable.instanceRefusal(of: record, replacing: []) != nil
  }

  /// Why a new pack cannot be stored; nil if it can.
  func refusal(of pack: ObjectRecord) throws(DatabaseError) -> LogOutcome? {
    for file in pack.files
    where try isTaken(file, owner: pack.owner, study: pack.tokens?.study ?? []) {
      return LogOutcome(.instanceExists, "file \(file.number) of the pack is stored or refused")
    }
    return nil
  }

  // MARK: Changes

  /// Takes the files of a new pack, and leaves those that a stored record names.
  func insertFiles(of pack: inout ObjectRecord) throws(DatabaseError) {
    guard pack.isPack else { return }
    try database.query("INSERT INTO packs (object_id) VALUES (?)", [.blob(pack.objectID)])
    let number = try number(of: pack.objectID)
    for file in pack.files {
      try database.query(
        "INSERT INTO files VALUES (?, ?, ?, ?, ?, 0, 0)",
        [
          number, .integer(Int64(file.number)), .blob(file.objectID), .blob(file.instanceToken),
          .blob(file.salt),
        ])
    }
    try summarise(&pack)
  }

  func deleteFiles(of packID: [UInt8]) throws(DatabaseError) {
    let number = try number(of: packID)
    try database.query("DELETE FROM files WHERE pack = ?", [number])
    try database.query("DELETE FROM packs WHERE number = ?", [number])
  }

  private func number(of packID: [UInt8]) throws(DatabaseError) -> DatabaseValue {
    .integer(
      try database.first("SELECT number FROM packs WHERE object_id = ?", [.blob(packID)]) {
        $0.integer(0)
      } ?? 0)
  }

  /// Makes the record of a pack agree with its files.
  func summarise(_ pack: inout ObjectRecord) throws(DatabaseError) {
    guard pack.isPack else { return }
    let all = try members(of: pack.objectID)
    let kept = Set(all.filter { !$0.isGone }.map(\.file.number))
    pack.pictures.removeAll { !kept.contains($0.frame) }
    let visible = all.map(\.file).filter(\.isVisible)
    let named = Set(
      pack.pictures.map(\.frame) + visible.dropFirst(visible.count / 2).prefix(1).map(\.number))
    pack.files = all.filter { !$0.file.isVisible || named.contains($0.file.number) }.map {
      ObjectFile(
        number: $0.file.number, objectID: $0.isGone ? [] : $0.file.objectID,
        removedAtMilliseconds: $0.file.removedAtMilliseconds, erased: $0.file.erased)
    }
    pack.removedAtMilliseconds =
      visible.isEmpty ? all.map(\.file.removedAtMilliseconds).max() ?? 1 : 0
  }

  /// Hides files of one pack, or restores them if `time` is 0.
  func setRemoval(of members: [Member], to time: UInt64) throws(DatabaseError) -> [ImageEvent] {
    try change(members) { $0.removedAtMilliseconds = time }
  }

  /// Deletes the salts of files of one pack. A file cannot be decrypted without its salt.
  ///
  /// - Parameter isOrdered: the slaves will overwrite them.
  func forget(_ members: [Member], isOrdered: Bool) throws(DatabaseError) -> [ImageEvent] {
    guard let packID = members.first?.packID else { return [] }
    try supersededTable.forgetPictures(members.map(\.file.number), of: packID)
    // A move in progress may have copied them.
    if isOrdered, let epoch = try imageTable.epochOfImage(packID) {
      try moveTable.discardMoves(of: packID, epoch: epoch)
    }
    return try change(members) { file in
      (file.salt, file.instanceToken, file.erased) = ([], [], isOrdered)
      file.removedAtMilliseconds = max(1, file.removedAtMilliseconds)
    }
  }

  /// The pack goes with its last file.
  private func change(_ members: [Member], _ edit: (inout ObjectFile) -> Void)
    throws(DatabaseError) -> [ImageEvent]
  {
    guard let packID = members.first?.packID, var row = try imageTable.row(packID) else {
      return []
    }
    let (number, before) = (try number(of: packID), row.record.keptFiles)
    for var file in members.map(\.file) {
      edit(&file)
      try database.query(
        """
        UPDATE files SET instance = ?, salt = ?, removed_at = ?, erased = ?
        WHERE pack = ? AND number = ?
        """,
        [
          .blob(file.instanceToken), .blob(file.salt), .integer(Int64(file.removedAtMilliseconds)),
          .integer(file.erased ? 1 : 0), number, .integer(Int64(file.number)),
        ])
    }
    try imageTable.delete(row)
    try summarise(&row.record)
    try imageTable.insert(row)
    try ownerTable.count(
      images: Int64(row.record.keptFiles - before), bytes: 0, of: row.record.owner)
    if row.record.keptFiles == 0 { try records.discard(row) }
    return [row.record.isRemoved ? .deleted(packID) : .resealed(row.record)]
  }
}

extension StoredObject {
  /// The parts of a pack that have a file's description and its content.
  package func parts(ofFile number: UInt32) -> (description: Int, content: Int) {
    (Int(number), Int(record.fileCount + number))
  }

  /// A file of this pack, with its length.
  package func sized(_ file: ObjectFile) -> ObjectFile {
    var file = file
    file.sealedBytes = UInt64(record.partBytes[parts(ofFile: file.number).content])
    return file
  }
}
