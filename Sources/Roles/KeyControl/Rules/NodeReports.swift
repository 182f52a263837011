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
    var verdict: NodeVerdict
    var highestLevel: UInt32
    var at: Instant
  }

  private static let freshDuration = Duration.seconds(10)

  private var entries: [String: Entry] = [:]
  private var lastLeader: (report: LeaderReport, at: Instant)?
  /// The last outcome of each erasure, the latest at the end.
  private var outcomes: [ErasureOutcome] = []
  /// The present time on a monotonic clock. The caller sets it before each use.
  var now = Instant(nanoseconds: 0)

  mutating func record(_ report: NodeReport, from node: String) {
    /// Shortens a text to printable ASCII. It ends up in receipts, where a line feed could forge a
    /// line.
    func sanitised(_ text: String) -> String {
      String(
        decoding: text.utf8.prefix(300).map { (32..<127).contains($0) ? $0 : UInt8(ascii: "?") },
        as: UTF8.self)
    }
    var purge = report.purge ?? PurgeResult()
    purge.remarks =
      purge.remarks.prefix(8).map(sanitised)
      + (purge.remarks.count > 8 ? ["and more; see its log"] : [])
    var verdict = report.verdict ?? NodeVerdict()
    verdict.problem = sanitised(verdict.problem)
    verdict.alarms = verdict.alarms.prefix(20).map { String(sanitised($0).prefix(40)) }
    verdict.mirrors = verdict.mirrors.prefix(8).filter { $0.encodedByteCount <= 20_000 }
    entries[node] = Entry(
      sequence: report.sequence, address: sanitised(report.address), purge: purge,
      purgeProblem: sanitised(report.purgeProblem), verdict: verdict,
      highestLevel: report.highestLevel, at: now)
  }

  mutating func record(_ leader: LeaderReport) {
    lastLeader = (leader, now)
    guard let new = leader.erasure else { return }
    let kept = ErasureOutcome(
      number: new.number, awaitedSlaves: Array(new.awaitedSlaves.prefix(100)),
      awaitedObjects: new.awaitedObjects.prefix(10).filter { ObjectID($0) != nil }, stage: new.stage
    )
    outcomes = outcomes.filter { $0.number != new.number }.suffix(4000) + [kept]
  }

  /// The erasure that the leader must work on. A new stage comes first. The others take turns, so
  /// that one that waits for a slave does not hold up the rest.
  func nextErasure(_ contents: KeyStoreContents) -> Erasure? {
    // A restore can restart thousands of erasures.
    let places = Dictionary(outcomes.enumerated().map { ($1.number, $0) }) { $1 }
    func rank(_ erasure: Erasure) -> (Int, UInt32) {
      let place = places[erasure.order?.number ?? 0] ?? -1
      return (
        place >= 0 && outcomes[place].stage == erasure.stage ? place : -1, erasure.stage.rawValue
      )
    }
    let next = contents.state.erasures.filter(\.awaitsLeader).min { rank($0) < rank($1) }
    return next.map { Erasure(order: $0.order, outcome: $0.outcome, stage: $0.stage) }
  }

  private func turn(of erasure: Erasure) -> Int? {
    outcomes.lastIndex { $0.number == erasure.order?.number && $0.stage == erasure.stage }
  }

  /// The last report of the leading master, or nil if none has come within ten seconds.
  var leader: LeaderReport? { lastLeader.flatMap { isFresh($0.at) ? $0.report : nil } }

  private func isFresh(_ time: Instant) -> Bool { time + Self.freshDuration > now }

  /// Returns the address of the coordinator that joined first. It is empty until that coordinator
  /// has reported.
  func coordinatorAddress(_ contents: KeyStoreContents) -> String {
    let first = contents.state.members.first {
      $0.isActive && $0.roles == Role.coordinator.rawValue
    }
    return first.flatMap { entries[$0.name]?.address } ?? ""
  }

  /// Returns the daemons with an open alarm about loss. Neither their silence nor a restart of the
  /// key control entity ends such an alarm; a revocation does.
  func holding(_ contents: KeyStoreContents) -> [String] {
    let silent = contents.state.holding.filter { entries[$0] == nil }
    let reporting = entries.filter { $0.value.verdict.hasLoss }.map(\.key)
    return (silent + reporting).filter { contents.member(named: $0) != nil }.sorted()
  }

  /// Whether this owner leaves the background jobs to a working owner of its site that joined
  /// earlier.
  func yieldsJobs(_ owner: Identity, _ contents: KeyStoreContents) -> Bool {
    contents.members(.imageOwner, of: owner.site).prefix { $0.name != owner.node }.contains {
      entries[$0.name].map { isFresh($0.at) && $0.verdict.problem.isEmpty } ?? false
    }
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

  /// Returns the nodes that have not completed a purge round, with reasons.
  func awaited(forPurge round: UInt64, _ contents: KeyStoreContents, withSlaves: Bool = true)
    -> [String]
  {
    guard leader != nil else { return [Self.noLeader] }
    return purgingNodes(contents).compactMap { node in
      guard withSlaves || contents.member(named: node)?.roleSet != [.slave] else { return nil }
      guard entries[node]?.purge.round ?? 0 < round else { return nil }
      guard let entry = entries[node], isFresh(entry.at) else {
        return "\(node) (silent)"
      }
      return entry.purgeProblem.isEmpty ? node : "\(node) (\(entry.purgeProblem))"
    }
  }

  func awaited(for erasure: Erasure, _ contents: KeyStoreContents) -> [String] {
    if erasure.stage == .finished { return [] }
    if erasure.awaitsPurge {
      return awaited(
        forPurge: erasure.purgeRound, contents, withSlaves: erasure.stage == .destroying)
    }
    guard leader != nil else { return [Self.noLeader] }
    guard let turn = turn(of: erasure) else { return ["the leading master"] }
    return outcomes[turn].awaitedObjects.map { "an owner (to write object \($0.hex) anew)" }
      + outcomes[turn].awaitedSlaves
  }

  /// Returns the acknowledgement for which an erasure waits, if an alarm about loss is open. Slaves
  /// destroy nothing meanwhile.
  ///
  /// - Parameter own: the name of this key control entity, if it has such an alarm.
  func awaitedAcknowledgement(
    for erasure: Erasure, _ contents: KeyStoreContents, own: [String]
  ) -> [String] {
    guard [.deleting, .waiting].contains(erasure.stage) else { return [] }
    let places = (own + holding(contents)).map { node -> String in
      let kinds = (entries[node]?.verdict.alarms ?? []).map { "'\($0)'" }.joined(separator: ", ")
      return "\(kinds.isEmpty ? "about loss" : kinds) at \(node)"
    }
    if places.isEmpty { return [] }
    return ["'sfmedir admin acknowledge' of the alarm " + places.joined(separator: " and ")]
  }

  private static let noLeader = "the leading master (silent, or not a known voter)"

  func progress(_ contents: KeyStoreContents, sequence: UInt64) -> ProgressReply {
    // A standby confirms nothing, because it may lack the change that the caller waits for.
    let isPrimary = !contents.state.isStandby
    let nodes = contents.state.members.filter {
      $0.isActive && $0.roleSet.isDisjoint(with: Role.people)
    }.map { member in
      let entry = entries[member.name]
      return NodeProgress(
        node: member.name, role: member.roles, address: entry?.address ?? "",
        reports: entry.map { isFresh($0.at) } ?? false,
        isCurrent: isPrimary && entry?.sequence == sequence, verdict: entry?.verdict,
        isVoter: contents.state.voters.contains(member.name),
        highestLevel: entry?.highestLevel ?? 0)
    }
    guard isPrimary else {
      return ProgressReply(nodes: nodes, awaited: ["the primary key control entity"])
    }
    return ProgressReply(
      nodes: nodes, awaited: awaited(forPurge: contents.state.purge?.number ?? 0, contents),
      usage: leader?.usage ?? [])
  }
}
