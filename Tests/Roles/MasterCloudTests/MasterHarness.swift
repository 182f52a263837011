import Base
import Enrollment
import Keys
import Logging
import Messages
import RPC
import RPCTesting
import SegmentStore
import Shadows
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState
@testable import SlaveCloud

/// The in-process network of the tests. Each server gets an address of its own.
enum TestServers {
  static let network = InProcessNetwork()
  private static let count = Locked<UInt16>(0)

  /// Starts a server with this identity at a new address, or at `known`.
  static func serve(
    _ router: Router, as identity: Identity, at known: Address? = nil, _ group: EventLoopGroup,
    _ logger: Logger
  ) throws -> Server {
    let port = count.withLock { count in
      count += 1
      return count
    }
    let address = known ?? Address(host: identity.node, port: port)
    let server = Server(
      inProcess: ServerConfiguration(
        address: address, cluster: identity.cluster, permissions: .cluster),
      router: router, group: group, logger: logger)
    try network.listen(server, as: identity, at: address)
    return server
  }
}

final class TestSlave: Sendable {
  let node: String
  let directory: TemporaryDirectory
  let address: SlaveAddress
  private let disk: any Disk
  private let maintenance: MaintenanceConfiguration
  private let makeServer: @Sendable (Router) throws -> Server
  private let running: Locked<(service: SlaveService, server: Server)?>
  private let logger: Logger

  init(
    _ node: String, _ authority: TestAuthority, _ group: EventLoopGroup, _ logger: Logger,
    location: SlaveLocation? = nil, disk: any Disk = SystemDisk(),
    maintenance: MaintenanceConfiguration = .init()
  ) throws {
    self.node = node
    self.disk = disk
    self.maintenance = maintenance
    self.logger = logger
    let directory = try TemporaryDirectory(node)
    self.directory = directory
    let identity = try authority.identity(.slave, node)
    let (service, router) = try Self.service(node, directory, disk, maintenance, logger)
    let server = try TestServers.serve(router, as: identity, group, logger)
    address = SlaveAddress(node: node, address: server.address, location: location)
    makeServer = { [address = server.address] router in
      try TestServers.serve(router, as: identity, at: address, group, logger)
    }
    running = Locked((service, server))
    _ = Teardown { await self.kill() }
  }

  private static func service(
    _ node: String, _ directory: TemporaryDirectory, _ disk: any Disk,
    _ maintenance: MaintenanceConfiguration, verifying: Bool = false, _ logger: Logger
  ) throws -> (SlaveService, Router) {
    var configuration = SegmentStoreConfiguration()
    configuration.verifiesAtOpen = verifying
    let service = try SlaveService(
      node: node, directory: directory.path("segments"), disk: disk, configuration: configuration,
      maintenance: maintenance, workers: Workers(logger: logger))
    var router = Router()
    service.register(on: &router)
    return (service, router)
  }

  /// Restarts the slave after ``kill()``, with the same directory and address.
  ///
  /// - Parameter verifying: Read all segments at the start, which finds damage as scrubbing does.
  func restart(verifying: Bool = false) throws {
    let (service, router) = try Self.service(
      node, directory, disk, maintenance, verifying: verifying, logger)
    let server = try makeServer(router)
    running.withLock { $0 = (service, server) }
  }

  var shadowFlushes: UInt64 {
    running.withLock { $0 }?.service.maintenance.segments.store.statistics().batches ?? 0
  }

  func follow(_ bulletin: Bulletin) { running.withLock { $0 }?.service.follow(bulletin) }

  func destroy(blocks keys: [[UInt8]]) async throws {
    for key in keys {
      _ = try await running.withLock { $0 }?.service.blocks.segments.store.delete(key: key)
    }
  }

  /// Removes a shadow for good. One that a master has deleted can still be read.
  func destroy(_ name: [UInt8]) async throws {
    try await running.withLock { $0 }?.service.maintenance.segments.parts.delete(name)
  }

  /// Destroys all deleted shadows, as a slave with `undo_days = 0` does.
  func emptyTrash() async throws {
    try await running.withLock { $0 }?.service.maintenance.segments.trash.expire(until: .max)
  }

  /// Stops the slave like a crash: connections break and calls get no answer.
  func kill() async {
    let running = self.running.withLock { running in
      defer { running = nil }
      return running
    }
    await running?.server.shutdown(graceMilliseconds: 0)
    await running?.service.stop()
  }
}

