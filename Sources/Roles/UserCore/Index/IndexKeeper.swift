import Base
import Catalogue
import Enrollment
import ImagePipeline
import Keys
import Logging
import Messages
import RPC
import SiteMessages
import Words

/// Keeps the descriptors and the catalogue up to date, from the masters' stream of changes.
actor IndexKeeper {
  private struct Filling {
    let index: CatalogueIndex
    var progress = IndexProgress()

    var counts: IndexProgress.Counts { progress.counts }
    var files: Int { counts.searchable + counts.others }
  }

  typealias Source = ChangeFeed.RecordSource

  private let models: ModelSet
  private let lists: WordLists
  private let keys: KeySource
  private let sources: [Source]
  private let saved: SavedIndex?
  private let database: IndexDatabase?
  private let alarms: RecordAlarms
  private let opener: ObjectOpener?
  private let link: MasterLink
  private let contact: LastContact
  private let logger: Logger
  private let reports: LongReportSource?

  private var latest: Filling
  /// The previous index. Searches use it while a complete listing is fetched again.
  private var previous: Filling?
  private var position = ChangePosition()
  private var storedFiles: UInt64 = 0
  /// Whether the initial fill is complete.
  private var isComplete = false
  private var completedAt: Timestamp?
  private var problem = ""
  /// Calls that wait for all changes from before the call.
  private var waiting: [AsyncStream<Void>.Continuation] = []
  private var isCatchingUp = false
  private var hasReadFile = false
  /// Whether the next update from the leader must start a new listing.
  private var mustListAgain = false
  /// Calls that wait for a checkpoint without deleted bytes, which must lie between two updates.
  private var purges: [(isWhole: Bool, call: CheckedContinuation<Void, any Error>)] = []
  /// The task that writes a checkpoint, if one runs. Only updates that have changes wait for it.
  private(set) var saving: Task<Void, Never>?
  /// Whether another daemon has changed the database during this update.
  private var wasOvertaken = false
  /// The reason why the database cannot be read, or empty if it can.
  private(set) var outage = ""
  private var nextListing: Instant?
  private static let listingInterval = Duration.seconds(600)

  /// Creates a keeper whose index is empty until the first update.
  ///
  /// - Parameters:
  ///   - path: the folder of the saved index, or nil to keep everything in memory.
  ///   - database: the database that replaces the folder, if any.
  ///   - sources: the first one is the leader. The others are used if it does not answer.
  init(
    models: ModelSet, lists: WordLists, keys: KeySource, site: String, path: String?,
    database: IndexDatabase?,
    sources: [Source], alarms: RecordAlarms, opener: ObjectOpener?, link: MasterLink,
    logger: Logger, reports: LongReportSource? = nil
  ) {
    self.models = models
    self.keys = keys
    self.sources = sources
    self.logger = logger
    self.database = database
    self.alarms = alarms
    self.opener = opener
    self.lists = lists
    self.link = link
    self.reports = reports
    contact = LastContact(path: path.map { $0 + ".time" })
    saved = database != nil ? nil : path.map { SavedIndex(path: $0, site: site, logger: logger) }
    latest = Filling(
      index: CatalogueIndex(for: models, lists: lists, in: database, savedIn: saved?.folder))
    do {
      // The files of an earlier configuration would outlive erasures.
      if database != nil, let path { try Runtime.disk.removeTree(path) }
    } catch {
      logger.warning("an earlier index cannot be removed", metadata: ["reason": "\(error)"])
    }
  }

  nonisolated var usesDatabase: Bool { database != nil }

  // MARK: - Searching

  /// Returns the index with all earlier changes or, after a timeout or in an outage, as it is.
  func current(timeout: Duration) async -> IndexSnapshot {
    do { return try await link.run { await self.caughtUp(timeout: timeout) } } catch {
      var snapshot = snapshot
      snapshot.problem = RPCError(answering: error).message
      return snapshot
    }
  }

  /// Returns the index as it is, or nil unless it had all changes at some time within the last day.
  func ofLastDay() -> IndexSnapshot? {
    let snapshot = snapshot
    guard let asOf = snapshot.asOf else { return nil }
    let age = Int128(Runtime.clock.wallMilliseconds()) - Int128(asOf.milliseconds)
    return snapshot.isComplete && abs(age) <= ImageUserLimits.outageMilliseconds ? snapshot : nil
  }

  /// Waits for all earlier changes, as ``current(timeout:)`` does, but also during an outage.
  func caughtUp(timeout: Duration) async -> IndexSnapshot {
    let (stream, continuation) = AsyncStream<Void>.makeStream()
    waiting.append(continuation)
    if !isCatchingUp { startCatchingUp() }
    let timer = Task {
      try? await Runtime.clock.sleep(for: timeout)
      continuation.finish()
    }
    var isServed = false
    for await _ in stream { isServed = true }
    timer.cancel()
    var snapshot = snapshot
    if !isServed && snapshot.problem.isEmpty {
      snapshot.problem = "the index did not catch up with the masters within \(timeout)"
    }
    return snapshot
  }

  /// The number of stored files without those that have no picture, such as reports.
  private var searchableFiles: UInt64 {
    storedFiles - min(storedFiles, UInt64(latest.counts.withoutPictures))
  }

  /// The index as it is, without a call to the masters.
  var snapshot: IndexSnapshot {
    let searched = previous ?? latest
    return IndexSnapshot(
      index: searched.index, files: searched.counts.searchable,
      isComplete: outage.isEmpty && (isComplete || previous != nil), storedFiles: searchableFiles,
      unreadablePictures: latest.counts.unreadablePictures,
      filesToRecode: searched.counts.toRecode, filesToEmbed: searched.counts.toEmbed,
      problem: problem.isEmpty && previous != nil ? Self.catchingUp : problem,
      asOf: contact.time(at: position))
  }

  /// Whether the catalogue knows of a withholding that the rows of a fetched record lack.
  func contradictsConsent(of view: CaseView) async -> Bool {
    func isKnown() async -> Bool {
      let searched = previous ?? latest
      // Without its database, the daemon must trust the masters' rows.
      guard outage.isEmpty, searched.counts.withheld > 0 || !searched.counts.unopened.isEmpty else {
        return false
      }
      return (try? await searched.index.contradictsConsent(of: view)) ?? false
    }
    guard await isKnown() else { return false }
    // The patient may have been released a moment ago.
    _ = await current(timeout: .seconds(5))
    return await isKnown()
  }

  /// Returns a text about how many records of a site cannot be opened, or nil if all can.
  func unopenedText(of site: String) -> String? {
    let count = latest.counts.unopened[site] ?? 0
    return count == 0
      ? nil : "\(count) records of this site cannot be opened; 'sfmedir ls' says why"
  }

  /// Whether records need keys that have just arrived, or that cannot be fetched now.
  func awaitsKeys() async -> Bool {
    // A new listing has forgotten the missing keys, and has not opened their records yet.
    guard latest.progress.isComplete else { return true }
    guard latest.progress.lacksKeys else { return false }
    let before = latest.progress
    do { try await keys.refresh() } catch { return true }
    return before.wouldOpenMore(with: keys.ring)
  }

  /// Adds the counts and the problem of the index to a status reply.
  func describe(in reply: inout NodeStatusReply) {
    reply.indexedFiles = UInt64(latest.counts.searchable)
    reply.storedFiles = searchableFiles
    reply.filesToRecode = UInt64(snapshot.filesToRecode)
    reply.filesToEmbed = UInt64(snapshot.filesToEmbed)
    let time = completedAt == nil && isComplete && !problem.isEmpty ? snapshot.asOf : completedAt
    reply.indexCompleteMilliseconds = time?.milliseconds ?? 0
    reply.indexProblem = problem
  }

  // MARK: - Updating

  /// Removes from the folder or the database everything that was deleted before this call.
  ///
  /// - Returns: sentences about what may be left.
  func purge(_ kind: PurgeKind) async throws -> [String] {
    var snapshot = await current(timeout: Self.roundTimeout)
    // A master may have omitted the erasure, or may have the missing pictures by now.
    if database == nil, snapshot.problem.isEmpty,
      isIncomplete || kind == .regular && snapshot.unreadablePictures > 0
    {
      mustListAgain = true
      snapshot = await current(timeout: Self.roundTimeout)
    }
    guard snapshot.isComplete, snapshot.problem.isEmpty else {
      throw RPCError(.catalogueBehind, "the index is not up to date: \(snapshot.problem)")
    }
    if let tables = snapshot.index.tables { return try await tables.purge() }
    try await snapshot.index.compact(onlyLost: kind == .erasure)
    try await withCheckedThrowingContinuation {
      purges.append((kind != .erasure, $0))
      if !isCatchingUp { startCatchingUp() }
    }
    return []
  }

  private func startCatchingUp() {
    isCatchingUp = true
    Task {
      // Apply the changes on disk first, because later changes refer to them.
      if !hasReadFile { await readFile() }
      while !waiting.isEmpty || !purges.isEmpty {
        // Calls that arrive during this round wait for the next one. This round may have started
        // before their files were stored.
        let served = exchange(&waiting, with: [])
        if !served.isEmpty { await catchUp() }
        for call in served {
          call.yield()
          call.finish()
        }
        await maintainFiles()
      }
      isCatchingUp = false
    }
  }

  private func maintainFiles() async {
    let mark = ObjectChanges(position: position, files: storedFiles)
    for (isWhole, call) in exchange(&purges, with: []) {
      do {
        await saving?.value
        try await isWhole
          ? saved?.purge(latest.index, at: mark, keys: keys.ring)
          : saved?.purgeChanged(latest.index, at: mark, keys: keys.ring)
        call.resume()
      } catch { call.resume(throwing: error) }
    }
    guard let saved, saving == nil else { return }
    saving = Task { [index = latest.index] in
      await saved.maintain(index, at: mark, keys: keys.ring)
      saving = nil
    }
  }

  /// Time limit of an update. The next one continues a longer listing.
  private static let roundTimeout = Duration.seconds(60)
  /// The time limit for a leader that was unreachable. The other masters were asked first.
  private static let probeTimeout = Duration.seconds(2)
  /// The time limit for the successor of a silent leader. If there is none, a query that waits
  /// still needs time for the other masters.
  private static let successorTimeout = Duration.seconds(1)

  private func follow(_ source: Source, within timeout: Duration, isLeader: Bool = true)
    async throws
  {
    // Other daemons of the site may be faster, but rarely several times in a row.
    for _ in 0..<10 {
      do { return try await followOnce(source, within: timeout, isLeader: isLeader) } catch {
        guard exchange(&wasOvertaken, with: false) else { throw error }
        try await adoptDatabase()
      }
    }
    throw RPCError(.catalogueBehind, Self.catchingUp)
  }

  /// Takes over the progress of the shared database, which other daemons may have advanced.
  private func adoptDatabase() async throws {
    adopt(try await latest.index.refresh())
  }

  private func adopt(_ progress: IndexProgress) {
    latest.progress = progress
    position = progress.position
    storedFiles = progress.storedFiles
    isComplete = progress.isComplete
    // The rows of the last listing stay in a database until the next one ends.
    if progress.wasComplete || previous?.index === latest.index {
      previous = progress.wasComplete && !isComplete ? latest : nil
    }
  }

  private func followOnce(_ source: Source, within timeout: Duration, isLeader: Bool) async throws {
    let listsAgain = isLeader && mustListAgain
    try await source(
      StreamChangesRequest(position: listsAgain ? ChangePosition() : position), timeout
    ) { message in
      let changes = try await self.reports?.completed(message, keys: self.keys) ?? message
      let hasNews = await self.hasNews(changes)
      // This daemon's own listing follows an update, so its objects need not be opened again.
      if !listsAgain { await self.queueForOpening(changes) }
      if hasNews { await self.saving?.value }
      try await self.apply(changes)
      if hasNews { await self.keep(changes, replacing: listsAgain && changes.startsAgain) }
    }
  }

  private func queueForOpening(_ message: ObjectChanges) async {
    let isListing = message.startsAgain || !position.listedThrough.isEmpty
    var replacements: [ObjectID] = []
    for change in message.changes where !isListing && change.record?.fileDelays.isEmpty == false {
      guard let id = ObjectID(change.objectID) else { continue }
      let known = (try? await latest.index.objects([id])) ?? []
      if known.allSatisfy({ $0 == nil }) { replacements.append(id) }
    }
    await opener?.note(message.changes, isListing: isListing, replacements: replacements)
  }

  /// Whether the message changes objects or the position. Only such messages go to the file.
  private func hasNews(_ message: ObjectChanges) -> Bool {
    message.startsAgain || !message.changes.isEmpty || message.position != position
  }

  private func catchUp() async {
    guard let leader = sources.first else { return }
    if database != nil {
      do { try await adoptDatabase() } catch {
        outage = RPCError(answering: error).message
        return note(problem: outage)
      }
      if problem == exchange(&outage, with: "") { problem = "" }
    }
    if latest.progress.wouldOpenMore(with: keys.ring) { mustListAgain = true }
    if let cause = latest.index.damage.cause, !exchange(&mustListAgain, with: true) {
      logger.warning(
        "the saved index is damaged, and is fetched again", metadata: ["reason": "\(cause)"])
    }
    // If the leader was unreachable, first read from the other masters. They have most of the
    // changes.
    let wasAway = !problem.isEmpty && problem != Self.catchingUp
    if wasAway { await followOthers() }
    let before = position
    do {
      try await followLeader(leader, within: wasAway ? Self.probeTimeout : Self.roundTimeout)
      // Uploads during the update can cause a difference, so check twice.
      if isIncomplete { try await follow(leader, within: Self.roundTimeout) }
      noteComplete()
      if !problem.isEmpty { logger.notice("the index follows the masters again") }
      problem = ""
      guard isComplete else { return }
      let time = Runtime.clock.wallTime()
      completedAt = time
      await contact.note(time, at: position)
      startAgainIfIncomplete()
    } catch {
      // The leader answers, but the listing takes longer than the time limit.
      if position != before, wasAway || (error as? RPCError)?.code == .deadlineExceeded {
        problem = Self.catchingUp
        return
      }
      if !wasAway { await followOthers() }
      note(problem: RPCError(answering: error).message)
    }
  }

  private func note(problem reason: String) {
    guard exchange(&problem, with: reason) != reason else { return }
    logger.warning("the index cannot follow the masters", metadata: ["reason": "\(reason)"])
  }

  private static let catchingUp = "the index is catching up with the masters"

  /// Reads the leader's changes, and asks its successor if the leader has changed since the last
  /// update.
  private func followLeader(_ leader: @escaping Source, within timeout: Duration) async throws {
    let context = CallContext(
      method: MasterCloudMethods.streamChanges.name, caller: nil,
      deadlineNanoseconds: Runtime.clock.monotonicNanoseconds()
        + Self.probeTimeout.wholeNanoseconds)
    do {
      try await context.retrying(attempts: 2) { try await self.follow(leader, within: timeout) }
    } catch let error as RPCError where error.reason == .silent {
      // Noticing a silent machine uses up the time for retries, but it also outlasts an election.
      try await follow(leader, within: Self.successorTimeout)
    }
  }

  private func followOthers() async {
    for source in sources.dropFirst() {
      try? await follow(source, within: Self.roundTimeout, isLeader: false)
    }
  }

  /// Fetches a complete listing if the number of files is wrong, because a master has omitted
  /// changes. This is limited to one listing per interval.
  private func startAgainIfIncomplete() {
    let now = Instant.now
    guard isIncomplete, now >= (nextListing ?? now) else { return }
    nextListing = now + Self.listingInterval
    if database == nil { position = ChangePosition() } else { mustListAgain = true }
    logger.warning(
      "the index does not match the stored files and is fetched again",
      metadata: ["indexed": "\(latest.files)", "stored": "\(storedFiles)"])
  }

  private var isIncomplete: Bool {
    position.listedThrough.isEmpty && !latest.counts.isFull && latest.files != storedFiles
  }

  /// Marks the index as complete if no listing is in progress. A master may end a listing early,
  /// and the next update continues it.
  private func noteComplete() {
    isComplete = position.listedThrough.isEmpty
    if isComplete { previous = nil }
  }

  private func keep(_ changes: ObjectChanges, replacing: Bool) async {
    if replacing { mustListAgain = false }
    await saved?.append(changes)
  }

  private func readFile() async {
    defer { hasReadFile = true }
    await contact.load()
    guard let saved else { return }
    let begin = Instant.now
    do {
      if let checkpoint = await saved.load(into: latest.index, keys: keys.ring) {
        latest.progress = checkpoint.progress
        try await apply(checkpoint.mark)
      }
      while let message = await saved.next() { try await apply(message) }
      try await latest.index.commit()
    } catch {
      logger.warning("the index on disk cannot be read", metadata: ["reason": "\(error)"])
    }
    if position.index > 0 { noteComplete() }
    logger.notice(
      "the index was read from disk",
      metadata: [
        "files": "\(latest.files)",
        "after_milliseconds": "\((Instant.now - begin).wholeMilliseconds)",
      ])
  }

  /// Applies a message. Applying it twice has no effect.
  private func apply(_ message: ObjectChanges) async throws {
    let ring = await keys.ring(opening: message.changes.compactMap(\.record))
    let texts = await reports?.texts(in: message, keys: keys) ?? [:]
    if database != nil {
      if message.startsAgain { completedAt = nil }
      let progress = try await latest.index.apply(
        message, keys: ring, watch: watch(message), reports: texts)
      guard let progress else {
        wasOvertaken = true
        throw RPCError(.catalogueBehind, Self.catchingUp)
      }
      return adopt(progress)
    }
    if message.startsAgain {
      if isComplete { previous = latest }
      latest = Filling(index: CatalogueIndex(for: models, lists: lists, savedIn: saved?.folder))
      isComplete = false
      completedAt = nil
    }
    let index = latest.index
    let next = message.position ?? ChangePosition()
    // The file may be much older than the masters' state, so the index is complete only after the
    // whole file has been read.
    let isListed = hasReadFile && next.index > 0
    do {
      if !message.changes.isEmpty {
        let progress = try await index.apply(
          message, keys: ring, watch: watch(message), reports: texts)
        latest.progress = progress ?? latest.progress
      }
      if isListed, next.listedThrough.isEmpty, hasNews(message) { try await index.commit() }
    } catch {
      position = ChangePosition()
      throw error
    }
    position = next
    storedFiles = message.files
    if isListed { noteComplete() }
  }

  private func watch(_ message: ObjectChanges) async -> ReplayWatch {
    // The changes on disk have raised their alarms when they arrived.
    guard hasReadFile else { return ReplayWatch() }
    let former = database == nil ? try? await previous?.index.versions(ofObjectsIn: message) : nil
    return ReplayWatch(formerVersions: former ?? [:], report: alarms.noteReplay)
  }
}
