import Enrollment
import Messages
import SQLite

/// Re-coding: an owner replaces the codes, descriptors or embeddings of its images.
extension StateMachine {
  func apply(_ set: SetCodes, at time: UInt64) throws(DatabaseError) -> Applied {
    for image in set.images {
      if let owner = try owner(of: image.imageID), owner != set.owner {
        return Applied(outcome: .notOwner)
      }
    }
    var (outcome, changes): (LogOutcome, [Change]) = (LogOutcome(), [])
    for image in set.images {
      guard let old = try row(image.imageID), !old.record.isRemoved else {
        outcome.skipped += 1
        continue
      }
      // A retry finds its own pictures.
      if old.record.pictures == image.pictures { continue }
      var new = old
      new.record.pictures = image.pictures
      guard old.record.revision == image.previousDigest, try mayReplace(old.record, by: new.record)
      else {
        outcome.skipped += 1
        continue
      }
      try delete(old)
      // A first embedding replaces nothing, and a copy of each new record would double the state.
      if old.record.pictures.map(\.withoutEmbedding) != image.pictures.map(\.withoutEmbedding)
        || old.record.pictures.contains(where: { !$0.sealedEmbedding.isEmpty })
      {
        try keepSuperseded(old.record, at: time)
      }
      try insert(new)
      changes.append(.resealed(new.record))
    }
    return Applied(outcome: outcome, changes: changes)
  }

  private func mayReplace(_ old: ImageRecord, by new: ImageRecord) throws(DatabaseError) -> Bool {
    for key in new.keys where try isClosed(key) { return false }
    // The usage of keys counts the record's version only, so another one could be destroyed.
    return new.pictures.flatMap(\.keyVersions).allSatisfy { $0 == old.imageKeyVersion }
      && new.pictures.map(\.frame) == old.pictures.map(\.frame)
  }

  func countCoding(of record: ImageRecord, by step: Int64) throws(DatabaseError) {
    let coding = record.coding
    if coding.origins.isEmpty { return }
    let key: [DatabaseValue] = [.text(record.owner), .blob(coding.encoded())]
    try database.query(
      """
      INSERT INTO codings VALUES (?, ?, ?)
      ON CONFLICT DO UPDATE SET images = images + excluded.images
      """, key + [.integer(step)])
    if step > 0 { return }
    try database.query("DELETE FROM codings WHERE owner = ? AND coding = ? AND images = 0", key)
  }

  func codings(of owner: String) throws(DatabaseError) -> [CodingCount] {
    var counts: [CodingCount] = []
    try database.query(
      "SELECT coding, images FROM codings WHERE owner = ? LIMIT 1000", [.text(owner)]
    ) { (row) throws(DatabaseError) in
      counts.append(
        CodingCount(coding: try? Coding(decoding: row.blob(0)), images: UInt64(row.integer(1))))
    }
    return counts
  }
}
