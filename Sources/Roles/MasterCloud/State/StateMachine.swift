import Base
import Messages
import RPC
import Raft
import Replication
import SQLite

/// The state that all masters agree on, in one SQLite file. Only commands of the replicated log
/// change it.
///
/// Applying is deterministic: masters that apply the same commands have the same rows. So this code
/// must not read clocks, random numbers or anything else that is local. Only the thread of
/// ``ClusterState`` uses it.
struct StateMachine {
  let database: Database
  /// How many changes of images are stored for readers. It must be the same on all masters.
  let keptChanges: Int
  /// See ``ClusterLevel/highest``.
  let highestLevel: UInt32

  static let defaultKeptChanges = 1_000_000

  init(
    path: String, keptChanges: Int = defaultKeptChanges, highestLevel: UInt32 = ClusterLevel.highest
  ) throws {
    precondition(keptChanges > 0, "\(keptChanges) changes kept")
    self.keptChanges = keptChanges
    self.highestLevel = highestLevel
    database = try Database(path: path)
    try StateSchema(database).prepare()
    try requireSupport(of: level())
  }

  // MARK: Applying entries

  func appliedIndex() throws(DatabaseError) -> UInt64 {
    UInt64(try database.meta("applied_index"))
  }

  /// The position after which the log continues, and the membership there.
  func base() throws(DatabaseError) -> LogBase {
    let position = Position(
      term: UInt64(try database.meta("applied_term")), index: try appliedIndex())
    let bytes = try database.consensus("membership")
    guard !bytes.isEmpty else { return LogBase(position: position) }
    guard let membership = try? MembershipCodec.decode(bytes) else {
      throw DatabaseError(code: 0, description: "the stored membership cannot be decoded")
    }
    return LogBase(position: position, membership: membership)
  }

  /// Stores the membership.
  func keep(_ membership: Membership) throws(DatabaseError) {
    try database.setConsensus("membership", MembershipCodec.encode(membership))
  }

  /// A hash over all applied entries and their outcomes. States with the same history have the same
  /// hash.
  func hash() throws(DatabaseError) -> [UInt8] { try database.consensus("hash") }

  /// A log entry; the command is nil for entries of the consensus itself.
  struct Step {
    var entry: Entry
    var command: LogCommand?
  }

  /// The result of an entry.
  struct Applied {
    /// Nil for entries of the consensus itself.
    var outcome: LogOutcome?
    /// At most one for each image.
    var changes: [Change] = []
    /// The id of the image that the change has removed, or empty.
    var replaced: [UInt8] = []
  }

  /// A change of the stored images.
  enum Change {
    case stored(ImageRecord)
    case resealed(ImageRecord)
    case deleted([UInt8])

    var imageID: [UInt8] {
      switch self {
      case .stored(let record), .resealed(let record): record.imageID
      case .deleted(let id): id
      }
    }
  }

  /// Applies entries with consecutive indices, starting at `first`.
  ///
  /// The changes and the new position reach the file together, in ``commit()``. Until then only
  /// this connection sees them. If this fails, all changes since the last ``commit()`` are lost,
  /// and this connection refuses everything.
  func apply(_ steps: [Step], first: UInt64) throws(DatabaseError) -> [Applied] {
    try database.begin()
    do throws(DatabaseError) { return try applyAll(steps, first: first) } catch {
      database.abandonTransaction(error)
      throw error
    }
  }

  private func applyAll(_ steps: [Step], first: UInt64) throws(DatabaseError) -> [Applied] {
    let last = try appliedIndex()
    precondition(first == last + 1, "entry \(first) does not follow entry \(last)")
    var hash = try hash()
    var history = try database.consensus("history")
    var results: [Applied] = []
    for (offset, step) in steps.enumerated() {
      let index = first + UInt64(offset)
      var applied = Applied()
      if let command = step.command { applied = try applyOnce(command, at: index) }
      if case .membership(let membership) = step.entry.payload {
        try database.setConsensus("membership", MembershipCodec.encode(membership))
      }
      // Exclude the message text: its wording may differ between versions.
      var decided = applied.outcome
      decided?.message = ""
      let entry = sha256(EntryCodec.encode([step.entry]))
      hash = sha256(hash + entry + (decided?.encoded() ?? []))
      history = sha256(history + entry)
      for change in applied.changes {
        try keep(
          change, replacing: applied.replaced,
          at: ChangeMark(index: index, history: Array(history.prefix(8))))
      }
      results.append(applied)
    }
    try database.setConsensus("hash", hash)
    try database.setConsensus("history", history)
    if let last = steps.last { try database.setMeta("applied_term", Int64(last.entry.term)) }
    try database.setMeta("applied_index", Int64(last) + Int64(steps.count))
    return results
  }