/// A slave that stores shadows and answers status calls but never returns a shadow.
final class SlowSlave: Sendable {
  let server: Server
  let asked = Locked(0)
  /// Runs when repair looks for moved shadows: after its survey, and before it rebuilds any.
  let whenSearched = Locked<@Sendable () async throws -> Void>({})
  let address: SlaveAddress

  /// - Parameters:
  ///   - refusal: The immediate answer to reads; nil: reads never get an answer.
  ///   - takesShadows: False: writes never get an answer.
  ///   - mark: The mark of the masters' state in its status.
  ///   - problem: If not empty, the slave is read-only for this reason.
  init(
    _ node: String, _ authority: TestAuthority,
    _ group: EventLoopGroup = EventLoopGroup(count: 1),
    _ logger: Logger = MasterServiceTests.quietLogger, refusal: RPCError? = nil,
    takesShadows: Bool = true, mark: MasterMark? = nil, problem: String = ""
  ) throws {
    var router = Router()
    router.unary(SlaveCloudMethods.slaveStatus) { _, _ in
      SlaveStatusReply(
        freeBytes: 1 << 40, readOnly: !problem.isEmpty, readOnlyReason: problem, mark: mark)
    }
    router.unary(SlaveCloudMethods.deleteShadows) { _, _ in Empty() }
    router.unary(SlaveCloudMethods.listShadows) { [whenSearched] request, _ in
      if request.prefixes.isEmpty { throw RPCError(.unimplemented, "it only searches") }
      try await whenSearched.withLock { $0 }()
      return ListShadowsReply()
    }
    router.streaming(SlaveCloudMethods.putShadow) { call in
      let header = try await call.receiveMessage()
      _ = try await call.receiveBulk(count: header.bodyBytes, maximum: 1 << 30)
      if !takesShadows { try await Task.sleep(for: .seconds(3600)) }
      try await call.send(PutShadowReply())
    }
    router.streaming(SlaveCloudMethods.putBlocks) { call in
      let count = try await call.receiveMessage().blocks.map(\.sizeBytes).reduce(0, +)
      _ = try await call.receiveBulk(count: count, maximum: 1 << 30)
      try await call.send(Empty())
    }
    router.streaming(SlaveCloudMethods.getShadow) { [asked] _ in
      asked.withLock { $0 += 1 }
      if let refusal { throw refusal }
      try await Task.sleep(for: .seconds(3600))
    }
    let server = try TestServers.serve(
      router, as: authority.identity(.slave, node), group, logger)
    self.server = server
    address = SlaveAddress(node: node, address: server.address)
    _ = Teardown { await server.shutdown(graceMilliseconds: 0) }
  }
}

/// A master with slaves. All of them stop at the end of the test.
final class MasterHarness: Sendable {
  let authority: TestAuthority
  let group = EventLoopGroup(count: 2)
  let logger: Logger
  let directory: TemporaryDirectory
  let slaves: [TestSlave]
  let keys: KeySource
  let configuration: MasterConfiguration
  let master: MasterService
  let clock: ManualClock
  let server: Server
  /// Connects a node with this role and name to the master.
  let channel: @Sendable (Role, String) throws -> Channel
  /// The channels of mo-1 and mu-1.
  let owner: Channel
  let user: Channel
  /// Stops the master, but not the slaves.
  let stop: Teardown

