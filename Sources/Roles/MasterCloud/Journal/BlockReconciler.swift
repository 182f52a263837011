import Base
import Enrollment
import MasterState
import Messages
import RPC

/// Compares a slave's journal blocks with those of the state, and repairs the difference.
///
/// Every master does this, because any other master may be stolen. Only the leader deletes blocks.
final class BlockReconciler: Sendable {
  /// The result of the last comparison after which a slave had all blocks and a root.
  struct Finding: Sendable {
    fileprivate var revision: UInt64
    fileprivate var lastKey: [UInt8]
    fileprivate var rootKey: [UInt8]?
    /// Whether this master was the leader then, and so has deleted all blocks that are not in use.
    var wasLeading: Bool
    var forgottenThrough: UInt64
  }

  private struct Listing {
    var revision: UInt64
    /// The key after which the listing begins. It is empty if the listing has all keys.
    var after: [UInt8]
    var keys: Set<[UInt8]>
  }

  private struct Difference {
    var missing: [[UInt8]] = []
    var surplus: [[UInt8]] = []
    var lastKey: [UInt8]

    var isEmpty: Bool { missing.isEmpty && surplus.isEmpty }
  }

  /// The open case that a slave has a later root than this master, which no primary KCE has
  /// confirmed or refuted yet.
  private struct UnconfirmedRoot {
    /// The time for which this master has tried to judge the root.
    private(set) var age = Duration.zero
    private var lastAttempt = Instant.now
    /// The key of this master's root, if the slave had deleted it. The leader may have deleted it
    /// in favour of the later root.
    var restoredKey: [UInt8]?
    /// The keys of first roots that the slave had deleted. Only the start of another generation
    /// justifies that.
    var restoredFirstKeys: Set<[UInt8]> = []

    /// The longest gap between two attempts that counts for `age`. A longer one means that this
    /// machine was suspended, or that the slave was away.
    private static let longestGap = Duration.seconds(600)

    mutating func countAttempt() {
      let gap = Instant.now - lastAttempt
      if gap <= Self.longestGap { age += gap }
      lastAttempt = .now
    }

    /// Whether a deleted root was still needed, if `root` is the true one.
    func provesDeletion(given root: SealedBlock) -> Bool {
      restoredKey == root.key
        || restoredFirstKeys.contains { BlockName($0)?.generation == root.name.generation }
    }
  }

  private let sender: BlockSender
  private let log: any ReplicatedLog
  private let trail: (any AuditTrail)?
  private let completion: RestoreCompletion
  let findings = Locked<[String: Finding]>([:])
  /// The keys of each slave's first roots at its last comparison.
  private let firstRoots = Locked<[String: Set<[UInt8]>]>([:])
  private let unconfirmedRoots = Locked<[String: UnconfirmedRoot]>([:])
  private let lastAlarms = Locked<[String: Instant]>([:])

  private static let maximumListed = 2_000_000
  /// The time for which a replaced primary KCE may not know of the promotion.
  private static let promotionTime = Duration.seconds(30)
  private static let confirmationTimeout = Duration.seconds(3600)
  private static let page = 2000
  /// The time for which one comparison copies blocks. The next comparison continues a long copy, so
  /// that the other slaves need not wait.
  private static let copyingTime = Duration.seconds(10)

  init(_ completion: RestoreCompletion, trail: (any AuditTrail)?) {
    self.completion = completion
    sender = completion.sender
    log = completion.log
    self.trail = trail
  }

