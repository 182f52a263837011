import Base
import Enrollment
import KeyControl
import Keys
import MasterState
import Messages
import Terminal

/// Finds the root and the blocks that describe the archive (docs/formats/journal.md#reading).
struct JournalReader {
  /// The end of the journal: the last block that the restore uses.
  struct End {
    var origin: StateBuilder.Origin
    var arrival: Timestamp
    /// The erasures and objections in the blocks after this end.
    var decisions: LaterDecisions
    var protections: LaterProtections
    /// The pieces of the audit in the blocks after this end, the newest first.
    var audit: [AuditPiece]
    /// The authentic blocks that have arrived after the time limit, the oldest first.
    var laterBlocks: [BlockName]
  }

  let index: RecordIndex
  /// The time limit of the restore. Only blocks and roots that arrived before it are used.
  let before: Timestamp?
  let findings: Findings

  /// How far ahead of the last block a skipped generation may be to count as used. Slaves accept
  /// the mark of a generation that is at most 1000 ahead.
  private static let largestStep: UInt32 = 500
  private static let namedGaps = 10

  // MARK: Later formats

  /// The highest archive format that this version reads (docs/formats/README.md#later-formats).
  private static let knownFormat = ClusterLevel.highest

  /// Refuses the chosen root or end if it has a later format. No other root or block may stop a
  /// restore: a thief can write any number, and `--before` must return to the time before that.
  private func requireKnown(format: UInt32) throws {
    guard format > Self.knownFormat else { return }
    throw CommandFailure(
      .badInput,
      "the archive has format \(format), and this version reads formats up to \(Self.knownFormat)",
      advice: "use a newer version of sfmedir; after a theft, use restore --before",
      code: "LATER_FORMAT")
  }

  /// Reports a problem if `format`, the highest one among `items`, is a later format.
  private func reportIfLater(format: UInt32, of items: String, mayLose lost: String) {
    guard format > Self.knownFormat else { return }
    findings.report(
      "\(items) have format \(format), so \(lost) may be missing; use a newer version of sfmedir")
  }

  // MARK: The root

  func keyStore(opening key: RecoveryKey) throws -> RestoredKeyStore {
    var roots: [BlockName] = []
    let firstBlock = BlockName(generation: 0, sequence: 0, digest: [])
    while let name = try index.name(before: roots.last ?? firstBlock) { roots.append(name) }
    roots.sort { $0.sequence < $1.sequence }
    var unopened = 0
    for name in roots.reversed() {
      let dates = try index.dates(of: name)
      guard dates.hasArrived(before: before) else { continue }
      guard var store = try index.open(name, { RestoredKeyStore($0, key: key) })?.value else {
        if !dates.isDeleted(before: before) { unopened += 1 }
        continue
      }
      try requireKnown(format: store.format)
      if unopened > 0 {
        findings.report(
          "the newest root does not open, so an older one is used; is there a newer recovery sheet?"
        )
      }
      var laterFormat: UInt32 = 0
      for other in roots where other != name {
        guard let opened = try index.open(other, { RestoredKeyStore($0, key: key) })
        else { continue }
        let isLater = other.sequence > name.sequence
        store.merge(opened.value, isLater: isLater)
        if isLater { laterFormat = max(laterFormat, opened.value.format) }
      }
      reportIfLater(format: laterFormat, of: "later roots", mayLose: "their revocations")
      return store
    }
    guard unopened == 0 else {
      throw CommandFailure(
        .notPermitted, "the recovery key is typed correctly, but does not open this archive",
        advice: "it belongs to another cluster, or a newer sheet has replaced it")
    }
    throw nothingFound("root")
  }

  private func nothingFound(_ what: String) -> CommandFailure {
    guard let before, !index.journals.isEmpty else {
      return CommandFailure(
        .notFound, "these sources have no \(what) of an archive",
        advice: "name the slaves' folders, or their configurations if they have buckets; an"
          + " archive of format 0 has none: see docs/operate/upgrade-from-format-0.md",
        code: "NOT_FOUND")
    }
    return CommandFailure(
      .notFound,
      "the slaves have no \(what) from before \(Units.time(milliseconds: before.milliseconds))",
      advice: "they keep replaced ones for their undo_days; choose a later time", code: "NOT_FOUND")
  }

