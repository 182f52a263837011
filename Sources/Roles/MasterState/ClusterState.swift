import Base
import Consensus
import Enrollment
import Glibc
import Keys
import Messages
import RPC
import Raft
import SQLite

/// The state machine and its search index, on a thread of their own.
package actor ClusterState: ReplicatedStateMachine {
  package struct Hit: Sendable {
    package var id: ObjectID
    package var distance: Int
  }

  private let queue = BlockingQueue()
  private let path: String
  private let open: @Sendable (_ path: String) throws -> StateMachine
  private var machine: StateMachine
  private let audit: (any AuditTrail)?
  /// Erasures that are applied and not audited yet.
  private var erasures: [AuditEvent] = []
  /// The state's hashes at the last indices that are multiples of ``markInterval``.
  private var recentMarks: [StateMark] = []

  private static let markInterval: UInt64 = 64
  private static let maximumMarks = 128
  /// Signalled when objects have changed, and when grants may have.
  package nonisolated let news = Broadcast()
  private var index = SearchIndex()
  /// Changes when another state is installed, which ends the filling of the old index.
  private var indexGeneration = 0
  private var indexFailure: (any Error)?
  private var waitingForIndex: [CheckedContinuation<Void, Never>] = []
  private let indexedAtOnce: Int

  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    queue.asUnownedSerialExecutor()
  }
  package nonisolated var taskExecutor: (any TaskExecutor)? { queue }

  /// - Parameter indexedAtOnce: Objects that are read in one step to fill the index. Everything
  ///   else waits during a step, and an object has up to 32 codes.
  package init(
    path: String, keptChanges: Int = StateMachine.defaultKeptChanges, indexedAtOnce: Int = 64,
    highestLevel: UInt32 = ClusterLevel.highest, audit: (any AuditTrail)? = nil
  ) throws {
    (self.path, self.audit) = (path, audit)
    open = { try StateMachine(path: $0, keptChanges: keptChanges, highestLevel: highestLevel) }
    self.indexedAtOnce = indexedAtOnce
    machine = try open(path)
  }

  // MARK: Search index

  /// Reads the codes of all objects into the index. Only searches wait for it; after an error they
  /// fail until the next attempt.
  ///
  /// - Returns: False if another state was installed, which fills its own index.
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
    guard generation ?? indexGeneration == indexGeneration, let after = index.filledThrough else {
      return false
    }
    let entries = try machine.objectTable.entries(after: after, limit: indexedAtOnce)
    try machine.database.reading { for entry in entries { try addToIndex(entry) } }
    index.fill(through: entries.last?.id)
    indexFailure = nil
    if index.isWhole { resumeSearches() }
    return !index.isWhole
  }

  private func addToIndex(_ entry: ObjectEntry) throws {
    let codes = try machine.pictureTable.visiblePictures(of: entry).compactMap(\.code)
    index.insert(try RecordRules.objectID(entry.id), codes: codes, in: entry.collection)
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

  package var canSearch: Bool { index.isWhole }

  package func appliedIndex() throws -> UInt64 { try machine.appliedIndex() }

  package func base() throws -> LogBase { try machine.base() }

  /// Sets the membership of a state that has none yet to the one at the start of its log.
  package func adopt(_ membership: Membership) throws {
    if try machine.base().membership.voters.isEmpty { try machine.keep(membership) }
  }

  package func apply(_ entries: [Entry], first: Index) throws -> [LogOutcome?] {
    var outcomes: [LogOutcome?] = []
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

  /// Every master audits each erasure, whoever has proposed it. After a crash before the commit,
  /// the entry is applied and audited again.
  package func commit() async throws {
    // A failing audit journal has its own alert, and must not stop the log.
    for event in exchange(&erasures, with: []) { try? await audit?.record(event) }
    try machine.commit()
  }

  package func marks() -> [StateMark] { recentMarks }

  private func applyPart(_ entries: [Entry], first: Index) throws -> [LogOutcome?] {
    let steps = entries.map { entry in
      guard case .command(let bytes) = entry.payload else {
        return StateMachine.Step(entry: entry, command: nil)
      }
      // Masters propose no unreadable commands. Refuse one instead of failing: an error would stop
      // every master at every start.
      let command = (try? LogCommand(decoding: bytes)) ?? LogCommand()
      return StateMachine.Step(entry: entry, command: command)
    }
    return try apply(steps, first: first)
  }

  private func apply(_ steps: [StateMachine.Step], first: UInt64) throws -> [LogOutcome?] {
    try machine.apply(steps, first: first).map { applied in
      if audit != nil, let event = applied.erased { erasures.append(event) }
      for id in applied.changed {
        index.remove(try RecordRules.objectID(id))
        if let entry = try machine.objectTable.entry(id) { try addToIndex(entry) }
      }
      if !applied.changed.isEmpty { news.signal() }
      return applied.outcome
    }
  }

  package func lastEpoch(of id: [UInt8]) throws -> UInt32 {
    try machine.uploadTable.lastEpoch(of: id)
  }
  package func object(_ id: [UInt8]) throws -> StoredObject? { try machine.objectTable.object(id) }

  package func pendingUploads() throws -> [PendingUpload] {
    try machine.uploadTable.pendingUploads()
  }

  package func garbage(on slave: String, limit: Int) throws -> [[UInt8]] {
    try machine.placementTable.garbage(on: slave, limit: limit)
  }

  package func counts() throws -> StateCounts { try machine.counts() }

  /// Runs a short query. It must not change the state.
  package func read<Value: Sendable>(_ query: @Sendable (StateMachine) throws -> Value) rethrows
    -> Value
  {
    try machine.database.reading { try query(machine) }
  }

  /// Notes that enough slaves have the blocks with these keys.
  package func markSent(_ keys: [[UInt8]]) throws {
    // If the transaction is lost, the blocks are sent again.
    try machine.database.reading { try machine.blockTable.markSent(keys) }
  }

  // MARK: Changes for readers

  /// Returns the first page for a reader at this position. `startsAgain` is true if the reader must
  /// discard its copy.
  ///
  /// Throws UNAVAILABLE if this master may be behind the reader.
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
          ? .changes(since: mark, through: last.index) : .objects(after: listed, since: mark))
    {
      return (page, false)
    }
    return (try changes(at: .objects(after: [], since: last)), true)
  }

  /// Throws UNAVAILABLE if the changes after the cursor are no longer kept because the reader was
  /// too slow.
  package func changes(at cursor: ChangeCursor) throws -> ChangePage {
    guard let page = try machine.changeLog.changePage(at: cursor) else {
      throw RPCError(
        .changesForgotten, "the changes after this position are no longer kept; start again")
    }
    return page
  }

  // MARK: Restored copies

  package func mark() throws -> MasterMark { try machine.mark() }
  package func lacks(_ mark: MasterMark) throws -> Bool { try machine.lacks(mark) }
  package func inventory() throws -> SignedInventory? { try machine.keyTable.inventory() }

  // MARK: Repair

  package func pendingMoves() throws -> [PendingMove] { try machine.moveTable.pendingMoves() }

  package func shadows(on slave: String, after name: [UInt8], limit: Int) throws -> [PlacedShadow] {
    try machine.placementTable.shadows(on: slave, after: name, limit: limit)
  }

  package func shadow(named name: [UInt8], on slave: String) throws -> PlacedShadow? {
    try machine.placementTable.shadow(named: name, on: slave)
  }

  /// Returns the names that the state does not have on this slave.
  package func unknown(_ names: [[UInt8]], on slave: String) throws -> [[UInt8]] {
    try names.filter { try !machine.placementTable.knows($0, on: slave) }
  }

  package func garbage(of id: [UInt8], epoch: UInt32) throws -> [ObjectSharing.Place] {
    try machine.placementTable.garbage(of: id, epoch: epoch)
  }

  package func garbageCount(on slave: String) throws -> Int {
    try machine.placementTable.garbageCount(on: slave)
  }
  package func shadowCount(on slave: String) throws -> Int {
    try machine.placementTable.shadowCount(on: slave)
  }

  package func sharings(of ids: [[UInt8]]) throws -> [ObjectSharing] {
    try ids.compactMap { try machine.placementTable.sharing(of: $0) }
  }

  package func objectIDs(after id: [UInt8], limit: Int) throws -> [[UInt8]] {
    try machine.objectTable.ids(after: id, limit: limit)
  }

  /// The slaves on which objects have shadows, whether or not they are voters.
  package func holders() throws -> [String] { try machine.placementTable.holders() }

  package func decisions() throws -> [String: SlaveDecision] { try machine.slaveTable.decisions() }
  package func roster() throws -> SlaveRoster { try machine.slaveTable.roster() }
  package func level() throws -> UInt32 { try machine.level() }
  package func sites() throws -> [SiteUsage] { try machine.siteTable.sites() }

  package func checkpoint() throws -> Index {
    let index = try machine.appliedIndex()
    try machine.checkpoint()
    return index
  }

  /// Makes a checkpoint after which no file of the state has bytes of deleted rows.
  package func purge() throws -> Index {
    let index = try checkpoint()
    // Cached pages are not wiped. A change would copy them to the write-ahead log again.
    try machine.database.execute("PRAGMA shrink_memory")
    // SQLite does not synchronize the truncation.
    try Runtime.disk.open(path + "-wal", mode: .readWrite).synchronize()
    return index
  }

  // MARK: Snapshots

  /// Makes a last change and closes the file for good. The change is in no log.
  package func finish(_ change: @Sendable (StateMachine) throws(DatabaseError) -> Void) throws {
    try change(machine)
    try machine.checkpoint()
    close()
  }

  /// Closes the file. All later reads fail. A running snapshot has its own connection.
  package func close() { machine.database.close() }

  /// Reads through a separate connection, which sees a consistent state while entries are applied.
  package nonisolated func writeSnapshot(to target: String) async throws -> LogBase {
    let (path, open) = (path, open)
    try await commit()
    return try await blocking {
      try? Runtime.disk.remove(target)
      try Database(path: path).execute("VACUUM INTO '\(target.replacing("'", with: "''"))'")
      return try open(target).base()
    }
  }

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

  /// A snapshot cannot be verified. So a master reports the files that it loses by one.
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
        try file.isKept && !others.copies(of: file.fileID).contains { $0.file.salt == file.salt }
      }
    guard !gone.isEmpty else { return }
    erasures.append(
      AuditEvent(
        action: "erased", files: gone.map(\.fileID),
        detail: "\(gone.count) files are missing in another master's snapshot",
        isAlarm: gone.contains(where: \.isVisible), isLoss: true))
  }

  /// Returns the nearest objects over all given codes, ordered by distance, then by id. After a
  /// start it waits until the index is filled.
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
