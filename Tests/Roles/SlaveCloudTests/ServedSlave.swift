import Base
import Enrollment
import Messages
import RPC
import RPCTesting
import TestScheduling
import TestSupport

@testable import SlaveCloud

/// A slave with a server that masters can call.
struct ServedSlave {
  let directory: TemporaryDirectory
  let authority: TestAuthority
  let audit = CapturedAudit()
  let service: SlaveService
  /// The channels of mcs-1 and mcs-0.
  let channel: Channel
  let other: Channel
  let stop: Teardown

  init(
    on disk: any Disk = SystemDisk(), in known: TemporaryDirectory? = nil,
    clock: any Clock = SystemClock(), _ group: EventLoopGroup = EventLoopGroup(count: 1)
  ) throws {
    directory = try known ?? TemporaryDirectory("served")
    authority = try TestAuthority()
    let logger = CapturedLog().logger
    service = try SlaveService(
      node: "scs-1", directory: directory.path("segments"), disk: disk,
      configuration: SlaveServiceTests.configuration, maintenance: SlaveServiceTests.settings,
      audit: audit, workers: Workers(clock: clock, logger: logger))
    service.follow(authority.bulletin(voters: ["mcs-0", "mcs-1"]))
    let network = InProcessNetwork()
    let address = Address(host: "scs-1", port: 1)
    var router = Router()
    service.register(on: &router)
    let server = Server(
      inProcess: ServerConfiguration(address: address, cluster: "test", permissions: .cluster),
      router: router, group: group, logger: logger)
    try network.listen(server, as: authority.identity(.slave, "scs-1"), at: address)
    func caller(_ node: String) -> Channel {
      network.channel(
        to: address, as: Identity(cluster: "test", role: .master, node: node),
        expecting: PeerExpectation(cluster: "test", role: .slave), group: group, logger: logger)
    }
    channel = caller("mcs-1")
    other = caller("mcs-0")
    stop = Teardown { [channel, other, service] in
      channel.close()
      other.close()
      await server.shutdown(graceMilliseconds: 1000)
      await service.stop()
    }
  }

  @discardableResult
  func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, on caller: Channel? = nil
  ) async throws -> Reply {
    try await (caller ?? channel).unary(method, request, CallOptions(timeout: .seconds(120)))
  }

  func status() async throws -> SlaveStatusReply {
    try await call(SlaveCloudMethods.slaveStatus, Empty())
  }

  func put(_ body: [UInt8], named name: [UInt8]) async throws {
    let call = try await channel.open(
      SlaveCloudMethods.putShadow, CallOptions(timeout: .seconds(120)))
    try await call.send(PutShadowHeader(name: name, bodyBytes: UInt64(body.count)))
    try await call.send(bulk: body)
    try await call.finishSending()
    _ = try await call.receiveOnly()
  }

  /// Whether a file has these bytes after the expiry and a purge.
  func keeps(_ body: [UInt8]) async throws -> Bool {
    try await service.maintenance.expire()
    try await service.journalMaintenance.expire()
    _ = try await service.purge(through: 0)
    return try !directory.files(containing: body).isEmpty
  }
}
