import Base
import Consensus
import MasterState
import Messages
import RPC
import Raft
import SQLite

/// Continues a cluster that has lost its quorum, on one master whose daemon is stopped
/// (docs/design/recovery.md).
///
/// ``prepare(from:log:voters:)`` writes a new state and a new log beside the present ones.
/// ``commit(insteadOf:)`` puts them into use.
public final class MasterRecovery: Sendable {
  /// What a prepared recovery will use, and what is known to be missing.
  public struct Plan: Sendable, Equatable {
    public var files: UInt64
    /// The last entry of the recovered state.
    public var last: Position
    /// Entries that were applied from a log after the state.
    public var applied: Int
    /// The last entry that any voter acknowledged, as far as the logs know.
    public var acknowledged: Index
    /// The voters before the recovery.
    public var before: Membership
    /// Whether this node has a log, so that it can still vote with the others.
    public var hasOwnLog: Bool
    var roster: SlaveRoster
    /// The keys that the records need, and the cluster's keys as the state knows them.
    var neededKeys: [KeyUsage]
    var inventory: SignedInventory?

    /// The slaves of the recovered state and those in this master's file.
    public func slaves(with configured: [SlaveAddress]) -> [SlaveAddress] {
      Array(roster.members(with: configured).values)
    }
  }

  private let directory: String
  private let cluster: String
  private let node: String
  private let lock: any DiskLock
  private let disk = Runtime.disk
  private static let appliedAtOnce = 1000

  private var unfinished: String { RecoveryFolder.unfinished(in: directory) }
  private var newState: String { "\(unfinished)/\(RecoveryFolder.newState)" }

  /// Throws UNAVAILABLE if the daemon uses the directory.
  public init(directory: String, cluster: String, node: String) throws {
    _ = try Runtime.disk.createDirectory(directory)
    guard let lock = try Runtime.disk.lock(directory + "/master.lock") else {
      throw RPCError(.inUse, "the daemon is using \(directory): stop it first")
    }
    self.lock = lock
    self.directory = directory
    self.cluster = cluster
    self.node = node
    try RecoveryFolder.finish(in: directory)
    try ConsensusFolder.finishSetTerm(in: directory)
  }

  /// Writes the new state and log to a folder of their own. Nothing else changes. Call it once.
  ///
  /// - Parameters:
  ///   - source: A copy of a master's state; nil: the state in the directory, if there is one.
  ///   - log: The folder of another voter's journal, which must not be in use.
  ///   - voters: The voters of the recovered cluster.
  public func prepare(
    from source: String?, log: String?, voters: [Voter]
  ) async throws -> Plan {
    try await blocking { [self] in try makeFolder(copying: source) }
    let state = try ClusterState(path: newState)
    let copied = try await state.base().position
    let logs = try await readLogs(other: log)
    var applied = 0
    if let best = try Self.longest(logs, after: copied) {
      try await state.adopt(best.base.membership)
      applied = try await Self.apply(best, to: state, after: copied.index)
    }
    var base = try await state.base()
    let plan = Plan(
      files: try await state.counts().files, last: base.position, applied: applied,
      acknowledged: logs.flatMap { [$0.log.base.position.index] + $0.log.acknowledged.values }
        .max() ?? 0,
      before: base.membership, hasOwnLog: logs.contains { $0.isOwn },
      roster: try await state.roster(),
      neededKeys: try await state.read { try $0.keyTable.needed() },
      inventory: try await state.inventory())
    if let replaced = voters.first(where: { base.membership.removed.contains($0.id) }) {
      throw RPCError(.badChange, "\(replaced.id) was removed before: use another name")
    }
    base.membership = base.membership.recovered(with: voters, logIdentity: Self.newIdentity())
    try await state.finish { [base] (state) throws(DatabaseError) in
      try state.keep(base.membership)
    }
    let term = logs.map(\.log.hardState.term).max() ?? 0
    let stored = StoredLog(
      hardState: HardState(term: max(term, base.position.term) + 1), base: base)
    try await writeLog(stored)
    return plan
  }

  private static func newIdentity() -> UInt64 {
    let random = Runtime.entropy.bytes(8).reduce(0) { $0 << 8 | UInt64($1) }
    return max(random, Membership.firstLogIdentity + 1)
  }

  /// Copies the files instead of opening them with SQLite, which would write to them.
  private func makeFolder(copying source: String?) throws {
    _ = try disk.createDirectory(unfinished)
    let own = directory + "/state.sqlite"
    guard let found = try source ?? (Runtime.disk.contains(own) ? own : nil) else { return }
    try copy(found, to: newState)
    if try Runtime.disk.contains(found + "-wal") { try copy(found + "-wal", to: newState + "-wal") }
    try Database(path: newState).checkIntegrity()
  }

