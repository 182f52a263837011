import Base
import Logging
import Messages
import RPC

/// Obtains a member's certificate from the KCE and renews it. The certificate is kept in the folder
/// `identity` of the member's state folder.
public struct Enrollment: CertificateSource {
  let store: IdentityStore
  let keyControl: KeyControlPeer
  let clock: any Clock

  static let callTimeout = Duration.seconds(30)
  private static let pauseAfterFailureMilliseconds: UInt64 = 600_000

  /// Creates the object that obtains and renews a member's certificate from the KCE at
  /// `keyControl`. The member's files are in `stateDirectory`.
  ///
  /// - Parameter node: the member's identity if it is a node; nil for a person.
  public init(
    stateDirectory: String, keyControl: Address, cluster: String, node: Identity?,
    group: EventLoopGroup, logger: Logger, clock: any Clock = Runtime.clock
  ) {
    store = IdentityStore(stateDirectory: stateDirectory, cluster: cluster, node: node)
    self.keyControl = KeyControlPeer(
      address: keyControl, bulletins: store.bulletins, cluster: cluster, group: group,
      logger: logger)
    self.clock = clock
  }

  private var logger: Logger { keyControl.logger }

  public func load() throws -> NodeIdentity { try stored().nodeIdentity }

  public func renew() async throws -> NodeIdentity {
    try await renew(stored(), timeout: Self.callTimeout)
  }

  func stored() throws(EnrollmentError) -> StoredIdentity {
    guard let stored = try store.load() else {
      throw .notEnrolled(node: store.node, directory: store.directory)
    }
    return stored
  }

  /// Loads the member's identity. If there is none, joins with the join file at the path `joinFile`
  /// and removes that file. Throws if there is neither an identity nor a join file.
  ///
  /// Renews a certificate in the last third of its life. If that fails while the certificate is
  /// still valid, logs a warning, and does not try again for ten minutes, even in a new process.
  ///
  /// - Parameter renewalTimeout: the time limit for renewing a certificate that is still valid. It
  ///   is short, because the program's start waits for the renewal.
  public func loadOrJoin(joinFile: String?, renewalTimeout: Duration = .seconds(1))
    async throws(EnrollmentError) -> NodeIdentity
  {
    guard let stored = try store.load() else {
      // Check this last: a node that has joined may have no access to the folder of its join file.
      guard let joinFile, try Self.exists(joinFile) else {
        throw .notEnrolled(node: store.node, directory: store.directory)
      }
      return try await join(joinFile)
    }
    let now = clock.wallTime()
    guard stored.certificate.isValid(at: now) else {
      guard let session = store.session else {
        return try await renew(stored, timeout: Self.callTimeout)
      }
      // A login cannot help while the clock is behind.
      if now < stored.certificate.startsAt { try stored.nodeIdentity.checkValidity(at: now) }
      session.end()
      throw .loginNeeded
    }
    guard stored.certificate.isDue(at: now),
      !store.isRecent("renewal-failed", milliseconds: Self.pauseAfterFailureMilliseconds, at: now)
    else { return stored.nodeIdentity }
    do {
      return try await renew(stored, timeout: renewalTimeout)
    } catch {
      store.record("renewal-failed", at: now)
      logger.warning(
        "certificate renewal failed; it will be retried",
        metadata: ["identity": "\(stored.nodeIdentity.identity)", "reason": "\(error)"])
      return stored.nodeIdentity
    }
  }

  private static func exists(_ joinFile: String) throws(EnrollmentError) -> Bool {
    do { return try Runtime.disk.contains(joinFile) } catch { throw .file(error) }
  }

  /// Joins the cluster with the join file at `path`, and removes that file. A new key replaces the
  /// one in the member's folder.
  ///
  /// - Parameter passphrase: the passphrase that encrypts the key file of a person.
  public func join(_ path: String, passphrase: SecretBytes? = nil) async throws(EnrollmentError)
    -> NodeIdentity
  {
    let identity = try await join(JoinFile.load(path), from: path, passphrase: passphrase)
    do {
      // If the file is a systemd credential, the systemd unit removes its source.
      if !ServiceCredentials().contain(path) { try Runtime.disk.removeDurably(path) }
    } catch {
      logger.warning("cannot remove the used join file", metadata: ["reason": "\(error)"])
    }
    return identity
  }

