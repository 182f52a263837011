import Base
import Enrollment
import Messages
import RPC

/// The last report of each daemon. It stays in memory, because all report again within seconds.
struct NodeReports: Sendable {
  private struct Entry {
    var sequence: UInt64
    var address: String
    var purge: PurgeResult
    var purgeProblem: String

    var atNanoseconds: UInt64
  }

  private static let freshNanoseconds: UInt64 = 10_000_000_000

  private var entries: [String: Entry] = [:]
  private var lastLeader: (report: LeaderReport, atNanoseconds: UInt64)?
  private var lastOutcome: ErasureOutcome?
  /// The time of a monotonic clock. The owner sets it before each use.
  var nowNanoseconds: UInt64 = 0

  mutating func record(_ report: NodeReport, from node: String) {
    /// These texts end up in receipts, where a line feed could forge a line.
    func tamed(_ text: String) -> String {
      String(
        decoding: text.utf8.prefix(300).map { (32..<127).contains($0) ? $0 : UInt8(ascii: "?") },
        as: UTF8.self)
    }
    var purge = report.purge ?? PurgeResult()
    purge.remarks =
      purge.remarks.prefix(8).map(tamed)
      + (purge.remarks.count > 8 ? ["and more; see its log"] : [])
    entries[node] = Entry(
      sequence: report.sequence, address: tamed(report.address), purge: purge,
      purgeProblem: tamed(report.purgeProblem),
      atNanoseconds: nowNanoseconds)
  }

  mutating func record(_ leader: LeaderReport) {
    lastLeader = (leader, nowNanoseconds)
    lastOutcome = leader.erasure ?? lastOutcome
  }

  /// The open orders take turns, so that one that waits for a slave does not hold up the others.
  /// Masters that were restored from a backup get finished orders again, except those for unknown
  /// shadows: these may belong to a newer backup.
  func nextErasure(_ contents: KeyStoreContents) -> ErasureOrder? {
    let completed = Set(leader?.completedOrders ?? [])
    let open = contents.state.erasures.compactMap { erasure in
      erasure.order.flatMap {
        erasure.outcome == nil || !(completed.contains($0.number) || $0.unknownShadows) ? $0 : nil
      }
    }
    return open.first { $0.number > lastOutcome?.number ?? 0 } ?? open.first
  }

  /// Nil if no leader has reported within the last seconds.
  var leader: LeaderReport? { lastLeader.flatMap { isFresh($0.atNanoseconds) ? $0.report : nil } }

  private func isFresh(_ time: UInt64) -> Bool { time + Self.freshNanoseconds > nowNanoseconds }

  /// Of the coordinator that joined first; empty until it has reported.
  func coordinatorAddress(_ contents: KeyStoreContents) -> String {
    let first = contents.state.members.first {
      $0.isActive && $0.roles == Role.coordinator.rawValue
    }
    return first.flatMap { entries[$0.name]?.address } ?? ""
  }

  func remarks(of node: String) -> [String] { entries[node]?.purge.remarks ?? [] }

  /// The members that store parts of files: voters, slaves in use, owners, users and gateways.
  func purgingNodes(_ contents: KeyStoreContents) -> [String] {
    let inUse = Set(contents.state.voters + (leader?.voters ?? []) + (leader?.slaves ?? []))
    return contents.state.members.filter {
      $0.isActive
        && (inUse.contains($0.name)
          || !$0.roleSet.isDisjoint(with: [.imageOwner, .imageUser, .gateway]))
    }.map(\.name).sorted()
  }

  /// The nodes that have not completed a round, with reasons.
  func awaited(forPurge round: UInt64, _ contents: KeyStoreContents) -> [String] {
    guard leader != nil else { return [Self.noLeader] }
    return purgingNodes(contents).compactMap { node in
      guard entries[node]?.purge.round ?? 0 < round else { return nil }
      guard let entry = entries[node], isFresh(entry.atNanoseconds) else {
        return "\(node) (silent)"
      }
      return entry.purgeProblem.isEmpty ? node : "\(node) (\(entry.purgeProblem))"
    }
  }

  func awaited(for erasure: Erasure, _ contents: KeyStoreContents) -> [String] {
    if erasure.receipt != nil { return [] }
    if erasure.outcome != nil { return awaited(forPurge: erasure.purgeRound, contents) }
    guard leader != nil else { return [Self.noLeader] }
    let slaves = lastOutcome?.awaitedSlaves ?? []
    return slaves.isEmpty ? ["the leading master"] : Array(slaves.prefix(100))
  }

  private static let noLeader = "the leading master (silent, or not a known voter)"

  func progress(_ contents: KeyStoreContents, sequence: UInt64) -> ProgressReply {
    let nodes = contents.state.members.filter {
      $0.isActive && $0.roleSet.isDisjoint(with: Role.people)
    }.map { member in
      let entry = entries[member.name]
      return NodeProgress(
        node: member.name, role: member.roles, address: entry?.address ?? "",
        reports: entry.map { isFresh($0.atNanoseconds) } ?? false,
        isCurrent: entry?.sequence == sequence)
    }
    return ProgressReply(
      nodes: nodes, awaited: awaited(forPurge: contents.state.purge?.number ?? 0, contents),
      usage: leader?.usage ?? [])
  }
}
