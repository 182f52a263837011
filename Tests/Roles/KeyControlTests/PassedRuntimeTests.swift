import Base
import Enrollment
import Messages
import RPC
import Simulator
import SlaveCloud
import TestScheduling
import TestSupport
import Testing
import Transport

@testable import DaemonSupport
@testable import KeyControl

/// Real daemons in one process. Their folder and their hosts do not exist on this machine.
@Suite(.calls, .teardown) struct PassedRuntimeTests {
  private static let folder = "/dev/null/state"
  private let network = NamedNetwork()
  private let log = CapturedLog()

  @Test func aSlaveJoinsAndStoresOnTheDiskAndNetworkThatItIsGiven() async throws {
    let rules = try Rules(["mcs-1": .master])
    let keyDisk = SimulatedDisk()
    let slaveDisk = SimulatedDisk()
    let joinFile = try await Runtime(disk: keyDisk).run { try await startKeyControl(rules) }
    try await Runtime(disk: slaveDisk).run { try await startSlave(joining: joinFile) }

    let channel = Channel(
      address: Address(host: "scs.invalid", port: 1),
      tls: try .client(#require(rules.credentials["mcs-1"])),
      expecting: PeerExpectation(cluster: Fixture.cluster, role: .slave), group: context().group,
      logger: log.logger)
    let shadow = Runtime.entropy.bytes(64)
    let call = try await channel.open(
      SlaveCloudMethods.putShadow, CallOptions(timeout: Wait.standardLimit))
    try await call.send(PutShadowHeader(name: Runtime.entropy.bytes(16), bodyBytes: 64))
    try await call.send(bulk: shadow)
    try await call.finishSending()
    _ = try await call.receiveOnly()

    var random = SplitMix64(seed: 1)
    #expect(has(shadow, on: slaveDisk.afterCrash(.dropAll, &random)))
    #expect(!has(shadow, on: keyDisk))
    #expect(has(Array("/scs-1".utf8), on: keyDisk), "the audit journal has the join")
  }

  private func has(_ bytes: [UInt8], on disk: SimulatedDisk) -> Bool {
    disk.paths.contains { disk.content($0)?.firstRange(of: bytes) != nil }
  }

  private func context() -> DaemonContext {
    let group = EventLoopGroup(loops: [EventLoop(name: "passed")], network: network)
    return DaemonContext(logger: log.logger, group: group)
  }

  /// Returns the join file of the slave.
  private func startKeyControl(_ rules: Rules) async throws -> [UInt8] {
    let common = CommonConfiguration(
      cluster: Fixture.cluster, node: "kce-1", listen: Address(host: "kce.invalid", port: 1),
      stateDirectory: Self.folder)
    let settings = KeyControlConfiguration(common: common, sealKey: .file("\(Self.folder)/seal"))
    try settings.initialize()
    try await settings.openStore().change { [contents = rules.contents] in $0 = contents }
    stopAtTheEnd(try await KeyControlDaemon.start(settings, context()))
    let token = try settings.tokens.create(
      CreateTokenRequest(roles: Role.slave.rawValue, name: "scs-1", lifetimeSeconds: 3600),
      origin: .sealKey(replaces: false))
    return JoinFile(
      identity: try Fixture.identity(.slave, "scs-1"), token: token.secret,
      authorityPEM: try rules.contents.authority(at: rules.now).certificate.pem
    ).encoded()
  }

  private func startSlave(joining joinFile: [UInt8]) async throws {
    let settings = """
      cluster = "\(Fixture.cluster)"
      node = "scs-1"
      listen = "scs.invalid:1"
      key_control = "kce.invalid:1"
      state_directory = "\(Self.folder)"
      join_file = "\(Self.folder)/join"
      """
    try Runtime.disk.write(joinFile, to: "\(Self.folder)/join")
    try Runtime.disk.write(Array(settings.utf8), to: "\(Self.folder)/scs.toml")
    let wait = Wait(for: "the slave to join")
    defer { wait.end() }
    stopAtTheEnd(try await NodeDaemon.slave("\(Self.folder)/scs.toml").start(context()))
  }

  private func stopAtTheEnd(_ node: RunningNode) {
    let runtime = Runtime.current
    _ = Teardown { await runtime.run { await node.shutdown(graceMilliseconds: 1000) } }
  }
}

/// Gives each address a free port of the loopback interface.
private final class NamedNetwork: Network {
  private let ports = Locked<[Address: UInt16]>([:])

  func connector(to address: Address, tls: TLSContext) -> any Connector {
    let port = ports.withLock { $0[address] } ?? 1
    return SocketNetwork().connector(to: Address(host: "127.0.0.1", port: port), tls: tls)
  }

  func listener(
    at address: Address, tls: TLSContext, on loop: EventLoop
  ) throws(TransportError) -> any NetworkListener {
    let anyPort = Address(host: "127.0.0.1", port: 0)
    let listener = try SocketNetwork().listener(at: anyPort, tls: tls, on: loop)
    ports.withLock { $0[address] = listener.port }
    return listener
  }
}
