import Base
import Enrollment
import KeyControl
import Keys
import MasterState
import Messages
import SegmentStore
import Terminal

/// An archive that is read directly from the slaves' folders and buckets (docs/design/archive.md,
/// section 6).
///
/// Reading needs no daemon and no certificate, and changes nothing at the sources. All calls block.
package final class Archive {
  package private(set) var keyStore: RestoredKeyStore
  package let findings: Findings
  /// The time at which the slaves received the last journal block that ``buildState()`` has
  /// restored, or the block's own time if that is unknown. It is nil before that function has run.
  package private(set) var endsAt: Timestamp?
  /// The number of web tokens that the built state has ended.
  package private(set) var endedTokens = 0
  let keys: KeyRing
  let index: RecordIndex
  let workFolder: String
  /// Whether all slaves of the cluster are among the sources.
  private(set) var hasAllSlaves = false
  private let sources: [SlaveSource]
  private let reader: JournalReader
  private let lock: any DiskLock

  /// Opens the archive on the given slaves: locks the work folder, indexes the slaves' journals,
  /// and opens the root with the recovery key. If `before` is given, roots and blocks that the
  /// slaves received later are ignored.
  ///
  /// The local `workFolder` keeps intermediate results that a second run can reuse. It gets only
  /// data that masters may know. Problems in the archive are reported to `findings`.
  package init(
    _ sources: [SlaveSource], key: RecoveryKey, before: Timestamp?, workFolder: String,
    findings: Findings, isCheck: Bool = false
  ) throws {
    let isNew = !Runtime.disk.exists(workFolder)
    try Runtime.disk.createDirectories(workFolder)
    guard let lock = try Runtime.disk.lock(workFolder + "/lock") else {
      throw CommandFailure(
        .temporary, "another command is using \(workFolder)", advice: "wait until it has finished")
    }
    self.lock = lock
    self.sources = sources
    self.workFolder = workFolder
    self.findings = findings
    index = try RecordIndex(path: workFolder + "/records.sqlite", findings: findings)
    index.reportsGaps = !isCheck
    reader = JournalReader(index: index, before: before, findings: findings)
    do {
      for source in sources { try index.add(source.journal) }
      if let before { try index.ignoreDates(ofSlavesSince: before) }
      keyStore = try index.explainingAbsence { [reader] in try reader.keyStore(opening: key) }
    } catch {
      if isNew { try? Runtime.disk.removeTree(workFolder) }
      throw error
    }
    keys = keyStore.ring
  }

  package var readBytes: UInt64 { index.readBytes.withLock { $0 } }
  package var statePath: String { stateFolder + "/state.sqlite" }
  private var stateFolder: String { workFolder + "/state" }

  /// Rebuilds the masters' state (records, rows and placements) from the slaves' journal, stores it
  /// at ``statePath``, and returns it. Reads no shadows.
  ///
  /// - Parameters:
  ///   - part: if given, the state has only the objects of this part, and serves only to read them.
  ///   - others: if given, the state and ``keyStore`` get all later erasures.
  package func buildState(of part: ArchivePart? = nil, keeping others: ErasureSources? = nil) throws
    -> StateMachine
  {
    var end = try index.explainingAbsence { try reader.end(keyStore, keys: keys) }
    endsAt = Timestamp(nonzero: end.arrival.milliseconds)
    for fact in try others?.read(into: &keyStore, &end.decisions, findings) ?? [] {
      end.protections.add(fact, keys: keys)
    }
    try prepareFolder(for: end, keeping: others)
    let staged = try StagedFacts(path: stateFolder + "/facts.sqlite", part: part)
    defer { staged.close() }
    var origin = end.origin
    try reader.read(from: origin.last, keys: keys, into: staged) { [stateFolder] gap in
      // The next run may find the missing blocks, and must then start again.
      if origin.gaps.isEmpty { try Runtime.disk.removeDurably(stateFolder + "/plan") }
      origin.gaps.append(gap)
    }
    try staged.finish()

    let builder = try StateBuilder(path: statePath)
    let total = try staged.count()
    while try builder.step(from: staged) {
      try Task.checkCancellation()
      let built = try builder.builtFacts()
      findings.progress.show("building the index: \(built) of \(total) facts")
    }
    if part == nil, !origin.gaps.isEmpty {
      try GapSurvey(builder: builder, staged: staged, keys: keys, findings: findings).run()
    }
    findings.progress.show("sorting the ids of all files")
    let audit = end.audit.filter(keyStore.opens)
    // The cluster has been upgraded since, and only format 2 can keep its audit.
    if !audit.isEmpty { origin.format = max(origin.format, 2) }
    let erasures =
      try others?.settle(in: &keyStore, findings) { try !builder.erasureTable.isComplete($0) } ?? []
    if erasures.contains(where: { $0.order?.needsLevelTwo == true })
      || end.decisions.objections.contains(where: { $0.key?.rowKind == .typed })
      || !end.protections.isEmpty
    {
      origin.format = max(origin.format, 2)
    }
    if try erasures.contains(where: { try !builder.erasureTable.isComplete($0.order ?? .init()) }) {
      // The next run may be asked to undo other erasures.
      try? Runtime.disk.removeDurably(stateFolder + "/plan")
    }
    try part == nil
      ? builder.finish(
        staged, as: origin, keeping: protectingRows(after: end, in: builder), erasures: erasures,
        audit: audit, keys: keys
      ) { try restoreHeldUploads(after: end, in: builder) }
      : builder.indexFiles()
    if case let count = try builder.unusableFacts(), count > 0 {
      findings.report(
        "left out: \(Units.count(count, "fact")) of the journal, unknown, incomplete or invalid")
    }
    if case let missing = try builder.keyTable.missing(in: keys), !missing.isEmpty {
      findings.report(missing.missingKeysText)
    }
    try judgeSources(
      slaves: builder.slaveTable.roster().inUse.count, copies: Int(origin.copies),
      since: builder.lastRetirement())
    return builder.machine
  }

  /// Returns the rows that keep all later protections in force, and end all logins.
  private func protectingRows(after end: JournalReader.End, in builder: StateBuilder) throws
    -> [Fact]
  {
    var facts = end.decisions.objections
    for name in try builder.sitesWithKeys() {
      let site = RestoredSite(name, in: builder, keys: keys, findings)
      let filings = try site.filings(end.decisions) {
        try reader.forEachFact(in: end.laterBlocks, keys: keys, $0)
      }
      try site.extendObjections(end.decisions)
      try site.keepObjections(end.decisions, of: filings)
      try site.keep(end.protections, along: filings)
      try site.endLogins()
      endedTokens += site.endedTokens
      facts += try end.decisions.extendedHolds(at: site, of: filings) + site.facts
    }
    return facts
  }

  private func restoreHeldUploads(after end: JournalReader.End, in builder: StateBuilder) throws {
    for site in try builder.heldSites() where !end.laterBlocks.isEmpty {
      try HeldUploads(site: site, state: builder, keys: keys, findings: findings) { [self] in
        try reader.forEachFact(in: end.laterBlocks, keys: keys, $0)
      }.restore()
    }
    try end.decisions.reportEmptyHolds(in: builder, findings)
  }

  /// Gives ``keyStore`` all later erasures, for a restore that builds no state.
  package func keepErasures(of others: ErasureSources) throws {
    var decisions = LaterDecisions()
    do { decisions = try reader.end(keyStore, keys: keys).decisions } catch let failure
      as CommandFailure where failure.code == "NOT_FOUND"
    {
      // A new cluster has a root, and no journal yet.
    }
    _ = try others.read(into: &keyStore, &decisions, findings)
    let later = keyStore.laterNumbers
    _ = try others.settle(in: &keyStore, findings) { later.contains($0.number) }
  }

  /// Prepares the folder of the state. Keeps the work of an interrupted run only if that run had
  /// the same program version, the same end of the journal and the same later decisions, and has
  /// not applied later erasures. A finished state takes no further decision.
  private func prepareFolder(for end: JournalReader.End, keeping others: ErasureSources?) throws {
    let origin = end.origin
    let orders = others == nil ? [] : keyStore.erasures.filter { !$0.isVoid }.compactMap(\.order)
    let later = end.decisions.digest + end.protections.digest
    let decisions = sha256(later + orders.flatMap(\.signedBytes))
    let plan = Array(
      ("\(Build.version) \(origin.last.bytes.hex) \(origin.generation)"
        + " \(origin.highestSequence) \(decisions.hex)\n").utf8)
    guard (try? Runtime.disk.read(stateFolder + "/plan", maximumBytes: 1024)) != plan else {
      return findings.remark("continuing an interrupted run")
    }
    try Runtime.disk.removeTree(stateFolder)
    try Runtime.disk.createDirectories(stateFolder)
    try Runtime.disk.write(plan, to: stateFolder + "/plan")
  }

  /// Sets `hasAllSlaves`, and reports if the journals of some slaves are missing. A source that
  /// ends before the last retirement does not count, because its slave may no longer be in use.
  private func judgeSources(slaves: Int, copies: Int, since retirement: UInt64) {
    let partial = partialFolders().map(\.identity)
    let present = index.journals.count { $1 >= max(1, retirement) && !partial.contains($0) }
    hasAllSlaves = present >= slaves
    let text = "the sources have the journal of \(present) of \(slaves) slaves"
    if slaves - present >= max(2, copies) {
      findings.report(text + "; only the others may have the last changes")
    } else if !hasAllSlaves {
      findings.remark(text + ", which is enough")
    }
  }

  /// Returns the stores that have moved segments to a bucket which is not among the sources.
  private func partialFolders() -> [StoreCopy] {
    let whole = Set(index.stores.filter { $0.evictedSegments == 0 }.map(\.identity))
    return index.stores.filter { !whole.contains($0.identity) }
  }

  /// Adds the shadows of all sources to the index. Call this after reading the journal, because a
  /// running slave gets a shadow before the block that names it.
  func listShadows() throws {
    for origin in sources.compactMap(\.shadows) { try index.add(origin) }
    for store in partialFolders() {
      hasAllSlaves = false
      findings.report(
        "\(store.origin.name) has moved segments to its bucket; name the slave's configuration",
        ["source": .string(store.origin.name)])
    }
  }

  /// Reports the sources that could not be read so far, and returns whether there are any.
  package func hasUnreadSources() -> Bool { index.reportFailedReads() }

  /// Ends the reading of the archive: deletes the local folder of intermediate results, and
  /// releases the lock on that folder.
  package func close() throws {
    index.reportFailedReads()
    findings.progress.end()
    try Runtime.disk.removeTree(workFolder)
    lock.release()
  }
}
