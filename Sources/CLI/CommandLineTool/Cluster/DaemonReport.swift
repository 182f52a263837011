import Audit
import Base
import ClusterClient
import DaemonSupport
import Messages
import RPC
import SiteMessages

/// The state of one daemon, as it reports it.
struct DaemonReport: Sendable {
  let role: Role
  let address: String
  var node = ""
  var status: NodeStatusReply?
  /// The consensus status, which only masters and the witness have.
  var consensus: ConsensusStatusReply?
  /// The daemon's problem, or an empty string if it has none.
  var problem = ""
  /// Whether the daemon answers calls in spite of its problem.
  var stillServes = false
  var isReachable = true
  /// Whether the daemon is in use: false for a registered voter or slave that the masters do not
  /// list.
  var isUsed = true
  /// The daemon's program version, or an empty string if it is unknown.
  var version = ""
  var workers: [WorkerStatus] = []
  /// The daemon's alarms, both open and acknowledged.
  var alarms: [RaisedAlarm] = []
  /// The acknowledged files that only this daemon has; nil unless it is a gateway.
  var unsafeFiles: UnsafeFiles?
  /// The channel over which the daemon itself has listed its alarms.
  var channel: Channel?
  /// Whether the daemon is a key control entity with the recovery sheet in its state folder.
  var hasSheet = false

  var leads: Bool { consensus.map { !$0.node.isEmpty && $0.leader == $0.node } ?? false }
  var works: Bool { isReachable && problem.isEmpty }
  var name: String { node.isEmpty ? role.rawValue : node }
  var openAlarms: [RaisedAlarm] { alarms.filter(\.isOpen) }

  var state: String {
    guard isUsed else { return "unused" }
    return !isReachable ? "unreachable" : problem.isEmpty ? "ok" : "problem"
  }

  /// The workers with a problem other than the daemon's own, which has its own line.
  var otherFailingWorkers: [WorkerStatus] {
    workers.filter { worker in
      let isKnown = worker.problem.hasSuffix(problem) || problem.hasSuffix(worker.problem)
      return !worker.problem.isEmpty && (problem.isEmpty || !isKnown)
    }
  }

  /// Asks the daemon for its status and adds the reply. Without a reply it counts as unreachable.
  mutating func inspect(_ channel: Channel, _ timeout: Duration) async {
    do {
      add(
        try await channel.unary(DaemonMethods.daemonStatus, Empty(), CallOptions(timeout: timeout)))
      self.channel = channel
    } catch {
      isReachable = false
      problem = error.message
    }
  }

  /// Returns this report with the daemon's own status added. Without a reply the report is
  /// unchanged, because a firewall may hide the daemon from this machine.
  func inspectedIfPossible(
    _ cluster: ClusterConnection, _ timeout: Duration, _ limits: ConnectionLimits
  ) async -> Self {
    guard let address = Address(address), Identity.isNodeName(node) else { return self }
    var daemon = self
    await daemon.inspect(
      cluster.channel(to: address, role: role, node: node, limits: limits),
      min(timeout, .seconds(5)))
    return daemon.isReachable ? daemon : self
  }

  mutating func add(_ reply: DaemonStatusReply) {
    if node.isEmpty { node = reply.node }
    version = reply.version.shortened(toBytes: 40)
    workers = reply.workers
    unsafeFiles = reply.unsafeFiles
    alarms = Array(reply.alarms.prefix(100))
    stillServes = reply.stillServes && problem.isEmpty
    problem = [reply.problem, problem].filter { !$0.isEmpty }.joined(separator: "; ")
    guard problem.isEmpty, let stuck = reply.stuckWorker else { return }
    problem = "its job '\(stuck.name)' \(stuck.state)"
  }

  /// Adds what the key control entity reports about the daemon, unless the daemon has answered
  /// itself.
  mutating func add(_ entry: NodeProgress, isHolding: Bool) {
    if node.isEmpty { node = entry.node }
    guard channel == nil else { return }
    let verdict = entry.verdict ?? NodeVerdict()
    unsafeFiles = verdict.unsafeFiles
    if problem.isEmpty, entry.reports {
      problem = verdict.problem
      stillServes = verdict.stillServes
    }
    let actions = verdict.alarms.isEmpty && isHolding ? ["loss"] : verdict.alarms
    alarms = actions.map {
      RaisedAlarm(
        action: $0, detail: "as it has told the key control entity", count: 1, isLoss: isHolding)
    }
  }
}
