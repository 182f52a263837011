import Base
import Enrollment
import Keys
import Logging
import MasterCloud
import Messages
import PictureReading
import RPC
import RPCTesting
import SitePolicy
import TestSupport

/// Servers and channels within this process. Identities are given without certificates.
public final class TestNetwork: Sendable {
  public let group: EventLoopGroup
  /// Stands in front of a real master with slaves.
  public let master: MasterProxy
  public let masterAddress = Address(host: "mcs-1", port: 1)
  private let network: InProcessNetwork
  private let backend: LazyCluster
  private let teardown: Teardown
  private let servers = Locked<[Server]>([])
  private let readers = BorrowedReaders()
  private let lastOrder = Locked<UInt64>(0)
  private let published = Locked<KeyRing?>(nil)
  public let logger = TestNetwork.quietLogger
  /// The log of the owner or user under test.
  public let log = CapturedLog()
  /// The audit of the master, and of the owner or user under test.
  public let audit = CapturedAudit()

  static let cluster = "test"
  static let quietLogger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

  /// In a suite with the trait `.teardown`, all servers stop at the end of the test.
  public init() throws {
    group = EventLoopGroup(count: 2)
    network = InProcessNetwork()
    let backend = LazyCluster(on: network, group: group, audit: audit)
    self.backend = backend
    master = MasterProxy { try await backend.channel(as: $0) }
    var router = Router()
    master.register(on: &router)
    let proxy = Self.makeServer(router, masterAddress, group)
    teardown = Teardown { [servers, readers] in
      for server in servers.withLock({ exchange(&$0, with: []) }) + [proxy] {
        await server.shutdown(graceMilliseconds: 100)
      }
      await backend.stop()
      readers.returnAll()
    }
    try network.listen(proxy, as: identity(.master, "mcs-1"), at: masterAddress)
  }

  /// A pool that no other test uses until this network stops.
  public func readers(workers: Int) -> ReaderPool { readers.borrow(workers: workers) }

  /// Acts for a site without an owner.
  ///
  /// - Parameter keys: nil uses those that were published last.
  public func site(_ name: String = "main", keys: KeyRing? = nil) -> TestSite {
    let node = name == Identity.mainSite ? "mo-0" : "\(name)/mo-0"
    let keys = keys ?? published.withLock { $0 }?.delivered(to: name) ?? TestImages.keys(site: name)
    return TestSite(name: name, keys: keys) { [backend] in
      try await backend.channel(as: Self.identity(.imageOwner, node))
    }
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
    permissions: PermissionTable = .site, _ register: (inout Router) -> Void
  ) throws -> (server: Server, channel: Channel) {
    var router = Router()
    register(&router)
    let server = Self.makeServer(
      router, Address(host: node, port: 1), group, audit: audit, interceptors: interceptors,
      permissions: permissions)
    try network.listen(server, as: identity(role, node), at: server.address)
    servers.withLock { $0.append(server) }
    let person = Identity(
      uri: "sfmedir://test/\(Identity.site(of: node))/reader+uploader+admin/person")!
    return (server, channel(to: server.address, of: role, as: person))
  }

  /// The keys of an owner or user. A refresh gets those of ``publish(_:)``.
  public func keySource(_ ring: KeyRing) -> KeySource {
    let site = TestImages.sites.first(where: ring.isAt) ?? ""
    return KeySource(ring) { [published] _ in published.withLock { $0 }?.delivered(to: site) ?? ring
    }
  }

  /// Changes the cluster's keys and grants. Returns when the master enforces them.
  public func publish(_ ring: KeyRing) async throws {
    let cluster = try await backend.started()
    published.withLock { $0 = ring }
    cluster.delivered.withLock { $0 = ring }
    try await cluster.keys.refresh()
    await cluster.advance { await self.keyUsage()?.count == ring.closed.count }
  }

  /// Lets the master carry out an order for subjects of the site "main".
  public func erase(_ ids: [[UInt8]]) async throws {
    try await carryOut(ErasureOrder(subjectIDs: ids))
  }

  /// Gives an order for the site "main" the next number, and lets the master carry out one stage.
  @discardableResult
  public func carryOut(_ request: ErasureOrder, stage: ErasureStage = .hiding) async throws
    -> ErasureOutcome
  {
    let cluster = try await backend.started()
    var order = request
    order.site = "main"
    if order.number == 0 {
      order.number = lastOrder.withLock {
        $0 += 1
        return $0
      }
    }
    let erasure = Erasure(order: order, stage: stage)
    await cluster.advance { await cluster.master.leaderReport(erasure: erasure)?.erasure != nil }
    return await cluster.master.leaderReport(erasure: erasure)?.erasure ?? ErasureOutcome()
  }

  /// The records under each closed key, according to the master.
  public func keyUsage() async -> [KeyUsage]? {
    try? await backend.started().master.leaderReport(erasure: nil)?.usage
  }

  public func masterChannel(as role: Role, _ node: String) throws -> Channel {
    try channel(to: masterAddress, of: .master, as: role, node)
  }

  public func channel(
    to address: Address, of role: Role, as caller: Role, _ node: String
  ) throws -> Channel {
    channel(to: address, of: role, as: try identity(caller, node))
  }

  public func channel(to address: Address, of role: Role, as caller: Identity) -> Channel {
    network.channel(
      to: address, as: caller,
      expecting: PeerExpectation(cluster: Self.cluster, role: role), group: group, logger: logger)
  }

  /// Fetches a file from the master, as a user's daemon does. The record has no pictures.
  public func fetch(_ id: FileID, as user: String = "mu-9") async throws
    -> (record: ObjectRecord, sealed: [UInt8])
  {
    let call = try await backend.channel(as: identity(.imageUser, user))
      .open(MasterCloudMethods.fetchFiles, .generous)
    try await call.sendLast(FetchFilesRequest(fileIDs: [id.bytes]))
    guard let record = try await call.receiveMessage()?.records.first else {
      throw RPCError(.internalError, "the master sent no record")
    }
    var sealed: [UInt8] = []
    while case .bulk(let bytes) = try await call.receive() { sealed += bytes }
    return (record, sealed)
  }

  /// The real master, for tests that act as its thief.
  public func masterService() async throws -> MasterService { try await backend.started().master }

  /// The master's counts of files, series and log entries.
  public func status() async throws -> ClusterStatusReply {
    try await backend.channel(as: identity(.imageUser, "mu-9"))
      .unary(MasterCloudMethods.clusterStatus, Empty(), .generous)
  }

  /// Stops the given servers first, and then all others.
  public func stop(_ first: [Server] = []) async {
    for server in first { await server.shutdown(graceMilliseconds: 100) }
    await teardown()
  }

  static func makeServer(
    _ router: Router, _ address: Address, _ group: EventLoopGroup, audit: CapturedAudit? = nil,
    interceptors: [any ServerInterceptor] = [], permissions: PermissionTable = .site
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

extension KeyRing {
  fileprivate func delivered(to site: String) -> KeyRing {
    isAt(site) ? self : TestImages.keys(site: site, among: inventory?.keys ?? [], grants: grants)
  }
}
