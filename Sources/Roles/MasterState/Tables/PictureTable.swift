import Base
import Keys
import Messages
import RPC
import SQLite

/// The table of each object's pictures, with the masked hash codes and sealed descriptors by which
/// searches find them. These can be computed again, so the table keeps no history.
package struct PictureTable: StateTable {
  package let database: Database

  /// Returns the pictures of an object, without the features that only the journal has (see
  /// ``FeatureTable``).
  package func pictures(of entry: ObjectEntry) throws -> [SearchablePicture] {
    let stored: PicturesFact? = try database.message(
      "SELECT record FROM pictures WHERE object = ?", [.integer(entry.number)])
    guard var pictures = stored?.pictures, let first = pictures.first else { return [] }
    for at in pictures.indices {
      pictures[at].encoder = first.encoder
      guard let short = pictures[at].code, short.bits == 0 else { continue }
      pictures[at].code = first.code
      pictures[at].code?.code = short.code
    }
    return pictures
  }

  /// Returns the pictures in their stored form, which omits the encoder and the code's parameters
  /// that they share with the first picture.
  private static func shortened(_ pictures: [SearchablePicture]) -> PicturesFact {
    var pictures = pictures
    var like = pictures[0].code ?? MaskedCode()
    for at in pictures.indices.dropFirst() {
      pictures[at].encoder = 0
      like.code = pictures[at].code?.code ?? 0
      if pictures[at].code == like { pictures[at].code = MaskedCode(code: like.code) }
    }
    return PicturesFact(pictures: pictures)
  }

  /// The pictures of the files that are not removed.
  func visiblePictures(of entry: ObjectEntry) throws -> [SearchablePicture] {
    if entry.visibleFiles == 0 { return [] }
    let all = try pictures(of: entry)
    if entry.visibleFiles == entry.keptFiles { return all }
    let files = try fileTable.files(of: entry)
    return all.filter { files[Int($0.file)].isVisible }
  }

  /// Returns the encoded `Coding` of an object. If its features are lost, the coding names no
  /// model, so that its owner computes them again.
  func coding(of entry: ObjectEntry) throws -> [UInt8] {
    var coding: Coding =
      try database.message("SELECT coding FROM pictures WHERE object = ?", [.integer(entry.number)])
      ?? Coding()
    if coding.encoder != 0, try featureTable.outline(of: entry) == nil { coding.model = 0 }
    return coding.encoded()
  }

  /// Replaces the pictures of an object. Both lists have the form that ``pictures(of:)`` returns.
  func replace(_ old: [SearchablePicture], by new: [SearchablePicture], of entry: ObjectEntry)
    throws
  {
    let number = DatabaseValue.integer(entry.number)
    try keyTable.count(old.indexKeys, of: entry.site, by: -1)
    try keyTable.count(new.indexKeys, of: entry.site, by: 1)
    if !old.isEmpty { try database.query("DELETE FROM pictures WHERE object = ?", [number]) }
    if new.first?.encoder ?? 0 == 0 { try featureTable.delete(of: entry) }
    if new.isEmpty { return }
    try database.query(
      "INSERT INTO pictures VALUES (?, ?, ?)",
      [
        number, .blob(ObjectRecord(pictures: new).coding.encoded()),
        .blob(Self.shortened(new).encoded()),
      ])
  }

  func apply(_ set: SetCodes) throws -> Applied {
    let entries = try set.objects.map { try objectTable.entry(named: $0.objectID) }
    guard entries.allSatisfy({ $0 == nil || $0?.site == set.site }) else {
      throw RPCError(.notOwner, "the object belongs to another site")
    }
    var outcome = LogOutcome()
    var changed: Set<ObjectID> = []
    for (new, entry) in zip(set.objects, entries) {
      let old = try entry.map { try pictures(of: $0) }
      // A retry finds its own pictures.
      if let entry, old == new.pictures.withoutFeatures,
        try featureTable.outline(of: entry)
          == FeaturesFact(of: new.pictures).map(FeatureOutline.init)
      {
        continue
      }
      guard let entry, let old, ObjectRecord(pictures: old).revision == new.previousDigest,
        let pictures = try result(of: new, on: old, entry),
        try !new.pictures.indexKeys.contains(where: keyTable.isClosed)
      else {
        outcome.skipped += 1
        continue
      }
      try replace(
        old, by: new.adds ? pictures : featureTable.detach(from: pictures, of: entry), of: entry)
      changed.insert(entry.id)
    }
    return Applied(outcome: outcome, changed: changed)
  }

  /// Returns the object's pictures after the change, or nil if the change does not fit the object.
  private func result(of change: RecodedObject, on old: [SearchablePicture], _ entry: ObjectEntry)
    throws -> [SearchablePicture]?
  {
    guard change.adds else {
      return change.pictures.map(\.index) == old.map(\.index) ? change.pictures : nil
    }
    let coding = ObjectRecord(pictures: old).coding
    for picture in change.pictures {
      guard ObjectRecord(pictures: [picture]).coding == coding, picture.sealedEmbedding.isEmpty,
        try fileTable.file(picture.file, of: entry)?.isKept == true
      else { return nil }
    }
    let all = (old + change.pictures).sorted { $0.index < $1.index }
    return (try? RecordRules.check(all, areStored: true)) == nil ? nil : all
  }
}

extension [SearchablePicture] {
  /// The versions of the index key with which the hash codes of these pictures are masked. The
  /// index key is the secret from which the masks are derived.
  package var indexKeys: Set<KeyID> {
    Set(compactMap(\.code).map { KeyID(.index, $0.indexKeyVersion) })
  }
}
