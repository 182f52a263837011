import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import DaemonSupport
@testable import KeyControl

private struct IdleService: NodeService {}

@Suite(.calls) struct NodeTests {
  /// Machines start in any order.
  @Test func aNewNodeWaitsForTheKeyControlEntity() async throws {
    let fixture = try await Fixture()
    let folder = try TemporaryDirectory("node")
    let file = try fixture.joinFile(in: folder, .slave, "scs-1")
    let address = fixture.address
    await fixture.stop()
    let settings = CommonConfiguration(
      cluster: Fixture.cluster, node: "scs-1", listen: Address(host: "127.0.0.1", port: 0),
      stateDirectory: folder.path("state"), keyControl: address, joinFile: file)
    let joining = Task { [settings] in
      try await BlockingQueue().host { try await Node.join(as: .slave, settings, fixture.context) }
    }
    await eventually {
      fixture.log.contains("cannot join: the key control entity cannot be reached")
    }
    var configuration = fixture.configuration
    configuration.common.listen = address
    let again = try await KeyControlDaemon.start(configuration, fixture.context)
    #expect(try await joining.value.identity == Fixture.identity(.slave, "scs-1"))
    await again.shutdown(grace: .seconds(1))
  }

  @Test func aNodeWithoutATokenDoesNotRetry() async throws {
    let fixture = try await Fixture()
    let folder = try TemporaryDirectory("node")
    let settings = CommonConfiguration(
      cluster: Fixture.cluster, node: "scs-1", listen: Address(host: "127.0.0.1", port: 0),
      stateDirectory: folder.path("state"), keyControl: fixture.address)
    await #expect(throws: EnrollmentError.self) {
      _ = try await Node.join(as: .slave, settings, fixture.context)
    }
    await fixture.stop()
  }

  private func startSlave(_ fixture: Fixture, in folder: TemporaryDirectory) async throws
    -> RunningNode
  {
    let settings = CommonConfiguration(
      cluster: Fixture.cluster, node: "scs-1", listen: Address(host: "127.0.0.1", port: 0),
      stateDirectory: folder.path("state"), keyControl: fixture.address,
      joinFile: try fixture.joinFile(in: folder, .slave, "scs-1"))
    let node = try await Node.join(as: .slave, settings, fixture.context)
    return try await RunningNode.start(node) { _, _ in IdleService() }
  }

  @Test func aDaemonFollowsBulletinsAndRepairsAnOlderRegister() async throws {
    let fixture = try await Fixture()
    let folder = try TemporaryDirectory("node")
    let older = try fixture.folder.read("state/key-store")
    var slave = try await startSlave(fixture, in: folder)
    func servesThief() async throws -> Bool {
      let channel = Channel(
        address: Address(host: "127.0.0.1", port: slave.port),
        tls: try .client(fixture.member("mo-1")),
        expecting: PeerExpectation(cluster: Fixture.cluster, role: .slave), group: fixture.group,
        logger: fixture.log.logger)
      defer { channel.close() }
      return await channel.refusal(HealthMethods.check) == nil
    }
    #expect(try await servesThief())
    let officer = try fixture.channel(of: "alice")
    try await officer.call(TrustMethods.revokeMember, MemberRequest(name: "mo-1"))
    try await officer.call(TrustMethods.takeEmergencyAccess, EmergencyRequest(reason: "stroke"))
    await eventually { !BulletinFile(stateDirectory: folder.path("state")).load().alarms.isEmpty }
    #expect(try await !servesThief())
    await slave.shutdown(grace: .zero)

    try await fixture.restart(with: older)
    slave = try await startSlave(fixture, in: folder)
    #expect(try await !servesThief())
    try await eventually { try fixture.contents().member(named: "mo-1") == nil }
    #expect(try fixture.contents().member(named: "scs-1") != nil)
    await slave.shutdown(grace: .zero)
    await fixture.stop()
    for node in [folder, fixture.folder] {
      #expect(try fixture.audited("emergency access", "stroke", in: node) == 1)
    }
  }
}
