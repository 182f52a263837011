import Base
import MasterState
import Messages
import RPC

/// Keeps the journal on the slaves complete and short (docs/design/archive.md, section 5).
struct JournalKeeper: Sendable {
  let sender: BlockSender
  private let audit: JournalAudit
  private let log: any ReplicatedLog
  private let leadership: LeadershipWatch

  private var state: ClusterState { sender.state }

  init(
    sender: BlockSender, log: any ReplicatedLog, leadership: LeadershipWatch,
    trail: (any AuditTrail)?
  ) {
    self.sender = sender
    self.log = log
    self.leadership = leadership
    audit = JournalAudit(sender: sender, log: log, trail: trail)
  }

  /// Starts the jobs of every master.
  func start(on workers: Workers, restores: RestoreGuard) {
    /// A master that is behind would write blocks again that an erasure has deleted.
    @Sendable func isCurrent() async -> Bool {
      (try? await log.readBarrier(noOlderThan: 2000)) != nil && restores.isSound
    }
    workers.start(Worker("journal", every: .milliseconds(500))) {
      if await isCurrent() { try await sender.flush() }
      return .idle
    }
    workers.start(Worker("journal copies", every: .seconds(2))) {
      guard await isCurrent() else { return .after(.milliseconds(250)) }
      try await compare()
      return .idle
    }
    guard let roots = sender.roots else { return }
    workers.start(Worker("root", every: .milliseconds(500))) {
      if roots.isBehind { try await roots.fetch() }
      return .idle
    }
  }

  /// Compares all slaves that answer. Throws the first failure after all have ended.
  func compare() async throws {
    let isLeading = leadership.period != nil
    let failures = await withTaskGroup(of: String?.self) { group in
      for slave in sender.holders where sender.slaves.isReachable(slave.node) {
        group.addTask {
          do {
            try await audit.run(slave, isLeading: isLeading)
            return nil
          } catch {
            audit.findings.withLock { $0[slave.node] = nil }
            return "\(slave.node): \(RPCError(answering: error).message)"
          }
        }
      }
      return await group.reduce(into: [String]()) { if let failure = $1 { $0.append(failure) } }
    }
    if let first = failures.min() { throw RPCError(.journalBehind, first) }
  }

  /// Writes a checkpoint if one is due. Only the leader can.
  func checkpointIfDue(at now: UInt64) async throws {
    while try await state.read({ try $0.checkpoints.areDue(at: now) }) {
      try await continueCheckpoint()
    }
  }

  private func continueCheckpoint() async throws {
    try Task.checkCancellation()
    // Parts must not pile up in the state while the slaves fail.
    try await sender.flush()
    try await log.propose(.continueCheckpoint(ContinueCheckpoint())).check()
  }

  /// The sequence number of the last block.
  func position() async throws -> UInt64 {
    try await state.read { try $0.blockTable.position().last }
  }

  /// Has the slaves delete all blocks with facts that were dropped up to a position, and returns
  /// those that have. Only the leader can.
  func slaves(havingForgotten position: UInt64) async throws -> Set<String> {
    while try await state.read({ try $0.blockTable.position().forgottenThrough }) < position {
      try await continueCheckpoint()
    }
    try? await compare()
    return Set(
      audit.findings.withLock { $0 }.filter { $1.wasLeading && $1.forgottenThrough >= position }
        .keys)
  }

  func status() async throws -> JournalStatus {
    let now = Runtime.clock.wallMilliseconds()
    var status = try await state.read { machine in
      var status = try machine.blockTable.totals()
      let oldest = try machine.blockTable.unsent(limit: 1, bytes: 1).first
      status.safeUntilMilliseconds =
        oldest.flatMap { try? JournalBlock(decoding: $0.text) }?.atMilliseconds ?? now
      if oldest != nil { status.problem = sender.problem.withLock { $0 } }
      return status
    }
    let compared = audit.findings.withLock { $0 }
    let holders = sender.holders.map(\.node)
    status.completeCopies = UInt32(
      holders.count { compared[$0] != nil && sender.slaves.isReachable($0) })
    status.neededCopies = UInt32(min(sender.copies, holders.count))
    return status
  }
}

extension LogCommand {
  /// Whether its proposer waits until the slaves have its facts. Operators must be able to replace
  /// slaves while the journal fails, and the sweep waits itself before it deletes a moved shadow.
  var awaitsJournal: Bool {
    switch command {
    case .beginUpload, .abortUpload, .shadowsCollected, .beginMove, .commitMove, .abortMove,
      .setSlaveCondition, .addSlave, .removeSlave, .keepInventory, .raiseLevel, .tick:
      false
    default: true
    }
  }
}