  private func copy(_ source: String, to target: String) throws {
    let (old, new) = (
      try disk.open(source, mode: .readOnly), try disk.open(target, mode: .createNew)
    )
    var offset: UInt64 = 0
    while true {
      let piece = try old.read(at: offset, count: 1 << 20)
      if piece.isEmpty { return }
      try new.write(piece, at: offset)
      offset += UInt64(piece.count)
    }
  }

  // MARK: logs

  private struct FoundLog: Sendable {
    var log: StoredLog
    var isOwn: Bool
  }

  private func readLogs(other: String?) async throws -> [FoundLog] {
    var logs: [FoundLog] = []
    let own = ConsensusFolder.exists(in: directory) ? ConsensusFolder.path(in: directory) : nil
    for (path, isOwn) in [(own, true), (other, false)] {
      guard let path else { continue }
      guard (try? disk.listDirectory(path).isEmpty) == false else {
        throw JournalDamage("\(path) has no journal")
      }
      let (journal, stored) = try await blocking { [disk, cluster, node] in
        let (journal, stored) = try Journal.open(
          directory: path, disk: disk, cluster: cluster, node: isOwn ? NodeID(node) : nil)
        return (JournalBox(journal), stored)
      }
      await journal.journal.close()
      logs.append(FoundLog(log: stored, isOwn: isOwn))
    }
    return logs
  }

  /// Returns the log that continues the state and reaches furthest; nil if none continues it.
  ///
  /// Throws if the log that the operator named begins after the state.
  private static func longest(
    _ logs: [FoundLog], after position: Position
  ) throws -> StoredLog? {
    for found in logs where !found.isOwn && found.log.base.position.index > position.index {
      throw JournalDamage(
        "the state ends at entry \(position.index), and the log has the entries after "
          + "\(found.log.base.position.index) only: a newer copy of the state is needed")
    }
    return logs.map(\.log).filter { $0.continues(position) }.max { $0.last < $1.last }
  }

  /// Applies the entries after `index`, also those that were not committed: nobody can know any
  /// more whether they were. Returns their number.
  private static func apply(
    _ log: StoredLog, to state: ClusterState, after index: Index
  ) async throws -> Int {
    var rest = log.entries.dropFirst(Int(index - log.base.position.index))
    let count = rest.count
    var next = index + 1
    while !rest.isEmpty {
      let part = Array(rest.prefix(appliedAtOnce))
      _ = try await state.apply(part, first: next)
      try await state.commit()
      next += UInt64(part.count)
      rest = rest.dropFirst(part.count)
    }
    return count
  }

  private func writeLog(_ stored: StoredLog) async throws {
    let made = try await blocking { [disk, cluster, node, unfinished] in
      JournalBox(
        try Journal.create(
          stored, directory: "\(unfinished)/\(RecoveryFolder.newLog)", disk: disk, cluster: cluster,
          node: NodeID(node)))
    }
    await made.journal.close()
    try await blocking { [disk, unfinished] in try disk.synchronizeDirectory(unfinished) }
  }

  // MARK: the decision

  /// Puts the prepared state and log into use. The previous ones stay in the folder `recovery.old`.
  ///
  /// - Parameter mark: What the slaves know of the masters' state. The operator accepts the new one
  ///   in its place. Nil if that is unknown: slaves that know more can then still object.
  public func commit(insteadOf mark: MasterMark?) async throws {
    if let mark {
      let state = try await blocking { [newState] in try ClusterState(path: newState) }
      try await state.finish { (state) throws(DatabaseError) in
        let own = try state.mark().generation
        try state.apply(AcceptState(generation: max(own, mark.generation) + 1))
      }
    }
    try await blocking { [disk, directory, unfinished, newState] in
      try disk.open(newState, mode: .readWrite).synchronize()
      // This rename decides. After a crash, the next start does the rest.
      try disk.rename(unfinished, to: RecoveryFolder.path(in: directory))
      try disk.synchronizeDirectory(directory)
      try RecoveryFolder.finish(in: directory)
    }
    lock.release()
  }

  /// Removes what was prepared.
  public func discard() async throws {
    try await blocking { [unfinished] in try Runtime.disk.removeTree(unfinished) }
    lock.release()
  }
}

extension StoredLog {
  /// The position of the last entry.
  var last: Position {
    guard let term = entries.last?.term else { return base.position }
    return Position(term: term, index: base.position.index + UInt64(entries.count))
  }

  /// Whether a state that ends at `position` can apply this log's later entries.
  func continues(_ position: Position) -> Bool {
    if position == base.position { return true }
    guard position.index > base.position.index, position.index <= last.index else { return false }
    return entries[Int(position.index - base.position.index) - 1].term == position.term
  }
}
