import Base
import Enrollment
import Keys
import Messages
import RPC

/// Moves erasures through their stages (docs/design/archive.md, section 7).
extension KeyStoreContents {
  static let maximumErasedIDs = 1000
  private static let maximumOpenErasures = 200
  private static let keptReceipts = 100
  /// The limits for the erasures of due lists in the whole cluster. Each takes up to 120 KB of the
  /// key store, and they come regularly.
  private static let maximumOpenLists = 100
  private static let keptLists = 20

  /// Numbers, signs and stores an erasure order. If it erases a whole site, that site loses its
  /// keys and its owners at once.
  mutating func order(_ request: ErasureOrder, _ decision: Decision, at now: Timestamp) throws
    -> ErasureOrder
  {
    // Old erasures that a restore repeats have no decision, and must not hold up new ones.
    let open = state.erasures.count {
      $0.stage != .finished && $0.decision != nil && $0.order?.site == request.site
    }
    guard open < Self.maximumOpenErasures || request.lifts != 0 else {
      throw RPCError(
        .resourceExhausted, "\(Self.maximumOpenErasures) erasures of this site are not finished")
    }
    let ofLists = state.erasures.filter { $0.isOfList && $0.stage != .finished }
    let lists = ofLists.count { !$0.isEarlierPart }
    guard
      lists < Self.maximumOpenLists && ofLists.count < DueList.maximumOrders
        || request.dueDigest.isEmpty
    else {
      throw RPCError(
        .resourceExhausted,
        "at most \(Self.maximumOpenLists) due lists with \(DueList.maximumStudies) studies may be"
          + " unfinished; 'sfmedir admin erasure' says when the earlier ones end")
    }
    if request.lifts != 0 { try checkLifting(by: request) }
    var order = request
    order.number = nextOrderNumber(at: now)
    order.orderedAtMilliseconds = now.milliseconds
    order.signers = decision.signers
    order.signature = try authority(at: now).key.signature(for: order.signedBytes)
    if order.unknownShadows, let site = state.heldSites.first {
      throw RPCError(
        .underHold, "the site '\(site)' has a legal hold, and unknown shadows may be held too")
    }
    if order.wholeSite {
      guard !state.heldSites.contains(order.site) else {
        throw RPCError(.underHold, "the site '\(order.site)' has a legal hold")
      }
      let keys = liveKeys.filter { $0.name.site == order.site }
      guard !keys.isEmpty else {
        throw RPCError(.noSuchMember, "the site '\(order.site)' has no keys, and so no files")
      }
      try eraseSite(of: order, keys: keys, at: now)
    }
    state.erasures.append(Erasure(order: order, decision: decision))
    dropOldReceipts()
    return order
  }

  /// The time keeps numbers unique even if an older copy of the store is restored.
  func nextOrderNumber(at now: Timestamp) -> UInt64 {
    max(now.milliseconds, (state.erasures.last?.order?.number ?? 0) + 1)
  }

  mutating func eraseSite(of order: ErasureOrder, keys: [KnownKey], at now: Timestamp) throws {
    advance(keys, to: .retired)
    state.grants.removeAll { CollectionName($0.collection)?.site == order.site }
    for owner in members(.imageOwner, of: order.site) {
      try revoke(owner.name, by: order.signers, at: now)
    }
  }

  private func checkLifting(by request: ErasureOrder) throws(RPCError) {
    if request.lifts == ErasureOrder.imported, !request.liftsWhole { return }
    let found = state.erasures.lasting.first { $0.shownNumber == request.lifts }
    guard let found, found.order?.site == request.site, found.order?.lifts == 0 else {
      throw RPCError(.notFound, "the site \(request.site) has no erasure \(request.lifts) in force")
    }
    guard let outcome = found.outcome, found.stage != .hiding else {
      throw RPCError(.failedPrecondition, "the masters are still erasing; try again")
    }
    guard found.order?.part == nil || !request.liftsWhole else {
      throw RPCError(
        .failedPrecondition, "this erasure is of a long list; name studies with --study")
    }
    guard outcome.keepsTombstones || !request.liftsWhole else {
      throw RPCError(
        .failedPrecondition,
        "this erasure is from before the upgrade, or found nothing; name studies with --study"
      )
    }
  }

  /// Keeps only the orders of old erasures. The site with the most receipts loses one, so that no
  /// site displaces those of another.
  ///
  /// An old due list goes as a whole. The masters and its receipt have the order, and if a restore
  /// from older copies returns its studies, they are only due again.
  private mutating func dropOldReceipts() {
    let lists = state.erasures.filter {
      $0.isOfList && ($0.order?.part == nil ? $0.stage : $0.listOutcome?.stage) == .finished
    }
    let old = Set(lists.dropLast(Self.keptLists).map(\.order?.number))
    state.erasures.removeAll { old.contains($0.order?.number) }
    let whole = state.erasures.indices.filter {
      state.erasures[$0].stage == .finished
        && (state.erasures[$0].receipt != nil || state.erasures[$0].decision != nil)
    }
    var sites = Dictionary(grouping: whole) { state.erasures[$0].order?.site ?? "" }
      .mapValues { $0[...] }
    for _ in 0..<max(0, whole.count - Self.keptReceipts) {
      guard let most = sites.max(by: { ($0.value.count, $0.key) < ($1.value.count, $1.key) })?.key,
        let place = sites[most]?.popFirst()
      else { return }
      state.erasures[place] = state.erasures[place].abridged
    }
  }

