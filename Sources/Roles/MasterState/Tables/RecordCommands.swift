import Base
import Enrollment
import Keys
import Messages
import RPC
import SQLite

extension LogOutcome {
  package static let imageRemoved = LogOutcome(
    .imageRemoved, "the image is removed and can be restored")
  static let notOwner = LogOutcome(.notOwner, "the image belongs to another owner")
}

/// The life of a record after its upload: removal, restoration, resealing and re-coding.
package struct RecordCommands: StateTable {
  package let database: Database

  func apply(_ set: SetCodes, at time: UInt64) throws(DatabaseError) -> Applied {
    for image in set.images {
      if let owner = try imageTable.owner(of: image.objectID), owner != set.owner {
        return Applied(outcome: .notOwner)
      }
    }
    var (outcome, changes): (LogOutcome, [ImageEvent]) = (LogOutcome(), [])
    for image in set.images {
      guard let old = try imageTable.row(image.objectID), !old.record.isRemoved else {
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
      try imageTable.delete(old)
      // A first embedding replaces nothing, and a copy of each new record would double the state.
      if old.record.pictures.map(\.withoutEmbedding) != image.pictures.map(\.withoutEmbedding)
        || old.record.pictures.contains(where: { !$0.sealedEmbedding.isEmpty })
      {
        try supersededTable.keepSuperseded(old.record, at: time)
      }
      try imageTable.insert(new)
      changes.append(.resealed(new.record))
    }
    return Applied(outcome: outcome, changes: changes)
  }

  private func mayReplace(_ old: ObjectRecord, by new: ObjectRecord) throws(DatabaseError) -> Bool {
    for key in new.keys where try keyTable.isClosed(key) { return false }
    // The usage of keys counts the record's version only, so another one could be destroyed.
    return new.pictures.flatMap(\.keyVersions).allSatisfy { $0 == old.imageKeyVersion }
      && new.pictures.map(\.frame) == old.pictures.map(\.frame)
  }

  /// Hides an image, or restores it if `time` is 0. The id of a pack stands for all its files.
  func setRemoval(of id: [UInt8], owner: String, to time: UInt64) throws(DatabaseError) -> Applied {
    let member = try packTable.member(id)
    guard var row = try imageTable.row(member?.packID ?? id) else {
      return Applied(outcome: LogOutcome())
    }
    guard row.record.owner == owner else { return Applied(outcome: .notOwner) }
    if row.record.isPack {
      var named = if let member { [member] } else { try packTable.members(of: id) }
      // Undo only the last removal. Files that were removed before it stay removed.
      if time == 0, let last = named.filter({ !$0.isGone }).map(\.file.removedAtMilliseconds).max()
      {
        named.removeAll { $0.file.removedAtMilliseconds != last }
      }
      var changed: [PackTable.Member] = []
      for one in named
      where !one.isGone && one.file.isVisible == (time > 0) {
        // Another copy of the instance stays.
        if time == 0,
          try tokenTable.image(that: .describes, one.file.instanceToken, owner: owner) != nil
        {
          continue
        }
        changed.append(one)
      }
      return Applied(
        outcome: LogOutcome(existed: !changed.isEmpty, packedFiles: UInt32(changed.count)),
        changes: try packTable.setRemoval(of: changed, to: time))
    }
    guard row.record.isRemoved != (time > 0) else { return Applied(outcome: LogOutcome()) }
    try imageTable.delete(row)
    row.record.removedAtMilliseconds = time
    try imageTable.insert(row)
    return Applied(
      outcome: LogOutcome(existed: true), changes: [time > 0 ? .deleted(id) : .stored(row.record)])
  }

  /// Deletes a record for good. Its shadows become garbage.
  func discard(_ row: ImageRow) throws(DatabaseError) {
    let record = row.record
    try supersededTable.forgetSuperseded([record.objectID])
    try placementTable.discardPlacements(of: record.objectID, epoch: row.epoch)
    try ownerTable.count(
      images: -Int64(record.keptFiles), bytes: -Int64(record.sealedBytes), of: record.owner)
    if record.isPack { try packTable.deleteFiles(of: record.objectID) }
    try imageTable.delete(row)
  }

  func apply(_ reseal: ResealImage, at time: UInt64) throws(DatabaseError) -> Applied {
    guard var new = reseal.record, var row = try imageTable.row(new.objectID),
      row.record.owner == new.owner
    else {
      return Applied(
        outcome: LogOutcome(.notStored, "this owner has no such image"))
    }
    let old = row.record
    // A retry finds its own record.
    if old.wrappedDataKey == new.wrappedDataKey { return Applied(outcome: LogOutcome()) }
    guard old.revision == reseal.previousDigest else {
      return Applied(
        outcome: LogOutcome(.recordChanged, "the record has changed meanwhile"))
    }
    if let refusal = try refusal(of: new, under: new.keys) { return Applied(outcome: refusal) }
    (new.sealedBytes, new.sealedTag) = (old.sealedBytes, old.sealedTag)
    new.tokens = old.tokens
    new.storedAtMilliseconds = old.storedAtMilliseconds
    new.removedAtMilliseconds = old.removedAtMilliseconds
    (new.fileCount, new.partBytes, new.files, new.packID) = (old.fileCount, old.partBytes, [], [])
    try packTable.summarise(&new)
    try imageTable.delete(row)
    try supersededTable.keepSuperseded(old, at: time)
    row.record = new
    try imageTable.insert(row)
    return Applied(outcome: LogOutcome(), changes: new.isRemoved ? [] : [.resealed(new)])
  }

  func apply(_ reseal: ResealThreshold) throws(DatabaseError) {
    guard let old = try imageTable.row(reseal.objectID), old.epoch == reseal.epoch else { return }
    var new = old
    new.threshold = reseal.encryptedThreshold
    if try keyTable.isClosed(new.thresholdKey) { return }
    try imageTable.delete(old)
    try imageTable.insert(new)
  }

  func apply(_ set: SetWithheld) throws(DatabaseError) {
    try database.query(
      set.withheld
        ? "INSERT OR IGNORE INTO withheld VALUES (?, ?)"
        : "DELETE FROM withheld WHERE owner = ? AND patient = ?",
      [.text(set.owner), .blob(set.patientToken)])
  }

  /// Why the owner must seal a new record differently; nil if it can be stored.
  package func refusal(of record: ObjectRecord, under keys: Set<KeyID>) throws(DatabaseError)
    -> LogOutcome?
  {
    for key in keys where try keyTable.isClosed(key) {
      return LogOutcome(.keyClosed, "the record is sealed under a key that has a successor")
    }
    guard !record.withheld, !record.patientToken.isEmpty,
      try database.hasRow(
        "withheld WHERE owner = ? AND patient IN (?, ?)",
        [.text(record.owner), .blob(record.patientToken), .blob(record.aliasToken)])
    else { return nil }
    return LogOutcome(.patientWithheld, "the patient's images are withheld")
  }

  /// Makes room for a record that is about to become visible.
  func removeOtherCopy(of record: ObjectRecord, at time: UInt64) throws(DatabaseError) -> Applied {
    guard let token = record.tokens?.instance,
      let id = try tokenTable.image(that: .describes, token, owner: record.owner)
    else { return Applied() }
    let removal = try setRemoval(of: id, owner: record.owner, to: max(1, time))
    return try packTable.member(id) == nil
      ? Applied(replaced: id) : Applied(changes: removal.changes)
  }

  func apply(_ restore: RestoreImage, at time: UInt64) throws(DatabaseError) -> Applied {
    var other = Applied()
    let member = try packTable.member(restore.objectID)
    if let stored = try imageTable.row(member?.packID ?? restore.objectID)?.record,
      case let record = member.map({ stored.record(of: $0.file) }) ?? stored,
      record.owner == restore.owner, record.isRemoved, !record.isPack
    {
      if restore.forUpload,
        let refusal = try tokenTable.instanceRefusal(of: record, replacing: restore.replaces)
      {
        return Applied(outcome: refusal)
      }
      other = try removeOtherCopy(of: record, at: time)
    }
    var applied = try setRemoval(of: restore.objectID, owner: restore.owner, to: 0)
    (applied.changes, applied.replaced) = (other.changes + applied.changes, other.replaced)
    return applied
  }

  package func exclusions(among names: [[UInt8]], of owner: String) throws(DatabaseError)
    -> CheckExcludedReply
  {
    let asked = Set(names)
    var found: Set<[UInt8]> = []
    var version: [UInt8] = []
    try database.query(
      "SELECT patient FROM withheld WHERE owner = ? ORDER BY patient", [.text(owner)]
    ) { (row) throws(DatabaseError) in
      found.insert(row.blob(0))
      version += row.blob(0)
    }
    // Rows of erasures are never deleted, so their number identifies them.
    try database.query("SELECT count(*) FROM erasures", []) { (row) throws(DatabaseError) in
      version.append(bigEndian: row.integer(0))
    }
    if !asked.isEmpty {
      try database.query("SELECT object_id FROM erasures", []) { (row) throws(DatabaseError) in
        if asked.contains(row.blob(0)) { found.insert(row.blob(0)) }
      }
    }
    for name in asked
    where try database.hasRow(
      "tokens WHERE token = ? AND purpose = ?",
      [.blob(name), .integer(TokenPurpose.erased.rawValue)])
    {
      found.insert(name)
    }
    return CheckExcludedReply(excluded: names.map(found.contains), version: sha256(version))
  }
}
