import Base
import DaemonSupport
import LearningPolicy
import Messages
import Monitoring
import RPC

extension NodeDaemon {
  /// Reads the coordinator's configuration file at `path`, and returns the daemon for it.
  package static func coordinator(_ path: String) throws -> NodeDaemon {
    let file = try ConfigurationFile(path: path)
    let settings = try CommonConfiguration.learning(file)
    try file.finish()
    return NodeDaemon(.coordinator, settings) { node, router in
      let enrolled = Locked<NodeKeys?>(nil)
      let clock = node.workers.clock
      let coordinator = Coordinator(
        path: "\(node.settings.stateDirectory)/campaigns", disk: Runtime.disk, clock: clock,
        logger: node.logger, register: { enrolled.withLock { $0 } })
      FederationService(coordinator, clock: clock).register(on: &router)
      return CoordinatorService(
        coordinator: coordinator, enrolled: enrolled, workers: node.workers)
    }
  }
}

private struct CoordinatorService: NodeService {
  let coordinator: Coordinator
  let enrolled: Locked<NodeKeys?>
  let workers: Workers

  func start() async {
    workers.start(Worker("campaigns", every: .milliseconds(250))) {
      await coordinator.tick()
      return .idle
    }
  }

  func follow(_ bulletin: Bulletin) {
    // The stored bulletin is empty at the first start, and if its file is damaged.
    guard bulletin.sequence > 0 else { return }
    let keys = NodeKeys(bulletin.participants.map { ($0.name, $0.nodeKey) }) { first, _ in first }
    enrolled.withLock { $0 = keys }
  }

  /// Ends the calls of participants that follow a campaign, which would delay the drain.
  func handOver() async { await coordinator.stop() }

  func collect(into page: inout MetricsPage) async { coordinator.collect(into: &page) }
}
