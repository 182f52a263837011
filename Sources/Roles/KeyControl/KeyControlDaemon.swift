import Base
import DaemonSupport
import Enrollment
import Glibc
import Logging
import RPC

/// The daemon of the key control entity.
public enum KeyControlDaemon {
  /// Opens the key store, waiting for officers' shares if necessary, and serves.
  ///
  /// The server's certificate is issued again at each start, at each reload and before it expires.
  public static func start(
    _ configuration: KeyControlConfiguration, _ context: DaemonContext
  ) async throws -> RunningNode {
    let (common, clock) = (configuration.common, context.workers.clock)
    let lock = try configuration.lockState()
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
      node.workers.start(Worker("authorities", every: .seconds(600), severity: .error)) {
        try await service.maintain()
        return .idle
      }
      // It fails while keys are missing, so that `status` names them.
      node.workers.start(Worker("key store", every: .seconds(5), severity: .error)) {
        try service.checkNoKeyIsLost()
        return .idle
      }
      return LockedStore(configuration: configuration, store: store, lock: lock)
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

  var facts: Logger.Metadata {
    let contents = store.contents
    return [
      "cluster": "\(contents.state.cluster)", "keys": "\(contents.liveKeys.count)",
      "members": "\(contents.state.members.count(where: \.isActive))",
      "officers_needed": "\(configuration.policy.officersNeeded)",
    ]
  }

  func stop() async { lock.release() }

}

/// The KCE's own certificate, issued by its own authority.
private struct OwnCertificate: CertificateSource {
  let store: KeyStore
  let configuration: KeyControlConfiguration
  let clock: any Clock

  func load() throws -> NodeIdentity {
    try store.contents.ownIdentity(
      node: configuration.common.node, configuration.policy, at: clock.wallMilliseconds())
  }

  func renew() async throws -> NodeIdentity { try load() }

  /// After a long downtime the first certificate needs a new authority.
  func replaceExpiredAuthority() async throws {
    let now = clock.wallMilliseconds()
    guard try store.contents.authority(at: now).certificate.expiresAtMilliseconds <= now else {
      return
    }
    try await store.change { try $0.maintain(configuration.policy, at: now, steady: 0) }
  }
}