  func run(_ slave: SlaveJournal, isLeading: Bool) async throws {
    let position = try await position()
    var rootKey = sender.roots?.latest?.key
    let known = findings.withLock { $0[slave.node] }.flatMap {
      $0.forgottenThrough == position.forgottenThrough && $0.rootKey == rootKey
        && $0.wasLeading == isLeading ? $0 : nil
    }
    await slave.drain()
    let listing = try await list(slave, since: known)
    var found = try await difference(listing, position)
    if !found.isEmpty {
      // The state must have all that was committed before the listing.
      if !isLeading { try await Runtime.clock.sleep(for: .seconds(1)) }
      try await log.readBarrier(maximumAgeMilliseconds: isLeading ? 0 : 1000)
      found = try await difference(listing, position)
    }
    if try await hasDroppedBlocks(since: position) { return }
    await report(found.surplus, on: slave.node, position)
    if !found.missing.isEmpty { findings.withLock { $0[slave.node] = nil } }
    guard try await supply(found.missing, to: slave, position, isLeading: isLeading) else { return }
    if listing.after.isEmpty, try await !keepRoot(on: slave, listing.keys, isLeading: isLeading) {
      // The next comparison lists the roots again.
      rootKey = nil
    }
    if isLeading, !found.surplus.isEmpty {
      try await completion.takeDecisions(from: found.surplus, on: slave)
      // The manifest that drops these blocks must be safe first.
      try await sender.flush()
      try await slave.delete(found.surplus)
    }
    let finding = Finding(
      revision: listing.revision, lastKey: found.lastKey, rootKey: rootKey, wasLeading: isLeading,
      forgottenThrough: position.forgottenThrough)
    findings.withLock { $0[slave.node] = finding }
  }

  private func position() async throws -> BlockTable.Position {
    try await sender.state.read { try $0.blockTable.position() }
  }

  /// Whether a checkpoint has ended. Blocks that were in use before it may be deleted now.
  private func hasDroppedBlocks(since earlier: BlockTable.Position) async throws -> Bool {
    try await position().forgottenThrough != earlier.forgottenThrough
  }

  /// Lists the keys of a slave's blocks: only the new ones if nothing else has changed since
  /// `known`.
  private func list(_ slave: SlaveJournal, since known: Finding?) async throws -> Listing {
    var reply = try await slave.list(after: known?.lastKey ?? [])
    if let known, reply.revision != known.revision { return try await list(slave, since: nil) }
    var listing = Listing(
      revision: reply.revision, after: known?.lastKey ?? [], keys: Set(reply.keys))
    let deadline = Instant.now + .seconds(30)
    while reply.more, let last = reply.keys.last {
      guard listing.keys.count < Self.maximumListed, Instant.now < deadline else {
        throw RPCError(.resourceExhausted, "its list of blocks does not end")
      }
      reply = try await slave.list(after: last)
      listing.keys.formUnion(reply.keys)
    }
    return listing
  }

  private func difference(_ listing: Listing, _ position: BlockTable.Position) async throws
    -> Difference
  {
    var result = Difference(lastKey: listing.after)
    var rest = listing.keys
    var unsent: Set<BlockName> = []
    var after = BlockName(listing.after)?.sequence ?? 0
    while true {
      let blocks = try await sender.state.read { [after] in
        try $0.blockTable.blocks(after: after, limit: Self.page)
      }
      for block in blocks {
        after = block.name.sequence
        guard let key = block.key, after <= position.sentThrough else {
          unsent.insert(block.name)
          continue
        }
        if rest.remove(key) == nil { result.missing.append(key) }
        result.lastKey = key
      }
      if blocks.count < Self.page { break }
    }
    result.surplus =
      rest.filter { BlockName($0).map { !$0.isRoot && !unsent.contains($0) } == true }.inOrder
    return result
  }

  /// Raises an alarm if the slave has blocks that these masters have not written. Blocks that a
  /// checkpoint or a restore has dropped do not count.
  private func report(_ surplus: [[UInt8]], on node: String, _ position: BlockTable.Position) async
  {
    let count = surplus.compactMap { BlockName($0) }.count { name in
      let dropped =
        name.generation < position.generation ? position.seenByRestore : position.forgottenThrough
      return name.generation > position.generation || name.sequence > dropped
        || position.missedByRestore.contains(name.sequence)
    }
    if count == 0 { return }
    await raise(
      "false journal",
      "\(node) has \(count) blocks that these masters do not know; after a restore, its"
        + " sources were too old or damaged; otherwise see the runbook voter-stolen")
  }

