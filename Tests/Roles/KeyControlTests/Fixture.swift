import Base
import DaemonSupport
import Enrollment
import Keys
import Logging
import Messages
import RPC
import TestSupport
import Testing

@testable import Audit
@testable import KeyControl

/// A key control entity on 127.0.0.1 with real TLS and a folder of its own.
final class Fixture: Sendable {
  static let cluster = "hospital"
  static let nowhere = Address(host: "127.0.0.1", port: 1)

  let folder: TemporaryDirectory
  let configuration: KeyControlConfiguration
  let log = CapturedLog()
  let group = EventLoopGroup(count: 2)
  let clock = ManualClock()
  let recoveryKey: RecoveryKey
  private let members: [String: Credentials]
  private let running: Locked<RunningNode>

  /// - Parameter given: the content of the key store; by default an owner and an officer.
  init(_ given: Rules? = nil) async throws {
    let rules = try given ?? Rules(["mo-1": .imageOwner, "alice": .officer])
    folder = try TemporaryDirectory("kce")
    configuration = Self.configuration(folder)
    members = rules.credentials
    recoveryKey = rules.recoveryKey
    try configuration.initialize()
    try await configuration.openStore().change { [contents = rules.contents] in $0 = contents }
    running = Locked(
      try await KeyControlDaemon.start(
        configuration, DaemonContext(logger: log.logger, group: group, clock: clock)))
    _ = Teardown { await self.stop() }
  }

  var daemon: RunningNode { running.withLock { $0 } }

  func stop() async { await daemon.shutdown(grace: .seconds(1)) }

  /// - Parameter older: replaces the key store.
  func restart(with older: [UInt8]? = nil) async throws {
    await stop()
    if let older { try Runtime.disk.write(older, to: configuration.storePath) }
    let daemon = try await KeyControlDaemon.start(configuration, context)
    running.withLock { $0 = daemon }
  }

  var context: DaemonContext { DaemonContext(logger: log.logger, group: group) }

  static func configuration(_ folder: TemporaryDirectory) -> KeyControlConfiguration {
    KeyControlConfiguration(
      common: CommonConfiguration(
        cluster: cluster, node: "kce-1", listen: Address(host: "127.0.0.1", port: 0),
        stateDirectory: folder.path("state")),
      sealKey: .file(folder.path("seal.key")))
  }

  var address: Address { Address(host: "127.0.0.1", port: daemon.port) }

  /// Reads the key store from the disk.
  func contents() throws -> KeyStoreContents { try configuration.openStore().contents }

  func authority() throws -> CertificateAuthority {
    try contents().authority(at: clock.wallTime())
  }

  /// Counts the audit entries whose text "ACTION OUTCOME CALLER DETAIL" has all these parts.
  func audited(_ parts: String..., in node: TemporaryDirectory? = nil) throws -> Int {
    let journal = AuditFolder((node ?? folder).path("state/audit"))
    let entries = try journal.numbers().flatMap {
      try journal.read($0).records().compactMap(\.entry)
    }
    return entries.count { entry in
      let text = "\(entry.action) \(entry.outcome) \(entry.caller) \(entry.detail)"
      return parts.allSatisfy { text.contains($0) }
    }
  }