  /// Commits what was applied to the file. It survives the end of the process, but a power failure
  /// may undo it before the next ``checkpoint()``.
  func commit() throws(DatabaseError) { try database.commit() }

  /// How long answers are kept, in log entries: much longer than any client retries.
  private static let answersKept: UInt64 = 100_000
  private static let forgettingInterval: UInt64 = 1024

  /// Applies the command of a request once. A repeated request gets the first answer.
  private func applyOnce(
    _ command: LogCommand, at index: UInt64
  ) throws(DatabaseError) -> Applied {
    if index % Self.forgettingInterval == 0, index > Self.answersKept {
      try database.query(
        "DELETE FROM requests WHERE applied_index <= ?",
        [.integer(Int64(index - Self.answersKept))])
    }
    guard command.client.count == 16 else { return try apply(command) }
    let key: [DatabaseValue] = [
      .blob(command.client), .integer(Int64(bitPattern: command.sequence)),
    ]
    var answer: LogOutcome?
    try database.query(
      "SELECT outcome FROM requests WHERE client = ? AND sequence = ?", key
    ) { (row) throws(DatabaseError) in
      guard let stored = try? LogOutcome(decoding: row.blob(0)) else {
        throw DatabaseError(code: 0, description: "a stored answer cannot be decoded")
      }
      answer = stored
    }
    // Return no change: a repeated answer must not change the index again.
    if let answer { return Applied(outcome: answer) }
    let applied = try apply(command)
    try database.query(
      "INSERT INTO requests VALUES (?, ?, ?, ?)",
      key + [.integer(Int64(index)), .blob(applied.outcome?.encoded() ?? [])])
    return applied
  }

  private func apply(_ command: LogCommand) throws(DatabaseError) -> Applied {
    // A version that does not know the command reaches the same outcome below.
    guard RecordRules.isPlausible(command), try permits(command) else {
      return Applied(outcome: LogOutcome(.invalidArgument, "invalid command"))
    }
    let time = command.proposedAtMilliseconds
    var outcome = LogOutcome()
    switch command.command {
    case .beginUpload(let begin): outcome = try apply(begin, at: time)
    case .commitUpload(let commit): return try apply(commit, at: time)
    case .abortUpload(let abort): try discard(abort.imageID, epoch: abort.epoch)
    case .deleteImage(let delete):
      return try setRemoval(of: delete.imageID, owner: delete.owner, to: max(1, time))
    case .restoreImage(let restore): return try apply(restore, at: time)
    case .eraseImage(let erase): return try apply(erase)
    case .resealImage(let reseal): return try apply(reseal, at: time)
    case .setCodes(let set): return try apply(set, at: time)
    case .forgetSuperseded(let forget): try forgetSuperseded(forget.imageIDs)
    case .resealThreshold(let reseal): try apply(reseal)
    case .setWithheld(let set): try apply(set)
    case .shadowsCollected(let collected): try apply(collected)
    case .beginMove(let begin): outcome = try apply(begin)
    case .commitMove(let commit): outcome = try apply(commit)
    case .abortMove(let abort):
      try discardMove(abort.imageID, abort.epoch, abort.index, named: abort.name)
    case .setSlaveCondition(let set): outcome = try apply(set)
    case .addSlave(let add): outcome = try apply(add)
    case .removeSlave(let remove): outcome = try apply(remove)
    case .raiseLevel(let raise): try apply(raise)
    case .setQuota(let quota): try apply(quota)
    case .keepInventory(let keep): try apply(keep)
    case .acceptState(let accept): try apply(accept)
    case nil: outcome = LogOutcome(.invalidArgument, "unknown command")
    }
    return Applied(outcome: outcome)
  }

  private func apply(_ collected: ShadowsCollected) throws(DatabaseError) {
    for name in collected.names {
      try database.query(
        "DELETE FROM garbage WHERE slave = ? AND name = ?", [.text(collected.slave), .blob(name)])
    }
  }

  /// The outcome of an upload whose id is in use; nil if the id is free.
  private func conflict(_ id: [UInt8], owner: String) throws(DatabaseError) -> LogOutcome? {
    guard let present = try self.owner(of: id) else { return nil }
    guard present == owner else {
      return LogOutcome(.idTaken, "another owner's image has this id")
    }
    return try isRemoved(id) ? .imageRemoved : LogOutcome(existed: true)
  }

