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
  /// That of the master and the slaves.
  private let clock = ManualClock()
  private let workers: Workers
  /// The master's keys.
  let keys: KeySource
  /// The keys that a refresh delivers.
  let delivered = Locked(TestImages.keys())
  private let slaves: [(service: SlaveService, server: Server)]
  /// The folders are removed with the last reference.
  private let directories: [TemporaryDirectory]

  private static let slaveCount = 5

  init(on network: InProcessNetwork, group: EventLoopGroup) async throws {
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
    await master.start()
  }

  /// Lets the background jobs run until the condition is true.
  func advance(until condition: () async -> Bool) async {
    await clock.advance(workers, until: condition)
  }

  /// Call it after the master's server has stopped.
  func stop() async {
    await master.stop()
    for slave in slaves {
      await slave.server.shutdown(graceMilliseconds: 0)
      await slave.service.stop()
    }
  }
}
