import Base
import Keys
import Messages
import RPC
import SQLite

/// The table of uploads in progress, and of the last epoch of each object. The epoch numbers the
/// attempts to upload an object, and is never used twice.
package struct UploadTable: StateTable {
  package let database: Database

  func lastEpoch(of id: ObjectID) throws(DatabaseError) -> UInt32 {
    try database.first("SELECT epoch FROM epochs WHERE object_id = ?", [.id(id)]) {
      UInt32($0.integer(0))
    } ?? 0
  }

  func pendingUploads() throws(DatabaseError) -> [PendingUpload] {
    var uploads: [PendingUpload] = []
    try database.query("SELECT object_id, epoch FROM uploads") { (row) throws(DatabaseError) in
      uploads.append(PendingUpload(objectID: try row.objectID(0), epoch: UInt32(row.integer(1))))
    }
    return uploads
  }

  /// Checks whether the log command `upload`, which completes the upload of an object, would be
  /// accepted at `time`. Changes nothing, and throws the reason if it would be refused.
  ///
  /// - Returns: nil if it would be accepted, or the earlier reply if `upload` repeats a command
  ///   that has already stored the object.
  package func check(_ upload: CommitUpload, at time: Timestamp) throws -> CommitReply? {
    if let reply = try firstReply(to: upload) { return reply }
    _ = try checked(upload, at: time)
    try refuseErasedFiles(of: upload)
    return nil
  }

  /// Returns the epoch for the next attempt of an upload, or nil if its object is stored. Throws as
  /// ``check(_:at:)`` does.
  package func nextEpoch(ofNew upload: CommitUpload, at time: Timestamp) throws -> UInt32? {
    guard try check(upload, at: time) == nil else { return nil }
    return try lastEpoch(of: RecordRules.objectID(upload.record?.objectID ?? [])) + 1
  }

  /// Throws if the upload would bring back an erased file, also one without an instance token. A
  /// rewrite only keeps files that are stored.
  private func refuseErasedFiles(of upload: CommitUpload) throws {
    guard let record = upload.record, upload.replaces.isEmpty, !upload.overridesErasure else {
      return
    }
    try exclusionTable.refuseErasedFiles(of: record, with: upload.commit ?? RowCommit())
  }

  private func firstReply(to upload: CommitUpload) throws -> CommitReply? {
    guard let record = upload.record, let commit = upload.commit else { return nil }
    return try database.message(
      "SELECT reply FROM epochs WHERE object_id = ? AND request = ?",
      [.blob(record.objectID), .blob(commit.requestID(at: record.site))])
  }

  private func checked(_ upload: CommitUpload, at time: Timestamp) throws -> any CheckedUpload {
    let record = upload.record ?? ObjectRecord()
    if let entry = try objectTable.entry(named: record.objectID), entry.site != record.site {
      throw RPCError(.idTaken, "another site's object has this id")
    }
    if !upload.replaces.isEmpty { return try Replacement(upload, at: time, in: database) }
    return try CheckedCommit(
      upload.commit ?? RowCommit(), of: record.site, storing: record,
      overridesErasure: upload.overridesErasure, at: time, in: database)
  }

  func apply(_ begin: BeginUpload, at time: Timestamp) throws -> LogOutcome {
    let id = try RecordRules.objectID(begin.objectID)
    if try objectTable.epoch(of: id) != nil { return LogOutcome(existed: true) }
    let last = try lastEpoch(of: id)
    guard begin.epoch > last else {
      var outcome = LogOutcome(.staleEpoch, "epoch \(begin.epoch) was used already")
      outcome.epoch = last
      return outcome
    }
    if let refusal = try siteTable.quotaRefusal(begin) { return refusal }
    try database.query(
      """
      INSERT INTO epochs VALUES (?, ?, 0, x'', x'')
      ON CONFLICT (object_id) DO UPDATE SET epoch = excluded.epoch
      """,
      [.id(id), .integer(Int64(begin.epoch))])
    try database.query(
      "INSERT INTO uploads VALUES (?, ?, ?, ?, ?, ?)",
      [
        .id(id), .integer(Int64(begin.epoch)), .integer(Int64(time.milliseconds)),
        .text(begin.site), .integer(Int64(clamping: begin.sealedBytes)),
        .integer(Int64(max(1, begin.fileCount))),
      ])
    for placement in begin.placements {
      try placementTable.insert(placement, of: id, epoch: begin.epoch)
    }
    return LogOutcome()
  }

  func apply(_ upload: CommitUpload, at time: Timestamp) throws -> Applied {
    var record = upload.record ?? ObjectRecord()
    let id = try RecordRules.objectID(record.objectID)
    if let reply = try firstReply(to: upload) {
      try discard(id, epoch: upload.epoch)
      return Applied(outcome: LogOutcome(existed: true, commit: reply))
    }
    try database.query(
      "DELETE FROM uploads WHERE object_id = ? AND epoch = ?", [.id(id), .number(upload.epoch)])
    guard database.changes == 1 else { throw RPCError(.uploadSwept, "the upload was aborted") }
    let commit: any CheckedUpload
    do {
      try keyTable.requireOpen([KeyID(sealing: upload.encryptedThreshold)])
      commit = try checked(upload, at: time)
      // At the first level, other masters may apply this entry without the rule.
      if try database.level() > ClusterLevel.first { try refuseErasedFiles(of: upload) }
    } catch let refusal as RPCError {
      // Something changed during the upload, so its shadows are garbage.
      try placementTable.discardPlacements(of: id, epoch: upload.epoch)
      throw refusal
    }
    commit.date(&record)
    try objectTable.insert(
      record, in: commit.series, epoch: upload.epoch, threshold: upload.encryptedThreshold)
    // The placements in the commit replace those from the start of the upload.
    try placementTable.removePlacements(of: id, epoch: upload.epoch)
    for placement in upload.placements {
      try placementTable.insert(placement, of: id, epoch: upload.epoch)
    }
    let applied = try commit.apply()
    try database.query(
      "UPDATE epochs SET request = ?, reply = ? WHERE object_id = ?",
      [
        .blob(upload.commit?.requestID(at: record.site) ?? []),
        .blob(applied.outcome?.commit?.encoded() ?? []), .id(id),
      ])
    return applied
  }

  func apply(_ abort: AbortUpload) throws(DatabaseError) {
    guard let id = ObjectID(abort.objectID) else { return }
    try discard(id, epoch: abort.epoch)
  }

  /// Discards an upload that will not be finished.
  private func discard(_ id: ObjectID, epoch: UInt32) throws(DatabaseError) {
    try database.query(
      "DELETE FROM uploads WHERE object_id = ? AND epoch = ?", [.id(id), .integer(Int64(epoch))])
    // If the upload committed or was aborted before, its placements must stay.
    if database.changes == 1 { try placementTable.discardPlacements(of: id, epoch: epoch) }
  }
}

/// The checked changes that take effect together with a new object.
protocol CheckedUpload {
  var series: SeriesID? { get }
  /// Sets the times at which the record's files count as stored.
  func date(_ record: inout ObjectRecord)
  /// Applies the changes. Call it after the object is inserted.
  func apply() throws -> Applied
}

extension RowCommit {
  /// Returns 16 bytes that identify this request to write rows among the requests of all sites, so
  /// that a repeated request takes effect only once.
  package func requestID(at site: String) -> [UInt8] {
    Array(sha256(commitID + site.utf8).prefix(16))
  }
}