  private func apply(
    _ begin: BeginUpload, at time: UInt64
  ) throws(DatabaseError) -> LogOutcome {
    if let outcome = try conflict(begin.imageID, owner: begin.owner) { return outcome }
    let last = try lastEpoch(of: begin.imageID)
    guard begin.epoch > last else {
      var outcome = LogOutcome(.staleEpoch, "epoch \(begin.epoch) was used already")
      outcome.epoch = last
      return outcome
    }
    if let refusal = try quotaRefusal(begin) { return refusal }
    try database.query(
      """
      INSERT INTO epochs VALUES (?, ?, 0)
      ON CONFLICT (image_id) DO UPDATE SET epoch = excluded.epoch
      """,
      [.blob(begin.imageID), .integer(Int64(begin.epoch))])
    try database.query(
      "INSERT INTO uploads VALUES (?, ?, ?, ?, ?)",
      [
        .blob(begin.imageID), .integer(Int64(begin.epoch)), .integer(Int64(time)),
        .text(begin.owner), .integer(Int64(clamping: begin.sealedBytes)),
      ])
    for placement in begin.placements {
      try insert(placement, of: begin.imageID, epoch: begin.epoch)
    }
    return LogOutcome()
  }

  private func apply(
    _ commit: CommitUpload, at time: UInt64
  ) throws(DatabaseError) -> Applied {
    guard var record = commit.record else {
      return Applied(outcome: LogOutcome(.invalidArgument, "the commit has no record"))
    }
    let id = record.imageID
    try database.query(
      "DELETE FROM uploads WHERE image_id = ? AND epoch = ?",
      [.blob(id), .integer(Int64(commit.epoch))])
    guard database.changes == 1 else {
      return Applied(
        outcome: LogOutcome(.uploadSwept, "the upload was aborted"))
    }
    (record.storedAtMilliseconds, record.removedAtMilliseconds) = (time, 0)
    let row = ImageRow(
      record: record, epoch: commit.epoch, threshold: commit.encryptedThreshold,
      scheme: commit.scheme)
    var ending = try conflict(id, owner: record.owner)
    if ending == nil { ending = try refusal(of: record, under: row.keys) }
    if ending == nil { ending = try instanceRefusal(of: record, replacing: commit.replaces) }
    if let ending {
      // Something changed during the upload, so its shadows are garbage.
      try discardPlacements(of: id, epoch: commit.epoch)
      return Applied(outcome: ending)
    }
    let replaced = try removeOtherCopy(of: record, at: time)
    try insert(row)
    try count(images: 1, bytes: Int64(clamping: record.sealedBytes), of: record.owner)
    // The tags are known only now.
    try removePlacements(of: id, epoch: commit.epoch)
    for placement in commit.placements { try insert(placement, of: id, epoch: commit.epoch) }
    return Applied(outcome: LogOutcome(), changes: [.stored(record)], replaced: replaced)
  }

  private func insert(
    _ placement: ShadowPlacement, of id: [UInt8], epoch: UInt32
  ) throws(DatabaseError) {
    try database.query(
      "INSERT OR IGNORE INTO placements VALUES (?, ?, ?, ?, ?, ?)",
      [
        .blob(id), .integer(Int64(epoch)), .integer(Int64(placement.index)),
        .text(placement.slave), .blob(placement.name), .blob(placement.tag),
      ])
    try database.addToMeta("shadows", Int64(database.changes))
  }

  private func removePlacements(of id: [UInt8], epoch: UInt32) throws(DatabaseError) {
    try database.query(
      "DELETE FROM placements WHERE image_id = ? AND epoch = ?",
      [.blob(id), .integer(Int64(epoch))])
    try database.addToMeta("shadows", -Int64(database.changes))
  }

  /// Discards an upload that will not be finished.
  private func discard(_ id: [UInt8], epoch: UInt32) throws(DatabaseError) {
    try database.query(
      "DELETE FROM uploads WHERE image_id = ? AND epoch = ?", [.blob(id), .integer(Int64(epoch))])
    // If the upload committed or was aborted before, its placements must stay.
    if database.changes == 1 { try discardPlacements(of: id, epoch: epoch) }
  }

  func discardPlacements(of id: [UInt8], epoch: UInt32) throws(DatabaseError) {
    let key: [DatabaseValue] = [.blob(id), .integer(Int64(epoch))]
    try database.query(
      """
      INSERT OR IGNORE INTO garbage SELECT slave, name, image_id, epoch, shadow FROM placements
      WHERE image_id = ? AND epoch = ?
      """, key)
    try removePlacements(of: id, epoch: epoch)
    try discardMoves(of: id, epoch: epoch)
  }
}