  /// The credentials of a member that was registered before the start.
  func member(_ name: String) throws -> Credentials { try #require(members[name]) }

  func key(of name: String) throws -> SigningKey {
    try #require(SigningKey(pem: member(name).privateKeyPEM))
  }

  func channel(of name: String) throws -> Channel { channel(try .client(member(name))) }

  func enrollment(
    in folder: TemporaryDirectory,
    as node: Identity? = Identity(cluster: Fixture.cluster, role: .master, node: "mcs-1"),
    keyControl: Address? = nil, clock: any Base.Clock = SystemClock()
  ) -> Enrollment {
    Enrollment(
      stateDirectory: folder.path("state"), keyControl: keyControl ?? address,
      cluster: Self.cluster, node: node, group: group, logger: log.logger, clock: clock)
  }

  static func identity(_ role: Role, _ node: String) throws -> Identity {
    try #require(Identity(cluster: cluster, role: role, node: node))
  }

  func channel(_ tls: TLSContext) -> Channel {
    Channel(
      address: address, tls: tls,
      expecting: PeerExpectation(cluster: Self.cluster, role: .keyControl), group: group,
      logger: log.logger)
  }

  /// Makes a channel of a node that the authority certified without a join.
  func channel(_ role: Role, _ node: String) throws -> Channel {
    channel(try TLSContext.client(credentials(role, node)))
  }

  func credentials(_ role: Role, _ node: String) throws -> Credentials {
    try credentials(Self.identity(role, node))
  }

  func credentials(_ identity: Identity) throws -> Credentials {
    let authority = try authority()
    let key = SigningKey()
    let leaf = try authority.issue(identity, key.publicKey, days: 1)
    return Credentials(
      certificatePEM: leaf.pem, privateKeyPEM: key.pem, authorityPEM: authority.certificate.pem)
  }

  func anonymous() throws -> Channel {
    channel(try TLSContext.anonymous(authorityPEM: authority().certificate.pem))
  }

  func token(_ role: Role, _ node: String, seconds: UInt64 = 3600, clock: ManualClock? = nil) throws
    -> SecretBytes
  {
    try configuration.tokens.create(
      CreateTokenRequest(roles: role.rawValue, name: node, lifetimeSeconds: seconds),
      origin: .sealKey(replaces: false), clock: clock ?? self.clock
    ).secret
  }

  /// Makes a join file whose token is valid by this fixture's clock.
  func joinFile(
    in folder: TemporaryDirectory, _ role: Role = .master, _ node: String = "mcs-1"
  ) throws -> String {
    let file = JoinFile(
      identity: try Self.identity(role, node), token: try token(role, node),
      authorityPEM: try authority().certificate.pem)
    return try folder.write("new.join", file.encoded())
  }

  func root(as role: Role = .master) async throws -> SealedBlock {
    let channel = try channel(role, "mcs-1")
    defer { channel.close() }
    let call = try await channel.open(
      KeyControlMethods.fetchRoot, CallOptions(timeout: .seconds(280)))
    try await call.sendLast(Empty())
    let header = try await call.receiveMessage() ?? BlockHeader()
    let bytes = try await call.receiveBulk(count: header.sizeBytes, maximum: 1 << 20)
    return SealedBlock(name: try #require(BlockName(header.name)), bytes: bytes)
  }

  func fetch(
    _ role: Role, _ node: String, known: KeyRing? = nil, inventory: SignedInventory? = nil
  ) async throws -> KeyRing {
    let channel = try channel(role, node)
    defer { channel.close() }
    return try await KeyDelivery.fetch(
      channel: channel, identity: Self.identity(role, node), known: known, inventory: inventory,
      timeout: .seconds(280))
  }
}

enum Requests {
  static func certificate(_ identity: Identity) -> [UInt8] {
    CertificateRequest.der(for: identity, key: SigningKey())
  }

  static func join(_ token: SecretBytes, _ identity: Identity) -> JoinRequest {
    JoinRequest(token: token.withBytes { $0 }, certificateRequest: certificate(identity))
  }
}

extension Channel {
  func join(_ request: JoinRequest) async throws(RPCError) -> JoinReply {
    try await call(KeyControlMethods.join, request)
  }

  @discardableResult
  func call<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request = Request())
    async throws(RPCError) -> Reply
  {
    try await unary(method, request, CallOptions(timeout: .seconds(280)))
  }

  func refusal<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request = Request())
    async -> RPCError?
  {
    await rpcError { try await call(method, request) }
  }
}

extension CertificateAuthority {
  func issue(
    _ identity: Identity, _ key: PublicKey, days: UInt64, clock: ManualClock = ManualClock()
  ) throws -> Certificate {
    try issue(identity, key, lifetime: .days(Int(days)), at: clock.wallTime())
  }
}

extension KeyStore {
  @discardableResult
  func rotate(_ name: KeyName) async throws -> UInt32 {
    try await change { try $0.addKey(name, at: Timestamp(milliseconds: 1)).version }
  }
}

extension TemporaryDirectory {
  /// Writes the files of a member that has joined.
  func install(_ credentials: Credentials) throws {
    try Runtime.disk.createSecretDirectory(path("state/identity"))
    try write("state/identity/certificate.pem", text: credentials.certificatePEM)
    try write("state/identity/key.pem", text: credentials.privateKeyPEM)
    try write("state/identity/authority.pem", text: credentials.authorityPEM)
  }
}

func failure<Result>(_ body: () async throws -> Result) async -> RPCError? { await rpcError(body) }