  init(
    slaves count: Int = 5, extra: [SlowSlave] = [], sharing: Sharing? = nil,
    authority: TestAuthority? = nil, directory: TemporaryDirectory? = nil,
    reusing slaves: [TestSlave]? = nil, keys: KeySource? = nil,
    background: Bool = true, clock: ManualClock = ManualClock(), log: CapturedLog? = nil,
    change: (inout MasterConfiguration) -> Void = { _ in }
  ) async throws {
    let logger = log?.logger ?? MasterServiceTests.quietLogger
    self.logger = logger
    let authority = try authority ?? TestAuthority()
    self.authority = authority
    self.directory = try directory ?? TemporaryDirectory("master")
    let group = group
    self.slaves =
      try slaves
      ?? (0..<count).map { try TestSlave("scs-\($0 + 1)", authority, group, logger) }
    var configuration = MasterConfiguration(
      slaves: self.slaves.map(\.address) + extra.map(\.address))
    configuration.placement.spareSlaves = 0
    configuration.placement.fixedSharing = sharing
    // Most tests delete an object to get rid of its shadows.
    configuration.undoDays = 0
    change(&configuration)
    self.configuration = configuration
    self.keys = keys ?? .unchanging(.master())
    let master = try await MasterService(
      node: "mcs-1", cluster: authority.cluster, directory: self.directory.path,
      configuration: configuration, keys: self.keys,
      dialer: TestServers.network.dialer(
        as: authority.identity(.master, "mcs-1"), group: group, logger: logger),
      workers: Workers(clock: clock, logger: logger))
    self.clock = clock
    self.master = master
    var router = Router()
    master.register(on: &router)
    let server = try TestServers.serve(
      router, as: authority.identity(.master, "mcs-1"), group, logger)
    self.server = server
    channel = { role, node in
      TestServers.network.channel(
        to: server.address, as: try authority.identity(role, node),
        expecting: PeerExpectation(cluster: authority.cluster, role: .master), group: group,
        logger: logger)
    }
    owner = try channel(.imageOwner, "mo-1")
    user = try channel(.imageUser, "mu-1")
    // The folder must outlast the master that works in it.
    stop = Teardown { [directory = self.directory] in
      await server.shutdown(graceMilliseconds: 0)
      await master.stop()
      withExtendedLifetime(directory) {}
    }
    // Tests of repair run the steps themselves.
    if background {
      await master.start()
    } else {
      await master.startLog()
      // On a busy machine a slave may miss the first poll.
      for _ in 0..<4 {
        try await master.poller.poll()
        if self.slaves.allSatisfy({ master.slaves.isReachable($0.node) }) { break }
      }
    }
  }

  /// Lets the master's workers run until the condition is true.
  func work(until condition: () async throws -> Bool) async rethrows {
    try await clock.advance(master.workers, until: condition)
  }

  func stopAll() async {
    await stop()
    for slave in slaves { await slave.kill() }
  }

  /// Stops the master and starts another one with its directory and its slaves.
  func restart(
    sharing: Sharing? = nil, keys: KeySource? = nil, background: Bool = true,
    change: (inout MasterConfiguration) -> Void = { _ in }
  ) async throws -> MasterHarness {
    await stop()
    return try await MasterHarness(
      sharing: sharing, authority: authority, directory: directory, reusing: slaves,
      keys: keys ?? self.keys, background: background, change: change)
  }

  func store(_ object: SampleObject) async throws -> SampleObject {
    _ = try await object.put(on: owner)
    return object
  }

  /// Whether the user gets the object as the owner stored it.
  func returns(_ object: SampleObject) async throws -> Bool {
    try await fetch(object.fileID, on: user).bytes == object.sealed
  }

  /// Inspects all slaves and runs one round of repair.
  func repairRound() async throws {
    let slaves = master.slaves
    await withTaskGroup(of: Void.self) { group in
      for slave in slaves.slaves.keys where slaves.isReachable(slave) {
        group.addTask { [master] in await master.repair.inspect(slave) }
      }
    }
    try await master.repair.round(isForced: true)
  }

  /// Whether placement would use this slave.
  func accepts(_ node: String, for purpose: PlacementPolicy.Purpose) -> Bool {
    master.slaves.snapshots().contains {
      $0.node == node && configuration.placement.accepts($0, for: purpose)
    }
  }

  func status() async throws -> ClusterStatusReply {
    try await user.unary(
      MasterCloudMethods.clusterStatus, Empty(), CallOptions(timeout: .seconds(30)))
  }

  func shadowsOnSlaves() async throws -> UInt64 {
    var sum: UInt64 = 0
    for slave in slaves { sum += try await shadows(on: slave) }
    return sum
  }

  /// A channel to a slave with the key of a master.
  func channel(to slave: TestSlave, as node: String = "mcs-1") throws -> Channel {
    TestServers.network.channel(
      to: slave.address.address, as: try authority.identity(.master, node),
      expecting: PeerExpectation(cluster: authority.cluster, role: .slave), group: group,
      logger: logger)
  }

  func shadows(on slave: TestSlave) async throws -> UInt64 {
    try await channel(to: slave).ask(SlaveCloudMethods.slaveStatus, Empty()).shadows
  }

  func reconciler(recordingIn bad: BadShadows? = nil, trail: (any AuditTrail)? = nil)
    -> ShadowReconciler
  {
    ShadowReconciler(
      state: master.state, log: master.log, slaves: master.slaves, bad: bad ?? master.bad,
      trail: trail, logger: logger)
  }
}

extension ShadowBody {
  init(_ bytes: [UInt8]) { self.init(byteCount: bytes.count) { bytes } }
}