  // MARK: The end

  /// Finds the end of the journal. Searches backwards from the highest block name for a complete
  /// change that is authentic and not deleted.
  func end(
    _ keyStore: RestoredKeyStore, keys: KeyRing, repetitions: Int = RecordIndex.repetitions
  ) throws -> End {
    let refreshes = index.refreshes
    var skipped = SkippedBlocks()
    var next = try index.name(before: nil)
    while let name = next, !name.isRoot {
      try Task.checkCancellation()
      findings.progress.show("looking for the end of the journal: block \(name.sequence)")
      next = try index.name(before: name)
      let dates = try index.dates(of: name)
      let block = try index.open(name) { BlockCipher.open($0, keys: keys) }?.value
      // A new listing may have a later end, which has replaced the blocks that were skipped.
      if index.refreshes != refreshes, repetitions > 0 {
        return try end(keyStore, keys: keys, repetitions: repetitions - 1)
      }
      let hasArrived = dates.hasArrived(before: before)
      let isDeleted = dates.isDeleted(before: before)
      guard let block, name.generation < 1 << 31 else {
        if hasArrived, !isDeleted { skipped.unopened += 1 }
        continue
      }
      skipped.generations.insert(name.generation)
      skipped.predecessors.insert(block.previous)
      skipped.highestSequence = max(skipped.highestSequence, name.sequence)
      for fact in block.facts where !hasArrived || isDeleted || block.continues {
        skipped.decisions.add(fact, keyStore, keys: keys)
        skipped.protections.add(fact, keys: keys)
      }
      if !hasArrived {
        skipped.kept.formUnion(block.manifest)
        skipped.addAudit(in: block)
        skipped.laterBlocks.append(name)
        skipped.laterFormat = max(skipped.laterFormat, block.format)
      } else if isDeleted {
        skipped.firstDeleted = (block.previous, dates)
      } else if !block.continues {
        return try end(at: name, block, dates, after: skipped, keys: keys)
      }
    }
    if let deleted = skipped.firstDeleted { reportDeletion(of: deleted.dates) }
    throw nothingFound("journal")
  }

  private func end(
    at last: BlockName, _ block: JournalBlock, _ dates: BlockDates, after skipped: SkippedBlocks,
    keys: KeyRing
  ) throws -> End {
    try requireKnown(format: block.format)
    reportIfLater(format: skipped.laterFormat, of: "later blocks", mayLose: "their objections")
    if skipped.unopened > 0 {
      findings.report(
        "the journal ends with \(Units.count(skipped.unopened, "block")) that cannot be opened;"
          + " the last changes may be missing"
      )
    }
    // A checkpoint can keep a block for longer than the blocks that followed it.
    if skipped.kept.contains(last.bytes), !skipped.predecessors.contains(last.bytes) {
      findings.report(
        "the slaves have destroyed blocks from about that time, so changes before it may be"
          + " missing; choose a time within their undo_days")
    }
    if let deleted = skipped.firstDeleted, deleted.previous == last.bytes {
      reportDeletion(of: deleted.dates)
    }
    if let rival = try index.name(before: last), !rival.isRoot,
      rival.sequence == last.sequence, rival.generation == last.generation,
      case let rivalDates = try index.dates(of: rival),
      rivalDates.hasArrived(before: before), !rivalDates.isDeleted(before: before),
      try index.open(rival, { BlockCipher.open($0, keys: keys) }) != nil
    {
      findings.report("the journal has two different last blocks; see the runbook voter-stolen")
    }
    let used =
      skipped.generations.filter { $0 <= last.generation + Self.largestStep }.max() ?? 0
    var origin = StateBuilder.Origin(
      last: last, generation: used + 1, highestSequence: skipped.highestSequence,
      copies: block.copies)
    origin.format = block.format
    return End(
      origin: origin, arrival: dates.arrival ?? Timestamp(milliseconds: block.atMilliseconds),
      decisions: skipped.decisions, protections: skipped.protections, audit: skipped.audit,
      laterBlocks: skipped.laterBlocks.reversed())
  }

