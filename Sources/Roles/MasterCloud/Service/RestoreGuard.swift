import Base
import Logging
import MasterState
import Messages
import RPC

/// Refuses all calls while the masters run on an older copy of their state.
///
/// Slaves store the newest ``MasterMark`` that the masters sent them. If more than half of the
/// slaves that answer have a mark that the leader's state lacks, the masters run on an older
/// copy and lack what was stored since. A single slave may be wrong or lie.
final class RestoreGuard: Sendable {
  private enum Verdict: Equatable {
    /// Not compared yet since this master became the leader.
    case unknown
    case sound
    case outdated(String)
  }

  private static let largestStep: UInt64 = 1000
  private let verdict = Locked(Verdict.unknown)
  /// The slaves' marks at the last comparison, if the state had all of them.
  private let confirmed = Locked<[MasterMark]>([])
  private let log: any ReplicatedLog
  private let state: ClusterState
  private let slaves: SlaveDirectory
  private let logger: Logger

  /// Creates a guard that has not compared the state yet.
  ///
  /// - Parameter log: The log without this guard.
  init(log: any ReplicatedLog, state: ClusterState, slaves: SlaveDirectory, logger: Logger) {
    self.log = log
    self.state = state
    self.slaves = slaves
    self.logger = logger
  }

  /// Why the state is refused; empty if it is not.
  var alarm: String {
    if case .outdated(let reason) = verdict.withLock({ $0 }) { reason } else { "" }
  }

  func leadershipChanged() { verdict.withLock { $0 = .unknown } }

  /// Whether the slaves confirmed the state. Before that, nothing may be deleted, because apparent
  /// garbage may be in use.
  var isSound: Bool { verdict.withLock { $0 == .sound } }

  /// Throws if the state must not be used.
  func admit() async throws(RPCError) {
    if verdict.withLock({ $0 == .unknown }) { try await compare() }
    let reason = alarm
    guard reason.isEmpty else {
      throw RPCError(.stateOutdated, reason).asRefusal
    }
  }

  /// Compares the state with the slaves' marks, unless they only repeat marks that the state has.
  func compareIfChanged() async throws(RPCError) {
    let known = confirmed.withLock { $0 }
    if isSound, slaves.marks(withVoidOnes: true).marks.allSatisfy(known.contains) { return }
    try await compare()
  }

  /// Compares the state with the marks of the last poll. Throws if this master may lack entries
  /// that were committed by then.
  func compare() async throws(RPCError) {
    // Masters that never had an object must not take the place of an archive, whatever their names.
    let isEmpty = (try? await state.mark())?.changeIndex == 0
    let (answers, age) = slaves.marks(withVoidOnes: isEmpty)
    // Read the marks before the barrier. If a new leader has sent slaves a newer mark, the barrier
    // fails because this master no longer leads.
    try await log.readBarrier(noOlderThan: age.wholeMilliseconds)
    do {
      // A new leader passes here before its first call. It must know the slaves that its
      // predecessor added, or their shadows would count as lost.
      slaves.set(try await state.roster())
      // No slave has answered yet.
      if answers.isEmpty && !slaves.slaves.isEmpty { return }
      // Ignore absurd marks, because slaves are not trusted. Generations grow in small
      // steps.
      let own = try await state.mark()
      let marks = answers.filter {
        $0.generation <= own.generation + Self.largestStep && $0.appliedIndex < 1 << 61
      }
      var newest: MasterMark?
      var lacking = 0
      for mark in marks where try await state.lacks(mark) {
        lacking += 1
        if newest.map({ mark.isNewer(than: $0) }) ?? true { newest = mark }
      }
      confirmed.withLock { [lacking] in $0 = lacking == 0 ? marks : [] }
      guard let newest, 2 * lacking > answers.count else { return set(.sound) }
      set(
        .outdated(
          "the masters were restored from an older copy: their state ends at entry"
            + " \(own.appliedIndex), slaves know of entry \(newest.appliedIndex);"
            + " see the runbook restore"
        ))
    } catch { throw RPCError(answering: error) }
  }

