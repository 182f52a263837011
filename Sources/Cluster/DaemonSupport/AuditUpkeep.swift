import Audit
import Base
import Messages
import RPC

/// Sends a node's audit on its way to the slaves, while the node runs and when it stops.
struct AuditUpkeep: Sendable {
  private let sender: AuditSender
  private let role: Role
  private let workers: Workers
  private let timeout: Locked<Duration>

  /// The longest wait for each of the last calls, which delay the daemon's stop.
  private static let patienceAtStop = Duration.milliseconds(1500)

  /// - Parameter keeper: Takes the entries of the key control entity itself; nil for other roles.
  init(_ node: Node, keeper: (any AuditKeeper)?) {
    let timeout = Locked(Duration.seconds(10))
    self.timeout = timeout
    role = node.identity.role
    workers = node.workers.group()
    sender = AuditSender(node.auditLog) { request in
      if let keeper { return try await keeper.relay(own: request) }
      guard node.bulletin.withLock({ $0.keepsAudit }) else { return nil }
      return try await node.keyControlChannel().unary(
        TrustMethods.relayAudit, request, CallOptions(timeout: timeout.withLock { $0 }))
    }
  }

  func start() {
    let worker = Worker(
      "audit to the slaves", every: AuditSender.interval, priority: .utility, isLight: true)
    workers.start(worker) { [sender] in try await sender.step() }
  }

  /// Ends the regular sending. A master sends its last entries now, while it may still lead.
  func beforeHandOver() async {
    await workers.stop()
    timeout.withLock { $0 = Self.patienceAtStop }
    if role == .master { await sender.finish(patience: Self.patienceAtStop) }
  }

  /// Sends the last entries, with the one that records the stop. Only the daemons of a site wait
  /// for the leader, because the others stop after it.
  func afterStop() async {
    guard role != .master, role != .keyControl else { return }
    await sender.finish(patience: role.servesOneSite ? Self.patienceAtStop : .zero)
  }
}
