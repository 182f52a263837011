import Base
import DaemonSupport
import Enrollment
import Federation
import LearningPolicy
import Messages
import Monitoring
import Processes
import RPC

extension NodeDaemon {
  /// Reads a participant's configuration file at `path`, and returns the daemon for it.
  package static func participant(_ path: String) throws -> NodeDaemon {
    let file = try ConfigurationFile(path: path)
    let common = try CommonConfiguration.learning(file)
    let owner = try SiteDaemonAddress("image_owner", .imageOwner, file, common)
    let settings = try TrainingSettings(file, stateDirectory: common.stateDirectory)
    try file.finish()
    return NodeDaemon(.participant, common) { node, router in
      let channel = owner.channel(of: node, node.followingDialer)
      node.selfCheck.need(.imageOwner, at: channel)
      let link = OwnerLink(channel: channel)
      let training = SiteTraining(try TrainingSite(node, settings, owner: link))
      training.register(on: &router)
      return ParticipantService(training: training, interceptors: [SiteGate(node.identity)])
    }
  }
}

extension TrainingSite {
  fileprivate init(_ node: Node, _ settings: TrainingSettings, owner: OwnerLink) throws {
    guard let key = SigningKey(pem: node.certificates.identity.credentials.privateKeyPEM) else {
      throw TrainingError.jobFailed("the node's key is not a P-256 key")
    }
    let coordinator = CoordinatorRoute {
      node.followingDialer.channel(
        to: $0, expecting: PeerExpectation(cluster: node.settings.cluster, role: .coordinator))
    }
    let program = "\(ChildProcess.programFolder)/sfmedir-trainer"
    let clock = node.workers.clock
    self.init(
      name: node.identity.node, settings: settings, owner: owner, isUploading: owner.isUploading,
      coordinator: coordinator, nodeSecret: key.secret,
      nodeKey: try StandardCryptography().nodeKey(of: key.secret), clock: clock,
      entropy: Runtime.entropy, workers: node.workers,
      startTrainer: { TrainerProcess(program: program, clock: clock) })
  }
}

private struct ParticipantService: NodeService {
  let training: SiteTraining
  let interceptors: [any ServerInterceptor]

  func start() async { await training.start() }

  func follow(_ bulletin: Bulletin) {
    training.site.coordinator.change(to: Address(bulletin.coordinator))
  }

  func stop() async { await training.stop() }

  func collect(into page: inout MetricsPage) async { await training.collect(into: &page) }
}