  private func set(_ new: Verdict) {
    let isNew = verdict.withLock { verdict in
      defer { verdict = new }
      return verdict != new
    }
    if isNew, case .outdated(let reason) = new {
      logger.critical(
        "restored state detected; all calls are refused", metadata: ["reason": "\(reason)"])
    }
  }

  /// Returns the mark to send to the slaves, or nil unless they have confirmed this master's state.
  func markForSlaves() async -> MasterMark? {
    guard verdict.withLock({ $0 == .sound }) else { return nil }
    return try? await state.mark()
  }

}

extension MasterMark {
  func isNewer(than other: MasterMark) -> Bool {
    (generation, appliedIndex) > (other.generation, other.appliedIndex)
  }
}

/// The log as the rest of the master uses it. It refuses all commands while the state is an older
/// copy, and those above the cluster's level. A proposal returns when the slaves have the change in
/// their journal. The first command of a new cluster is preceded by one that raises its level.
struct GuardedLog: ReplicatedLog {
  let log: any ReplicatedLog
  let groups: ProposalGroups
  let restores: RestoreGuard
  let state: ClusterState
  let blocks: BlockSender
  let highestLevel: UInt32
  /// Whether the cluster is known to be no longer new.
  let hasBegun = Locked(false)
  /// The highest level that the state was seen to have. A level never falls.
  let knownLevel = Locked(ClusterLevel.first)

  func propose(_ command: LogCommand) async throws(RPCError) -> LogOutcome {
    if !restores.isSound {
      // A follower must report first that it does not lead.
      try await log.readBarrier()
      try await restores.admit()
    }
    if !hasBegun.withLock({ $0 }) { try await begin() }
    if command.level > ClusterLevel.first { try await require(level: command.level) }
    var command = command
    command.copies = UInt32(blocks.copies)
    let sharesEntry = command.mayShareEntry ? try await level() >= CommandGroup.level : false
    let outcome =
      sharesEntry ? try await groups.propose(command.encoded()) : try await log.propose(command)
    if command.awaitsJournal { try await blocks.flush() }
    return outcome
  }

  func flushJournal() async throws(RPCError) { try await blocks.flush() }

  /// Gives a new cluster the highest level. Only the log can do that, because a master with a new
  /// state may be about to apply the log of an older cluster.
  private func begin() async throws(RPCError) {
    try await log.readBarrier()
    let isNew: Bool
    do { isNew = try await state.read { try $0.isOfNewCluster() } } catch {
      throw RPCError(answering: error)
    }
    if isNew, highestLevel > ClusterLevel.first {
      _ = try await log.propose(.raiseLevel(RaiseLevel(level: highestLevel)))
    }
    hasBegun.withLock { $0 = true }
  }

  /// Returns the cluster's level as far as this master has applied the log.
  private func level() async throws(RPCError) -> UInt32 {
    if case let known = knownLevel.withLock({ $0 }), known >= highestLevel { return known }
    let level: UInt32
    do { level = try await state.level() } catch { throw RPCError(answering: error) }
    knownLevel.withLock { $0 = max($0, level) }
    return level
  }

  private func require(level needed: UInt32) async throws(RPCError) {
    if knownLevel.withLock({ $0 }) >= needed { return }
    try await log.readBarrier()
    let level = try await level()
    guard level < needed else { return }
    throw RPCError(
      .levelTooLow,
      "this needs level \(needed), and the cluster is at level \(level): install this version on"
        + " all machines, then run 'sfmedir admin upgrade'")
  }

  func readBarrier() async throws(RPCError) {
    try await log.readBarrier()
    if !restores.isSound { try await restores.admit() }
    // The first lookup must state the level at which its upload will be committed.
    if !hasBegun.withLock({ $0 }) { try await begin() }
  }

  func readBarrier(noOlderThan milliseconds: UInt64) async throws(RPCError) {
    try await log.readBarrier(noOlderThan: milliseconds)
    guard restores.alarm.isEmpty else { return try await restores.admit() }
  }

  func close() async { await log.close() }
}
