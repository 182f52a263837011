import Base
import ClusterClient
import Messages
import RPC
import SiteMessages
import Terminal

/// The state of one daemon of a development cluster.
package enum DevHealth: Sendable, Equatable {
  case ok
  /// The daemon answers the check of its health, but reports the problem that the text describes.
  case problem(String)
  /// The slave refuses its folder, for the reason in the text. It waits for an operator.
  case wrongStore(String)
  case silent(String)
  case stopped

  package var text: String {
    switch self {
    case .problem(let problem), .wrongStore(let problem): "problem: \(problem)"
    case .silent: "no reply"
    case .ok, .stopped: name
    }
  }

  /// The name of this state in JSON output, which stays the same between versions.
  package var name: String {
    switch self {
    case .ok: "ok"
    case .problem, .wrongStore: "problem"
    case .silent: "silent"
    case .stopped: "stopped"
    }
  }
}

/// Checks the health of a development cluster's daemons. It uses the status call that operators may
/// make to each role, or else the health service.
package struct DevReadiness: Sendable {
  let connection: ClusterConnection
  /// Slaves that the master should reach.
  let expectedSlaves: Set<String>

  package func health(of node: DevNode, timeout: Duration) async -> DevHealth {
    let options = CallOptions(timeout: timeout)
    let channel = connection.channel(to: node.address, role: node.role)
    do {
      switch node.role {
      case .keyControl:
        _ = try await channel.unary(KeyControlMethods.listKeys, Empty(), options)
      case .slave:
        let status = try await channel.unary(SlaveCloudMethods.slaveStatus, Empty(), options)
        if status.readOnly { return .problem("read-only: \(status.readOnlyReason)") }
      case .master:
        let consensus = try await channel.unary(
          ConsensusMethods.consensusStatus, Empty(), options)
        if let problem = consensus.problem { return .problem(problem) }
        // Only the leader knows the state of the slaves.
        guard consensus.leader == node.name else { return .ok }
        let status = try await channel.unary(MasterCloudMethods.clusterStatus, Empty(), options)
        let reached = Set(status.slaves.filter(\.reachable).map(\.node))
        let missing = expectedSlaves.subtracting(reached).sorted()
        if !missing.isEmpty {
          return .problem("cannot reach \(missing.joined(separator: ", "))")
        }
      case .imageOwner:
        let status = try await channel.unary(ImageOwnerMethods.ownerStatus, Empty(), options)
        if !status.problem.isEmpty { return .problem(status.problem) }
      case .imageUser:
        let status = try await channel.unary(ImageUserMethods.userStatus, Empty(), options)
        if !status.problem.isEmpty { return .problem(status.problem) }
      case .witness:
        let status = try await channel.unary(ConsensusMethods.consensusStatus, Empty(), options)
        if let problem = status.problem { return .problem(problem) }
      default:
        let reply = try await channel.unary(HealthMethods.check, HealthCheckRequest(), options)
        if reply.status != .serving { return .problem("it is not serving") }
      }
      return .ok
    } catch {
      return error.reason == .wrongStore ? .wrongStore(error.message) : .silent(error.message)
    }
  }

  /// Waits until each node has been healthy once, or has reported a problem for 15 seconds.
  ///
  /// Returns each node with the health that ended its wait, or `stopped` if it has exited since. It
  /// does not ask again, because a second check could meet an election and report a false problem.
  ///
  /// - Throws: At the deadline, or if a node's process exits while it is still awaited. The error
  ///   names the node and contains the last lines of its log.
  package func waitUntilReady(
    _ nodes: [DevNode], processes: DevProcesses, deadline: Instant
  ) async throws -> [(DevNode, DevHealth)] {
    try await withThrowingTaskGroup(of: (Int, DevHealth).self) { group in
      for (index, node) in nodes.enumerated() {
        group.addTask {
          let health = try await Self.waitUntilReady(node, processes, deadline) {
            await self.health(of: node, timeout: .seconds(2))
          }
          return (index, health)
        }
      }
      var rows = nodes.map { ($0, DevHealth.stopped) }
      for try await (index, health) in group { rows[index].1 = health }
      // A daemon may have exited while others were still starting.
      return rows.map { node, health in (node, processes.running(node) == nil ? .stopped : health) }
    }
  }

  /// How long a daemon may report a problem before the wait ends: long enough for an election and
  /// the first contact with the slaves on a busy machine.
  private static let problemGracePeriod = Duration.seconds(15)

  static func waitUntilReady(
    _ node: DevNode, _ processes: DevProcesses, _ deadline: Instant,
    clock: any Clock = Runtime.clock, check: () async -> DevHealth
  ) async throws -> DevHealth {
    var firstProblem: Instant?
    var pause = Duration.milliseconds(50)
    while true {
      let health = await check()
      if health == .ok { return health }
      if case .wrongStore = health { return health }
      let now = clock.now
      if case .problem = health {
        let since = firstProblem ?? now
        if now - since > problemGracePeriod { return health }
        firstProblem = since
      }
      if processes.running(node) == nil {
        throw failure("\(node.name) exited during its start", node, processes)
      }
      if now > deadline {
        switch health {
        case .silent(let reason):
          throw failure("\(node.name) does not reply: \(reason)", node, processes)
        default: throw failure("\(node.name): \(health.text)", node, processes)
        }
      }
      try await Runtime.clock.sleep(for: pause)
      // On a busy machine, the checks must not take the processors from the daemons.
      pause = min(pause + pause / 8, .milliseconds(400))
    }
  }

  /// Returns a failure with this message and the last lines of the node's log.
  package static func failure(
    _ message: String, _ node: DevNode, _ processes: DevProcesses
  ) -> CommandFailure {
    let lines = processes.folder.lastLogLines(node.name, count: 8)
    let log =
      lines.isEmpty ? "its log is empty" : "its log ends:\n    " + lines.joined(separator: "\n    ")
    return CommandFailure(
      .unavailable, "\(message); \(log)",
      advice: "the complete log is \(processes.folder.log(node.name))")
  }
}