  /// Has the slave undelete the missing blocks, or copies them from other slaves. Returns whether
  /// the slave has all of them now.
  private func supply(
    _ missing: [[UInt8]], to slave: SlaveJournal, _ position: BlockTable.Position, isLeading: Bool
  ) async throws -> Bool {
    let restored = try await slave.restore(missing)
    // A restore to an earlier time needs deleted blocks of the generations before it.
    if restored.contains(where: { BlockName($0)?.generation == position.generation }) {
      await raise(
        "journal deleted",
        "\(slave.node) had deleted \(restored.count) blocks in use; see the runbook voter-stolen")
    }
    var rest = missing.filter { !restored.contains($0) }[...]
    var lost: [UInt64] = []
    let deadline = Instant.now + Self.copyingTime
    while !rest.isEmpty, Instant.now < deadline {
      var blocks: [SealedBlock] = []
      while blocks.count < 16, let key = rest.popFirst() {
        if let block = try await find(key, for: slave) {
          blocks.append(block)
        } else {
          lost.append(BlockName(key)?.sequence ?? 0)
        }
      }
      if try await hasDroppedBlocks(since: position) { return false }
      if !blocks.isEmpty { try await slave.put(blocks) }
    }
    if isLeading, !lost.isEmpty {
      await raise(
        "journal lost", "no slave has \(lost.count) blocks; a checkpoint writes them again")
      try await log.propose(.continueCheckpoint(ContinueCheckpoint(lost: Array(lost.prefix(1000)))))
        .check()
    }
    return rest.isEmpty && lost.isEmpty
  }

  /// Reads a block from any other slave. Returns nil if none has it. Throws if one may have it, and
  /// does not answer.
  private func find(_ key: [UInt8], for slave: SlaveJournal) async throws -> SealedBlock? {
    var failure: RPCError?
    let availability = sender.slaves.availability()
    for other in sender.holders.shuffled(using: &Runtime.random)
    where other !== slave && availability[other.node] != .lost {
      do throws(RPCError) {
        if availability[other.node] == .away {
          throw RPCError(.unavailable, "\(other.node) does not answer")
        }
        if let block = try await other.block(key) { return block }
      } catch { failure = error }
    }
    if let failure { throw failure }
    return nil
  }

  // MARK: Roots

