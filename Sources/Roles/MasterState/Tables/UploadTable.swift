import Enrollment
import Messages
import RPC
import SQLite

/// Uploads in progress, and the epochs that they have used.
struct UploadTable: StateTable {
  let database: Database

  func lastEpoch(of id: [UInt8]) throws(DatabaseError) -> UInt32 {
    try database.first("SELECT epoch FROM epochs WHERE object_id = ?", [.blob(id)]) {
      UInt32($0.integer(0))
    } ?? 0
  }

  func pendingUploads() throws(DatabaseError) -> [PendingUpload] {
    try database.all("SELECT object_id, epoch FROM uploads", []) {
      PendingUpload(objectID: $0.blob(0), epoch: UInt32($0.integer(1)))
    }
  }

  /// The outcome of an upload whose id is in use; nil if the id is free.
  private func conflict(_ id: [UInt8], owner: String, lostEpoch: UInt32) throws(DatabaseError)
    -> LogOutcome?
  {
    let stored = try packTable.storedID(of: id)
    guard let present = try imageTable.owner(of: stored) else { return nil }
    guard present == owner else {
      return LogOutcome(.idTaken, "another owner's image has this id")
    }
    if try imageTable.contains(id, owner: owner) { return LogOutcome(existed: true) }
    return try imageTable.epochOfImage(stored) == lostEpoch ? nil : .imageRemoved
  }

  func apply(
    _ begin: BeginUpload, at time: UInt64
  ) throws(DatabaseError) -> LogOutcome {
    if let outcome = try conflict(begin.objectID, owner: begin.owner, lostEpoch: begin.lostEpoch) {
      return outcome
    }
    let last = try lastEpoch(of: begin.objectID)
    guard begin.epoch > last else {
      var outcome = LogOutcome(.staleEpoch, "epoch \(begin.epoch) was used already")
      outcome.epoch = last
      return outcome
    }
    if let refusal = try ownerTable.quotaRefusal(begin) { return refusal }
    try database.query(
      """
      INSERT INTO epochs VALUES (?, ?, 0)
      ON CONFLICT (object_id) DO UPDATE SET epoch = excluded.epoch
      """,
      [.blob(begin.objectID), .integer(Int64(begin.epoch))])
    try database.query(
      "INSERT INTO uploads VALUES (?, ?, ?, ?, ?, ?)",
      [
        .blob(begin.objectID), .integer(Int64(begin.epoch)), .integer(Int64(time)),
        .text(begin.owner), .integer(Int64(clamping: begin.sealedBytes)),
        .integer(Int64(max(1, begin.fileCount))),
      ])
    for placement in begin.placements {
      try placementTable.insert(placement, of: begin.objectID, epoch: begin.epoch)
    }
    return LogOutcome()
  }

  func apply(
    _ commit: CommitUpload, at time: UInt64
  ) throws(DatabaseError) -> Applied {
    guard var record = commit.record else {
      return Applied(outcome: LogOutcome(.invalidArgument, "the commit has no record"))
    }
    let id = record.objectID
    try database.query(
      "DELETE FROM uploads WHERE object_id = ? AND epoch = ?",
      [.blob(id), .integer(Int64(commit.epoch))])
    guard database.changes == 1 else {
      return Applied(
        outcome: LogOutcome(.uploadSwept, "the upload was aborted"))
    }
    (record.storedAtMilliseconds, record.removedAtMilliseconds) = (time, 0)
    var row = ImageRow(
      record: record, epoch: commit.epoch, threshold: commit.encryptedThreshold)
    var ending = try conflict(id, owner: record.owner, lostEpoch: commit.lostEpoch)
    if ending == nil { ending = try records.refusal(of: record, under: row.keys) }
    if ending == nil {
      ending = try tokenTable.instanceRefusal(of: record, replacing: commit.replaces)
    }
    if let ending {
      // Something changed during the upload, so its shadows are garbage.
      try placementTable.discardPlacements(of: id, epoch: commit.epoch)
      return Applied(outcome: ending)
    }
    var (erased, changes): (AuditEvent?, [ImageEvent]) = (nil, [])
    let (lost, lostMember) = (try imageTable.row(id), try packTable.member(id))
    if let lost { try records.discard(lost) }
    if let lostMember { changes = try packTable.forget([lostMember], isOrdered: false) }
    if lost != nil || lostMember != nil {
      erased = AuditEvent(
        action: "erased", images: [id], detail: "an upload replaced a lost image", isAlarm: true)
    }
    let other = try records.removeOtherCopy(of: record, at: time)
    changes = changes.filter { $0.objectID != other.changes.first?.objectID } + other.changes
    try packTable.insertFiles(of: &row.record)
    try imageTable.insert(row)
    try ownerTable.count(
      images: Int64(row.record.keptFiles), bytes: Int64(clamping: record.sealedBytes),
      of: record.owner)
    // The commit has the last word about the places.
    try placementTable.removePlacements(of: id, epoch: commit.epoch)
    for placement in commit.placements {
      try placementTable.insert(placement, of: id, epoch: commit.epoch)
    }
    return Applied(
      outcome: LogOutcome(), changes: changes + [.stored(row.record)], replaced: other.replaced,
      erased: erased)
  }

  /// Discards an upload that will not be finished.
  func discard(_ id: [UInt8], epoch: UInt32) throws(DatabaseError) {
    try database.query(
      "DELETE FROM uploads WHERE object_id = ? AND epoch = ?", [.blob(id), .integer(Int64(epoch))])
    // If the upload committed or was aborted before, its placements must stay.
    if database.changes == 1 { try placementTable.discardPlacements(of: id, epoch: epoch) }
  }
}
