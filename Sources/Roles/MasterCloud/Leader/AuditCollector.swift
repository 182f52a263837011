import Base
import MasterState
import Messages
import RPC

/// Takes the daemons' sealed audit from the key control entity, and puts it into the journal
/// (docs/formats/kept-audit.md).
struct AuditCollector: Sendable {
  /// The channel to the key control entity, or nil if there is none.
  let keyControl: Channel?
  let bulletin: Locked<Bulletin?>
  let state: ClusterState
  let log: any ReplicatedLog
  let rootSender: RootSender
  let mastersFollow: @Sendable () async -> Bool

  /// The time from which the next backlog may be taken while a master is behind.
  let nextBacklog = Locked(Instant(nanoseconds: 0))

  /// The size from which a piece is part of a backlog.
  private static let backlogBytes = 128 << 10
  private static let backlogPause = Duration.seconds(60)

  func start(on workers: Workers, while isSound: @escaping @Sendable () -> Bool) {
    var busyUntil = workers.clock.now
    workers.start(Worker("audit collection", every: .seconds(1), priority: .utility, isLight: true))
    {
      guard isSound() else { return .idle }
      if try await collect() { busyUntil = workers.clock.now + .seconds(1) }
      return workers.clock.now < busyUntil ? .after(.milliseconds(100)) : .idle
    }
  }

  /// Collects once more before this master stops, but does not wait long for it.
  func collectLast() async {
    let done = Wakeup()
    let task = Task {
      _ = try? await collect()
      done.signal()
    }
    await done.wait(atMost: .seconds(1), on: Runtime.clock)
    task.cancel()
  }

  /// Keeps the pieces that wait, and answers their daemons. Returns whether one has a backlog.
  func collect() async throws -> Bool {
    guard let keyControl, bulletin.withLock({ $0?.keepsAudit }) == true,
      try await state.level() >= LogCommand(command: .keepAudit(KeepAudit())).level
    else { return false }
    let options = CallOptions(timeout: .seconds(10))
    // The worker for bulletins reports a key control entity that does not answer.
    guard
      let reply = try? await keyControl.unary(
        TrustMethods.relayAudit, RelayAuditRequest(collects: true), options),
      !reply.pieces.isEmpty, await rootSender.hasSent(serial: reply.rootSerial)
    else { return false }
    // Pieces pass through the log, which the witness keeps for a master that is behind.
    let takesBacklog = await mastersFollow() || nextBacklog.withLock { $0 } <= .now
    let taken = reply.pieces.filter { takesBacklog || $0.sealed.count < Self.backlogBytes }
    let pieces = taken.filter { !$0.sealed.isEmpty }
    let hasBacklog = pieces.contains { $0.sealed.count >= Self.backlogBytes }
    // While the slaves fail, no answer may go out, and the same pieces must not fill the log.
    try await log.readBarrier()
    try await log.flushJournal()
    if hasBacklog { nextBacklog.withLock { $0 = .now + Self.backlogPause } }
    if !pieces.isEmpty { try await log.propose(.keepAudit(KeepAudit(pieces: pieces))).check() }
    let answers = try await state.read { machine in
      try taken.compactMap(\.statedSpan).map {
        AuditSpan(node: $0.node, end: try machine.auditTable.end(of: $0.node))
      }
    }
    _ = try? await keyControl.unary(
      TrustMethods.relayAudit, RelayAuditRequest(collects: true, answers: answers), options)
    return hasBacklog
  }
}