  /// Asks all nodes for a purge.
  ///
  /// - Parameter site: the site whose erasure needs it, or nil if nodes must purge everything.
  mutating func startPurge(through logIndex: UInt64, for site: String? = nil, at now: Timestamp) {
    let last = state.purge ?? PurgeRound()
    var round = PurgeRound(number: max(now.milliseconds, last.number + 1), logIndex: logIndex)
    if let site {
      // A node sees only the latest round, which must therefore cover those that it has missed.
      round.wholeRound = last.sites.isEmpty ? last.number : last.wholeRound
      round.destroyingRound = last.destroyingRound
      let waiting = Set(state.erasures.filter(\.awaitsPurge).compactMap(\.order?.site))
      round.sites =
        last.sites.filter { $0.site != site && waiting.contains($0.site) }
        + [SitePurge(site: site, round: round.number)]
    }
    state.purge = round
  }

  /// Returns what a site's gateways need to purge their spools.
  func pendingErasures(of site: String) -> [PendingErasure] {
    let pending = state.erasures.filter { $0.awaitsPurge && $0.order?.site == site }
    return pending.prefix(5000).map { erasure in
      let order = erasure.order ?? ErasureOrder()
      // All orders must fit into one bulletin.
      let ids = erasure.outcome?.keepsTombstones == true ? 0 : max(1, 10_000 / pending.count)
      return PendingErasure(
        number: order.number, orderedAtMilliseconds: order.orderedAtMilliseconds,
        wholeSite: order.wholeSite && currentKey(.identity(of: site)) == nil,
        isOfPatients: order.subjectIDs.allSatisfy { Subject($0)?.level == .patient },
        subjectIDs: Array(order.subjectIDs.prefix(ids)))
    }
  }

  /// Takes the progress of an erasure from the leader.
  mutating func follow(_ leader: LeaderReport, at now: Timestamp) {
    // Restored masters have a shorter log.
    if let purge = state.purge, purge.logIndex > leader.appliedIndex {
      state.purge?.logIndex = leader.appliedIndex
    }
    state.heldSites = leader.heldSites.prefix(1000).filter(Identity.isName)
    repeatErasures(missingAt: leader, at: now)
    guard let new = leader.erasure,
      let place = state.erasures.firstIndex(where: {
        $0.order?.number == new.number && $0.stage == new.stage && $0.awaitsLeader
      })
    else { return }
    var erasure = state.erasures[place]
    if new.isRefused {
      state.erasures[place] = erasure.voided
      // No limit counts a void order, which stays as long as its list.
      if erasure.order?.part != nil { state.erasures[place].order?.subjectIDs = [] }
      return
    }
    if erasure.stage == .waiting, erasure.outcome?.generation != new.generation {
      state.erasures[place].stage = .deleting
      return
    }
    guard new.awaitedObjects.isEmpty, new.awaitedSlaves.allSatisfy({ member(named: $0) == nil })
    else { return }
    if erasure.stage == .hiding {
      // Restored masters may have lost a record of training.
      let learners = Set((erasure.outcome?.learners ?? []) + new.learners).filter(Learners.isValid)
      erasure.outcome = ErasureOutcome(
        number: new.number, erasedFiles: new.erasedFiles,
        unknownIDs: erasure.order?.subjectIDs.filter(Set(new.unknownIDs).contains) ?? [],
        undoDays: min(new.undoDays, 365),
        movedStudies: new.movedStudies.prefix(100).filter { StudyID($0) != nil },
        keepsTombstones: new.keepsTombstones, learners: Array(learners.sorted().prefix(500)))
    }
    erasure.allowFor(lockDays: new.lockDays)
    erasure.outcome?.unknownShadows = new.unknownShadows
    erasure.outcome?.generation = new.generation
    erasure.outcome?.deletions = new.deletions.prefix(1000).filter {
      member(named: $0.slave) != nil
    }
    erasure.stage.rawValue += 1
    if erasure.order?.lifts != 0 { erasure.stage = .finished }
    if erasure.awaitsPurge {
      startPurge(through: leader.appliedIndex, for: erasure.order?.site, at: now)
      erasure.purgeRound = state.purge?.number ?? 0
      if erasure.stage == .destroying { state.purge?.destroyingRound = erasure.purgeRound }
    }
    state.erasures[place] = erasure
  }