  private func reportDeletion(of block: BlockDates) {
    let time = Units.time(milliseconds: block.firstDeletion?.milliseconds ?? 0)
    findings.report(
      "a master has deleted the end of the journal at \(time); if it was stolen, use --before")
  }

  // MARK: The blocks

  /// Stages the blocks from the last one back to a manifest, and those that the manifest names.
  ///
  /// - Parameter atGap: gets the sequence number of each block that cannot be read.
  func read(
    from last: BlockName, keys: KeyRing, into staged: StagedFacts,
    atGap: @escaping (UInt64) throws -> Void
  ) throws {
    var count = 0
    var gaps = 0
    var format: UInt32 = 0
    func stage(_ name: BlockName) throws -> JournalBlock? {
      try Task.checkCancellation()
      count += 1
      findings.progress.show(
        "reading the journal: \(count) blocks, \(Units.bytes(index.readBytes.withLock { $0 }))")
      if let known = try staged.outline(of: name) {
        format = max(format, known.format)
        return known
      }
      guard let block = try index.open(name, { BlockCipher.open($0, keys: keys) }) else {
        gaps += 1
        try atGap(name.sequence)
        if gaps <= Self.namedGaps {
          findings.report("the journal has a gap: no source has a readable block \(name.sequence)")
        }
        return nil
      }
      format = max(format, block.value.format)
      try staged.add(block.value, from: block.sealed)
      return block.value
    }
    // Nil unless all later blocks of this manifest have been read.
    var manifest: [[UInt8]]?
    var next: BlockName? = last
    while let name = next {
      guard let block = try stage(name) else {
        manifest = nil
        next = try predecessor(ofMissing: name)
        continue
      }
      if !block.continues { manifest = block.kind == .manifest ? [] : nil }
      manifest? += block.manifest
      if manifest != nil, block.blocksBefore == 0 { break }
      next = BlockName(block.previous).flatMap { $0.sequence < name.sequence ? $0 : nil }
    }
    for name in (manifest ?? []).compactMap({ BlockName($0) })
    where name.sequence < next?.sequence ?? 0 {
      _ = try stage(name)
    }
    if gaps > Self.namedGaps {
      findings.report("the journal has \(gaps - Self.namedGaps) more gaps")
    }
    reportIfLater(format: format, of: "blocks of the journal", mayLose: "their facts")
  }

  /// Calls `body` for each fact with a value in these blocks.
  func forEachFact(in blocks: [BlockName], keys: KeyRing, _ body: (Fact, FactKey) throws -> Void)
    throws
  {
    for name in blocks {
      try Task.checkCancellation()
      findings.progress.show("looking for later uploads and corrections: block \(name.sequence)")
      let block = try index.open(name) { BlockCipher.open($0, keys: keys) }?.value
      for fact in block?.facts ?? [] where fact.value != nil {
        try body(fact, fact.key ?? FactKey())
      }
    }
  }

  private func predecessor(ofMissing name: BlockName) throws -> BlockName? {
    var candidate = name
    while let earlier = try index.name(before: candidate), !earlier.isRoot {
      if earlier.sequence < name.sequence { return earlier }
      candidate = earlier
    }
    return nil
  }
}

/// What the search for the journal's end has learned from the blocks that it skipped.
private struct SkippedBlocks {
  var unopened = 0
  var generations: Set<UInt32> = []
  var highestSequence: UInt64 = 0
  /// The names in the blocks' field `previous`.
  var predecessors: Set<[UInt8]> = []
  /// The names in the manifests that arrived after the time limit.
  var kept: Set<[UInt8]> = []
  /// The highest format among the blocks that arrived after the time limit.
  var laterFormat: UInt32 = 0
  var firstDeleted: (previous: [UInt8], dates: BlockDates)?
  var decisions = LaterDecisions()
  var protections = LaterProtections()
  var audit: [AuditPiece] = []
  var laterBlocks: [BlockName] = []

  /// Keeps the new pieces of the audit. A checkpoint's parts only repeat pieces.
  mutating func addAudit(in block: JournalBlock) {
    for fact in block.facts where block.kind == .change {
      if case .audit(let read) = fact.value { audit += read.pieces }
    }
  }
}
