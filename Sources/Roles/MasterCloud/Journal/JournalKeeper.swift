import Base
import MasterState
import Messages
import RPC

/// Keeps the journal on the slaves complete and short (docs/design/archive.md, section 5).
struct JournalKeeper: Sendable {
  let sender: BlockSender
  let rootSender: RootSender
  let completion: RestoreCompletion
  private let reconciler: BlockReconciler
  private let log: any ReplicatedLog
  private let leadership: LeadershipWatch
  private let mastersFollow: @Sendable () async -> Bool

  private var state: ClusterState { sender.state }

  init(
    _ completion: RestoreCompletion, leadership: LeadershipWatch,
    trail: (any AuditTrail)?, mastersFollow: @escaping @Sendable () async -> Bool = { true }
  ) {
    self.mastersFollow = mastersFollow
    self.completion = completion
    sender = completion.sender
    rootSender = RootSender(sender)
    log = completion.log
    self.leadership = leadership
    reconciler = BlockReconciler(completion, trail: trail)
  }

  /// Starts the journal's workers, which run on every master.
  func start(on workers: Workers, restores: RestoreGuard) {
    /// Whether this master is up to date. One that is behind would write blocks again that an
    /// erasure has deleted.
    @Sendable func isCurrent() async -> Bool {
      (try? await log.readBarrier(noOlderThan: 2000)) != nil && restores.isSound
    }
    workers.start(Worker("journal", every: .seconds(1), isLight: true)) {
      if state.lastUnsentBlock != nil, await isCurrent() {
        try await sender.flush()
      }
      return .idle
    }
    var compared: (situation: Situation, until: Instant)?
    workers.start(Worker("journal copies", every: .seconds(2), isLight: true)) {
      let present = try await situation()
      if let compared, compared.situation == present, .now < compared.until { return .idle }
      guard await isCurrent() else { return .after(.milliseconds(250)) }
      compared = nil
      try await computeStream { try await compare() }
      if reconciler.findings.withLock({ Set($0.keys) }).isSuperset(of: present.stamps.keys) {
        compared = (present, .now + .seconds(30))
      }
      return .idle
    }
    rootSender.start(on: workers, restores: restores)
  }

  /// The inputs of a comparison with the slaves. While they stay the same, so does its result.
  private struct Situation: Equatable {
    let sequences: [UInt64]
    let root: [UInt8]?
    let period: Int?
    /// The stamp of each reachable slave's journal, which changes with its blocks.
    var stamps: [String: UInt64] = [:]
  }

  private func situation() async throws -> Situation {
    let position = try await state.read { try $0.blockTable.position() }
    var situation = Situation(
      sequences: [position.last, position.sentThrough], root: sender.roots?.latest?.key,
      period: leadership.period)
    for slave in sender.holders where sender.slaves.isReachable(slave.node) {
      situation.stamps[slave.node] = sender.slaves.status(of: slave.node)?.journalStamp
    }
    return situation
  }

  /// Compares the journal of each reachable slave with the state. Throws the first failure after
  /// all comparisons have ended.
  func compare() async throws {
    let isLeading = leadership.period != nil
    let failures = await withTaskGroup(of: String?.self) { group in
      for slave in sender.holders where sender.slaves.isReachable(slave.node) {
        group.addTask {
          do {
            try await reconciler.run(slave, isLeading: isLeading)
            return nil
          } catch {
            reconciler.findings.withLock { $0[slave.node] = nil }
            return "\(slave.node): \(RPCError(answering: error).message)"
          }
        }
      }
      return await group.reduce(into: [String]()) { if let failure = $1 { $0.append(failure) } }
    }
    if let first = failures.min() { throw RPCError(.journalBehind, first) }
  }

  /// Writes a checkpoint if one is due. Only the leader can.
  func checkpointIfDue(at now: Timestamp) async throws {
    while try await state.read({ try $0.checkpoints.areDue(at: now) }) {
      try await continueCheckpoint()
    }
  }

  private func continueCheckpoint(onlyOutdated: Bool = false) async throws {
    try Task.checkCancellation()
    // Parts must not pile up in the state while the slaves fail.
    try await sender.flush()
    let places = try await state.read { try $0.checkpoints.nextFeatures() }
    let audit = try await state.read { try $0.auditTable.nextToCopy() }
    // Both pass through the log, which the witness keeps for a master that is behind.
    if !places.isEmpty || !audit.isEmpty, await !mastersFollow() {
      throw RPCError(.unavailable, "the checkpoint waits for the other master")
    }
    guard audit.isEmpty else {
      let copied = try await sender.audit.read(audit)
      try await log.propose(.keepAudit(KeepAudit(copied: copied))).check()
      return
    }
    let features = zip(places, try await sender.features.read(places)).map { $0.fact(with: $1) }
    let step = ContinueCheckpoint(features: features, onlyOutdated: onlyOutdated)
    try await log.propose(.continueCheckpoint(step)).check()
  }

  /// The sequence number of the last block.
  func position() async throws -> UInt64 {
    try await state.read { try $0.blockTable.position().last }
  }

  /// Has the slaves delete all blocks with facts that were replaced or deleted up to the sequence
  /// number `position`. Returns the slaves that have done so. Only the leader can call this.
  func slaves(havingForgotten position: UInt64) async throws -> Set<String> {
    while try await state.read({ try $0.blockTable.position().forgottenThrough }) < position {
      try await continueCheckpoint(onlyOutdated: state.level() >= Checkpoints.levelOfSmallParts)
    }
    try? await compare()
    return Set(
      reconciler.findings.withLock { $0 }.filter {
        $1.wasLeading && $1.forgottenThrough >= position
      }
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
    let compared = reconciler.findings.withLock { $0 }
    let holders = sender.holders.map(\.node)
    status.completeCopies = UInt32(
      holders.count { compared[$0] != nil && sender.slaves.isReachable($0) })
    status.neededCopies = UInt32(min(sender.copies, holders.count))
    return status
  }
}

extension LogCommand {
  /// Whether the command's proposer waits until the slaves have its facts. Changes of slaves do not
  /// wait, because operators must be able to replace slaves while the journal fails. Moves do not
  /// wait, because the sweep waits itself before it deletes a moved shadow.
  var awaitsJournal: Bool {
    switch command {
    case .beginUpload, .abortUpload, .shadowsCollected, .beginMove, .commitMove, .abortMove,
      .setSlaveCondition, .addSlave, .removeSlave, .keepInventory, .tick:
      false
    default: true
    }
  }
}