  /// Joins the cluster with a parsed join file. A new key replaces the one in the member's folder.
  /// `path` only names the file in errors.
  public func join(_ file: JoinFile, from path: String, passphrase: SecretBytes? = nil)
    async throws(EnrollmentError) -> NodeIdentity
  {
    guard store.accepts(file.identity) else {
      throw .wrongJoinFile(path: path, wanted: store.wanted, found: file.identity)
    }
    // Make the folder first: a token must not be used up for an identity that cannot be stored.
    try store.prepare()
    let key = SigningKey()
    var request = JoinRequest(
      certificateRequest: CertificateRequest.der(for: file.identity, key: key))
    request.token = file.token.withBytes { $0 }
    defer { zero(&request.token) }
    let reply: JoinReply
    do {
      reply = try await keyControl.call(
        KeyControlMethods.join, request, .anonymous(authorityPEM: file.authorityPEM),
        Self.callTimeout)
    } catch {
      throw .refused(operation: "admit \(file.identity.node)", RPCError(answering: error))
    }
    store.session?.end()
    let stored = try store.save(
      reply, key: key, keyPEM: passphrase.map(key.pem(encryptedWith:)) ?? key.pem,
      at: clock.wallTime())
    if let passphrase { try store.session?.begin(passphrase: passphrase) }
    logger.notice("joined the cluster", metadata: ["identity": "\(file.identity)"])
    return stored.nodeIdentity
  }

  private func renew(_ stored: StoredIdentity, timeout: Duration) async throws(EnrollmentError)
    -> NodeIdentity
  {
    let identity = stored.nodeIdentity.identity
    let credentials = stored.nodeIdentity.credentials
    let request = RenewRequest(
      certificateRequest: CertificateRequest.der(for: identity, key: stored.key))
    let reply: JoinReply
    do {
      // Show the certificate if possible, because callers without one share few connections.
      let tls: TLSContext =
        try stored.certificate.isValid(at: Runtime.clock.wallTime())
        ? .client(credentials) : .anonymous(authorityPEM: credentials.authorityPEM)
      reply = try await keyControl.call(KeyControlMethods.renew, request, tls, timeout)
    } catch {
      throw .refused(operation: "renew the certificate", RPCError(answering: error))
    }
    // If someone stored another identity during the call, use that one.
    let now = try self.stored()
    guard now.certificate.pem == stored.certificate.pem else { return now.nodeIdentity }
    return try store.save(reply, key: stored.key, at: clock.wallTime()).nodeIdentity
  }
}

/// Makes single calls to the key control entity.
struct KeyControlPeer: Sendable {
  let address: Address
  let bulletins: BulletinFile
  let cluster: String
  let group: EventLoopGroup
  let logger: Logger

  func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ tls: TLSContext, _ timeout: Duration
  ) async throws -> Reply {
    let known = await blocking { bulletins.load() }
    let channel = Dialer(tls: tls, group: group, logger: logger)
      .keyControlChannel(cluster: cluster, configured: address) { known }
    defer { channel.close() }
    // Callers without a certificate share few connections, so many that join at once take turns.
    // Each silent server delays the connection to the next one by a second.
    let deadline = Instant.now + timeout + .seconds(known.keyControls(or: address).count - 1)
    return try await Backoff(first: .milliseconds(50), longest: .seconds(1)).run {
      try await channel.unary(method, request, CallOptions(timeout: deadline - .now))
    } shouldRetry: {
      guard let error = $0 as? RPCError else { return false }
      let isCrowded = error.wasNotStarted && !error.isAnswer && error.code == .resourceExhausted
      return (isCrowded || error.reason == .standbyBehind) && .now < deadline
    }
  }
}