extension LogCommand.Command {
  /// Erases the first file of an object of the site "main" by an order of its own.
  static func erase(_ id: [UInt8], order number: UInt64 = .random(in: 1...1 << 60)) -> Self {
    let ids = [id.marked(0xF)]
    let order = ErasureOrder(number: number, site: "main", subjectIDs: ids)
    return .eraseFiles(EraseFiles(order: order))
  }
}

extension KeyRing {
  /// The keys of a master.
  ///
  /// - Parameters:
  ///   - thresholds: The versions of the threshold key that it holds.
  ///   - versions: The number of versions of each other key.
  ///   - closed: The keys whose first version is closed.
  static func master(
    thresholds: ClosedRange<UInt32> = 1...1, seed: UInt8 = 7, versions: UInt32 = 1,
    closed: [KeyName] = [], codeSpaces: [String] = ["radiology-1"], grants: [Grant] = []
  ) -> KeyRing {
    var keys: [KeyID: SecretBytes] = [:]
    for version in thresholds {
      keys[KeyID(.threshold, version)] = SecretBytes(sha256([seed, UInt8(version)]))
    }
    var names = [KeyName.index, .image(CollectionName(site: "main", name: "research"))]
    names += ["main", "north"].map { .image(CollectionName(site: $0)) }
    let ids = Array(keys.keys) + names.flatMap { name in (1...versions).map { KeyID(name, $0) } }
    var known = ids.map { id in
      var key = KnownKey(id)
      if id.version == 1, closed.contains(id.name) { key.state = .closed }
      return key
    }
    known.append(KnownKey(kind: .image, version: 1, scope: "former:default"))
    known[known.count - 1].state = .retired
    return KeyRing(
      keys: keys, codeSpaces: codeSpaces, known: known, grants: grants,
      inventory: closed.isEmpty
        ? nil : SignedInventory(inventory: KeyInventory(keys: known).encoded()))
  }
}

extension KeySource {
  /// A key source that never gets newer keys.
  static func unchanging(_ ring: KeyRing) -> KeySource { KeySource(ring) { _ in ring } }
}

extension MaskedCode {
  init(test code: UInt64, codeSpace: String = "radiology-1", keyVersion: UInt32 = 1) {
    self.init()
    self.codeSpace = codeSpace
    indexKeyVersion = keyVersion
    bits = 16
    self.code = code
  }
}

extension SearchablePicture {
  init(frame: UInt32, code: MaskedCode, entropy: SeededEntropy, hasRegions: Bool = false) {
    self.init()
    self.frame = frame
    self.code = code
    // The version of the format.
    sealedDescriptor = [1] + entropy.bytes(92)
    if hasRegions { embed(entropy) }
  }

  mutating func embed(_ entropy: SeededEntropy) {
    encoder = 7
    sealedEmbedding = [1] + entropy.bytes(796)
    sealedRegions = [1] + entropy.bytes(2140)
  }
}

extension Channel {
  @discardableResult
  func ask<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request) async throws
    -> Reply
  {
    try await unary(method, request, CallOptions(timeout: .seconds(300)))
  }

  /// Returns all messages of the reply.
  func collect<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request) async throws
    -> [Reply]
  {
    let call = try await open(method, CallOptions(timeout: .seconds(300)))
    try await call.sendLast(request)
    var replies: [Reply] = []
    while let reply = try await call.receiveMessage() { replies.append(reply) }
    return replies
  }

}

func fetch(
  _ id: [UInt8], on channel: Channel, maximumAge: UInt64 = 0, range: Range<Int>? = nil,
  timeout: Duration = .seconds(300)
) async throws(RPCError) -> (record: ObjectRecord, bytes: [UInt8]) {
  let call = try await channel.open(MasterCloudMethods.fetchFiles, CallOptions(timeout: timeout))
  try await call.sendLast(
    FetchFilesRequest(
      fileIDs: [id], maximumAgeMilliseconds: maximumAge, range: range.map(ByteRange.init)))
  guard let header = try await call.receiveMessage(), let record = header.records.first else {
    throw RPCError(.internalError, "no header")
  }
  if range == nil, record.files[0].sealedBytes > FetchBatch.contentBytes {
    return try await fetch(
      id, on: channel, maximumAge: maximumAge, range: 0..<Int(record.files[0].sealedBytes),
      timeout: timeout)
  }
  let bytes = try await call.receiveBulk(
    count: range.map { UInt64($0.count) } ?? record.files[0].sealedBytes, maximum: 1 << 26)
  guard try await call.receive() == nil else {
    throw RPCError(.internalError, "unexpected data after the object")
  }
  return (record, bytes)
}
