import Base
import Consensus
import Enrollment
import Glibc
import Keys
import Messages
import RPC
import Raft
import SQLite

/// A master's replicated state and its index of hash codes. Both run on a thread of their own.
package actor ClusterState: ReplicatedStateMachine {
  /// An object that a search has found, with the Hamming distance of its nearest hash code.
  package struct Hit: Sendable {
    package var id: ObjectID
    package var distance: Int
  }

  private let queue = BlockingQueue()
  private let path: String
  private let open: @Sendable (_ path: String) throws -> StateMachine
  private var machine: StateMachine
  private let audit: (any AuditTrail)?
  /// The audit events of erasures that are applied, and not yet written to the audit journal.
  private var erasures: [AuditEvent] = []
  /// The state's hashes at the latest log indices that are multiples of ``markInterval``.
  private var recentMarks: [StateMark] = []

  private static let markInterval: UInt64 = 64
  private static let maximumMarks = 128
  /// A signal that wakes the clients' calls that wait at this master for changes of objects. It
  /// fires when objects have changed, and when grants of collections may have changed.
  package nonisolated let news = Broadcast()
  /// A copy of the state's newest unsent block, which each commit asks for.
  /// Invariant: each change of the outbox sets it before the state's thread does anything else.
  private nonisolated let unsent = Locked<UInt64?>(nil)
  private var index = SearchIndex()
  /// Counts the installed snapshots. A new value ends the filling of the old search index.
  private var indexGeneration = 0
  private var indexFailure: (any Error)?
  private var waitingForIndex: [CheckedContinuation<Void, Never>] = []
  private let indexedAtOnce: Int

  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    queue.asUnownedSerialExecutor()
  }
  package nonisolated var taskExecutor: (any TaskExecutor)? { queue }

  /// Opens the state in the SQLite file at `path`, and creates the file if it is missing.
  ///
  /// - Parameters:
  ///   - keptChanges: The number of recent changes of objects that are kept, so that clients with a
  ///     copy of the records can catch up.
  ///   - indexedAtOnce: The number of objects that are read in one step to fill the search index.
  ///     Everything else waits during a step, and an object has up to 64 hash codes.
  ///   - highestLevel: The highest ``ClusterLevel`` (set of log commands and formats) to support.
  ///   - audit: Records the applied erasures, unless it is nil.
  package init(
    path: String, keptChanges: Int = StateMachine.defaultKeptChanges, indexedAtOnce: Int = 64,
    highestLevel: UInt32 = ClusterLevel.highest, audit: (any AuditTrail)? = nil
  ) throws {
    self.path = path
    self.audit = audit
    open = { try StateMachine(path: $0, keptChanges: keptChanges, highestLevel: highestLevel) }
    self.indexedAtOnce = indexedAtOnce
    let machine = try open(path)
    let last = try machine.blockTable.lastUnsent()
    self.machine = machine
    unsent.withLock { $0 = last }
  }

  /// The sequence number of the newest journal block that this master has not sent, or nil if it
  /// has sent all.
  package nonisolated var lastUnsentBlock: UInt64? { unsent.withLock { $0 } }

  private func noteOutbox() throws {
    let last = try machine.blockTable.lastUnsent()
    unsent.withLock { $0 = last }
  }

  // MARK: Search index

  /// Reads the hash codes of all objects into the search index. Only searches wait for this; after
  /// an error they fail until the next attempt.
  ///
  /// - Returns: False if a snapshot was installed meanwhile. The new state fills its own index.
  @discardableResult
  package nonisolated func fillIndex() async throws -> Bool {
    let generation = await indexGeneration
    do { while try await fillMore(generation) { try Task.checkCancellation() } } catch {
      await endFilling(error, generation)
      throw error
    }
    return await indexGeneration == generation
  }

  /// Reads the next objects into the index. Returns false if nothing is left to do for this state.
  func fillMore(_ generation: Int? = nil) throws -> Bool {
    guard generation ?? indexGeneration == indexGeneration, case .running(let after) = index.fill
    else {
      return false
    }
    let entries = try machine.objectTable.entries(after: after, limit: indexedAtOnce)
    try machine.database.reading { for entry in entries { try addToIndex(entry) } }
    index.fill = entries.last.map { .running(after: $0.id) } ?? .complete
    indexFailure = nil
    if index.isWhole { resumeSearches() }
    return !index.isWhole
  }

  private func addToIndex(_ entry: ObjectEntry) throws {
    let codes = try machine.pictureTable.visiblePictures(of: entry).compactMap(\.code)
    index.insert(entry.id, codes: codes, in: entry.collection)
  }

  private func endFilling(_ error: any Error, _ generation: Int) {
    guard generation == indexGeneration else { return }
    indexFailure = error
    resumeSearches()
  }

  private func resumeSearches() {
    for waiter in waitingForIndex { waiter.resume() }
    waitingForIndex = []
  }

  /// Whether the master has read all hash codes into its index in memory, so that a search need not
  /// wait.
  package var canSearch: Bool { index.isWhole }

  package func appliedIndex() throws -> UInt64 { try machine.appliedIndex() }

  /// Returns the position of the last applied log entry, and the voters at that position.
  package func base() throws -> LogBase { try machine.base() }

  /// Stores `membership`, the list of voters with which the replicated log begins, in the state.
  /// Does nothing if the state has a list of voters already.
  package func adopt(_ membership: Membership) throws {
    if try machine.base().membership.voters.isEmpty { try machine.keep(membership) }
  }

  /// Applies committed log entries, whose indices start at `first`. Returns the outcomes of the
  /// commands in each entry, or nil for an entry without a command.
  package func apply(_ entries: [Entry], first: Index) throws -> [[LogOutcome]?] {
    var outcomes: [[LogOutcome]?] = []
    // Record hashes at fixed indices, so that two masters can compare them.
    var start = 0
    while start < entries.count {
      let index = first + UInt64(start)
      let count = min(
        entries.count - start, Int(Self.markInterval - (index - 1) % Self.markInterval))
      let part = Array(entries[start..<start + count])
      outcomes += try applyPart(part, first: index)
      let last = index + UInt64(count) - 1
      if last % Self.markInterval == 0 {
        recentMarks.append(StateMark(index: last, hash: try machine.hash()))
        if recentMarks.count > Self.maximumMarks { recentMarks.removeFirst() }
      }
      start += count
    }
    return outcomes
  }

  /// Writes the applied erasures to the audit journal, and then commits the applied entries to the
  /// state's file.
  ///
  /// Every master audits each erasure, no matter which master has proposed it. After a crash before
  /// the commit, the entry is applied and audited again.
  package func commit() async throws {
    // A failing audit journal has its own alert, and must not stop the log.
    for event in exchange(&erasures, with: []) { try? await audit?.record(event) }
    try machine.commit()
  }

  /// Returns the hashes of the state after every 64th log entry, for up to 128 recent such entries.
  /// Two masters compare them to check that their states agree.
  package func marks() -> [StateMark] { recentMarks }

  private func applyPart(_ entries: [Entry], first: Index) throws -> [[LogOutcome]?] {
    let results = try machine.apply(entries, first: first)
    try noteOutbox()
    if audit != nil { erasures += results.joined().compactMap(\.erased) }
    let changed = Set(results.joined().flatMap(\.changed))
    for id in changed.sorted() {
      index.remove(id)
      if let entry = try machine.objectTable.entry(id) { try addToIndex(entry) }
    }
    if !changed.isEmpty { news.signal() }
    return results.map { $0.isEmpty ? nil : $0.compactMap(\.outcome) }
  }

  /// Returns the number of the object's last upload attempt (its epoch), or 0 if there was none.
  package func lastEpoch(of id: ObjectID) throws -> UInt32 {
    try machine.uploadTable.lastEpoch(of: id)
  }
  package func object(_ id: ObjectID) throws -> StoredObject? { try machine.objectTable.object(id) }

  package func pendingUploads() throws -> [PendingUpload] {
    try machine.uploadTable.pendingUploads()
  }

  /// Returns the names of up to `limit` unused shadows that the slave has yet to delete.
  package func garbage(on slave: String, limit: Int) throws -> [[UInt8]] {
    try machine.placementTable.garbage(on: slave, limit: limit)
  }

  package func counts() throws -> StateCounts { try machine.counts() }

  /// Runs a short query on the state's thread, and returns its result. The query must not change
  /// the state.
  package func read<Value: Sendable>(_ query: @Sendable (StateMachine) throws -> Value) rethrows
    -> Value
  {
    try machine.database.reading { try query(machine) }
  }

  /// Records that enough slaves have stored these journal blocks. Each of `keys` identifies a block
  /// as the slaves do: by its name, followed by its checksum.
  package func markSent(_ keys: [[UInt8]]) throws {
    // If the transaction is lost, the blocks are sent again.
    try machine.database.reading {
      try machine.blockTable.markSent(keys)
      try noteOutbox()
    }
  }

  // MARK: Changes for readers

  /// Returns the first page of the objects that have changed after `position`, for a client that
  /// keeps a copy of the records, such as a user's daemon. `startsAgain` is true if the client must
  /// discard its copy; the pages then list all objects.
  ///
  /// Pass true for `mayBeBehind` if this master may lag behind the leader. The call then throws
  /// UNAVAILABLE if the client has seen changes that this master has not applied yet.
  package func changes(
    after position: ChangePosition, mayBeBehind: Bool
  ) throws -> (page: ChangePage, startsAgain: Bool) {
    let last = try machine.changeLog.lastChange()
    guard position.index <= last.index || !mayBeBehind else {
      throw RPCError(.behind, "this master has not applied all changes that the reader has")
        .asRefusal
    }
    let mark = ChangeMark(index: position.index, history: position.history)
    let listed = position.listedThrough
    if mark.index > 0, [0, ObjectID.byteCount].contains(listed.count),
      let page = try machine.changeLog.changePage(
        at: listed.isEmpty
          ? .changes(since: mark, through: last.index)
          : .objects(after: ObjectID(listed), since: mark))
    {
      return (page, false)
    }
    return (try changes(at: .objects(after: nil, since: last)), true)
  }

  /// Returns the page of changed objects at the cursor, for a client that keeps a copy of the
  /// records. Throws UNAVAILABLE if the changes after the cursor are no longer kept, because the
  /// client was too slow.
  package func changes(at cursor: ChangeCursor) throws -> ChangePage {
    guard let page = try machine.changeLog.changePage(at: cursor) else {
      throw RPCError(
        .changesForgotten, "the changes after this position are no longer kept; start again")
    }
    return page
  }

  // MARK: Restored copies

  /// Returns how far this state has come: its generation, which each restore raises, its last
  /// applied log entry, and its last change of an object. Slaves store this mark, so that masters
  /// can detect later that they run on an outdated copy of the state.
  package func mark() throws -> MasterMark { try machine.mark() }
  /// Returns whether this state may be an outdated copy, judged by the mark of the masters'
  /// progress that a slave has stored. That is so if the mark is ahead of this state, or comes from
  /// a state that has applied different log entries.
  package func lacks(_ mark: MasterMark) throws -> Bool { try machine.lacks(mark) }
  /// Returns the signed list of the cluster's keys, or nil if none is stored yet.
  package func inventory() throws -> SignedInventory? { try machine.keyTable.inventory() }

  // MARK: Repair

  package func pendingMoves() throws -> [PendingMove] { try machine.moveTable.pendingMoves() }

  package func shadows(on slave: String, after name: [UInt8], limit: Int) throws -> [PlacedShadow] {
    try machine.placementTable.shadows(on: slave, after: name, limit: limit)
  }

  package func shadow(named name: [UInt8], on slave: String) throws -> PlacedShadow? {
    try machine.placementTable.shadow(named: name, on: slave)
  }

  /// Returns those of a slave's shadow names that the state does not know: they are neither placed,
  /// nor being moved, nor waiting for deletion on that slave.
  package func unknown(_ names: [[UInt8]], on slave: String) throws -> [[UInt8]] {
    try names.filter { try !machine.placementTable.knows($0, on: slave) }
  }

  /// Returns the places of an object's shadows that are no longer used, and not deleted yet. Only
  /// shadows of the upload attempt with the number `epoch` count.
  package func garbage(of id: ObjectID, epoch: UInt32) throws -> [ObjectSharing.Place] {
    try machine.placementTable.garbage(of: id, epoch: epoch)
  }

  package func garbageCount(on slave: String) throws -> Int {
    try machine.placementTable.garbageCount(on: slave)
  }
  package func shadowCount(on slave: String) throws -> Int {
    try machine.placementTable.shadowCount(on: slave)
  }

  /// Returns the threshold and the places of the shadows for each of these objects that is stored.
  package func sharings(of ids: [ObjectID]) throws -> [ObjectSharing] {
    try ids.compactMap { try machine.placementTable.sharing(of: $0) }
  }

  package func objectIDs(after id: ObjectID?, limit: Int) throws -> [ObjectID] {
    try machine.objectTable.ids(after: id, limit: limit)
  }

  /// Returns the names of all slaves on which shadows are placed, whether or not these slaves are
  /// still in the cluster.
  package func holders() throws -> [String] { try machine.placementTable.holders() }

  /// Returns the operators' decisions about draining and lost slaves, by the name of the slave.
  package func decisions() throws -> [String: SlaveDecision] { try machine.slaveTable.decisions() }
  package func roster() throws -> SlaveRoster { try machine.slaveTable.roster() }
  package func level() throws -> UInt32 { try machine.level() }
  package func sites() throws -> [SiteUsage] { try machine.siteTable.sites() }

  /// Makes all applied entries durable, and returns the log index of the last one.
  package func checkpoint() throws -> Index {
    let index = try machine.appliedIndex()
    try machine.checkpoint()
    return index
  }

  /// Makes all applied entries durable, and removes the bytes of deleted rows from the state's
  /// files. Returns the log index of the last applied entry.
  package func purge() throws -> Index {
    let index = try checkpoint()
    // Cached pages are not wiped. A change would copy them to the write-ahead log again.
    try machine.database.execute("PRAGMA shrink_memory")
    // SQLite does not synchronize the truncation.
    try Runtime.disk.open(path + "-wal", mode: .readWrite).synchronize()
    return index
  }

  // MARK: Snapshots

  /// Makes a last change to the master's state, makes it durable, and closes the state's SQLite
  /// file for good. The change bypasses the replicated log.
  package func finish(_ change: @Sendable (StateMachine) throws(DatabaseError) -> Void) throws {
    try change(machine)
    try machine.checkpoint()
    close()
  }

  /// Closes the state's file, so that all later reads fail. A snapshot that is being written
  /// continues, because it has its own connection.
  package func close() { machine.database.close() }

  /// Writes a snapshot of the state to the file `target`, and returns its position in the log. It
  /// reads through a separate connection, which sees a consistent state while entries are applied.
  package nonisolated func writeSnapshot(to target: String) async throws -> LogBase {
    let path = path
    let open = open
    try await commit()
    return try await blocking {
      try? Runtime.disk.remove(target)
      try Database(path: path).execute("VACUUM INTO '\(target.replacing("'", with: "''"))'")
      return try open(target).base()
    }
  }

  /// Replaces the state by the snapshot in `file`, and starts to fill the search index again.
  /// Throws if the snapshot is not at the log position of `base`.
  package func install(_ file: String, base: LogBase) async throws {
    try replaceState(with: file, base: base)
    try await commit()
  }

  private func replaceState(with file: String, base: LogBase) throws {
    // A crash may have left files of an earlier snapshot, which SQLite would use with this one.
    for suffix in ["-wal", "-shm"] { try? Runtime.disk.remove(file + suffix) }
    guard try open(file).base().position == base.position else {
      throw DatabaseError(code: 0, description: "the snapshot is not at position \(base.position)")
    }
    try noteFiles(missingIn: file)
    // Move the write-ahead log into the old state file and delete it before the rename. Otherwise
    // SQLite would apply it to the new file.
    try machine.checkpoint()
    machine = try open(file)
    try noteOutbox()
    let disk = Runtime.disk
    let directory = path.parentFolder
    for suffix in ["-wal", "-shm"] { try? Runtime.disk.remove(path + suffix) }
    try disk.synchronizeDirectory(directory)
    try machine.keep(base.membership)
    try machine.checkpoint()
    machine = try StateMachine(path: ":memory:")
    for suffix in ["-wal", "-shm"] { try? Runtime.disk.remove(file + suffix) }
    try disk.open(file, mode: .readWrite).synchronize()
    try disk.rename(file, to: path)
    try disk.synchronizeDirectory(directory)
    machine = try open(path)
    index = SearchIndex()
    indexFailure = nil
    indexGeneration += 1
    recentMarks = []
    // On a busy machine the shared threads could delay all searches.
    Task(executorPreference: queue) { [weak self] in _ = try? await self?.fillIndex() }
  }

  /// Prepares an audit event that names the files which this state has and the snapshot lacks. A
  /// master cannot verify a snapshot, so it reports what it loses by installing one.
  private func noteFiles(missingIn snapshot: String) throws {
    guard audit != nil else { return }
    try machine.commit()
    try machine.database.query("ATTACH ? AS snapshot", [.text(snapshot)])
    defer { try? machine.database.execute("DETACH snapshot") }
    let changed = try machine.database.all(
      """
      SELECT place, names FROM files f
      WHERE names IS NOT (SELECT names FROM snapshot.files g WHERE g.place = f.place)
      """, [], FileGroup.init)
    let others = try open(snapshot).fileTable
    let gone = try changed.flatMap { try machine.fileTable.withRemovals($0.files, of: $0.object) }
      .filter { file in
        guard file.isKept, let id = FileID(file.fileID) else { return false }
        return try !others.copies(of: id).contains { $0.file.salt == file.salt }
      }
    guard !gone.isEmpty else { return }
    erasures.append(
      AuditEvent(
        action: "erased", files: gone.map(\.fileID),
        detail: "\(gone.count) files are missing in another master's snapshot",
        isAlarm: gone.contains(where: \.isVisible), isLoss: true))
  }

  /// Returns the `count` objects whose hash codes are nearest to any of `codes`, ordered by Hamming
  /// distance, then by id. It searches only the collections for which `isOpen` is true. After a
  /// start it waits until the search index is filled.
  package func search(
    _ codes: [MaskedCode], count: Int, in isOpen: @Sendable (CollectionName) -> Bool
  )
    async throws -> [Hit]
  {
    while !index.isWhole {
      if let indexFailure { throw indexFailure }
      await withCheckedContinuation { waiter in
        waitingForIndex.append(waiter)
        // On this executor other jobs may run before the closure, and may have ended the fill.
        if index.isWhole || indexFailure != nil { resumeSearches() }
      }
      try Task.checkCancellation()
    }
    var best: [ObjectID: Int] = [:]
    for code in codes {
      // Another state may have been installed meanwhile.
      guard index.isWhole else { return try await search(codes, count: count, in: isOpen) }
      try index.addNearest(to: code, count: count, in: isOpen, to: &best)
      // Log entries are applied on this thread too. They wait for one code at most.
      await Task.yield()
    }
    let nearest = best.sorted { $0.value == $1.value ? $0.key < $1.key : $0.value < $1.value }
      .prefix(count)
    return nearest.map { Hit(id: $0.key, distance: $0.value) }
  }
}