  /// Restarts the erasures that the leader's state lacks, because restored masters have had the
  /// records again. The leader names its latest orders, and a state lacks only later ones.
  private mutating func repeatErasures(missingAt leader: LeaderReport, at now: Timestamp) {
    let completed = Set(leader.completedOrders)
    let oldest = completed.count < 1000 ? 0 : completed.min() ?? 0
    let missing = state.erasures.indices.filter { place in
      guard let number = state.erasures[place].order?.number else { return false }
      return number > oldest && !completed.contains(number)
        && state.erasures[place].stage != .hiding
    }
    if missing.isEmpty { return }
    let lasting = Set(state.erasures.lasting.compactMap(\.order?.number))
    for place in missing {
      guard let order = state.erasures[place].order, lasting.contains(order.number) else {
        continue
      }
      state.erasures[place].stage = .hiding
      // Masters accept only the signatures of trusted authorities.
      guard !hasSigned(order.signedBytes, signature: order.signature, by: trustedAuthorities),
        let key = try? authority(at: now).key
      else { continue }
      state.erasures[place].order?.signature = key.signature(for: order.signedBytes)
    }
  }

  /// Signs receipts for the erasures whose purge all nodes have confirmed, and returns them.
  mutating func signReceipts(_ reports: NodeReports, at now: Timestamp) throws -> [Erasure] {
    var signed: [Erasure] = []
    for (place, var erasure) in state.erasures.enumerated()
    where erasure.awaitsPurge && reports.awaited(for: erasure, self).isEmpty {
      if erasure.stage == .purging {
        // One day is for the rewrites and the slaves' purge.
        let undoDays: UInt32 = erasure.outcome?.undoDays ?? 0
        let days = Int(undoDays) + 1 + erasure.daysForLocks
        erasure.dueAtMilliseconds = (now + Duration.days(days)).milliseconds
      } else if erasure.daysForLocks > 0 {
        // After a delay, the locks have been extended for longer.
        let end = now + Duration.days(erasure.daysForLocks)
        erasure.dueAtMilliseconds = max(erasure.dueAtMilliseconds, end.milliseconds)
      }
      erasure.stage.rawValue += 1
      if erasure.order?.part == nil {
        erasure.receipt = try receipt(for: erasure, reports, at: now)
        signed.append(erasure)
      }
      state.erasures[place] = erasure
    }
    signed += try signListReceipts(reports, at: now)
    if !signed.isEmpty { dropOldReceipts() }
    return signed
  }

  /// - Parameter parts: the erasures of which `erasure` is joined, if it is of a long list.
  func receipt(
    for erasure: Erasure, in parts: [Erasure] = [], _ reports: NodeReports, at now: Timestamp
  ) throws -> Receipt {
    let text = ReceiptText(erasure: erasure, parts: parts, contents: self, reports: reports)
      .text(at: now)
    let authority = try authority(at: now)
    return Receipt(
      text: text, signature: authority.key.signature(for: Array(text.utf8)),
      authority: authority.certificate.der)
  }
}

extension Erasure {
  /// Whether the order erases a list of studies that were due.
  var isOfList: Bool { order?.dueDigest.isEmpty == false }
  var awaitsLeader: Bool { [.hiding, .deleting, .waiting].contains(stage) }
  var awaitsPurge: Bool { [.purging, .destroying].contains(stage) }

  /// The erasure with only what a restore or a lifting needs: a few hundred bytes.
  var abridged: Erasure {
    let short = outcome.map {
      ErasureOutcome(
        erasedFiles: $0.erasedFiles, unknownIDs: $0.unknownIDs, isRefused: $0.isRefused,
        keepsTombstones: $0.keepsTombstones)
    }
    return Erasure(order: order, outcome: short, stage: stage, listOutcome: listOutcome)
  }

  /// The erasure as one that has no effect.
  var voided: Erasure {
    Erasure(order: order, outcome: ErasureOutcome(isRefused: true), stage: .finished)
  }

  /// The days by which the locks of buckets delay the destruction. A slave extends the lock of a
  /// segment until it has destroyed the shadows in it, so the lock's days follow the undo days. One
  /// more day is for the slave's next sweep of its bucket.
  var daysForLocks: Int {
    guard let days = outcome?.lockDays, days > 0 else { return 0 }
    return Int(days) + 1
  }

  /// Takes note of a longer lock, and moves the day of the destruction if it is set.
  fileprivate mutating func allowFor(lockDays: UInt32) {
    let before = daysForLocks
    let longest = max(outcome?.lockDays ?? 0, min(lockDays, 36_600))
    outcome?.lockDays = longest
    guard let due = Timestamp(nonzero: dueAtMilliseconds) else { return }
    dueAtMilliseconds = (due + Duration.days(daysForLocks - before)).milliseconds
  }
}

extension ErasureOrder {
  /// Returns an id with the name of its level, because officers must see whether it stands for more
  /// than one file.
  static func text(of id: [UInt8]) -> String { "\(Subject(id)?.level.name ?? "id") \(id.hex)" }
}
