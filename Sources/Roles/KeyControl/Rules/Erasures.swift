import Base
import Enrollment
import Keys
import Messages
import RPC

/// An erasure has three steps: the leader deletes records and shadows, every daemon purges its
/// files, and the authority signs a receipt.
extension KeyStoreContents {
  static let maximumErasedIDs = 1000
  private static let maximumOpenErasures = 32
  private static let keptReceipts = 100

  private func ofSite(_ site: String) -> [Erasure] {
    state.erasures.filter { $0.order?.site == site }
  }

  /// Takes an order. A whole site loses its keys and its owners at once.
  mutating func order(_ request: ErasureOrder, _ decision: Decision, at now: UInt64) throws
    -> ErasureOrder
  {
    guard ofSite(request.site).count(where: { $0.receipt == nil }) < Self.maximumOpenErasures else {
      throw RPCError(
        .resourceExhausted, "\(Self.maximumOpenErasures) erasures of this site are not finished")
    }
    var order = request
    // The time keeps numbers unique even if an older copy of the store is restored.
    order.number = max(now, (state.erasures.last?.order?.number ?? 0) + 1)
    (order.orderedAtMilliseconds, order.signers) = (now, decision.signers)
    order.signature = try authority(at: now).key.signature(for: order.signedBytes)
    if order.wholeSite {
      let keys = liveKeys.filter { $0.name.site == order.site }
      guard !keys.isEmpty else {
        throw RPCError(.noSuchMember, "the site '\(order.site)' has no keys, and so no files")
      }
      advance(keys, to: .retired)
      state.grants.removeAll { CollectionName($0.collection)?.site == order.site }
      for owner in members(.imageOwner, of: order.site) {
        try revoke(owner.name, by: decision.signers, at: now)
      }
    }
    state.erasures.append(Erasure(order: order, decision: decision))
    // The site with the most receipts loses one, so that no site displaces those of another.
    let sites = state.erasures.compactMap(\.order?.site)
    if sites.count > Self.keptReceipts,
      let most = Set(sites).max(by: { ofSite($0).count < ofSite($1).count }),
      let place = state.erasures.firstIndex(where: { $0.order?.site == most && $0.receipt != nil })
    {
      state.erasures.remove(at: place)
    }
    return order
  }

  mutating func startPurge(through logIndex: UInt64, at now: UInt64) {
    state.purge = PurgeRound(number: max(now, (state.purge?.number ?? 0) + 1), logIndex: logIndex)
  }

  /// Takes the progress of an erasure from the leader.
  mutating func follow(_ leader: LeaderReport, at now: UInt64) {
    if let purge = state.purge, purge.logIndex > leader.appliedIndex {
      // The masters were restored from a backup, which may have the records again.
      state.purge?.logIndex = leader.appliedIndex
      for place in state.erasures.indices where state.erasures[place].receipt == nil {
        state.erasures[place].outcome = nil
      }
    }
    if let outcome = leader.erasure, outcome.awaitedSlaves.allSatisfy({ member(named: $0) == nil }),
      let place = state.erasures.firstIndex(where: {
        $0.order?.number == outcome.number && $0.outcome == nil
      })
    {
      startPurge(through: leader.appliedIndex, at: now)
      let ids = Set(outcome.unknownIDs)
      var checked = outcome
      checked.unknownIDs = state.erasures[place].order?.fileIDs.filter(ids.contains) ?? []
      checked.awaitedSlaves = []
      state.erasures[place].outcome = checked
      state.erasures[place].purgeRound = state.purge?.number ?? 0
      state.erasures[place].slaves = Set(leader.slaves).subtracting(outcome.awaitedSlaves).filter {
        member(named: $0) != nil
      }.sorted()
    }
  }