  /// Gives the slave the present root, and checks its other roots; the leader also deletes the
  /// replaced ones. Returns false if the slave has a later root that cannot be judged now.
  private func keepRoot(on slave: SlaveJournal, _ listed: Set<[UInt8]>, isLeading: Bool)
    async throws -> Bool
  {
    guard let roots = sender.roots else { return true }
    guard var root = roots.latest else {
      if !roots.isAmong(listed) { try await slave.put([roots.fetch()]) }
      return true
    }
    func isLater(_ key: [UInt8]) -> Bool {
      BlockName(key).map { $0.isRoot && $0.sequence > root.name.sequence } == true
    }
    var later: [[UInt8]] { listed.filter(isLater).inOrder }
    var isJudged = true
    if !later.isEmpty {
      let inventory = try? await sender.state.inventory()
      do { root = try await roots.fetchFromPrimary(knowing: inventory) } catch { isJudged = false }
    } else if !listed.contains(root.key) {
      root = (try? await roots.fetch()) ?? root
      isJudged = later.isEmpty
    }
    var unconfirmed = unconfirmedRoots.withLock { $0[slave.node] } ?? UnconfirmedRoot()
    unconfirmed.countAttempt()
    if !later.isEmpty, roots.hasStandby, unconfirmed.age < Self.promotionTime { isJudged = false }
    if !listed.contains(root.key) {
      try await slave.put([root])
      if try await !slave.restore([root.key]).isEmpty {
        unconfirmed.restoredKey = root.key
        if firstRoots.withLock({ $0[slave.node]?.contains(root.key) == true }) {
          unconfirmed.restoredFirstKeys.insert(root.key)
        }
        // The next calls may fail.
        unconfirmedRoots.withLock { $0[slave.node] = unconfirmed }
        // The leader may have replaced it since the listing.
        let new = try await Set(slave.list(after: []).keys).subtracting(listed)
        if new.contains(where: isLater) { isJudged = false }
      }
    }
    let first = try await keepFirstRoots(on: slave, listed, upTo: root, from: roots, &unconfirmed)
    unconfirmedRoots.withLock { $0[slave.node] = isJudged ? nil : unconfirmed }
    if isJudged, unconfirmed.provesDeletion(given: root) {
      await raise(
        "journal deleted", "\(slave.node) had deleted a root; see the runbook voter-stolen")
    }
    if !later.isEmpty, isJudged || unconfirmed.age > Self.confirmationTimeout {
      let remark = isJudged ? "than the key control entity" : "that no primary KCE confirms"
      await raise(
        "false journal", "\(slave.node) has a later root \(remark); see the runbook restore")
      if isLeading, isJudged { try await slave.delete(later) }
    }
    guard isLeading else { return isJudged }
    var replaced: [[UInt8]] = []
    for key in listed.filter({ BlockName($0)?.isRoot == true }).inOrder {
      guard let name = BlockName(key), name.sequence < root.name.sequence else { continue }
      if name.generation != root.name.generation {
        await raise(
          "root replaced",
          "a key was retired, or the recovery sheet replaced; test the sheet with 'sfmedir check'",
          isLoss: false)
      } else if first.contains(key) {
        continue
      }
      replaced.append(key)
    }
    try await slave.delete(replaced)
    return isJudged
  }

  /// Undeletes the first root of each set of keys, adds the undeleted ones to `unconfirmed`, and
  /// returns the keys of all first roots. They must stay, because a stolen KCE could write garbage
  /// as later roots.
  private func keepFirstRoots(
    on slave: SlaveJournal, _ listed: Set<[UInt8]>, upTo root: SealedBlock, from roots: RootSource,
    _ unconfirmed: inout UnconfirmedRoot
  ) async throws -> Set<[UInt8]> {
    var first = firstRoots.withLock { $0[slave.node] ?? [] }
    if !first.isSubset(of: listed) {
      // The leader deletes the roots of other generations, and may know a newer one.
      let generation = ((try? await roots.fetch()) ?? root).name.generation
      let gone = first.subtracting(listed).filter { BlockName($0)?.generation == generation }
      let restored = try await slave.restore(gone.inOrder)
      unconfirmed.restoredFirstKeys.formUnion(restored)
      first = first.intersection(listed).union(restored)
    }
    var lowest: [[UInt8]: UInt64] = [:]
    for key in listed.filter({ BlockName($0)?.isRoot == true }).union(first).inOrder {
      guard let name = BlockName(key), name.generation == root.name.generation,
        name.sequence <= lowest[name.digest] ?? root.name.sequence
      else { continue }
      lowest[name.digest] = name.sequence
      first.insert(key)
    }
    firstRoots.withLock { $0[slave.node] = first }
    return first
  }

  /// Raises an alarm, but each kind at most once in 30 s: one fault usually shows on all slaves,
  /// and in several comparisons.
  private func raise(_ action: String, _ detail: String, isLoss: Bool = true) async {
    let isDue = lastAlarms.withLock { times in
      if let last = times[action], Instant.now < last + .seconds(30) { return false }
      times[action] = .now
      return true
    }
    guard isDue else { return }
    // The alarm is open even if the audit journal fails.
    try? await trail?.record(
      AuditEvent(action: action, detail: detail, isAlarm: true, isLoss: isLoss))
  }
}
