import Base
import Enrollment
import Keys
import Logging
import Messages
import RPC
import RPCTesting
import TestSupport

/// Servers and channels within this process. Identities are given without certificates.
public final class TestNetwork: Sendable {
  public let group: EventLoopGroup
  /// Answers unless the network was created with ``withRealMaster()``.
  public let master: FakeMaster
  public let masterAddress = Address(host: "mcs-1", port: 1)
  private let network: InProcessNetwork
  private let masterServer: Server
  private let realCluster: InProcessCluster?
  public let logger = TestNetwork.quietLogger
  /// The log of the owner or user under test.
  public let log = CapturedLog()
  /// The audit of the master, and of the owner or user under test.
  public let audit = CapturedAudit()

  static let cluster = "test"
  static let quietLogger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

  /// Creates a network with a fake master, for tests that need errors or count calls.
  public convenience init() throws {
    let master = FakeMaster()
    var router = Router()
    master.register(on: &router)
    try self.init(
      EventLoopGroup(count: 2), InProcessNetwork(), router, master: master, realCluster: nil)
  }

  /// Creates a network with a real master and slaves.
  public static func withRealMaster() async throws -> TestNetwork {
    let (group, network) = (EventLoopGroup(count: 2), InProcessNetwork())
    let cluster = try await InProcessCluster(on: network, group: group)
    var router = Router()
    cluster.master.register(on: &router)
    return try TestNetwork(group, network, router, master: FakeMaster(), realCluster: cluster)
  }

  private init(
    _ group: EventLoopGroup, _ network: InProcessNetwork, _ router: Router, master: FakeMaster,
    realCluster: InProcessCluster?
  ) throws {
    self.group = group
    self.network = network
    self.master = master
    self.realCluster = realCluster
    masterServer = Self.makeServer(router, masterAddress, group, audit: audit)
    try network.listen(masterServer, as: identity(.master, "mcs-1"), at: masterAddress)
  }

  public func identity(_ role: Role, _ node: String) throws -> Identity {
    try Self.identity(role, node)
  }

  static func identity(_ role: Role, _ node: String) throws -> Identity {
    guard let identity = Identity(cluster: cluster, role: role, node: node) else {
      throw RPCError(.invalidArgument, "'\(node)' is not a valid name")
    }
    return identity
  }

  /// Starts a server for a node with the methods from `register`, and opens a channel to it for a
  /// person at the command line.
  public func serve(
    _ role: Role, _ node: String, interceptors: [any ServerInterceptor] = [],
    permissions: PermissionTable = .cluster, _ register: (inout Router) -> Void
  ) throws -> (server: Server, channel: Channel) {
    var router = Router()
    register(&router)
    let server = Self.makeServer(
      router, Address(host: node, port: 1), group, audit: audit, interceptors: interceptors,
      permissions: permissions)
    try network.listen(server, as: identity(role, node), at: server.address)
    let person = Identity(
      uri: "sfmedir://test/\(Identity.site(of: node))/reader+uploader+admin/person")!
    return (server, channel(to: server.address, of: role, as: person))
  }

  /// The keys of an owner or user. With a real master, a refresh gets those of ``publish(_:)``.
  public func keySource(_ ring: KeyRing) -> KeySource {
    KeySource(ring) { [delivered = realCluster?.delivered] _ in delivered?.withLock { $0 } ?? ring }
  }

  /// Changes the cluster's keys and grants. Returns when the real master enforces them.
  public func publish(_ ring: KeyRing) async throws {
    guard let realCluster else { preconditionFailure("a fake master has no keys") }
    realCluster.delivered.withLock { $0 = ring }
    try await realCluster.keys.refresh()
    await realCluster.advance { await self.keyUsage()?.count == ring.closed.count }
  }

  /// The records under each closed key, according to the real master.
  public func keyUsage() async -> [KeyUsage]? {
    await realCluster?.master.leaderReport(erasure: nil)?.usage
  }

  public func masterChannel(as role: Role, _ node: String) throws -> Channel {
    try channel(to: masterAddress, of: .master, as: role, node)
  }

  public func channel(
    to address: Address, of role: Role, as caller: Role, _ node: String
  ) throws -> Channel {
    channel(to: address, of: role, as: try identity(caller, node))
  }

  private func channel(to address: Address, of role: Role, as caller: Identity) -> Channel {
    network.channel(
      to: address, as: caller,
      expecting: PeerExpectation(cluster: Self.cluster, role: role), group: group, logger: logger)
  }

  /// Fetches a stored image from the master, as a user's daemon does.
  public func fetch(_ id: FileID, as user: String = "mu-9") async throws -> FakeMaster.Stored {
    let call = try await masterChannel(as: .imageUser, user).open(
      MasterCloudMethods.fetchFiles, CallOptions(timeout: .seconds(300)))
    try await call.sendLast(FetchFilesRequest(fileIDs: [id.bytes]))
    guard let record = try await call.receiveMessage()?.records.first else {
      throw RPCError(.internalError, "the master sent no record")
    }
    let sealed = try await call.receiveBulk(count: record.sealedBytes, maximum: 1 << 30)
    return FakeMaster.Stored(record: record, sealed: sealed)
  }

  public func stop(_ servers: [Server]) async {
    for server in servers + [masterServer] { await server.shutdown(graceMilliseconds: 100) }
    await realCluster?.stop()
  }

  static func makeServer(
    _ router: Router, _ address: Address, _ group: EventLoopGroup, audit: CapturedAudit? = nil,
    interceptors: [any ServerInterceptor] = [], permissions: PermissionTable = .cluster
  ) -> Server {
    var configuration = ServerConfiguration(
      address: address, cluster: cluster, permissions: permissions)
    configuration.auditor = audit
    configuration.interceptors = interceptors
    return Server(
      inProcess: configuration,
      router: router, group: group, logger: quietLogger)
  }
}