  /// Signs the receipts of the erasures that all nodes have confirmed, and returns them.
  mutating func finishErasures(_ reports: NodeReports, at now: UInt64) throws -> [Erasure] {
    var finished: [Erasure] = []
    for (place, erasure) in state.erasures.enumerated()
    where erasure.receipt == nil && erasure.outcome != nil
      && reports.awaited(forPurge: erasure.purgeRound, self).isEmpty
    {
      let (text, authority) = (receiptText(erasure, reports, at: now), try authority(at: now))
      state.erasures[place].receipt = Receipt(
        text: text, signature: authority.key.signature(for: Array(text.utf8)),
        authority: authority.certificate.der)
      finished.append(state.erasures[place])
    }
    return finished
  }

  private static func shadowsLeft(_ order: ErasureOrder, _ outcome: ErasureOutcome) -> [String] {
    let kept = "which the slaves keep for their undo_days"
    return [
      (order.wholeSite, "shadows of files that the site had removed earlier, \(kept)"),
      (outcome.keptShadows > 0, "\(outcome.keptShadows) deleted shadows, \(kept)"),
      (
        outcome.unknownShadows > 0,
        "\(outcome.unknownShadows) shadows that no object has; 'sfmedir rm --erase"
          + " --unknown-shadows' deletes them"
      ),
    ].filter(\.0).map(\.1)
  }

  private func receiptText(_ erasure: Erasure, _ reports: NodeReports, at now: UInt64) -> String {
    let (order, outcome) = (erasure.order ?? ErasureOrder(), erasure.outcome ?? ErasureOutcome())
    var lines = [
      "SFMedIR erasure receipt \(order.number)", "",
      "Cluster:    \(state.cluster)",
      "Site:       \(order.site)",
      "Signed by:  \(erasure.decision?.signers ?? "")",
      "Ordered:    \(timeText(milliseconds: order.orderedAtMilliseconds))",
      "Finished:   \(timeText(milliseconds: now))",
    ]
    func add(_ title: String, _ items: [String]) {
      if !items.isEmpty { lines += ["", title] + items.map { "  " + $0 } }
    }
    let unknown = Set(outcome.unknownIDs)
    let erased = order.fileIDs.filter { !unknown.contains($0) }.map(ErasureOrder.text(of:))
    add(
      "Erased records, keys, descriptors and shadows of:",
      order.wholeSite
        ? ["all \(outcome.erasedFiles) files of the site \(order.site), and all its keys"] : erased)
    if order.unknownShadows { add("Deleted:", ["all shadows that no object has"]) }
    add("No file of this site, or erased earlier:", outcome.unknownIDs.map(\.hex))
    // A slave that was lost at that time may have purged before its deletions arrived.
    let purged = reports.purgingNodes(self).filter {
      erasure.slaves.contains($0) || member(named: $0)?.roleSet != [.slave]
    }
    add("Nodes that confirmed the purge of their files:", purged)
    let disks = state.members.filter {
      !$0.roleSet.isDisjoint(with: [.master, .witness, .slave, .imageOwner, .imageUser, .gateway])
        && (!$0.isActive || !purged.contains($0.name))
    }
    add(
      "Not reached:",
      [
        "backups and snapshots made before \(timeText(milliseconds: now))",
        "copies that people have fetched; 'sfmedir admin audit --id ID' names them",
        "thumbnails in summary pictures that a PACS has received",
        "free blocks of the nodes' file systems",
        "the ids of the files, which stay in audit journals and in the masters' history",
      ]
        + Self.shadowsLeft(order, outcome)
        + disks.suffix(500).map {
          "the disk of \($0.name), "
            + ($0.isActive
              ? "which is lost or not in use"
              : "whose key was revoked \(timeText(milliseconds: $0.revokedAtMilliseconds))")
        }
        + purged.flatMap { node in reports.remarks(of: node).map { "\(node) says: \($0)" } }.prefix(
          500))
    return lines.joined(separator: "\n") + "\n"
  }
}

extension ErasureOrder {
  /// An id for officers, who must see if it stands for more than one file.
  static func text(of id: [UInt8]) -> String {
    id.hex + ((id.first ?? 0) >> 4 == IdentifierKinds.Object.digit ? " (a whole object)" : "")
  }
}
