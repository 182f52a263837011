import Base
import Enrollment
import Logging
import Messages
import RPC
import Transport

/// Fixed scenarios with a thief who has the key of a master. The random runs have no thieves.
enum TheftStories {
  /// Checks that an alarm is raised if a thief deletes a slave's root and writes a false one with a
  /// later number. With a standby, the alarm about a later root is delayed, and meanwhile true
  /// roots get still later numbers.
  static func aFalseRootHidesNoDeletion() async {
    var layout = Cluster.Layout.small
    layout.hasStandby = true
    let cluster = await Cluster(layout)
    await cluster.sfmedir.expect("admin keys rotate image")
    await scheduler.sleep(for: .seconds(12))
    await eventually("the theft") {
      try await cluster[.master][0].host.run { _ in try await replaceLastRoot(in: cluster) }
    }
    await scheduler.sleep(for: .seconds(12))
    for _ in 1...2 { await cluster.sfmedir.expect("admin keys rotate image") }
    await scheduler.sleep(for: .seconds(12))
    let alarms = await cluster.sfmedir("status")["alarm"].compactMap { $0.string("action") }
    trace.expect(alarms.contains("journal deleted"), .status, "the alarms are \(alarms)")
  }

  private static func replaceLastRoot(in cluster: Cluster) async throws {
    let group = EventLoopGroup(count: 1)
    let logger = Logger(label: "thief") { _ in SwiftLogNoOpLogHandler() }
    let stolen = Enrollment(
      stateDirectory: Daemon.state, keyControl: cluster.primary.address, cluster: "simulated",
      node: Identity(cluster: "simulated", role: .master, node: "mcs-1")!, group: group,
      logger: logger)
    let slave = Channel(
      address: cluster[.slave][0].address, tls: try .client(stolen.load().credentials),
      expecting: PeerExpectation(cluster: "simulated", role: .slave), group: group, logger: logger)
    let options = CallOptions(timeout: .seconds(5))
    let keys = try await slave.unary(SlaveCloudMethods.listBlocks, BlockRequest(), options).keys
    guard let key = keys.last(where: { BlockName($0)?.isRoot == true }), let root = BlockName(key)
    else { throw NotYet("the slave has no root") }
    let later = BlockName(
      isRoot: true, generation: root.generation, sequence: root.sequence + 1, digest: root.digest)
    let call = try await slave.open(SlaveCloudMethods.putBlocks, options)
    try await call.send(PutBlocksHeader(blocks: [BlockHeader(name: later.bytes, sizeBytes: 100)]))
    try await call.send(bulk: [UInt8](repeating: 0, count: 100))
    try await call.finishSending()
    _ = try await call.receiveOnly()
    _ = try await slave.unary(SlaveCloudMethods.deleteShadows, ShadowNames(names: [key]), options)
  }
}
