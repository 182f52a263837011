import Base
import Enrollment
import Keys
import MasterCloud
import MasterState
import RPC
import RPCTesting
import SegmentStore
import SlaveCloud
import TestSupport
import Testing

/// A real master with slaves in this process.
final class InProcessCluster: Sendable {
  let master: MasterService
  private let server: Server
  /// The clock of the background jobs of master and slaves.
  private let clock = ManualClock()
  private let workers: Workers
  /// The master's keys.
  let keys: KeySource
  /// The keys that a refresh delivers.
  let delivered = Locked(TestImages.keys())
  private let slaves: [(service: SlaveService, server: Server)]
  /// The folders are removed with the last reference.
  private let directories: [TemporaryDirectory]

  static let address = Address(host: "mcs-1", port: 2)
  private static let slaveCount = 3

  init(on network: InProcessNetwork, group: EventLoopGroup, audit: CapturedAudit) async throws {
    let logger = TestNetwork.quietLogger
    var slaves: [(service: SlaveService, server: Server)] = []
    var addresses: [SlaveAddress] = []
    var directories = [try TemporaryDirectory("master")]
    for number in 1...Self.slaveCount {
      let node = "scs-\(number)"
      let directory = try TemporaryDirectory(node)
      let service = try SlaveService(
        node: node, directory: directory.path("segments"),
        configuration: SegmentStoreConfiguration(), workers: Workers(clock: clock, logger: logger))
      var router = Router()
      service.register(on: &router)
      let address = Address(host: node, port: 1)
      let server = TestNetwork.makeServer(router, address, group)
      try network.listen(server, as: TestNetwork.identity(.slave, node), at: address)
      slaves.append((service, server))
      addresses.append(SlaveAddress(node: node, address: address))
      directories.append(directory)
    }
    var configuration = MasterConfiguration(slaves: addresses)
    configuration.placement.spareSlaves = 0
    workers = Workers(clock: clock, logger: logger)
    keys = KeySource(TestImages.keys()) { [delivered] _ in delivered.withLock { $0 } }
    master = try await MasterService(
      node: "mcs-1", cluster: TestNetwork.cluster, directory: directories[0].path,
      configuration: configuration,
      keys: keys,
      dialer: network.dialer(
        as: TestNetwork.identity(.master, "mcs-1"), group: group, logger: logger),
      workers: workers)
    self.slaves = slaves
    self.directories = directories
    var router = Router()
    master.register(on: &router)
    server = TestNetwork.makeServer(router, Self.address, group, audit: audit)
    try network.listen(server, as: TestNetwork.identity(.master, "mcs-1"), at: Self.address)
    await master.start()
  }

  /// Lets the background jobs run until the condition is true.
  func advance(until condition: () async -> Bool) async {
    await clock.advance(workers, until: condition)
  }

  func stop() async {
    await server.shutdown(graceMilliseconds: 0)
    await master.stop()
    for slave in slaves {
      await slave.server.shutdown(graceMilliseconds: 0)
      await slave.service.stop()
    }
  }
}

/// Starts the cluster at its first use, because many tests never call a master.
actor LazyCluster {
  private let network: InProcessNetwork
  private let group: EventLoopGroup
  private let audit: CapturedAudit
  private var start: Task<InProcessCluster, any Error>?
  private var channels: [Identity: Channel] = [:]
  private var isStopped = false

  init(on network: InProcessNetwork, group: EventLoopGroup, audit: CapturedAudit) {
    self.network = network
    self.group = group
    self.audit = audit
  }

  func started() async throws -> InProcessCluster {
    guard !isStopped else { throw RPCError(.unavailable, "the master has stopped") }
    let task =
      start
      ?? Task {
        // Opening a slave blocks.
        try await BlockingQueue(width: 1).host { [network, group, audit] in
          try await InProcessCluster(on: network, group: group, audit: audit)
        }
      }
    start = task
    return try await task.value
  }

  /// A channel to the master itself.
  func channel(as caller: Identity) async throws -> Channel {
    _ = try await started()
    if let channel = channels[caller] { return channel }
    let channel = network.channel(
      to: InProcessCluster.address, as: caller,
      expecting: PeerExpectation(cluster: TestNetwork.cluster, role: .master), group: group,
      logger: TestNetwork.quietLogger)
    channels[caller] = channel
    return channel
  }

  func stop() async {
    isStopped = true
    for channel in channels.values { channel.close() }
    try? await start.take()?.value.stop()
  }
}
