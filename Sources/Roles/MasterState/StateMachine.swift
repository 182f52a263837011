import Base
import Consensus
import Messages
import RPC
import Raft
import SQLite

/// The state that all masters agree on, in one SQLite file. Only commands of the replicated log
/// change it.
///
/// Applying is deterministic: masters that apply the same commands have the same rows. So this code
/// must not read clocks, random numbers or anything else that is local. Only the thread of
/// ``ClusterState`` uses it.
package struct StateMachine: StateTable {
  package let database: Database
  /// The number of recent changes of objects that the ``ChangeLog`` keeps, so that clients with a
  /// copy of the records can catch up. It must be the same on all masters.
  package let keptChanges: Int
  /// The highest cluster level that this master supports (see ``ClusterLevel/highest``). The level
  /// says which log commands and formats the masters may use, so that two versions can run together
  /// during an upgrade.
  package let highestLevel: UInt32

  package static let defaultKeptChanges = 1_000_000

  package init(
    path: String, keptChanges: Int = defaultKeptChanges, highestLevel: UInt32 = ClusterLevel.highest
  ) throws {
    precondition(keptChanges > 0, "\(keptChanges) changes kept")
    self.keptChanges = keptChanges
    self.highestLevel = highestLevel
    database = try Database(path: path)
    try StateSchema(database).prepare { () throws(DatabaseError) in
      try requireSupport(of: level())
    }
    try FactSource(database: database).watch()
  }

  package var changeLog: ChangeLog { ChangeLog(database: database, keptChanges: keptChanges) }

  // MARK: Applying entries

  /// Returns the position of the last applied log entry, and the voters at that position.
  package func base() throws(DatabaseError) -> LogBase {
    let position = Position(
      term: UInt64(try database.meta("applied_term")), index: try appliedIndex())
    let bytes = try database.consensus("membership")
    guard !bytes.isEmpty else { return LogBase(position: position) }
    guard let membership = try? MembershipCodec.decode(bytes) else {
      throw DatabaseError(code: 0, description: "the stored membership cannot be decoded")
    }
    return LogBase(position: position, membership: membership)
  }

  /// Stores the membership of the replicated log (its list of voters) in the state.
  package func keep(_ membership: Membership) throws(DatabaseError) {
    try database.setConsensus("membership", MembershipCodec.encode(membership))
  }

  /// Returns a hash over all applied log entries and their outcomes. States with the same history
  /// have the same hash.
  package func hash() throws(DatabaseError) -> [UInt8] { try database.consensus("hash") }

  /// Applies entries with consecutive indices, starting at `first`. Returns the results of the
  /// commands in each entry.
  ///
  /// The changes and the new position reach the file together, in ``commit()``. Until then only
  /// this connection sees them. If this fails, all changes since the last ``commit()`` are lost,
  /// and this connection refuses everything.
  func apply(_ entries: [Entry], first: UInt64) throws(DatabaseError) -> [[Applied]] {
    try database.begin()
    do throws(DatabaseError) { return try applyAll(entries, first: first) } catch {
      database.abandonTransaction(error)
      throw error
    }
  }

  private func applyAll(_ entries: [Entry], first: UInt64) throws(DatabaseError) -> [[Applied]] {
    let last = try appliedIndex()
    precondition(first == last + 1, "entry \(first) does not follow entry \(last)")
    var hash = try hash()
    var history = try database.consensus("history")
    var clock = UInt64(try database.meta("clock"))
    var results: [[Applied]] = []
    for (entry, index) in zip(entries, first...) {
      let applied = try applyCommands(of: entry, at: index, clock: &clock)
      if case .membership(let membership) = entry.payload {
        try database.setConsensus("membership", MembershipCodec.encode(membership))
      }
      // Exclude the message text: its wording may differ between versions.
      let decided = applied.flatMap { result in
        var outcome = result.outcome
        outcome?.message = ""
        return outcome?.encoded() ?? []
      }
      let digest = sha256(EntryCodec.encode([entry]))
      hash = sha256(hash + digest + decided)
      history = sha256(history + digest)
      for id in Set(applied.flatMap { $0.reshared.map { [$0] } ?? Array($0.changed) }).sorted() {
        try changeLog.keep(id, at: ChangeMark(index: index, history: Array(history.prefix(8))))
      }
      results.append(applied)
    }
    try database.setMeta("clock", Int64(clock))
    try database.setConsensus("hash", hash)
    try database.setConsensus("history", history)
    if let last = entries.last { try database.setMeta("applied_term", Int64(last.term)) }
    try database.setMeta("applied_index", Int64(last) + Int64(entries.count))
    return results
  }

  /// Applies the commands of an entry one by one, and journals their changes together. An entry of
  /// the consensus itself has none.
  private func applyCommands(of entry: Entry, at index: UInt64, clock: inout UInt64)
    throws(DatabaseError) -> [Applied]
  {
    guard case .command(let bytes) = entry.payload else { return [] }
    var group = CommandGroup.decode(bytes)
    if group != nil, try level() < CommandGroup.level { group = nil }
    // Masters propose no unreadable commands. Refuse one instead of failing: an error would stop
    // every master at every start.
    var commands = group ?? [(try? LogCommand(decoding: bytes)) ?? LogCommand()]
    var results: [Applied] = []
    for at in commands.indices {
      // Keep dates in order if the masters' clocks differ by less than an hour. A larger step
      // back is accepted, so that a wrong date does not last.
      if (clock - min(clock, 3_600_000)..<clock).contains(commands[at].proposedAtMilliseconds) {
        commands[at].proposedAtMilliseconds = clock
      }
      let date = commands[at].proposedAtMilliseconds
      if date <= Int64.max { clock = date }
      results.append(try applyOnce(commands[at], at: index))
    }
    try blockTable.recordChanges(of: commands[commands.count - 1])
    return results
  }

  /// Commits the applied log entries to the state's file. They then survive the end of the process,
  /// but a power failure may undo them before the next ``checkpoint()``.
  package func commit() throws(DatabaseError) { try database.commit() }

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
    do {
      let applied = try perform(command)
      try objectTable.refresh(applied.changed)
      return applied
    } catch let refusal as RPCError {
      return Applied(outcome: LogOutcome(refusal.code, refusal.message, reason: refusal.reason))
    } catch {
      throw error as? DatabaseError ?? DatabaseError(code: 0, description: "\(error)")
    }
  }

  /// Carries out a command. Throws an `RPCError` to refuse it; no object or row may have changed by
  /// then.
  private func perform(_ command: LogCommand) throws -> Applied {
    let time = Timestamp(milliseconds: command.proposedAtMilliseconds)
    var outcome = LogOutcome()
    switch command.command {
    case .beginUpload(let begin): outcome = try uploadTable.apply(begin, at: time)
    case .commitUpload(let commit): return try uploadTable.apply(commit, at: time)
    case .abortUpload(let abort): try uploadTable.apply(abort)
    case .commitRows(let rows):
      return try CheckedCommit(rows.commit ?? RowCommit(), of: rows.site, at: time, in: database)
        .apply()
    case .eraseFiles(let erase): return try erasureTable.apply(erase)
    case .keepObjections(let rows): return try exclusionTable.keep(objections: rows, at: time)
    case .tick(let tick):
      try advanceRunningTime(tick)
      try RowReferences.dropAbandoned(in: self)
    case .keepAudit(let keep): try auditTable.apply(keep, of: command)
    case .setCodes(let set): return try pictureTable.apply(set)
    case .forgetHistory(let forget): try rowHistory.apply(forget)
    case .resealThreshold(let reseal): try objectTable.apply(reseal)
    case .shadowsCollected(let collected): try placementTable.apply(collected)
    case .beginMove(let begin): outcome = try moveTable.apply(begin)
    case .commitMove(let commit): outcome = try moveTable.apply(commit)
    case .abortMove(let abort): try moveTable.apply(abort)
    case .setSlaveCondition(let set): outcome = try slaveTable.apply(set)
    case .addSlave(let add): outcome = try slaveTable.apply(add)
    case .removeSlave(let remove): outcome = try slaveTable.apply(remove)
    case .raiseLevel(let raise): try apply(raise, of: command)
    case .setQuota(let quota): outcome = try siteTable.apply(quota)
    case .keepInventory(let keep): try keyTable.apply(keep)
    case .continueCheckpoint(let step):
      return Applied(outcome: outcome, changed: try checkpoints.apply(step, of: command))
    case nil: outcome = LogOutcome(.invalidArgument, "unknown command")
    }
    return Applied(
      outcome: outcome, reshared: outcome.status == 0 ? try reshared(by: command) : nil)
  }

  private func reshared(by command: LogCommand) throws -> ObjectID? {
    switch command.command {
    case .resealThreshold(let reseal): try objectTable.entry(named: reseal.objectID)?.id
    case .beginMove(let begin) where begin.adopted: try objectTable.entry(named: begin.objectID)?.id
    case .commitMove(let commit): try objectTable.entry(named: commit.objectID)?.id
    default: nil
    }
  }

  /// Returns the names of the sites that have objects or rows.
  package func sitesWithRows() throws -> [String] {
    try database.all("SELECT site FROM key_usage WHERE records > 0 GROUP BY site", []) {
      $0.text(0)
    }
  }

  package func counts() throws(DatabaseError) -> StateCounts {
    var counts = StateCounts()
    try database.query(
      """
      SELECT (SELECT coalesce(sum(files), 0) FROM sites),
        (SELECT coalesce(sum(bytes), 0) FROM sites), (SELECT count(*) FROM uploads),
        (SELECT count(*) FROM garbage WHERE slave NOT IN
          (SELECT slave FROM slaves WHERE condition = ?))
      """, [.integer(Int64(SlaveCondition.lost.rawValue))]
    ) { (row) throws(DatabaseError) in
      counts = StateCounts(
        files: UInt64(row.integer(0)), fileBytes: UInt64(row.integer(1)),
        pendingUploads: UInt64(row.integer(2)), pendingDeletions: UInt64(row.integer(3)))
    }
    counts.removedFiles = counts.files - (try objectTable.fileCounts().values.reduce(0, +))
    counts.files -= counts.removedFiles
    counts.patients = UInt64(try database.meta(SubjectLevel.patient.name))
    counts.studies = UInt64(try database.meta(SubjectLevel.study.name))
    counts.series = UInt64(try database.meta(SubjectLevel.series.name))
    counts.shadows = UInt64(try database.meta("shadows"))
    return counts
  }

  /// Makes everything that was applied durable. Afterwards the log can be compacted up to here.
  func checkpoint() throws(DatabaseError) {
    try commit()
    // Wait only briefly for other readers of the file, because everything else waits too.
    try database.query("PRAGMA busy_timeout = 100")
    defer { try? database.query("PRAGMA busy_timeout = 10000") }
    var isBusy = false
    try database.query("PRAGMA wal_checkpoint(TRUNCATE)") { (row) throws(DatabaseError) in
      isBusy = row.integer(0) != 0
    }
    if isBusy {
      throw DatabaseError(code: 5, description: "SQLite: another reader blocked the checkpoint")
    }
  }

  /// Returns a mark of how far the masters' state has advanced: the number that each restore
  /// raises, the last applied log entry, and the last entry that changed an object. Slaves store
  /// the newest mark, so that masters can detect later that they run on an older copy of their
  /// state.
  package func mark() throws(DatabaseError) -> MasterMark {
    let change = try changeLog.lastChange()
    return MasterMark(
      generation: UInt64(try database.meta("generation")), appliedIndex: try appliedIndex(),
      changeIndex: change.index, changeHistory: change.history)
  }

  /// Returns whether the masters' state may be an older copy, judged by the mark of its progress
  /// that a slave has stored (see ``mark()``). That is so if the mark comes from a later state than
  /// this one, or from a state with other log entries.
  package func lacks(_ mark: MasterMark) throws(DatabaseError) -> Bool {
    let own = try self.mark()
    guard mark.generation == own.generation else { return mark.generation > own.generation }
    if mark.appliedIndex > own.appliedIndex || mark.changeIndex > own.changeIndex { return true }
    var oldest: Int64 = .max
    try database.query("SELECT coalesce(min(log_index), 0) FROM changes") {
      (row) throws(DatabaseError) in oldest = row.integer(0)
    }
    // Marks older than the stored changes cannot be compared.
    guard mark.changeIndex > 0, mark.changeIndex >= UInt64(oldest) else { return false }
    return try !changeLog.continues(
      ChangeMark(index: mark.changeIndex, history: mark.changeHistory))
  }
}
