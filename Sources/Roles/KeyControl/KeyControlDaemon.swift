import Audit
import Base
import DaemonSupport
import Enrollment
import Glibc
import Logging
import Messages
import RPC

/// The daemon of the key control entity.
public enum KeyControlDaemon {
  /// Starts the key control entity: opens the key store, waiting for officers' shares of the seal
  /// key if necessary, and begins to serve calls.
  ///
  /// The server's certificate is issued again at each start, at each reload and before it expires.
  public static func start(
    _ configuration: KeyControlConfiguration, _ context: DaemonContext
  ) async throws -> RunningNode {
    var common = configuration.common
    // Reserve room for about 15,000 entries, because each login needs this daemon.
    common.audit.reserveMebibytes = 4
    let clock = context.workers.clock
    if common.keyControl != nil { try Runtime.disk.createDirectories(common.stateDirectory) }
    let lock = try configuration.lockState()
    if common.keyControl != nil, try !Runtime.disk.contains(configuration.storePath) {
      try await copyStore(configuration, context)
    }
    // Delete the private key from joining. With it a thief of this disk could fetch all keys
    // without the seal key.
    try Runtime.disk.removeTree(common.stateDirectory + "/identity")
    // A request from before the start is no longer awaited by anybody.
    try Runtime.disk.removeTree(configuration.promotionPath)
    let store = try await configuration.openStore(sealKey(configuration, context.logger))
    let tokens = configuration.tokens
    do {
      try tokens.sweep(clock: clock)
    } catch {
      throw JoinTokenError.file(error)
    }
    let source = OwnCertificate(store: store, configuration: configuration, clock: clock)
    try await source.replaceExpiredAuthority()
    let certificates = CertificateKeeper(try source.load(), from: source, workers: context.workers)
    // Admit callers without a certificate: a node that joins has none yet.
    return try await RunningNode.start(
      Node(common, certificates, context), allowsAnonymousClients: true
    ) { node, router in
      let service = try KeyControlService(
        configuration, store: store, certificates: certificates, audit: node.audit, clock: clock,
        logger: node.logger)
      service.register(on: &router)
      let peers = Peers(service, node)
      // A former primary must not serve a single change.
      try? await peers.compare()
      let steadily = Backoff(first: .seconds(1), longest: .seconds(1))
      node.workers.start(Worker("standby", every: .seconds(1), backoff: steadily, isLight: true)) {
        try await peers.compare()
        return .idle
      }
      node.workers.start(Worker("authorities", every: .seconds(600), severity: .error)) {
        try await service.maintain()
        return .idle
      }
      // It fails while keys are missing, so that `status` names them.
      node.workers.start(Worker("key store", every: .seconds(5), severity: .error, isLight: true)) {
        try service.endFarewells()
        try await store.catchUp()
        try service.checkNoKeyIsLost()
        return .idle
      }
      return LockedStore(
        configuration: configuration, store: store, lock: lock,
        interceptors: [service.standby, service.farewells],
        auditKeeper: OwnAudit(service: service, peers: peers, identity: node.identity))
    }
  }

  /// Joins as a standby, and stores the first copy of the key store.
  private static func copyStore(_ configuration: KeyControlConfiguration, _ context: DaemonContext)
    async throws
  {
    let key = try await blocking { try SealKey(configuration.sealKey) }
    let node = try await Node.join(as: .keyControl, configuration.common, context)
    defer { node.close() }
    let copy = try await KeyStoreContents(following: node.keyControlChannel(), as: node.identity)
    try await blocking {
      try writeNewFile(
        KeyStoreFormat.seal(copy, sealKey: key, entropy: Runtime.entropy),
        to: configuration.storePath)
    }
  }

  private static func sealKey(_ configuration: KeyControlConfiguration, _ logger: Logger)
    async throws -> SealKey
  {
    if let key = try await blocking({ try configuration.storedSealKey() }) { return key }
    let (identifier, needed) = try configuration.header()
    return try await Unsealing(stateDirectory: configuration.common.stateDirectory).wait(
      for: identifier, needed: needed, logger: logger)
  }
}

/// The key store of a running daemon.
private struct LockedStore: NodeService {
  let configuration: KeyControlConfiguration
  let store: KeyStore
  let lock: any DiskLock
  let interceptors: [any ServerInterceptor]
  let auditKeeper: (any AuditKeeper)?

  var facts: Logger.Metadata {
    let contents = store.contents
    return [
      "cluster": "\(contents.state.cluster)", "keys": "\(contents.liveKeys.count)",
      "members": "\(contents.state.members.count(where: \.isActive))",
      "officers_needed": "\(configuration.inheriting(from: contents.state).policy.officersNeeded)",
      "standby": "\(contents.state.isStandby)",
    ]
  }

  func stop() async { lock.release() }

}

/// Opens the audit on the slaves, and takes this daemon's own entries to where the leader asks.
private struct OwnAudit: AuditKeeper {
  let service: KeyControlService
  let peers: Peers
  let identity: Identity

  func open(_ piece: AuditPiece) -> [UInt8]? { service.store.contents.open(piece) }

  func relay(own request: RelayAuditRequest) async throws -> RelayAuditReply? {
    guard service.bulletin.keepsAudit else { return nil }
    guard let primary = await peers.primary else {
      return try await service.auditRelay.relay(request, from: identity)
    }
    return try await primary.unary(
      TrustMethods.relayAudit, request, CallOptions(timeout: .seconds(10)))
  }
}

/// The KCE's own certificate, issued by its own authority.
private struct OwnCertificate: CertificateSource {
  let store: KeyStore
  let configuration: KeyControlConfiguration
  let clock: any Clock

  func load() throws -> NodeIdentity {
    try store.contents.ownIdentity(
      node: configuration.common.node, configuration.policy, at: clock.wallTime())
  }

  func renew() async throws -> NodeIdentity { try load() }

  /// Makes a new authority if the present one has expired. After a long downtime the first
  /// certificate needs that.
  func replaceExpiredAuthority() async throws {
    let now = clock.wallTime()
    guard try store.contents.authority(at: now).certificate.expiresAt <= now else {
      return
    }
    try await store.change { try $0.maintain(configuration.policy, at: now, steady: .zero) }
  }
}
