import Base
import Messages
import RPC

/// An identity, and the key and certificate that a renewal needs.
struct StoredIdentity {
  let key: SigningKey
  let certificate: Certificate
  let nodeIdentity: NodeIdentity
}

/// A member's folder `identity` with authority.pem, key.pem and certificate.pem, all of mode 0600.
///
/// Invariant: if the certificate exists, the key belongs to it. It is written last and read first.
struct IdentityStore: Sendable {
  let directory: String
  let cluster: String
  /// The identity of a node, or nil for a person, whose name and roles are those in the
  /// certificate.
  let node: Identity?
  let bulletins: BulletinFile

  var certificatePath: String { "\(directory)/certificate.pem" }
  var keyPath: String { "\(directory)/key.pem" }
  var authorityPath: String { "\(directory)/authority.pem" }
  private static let maximumBytes = 64 << 10

  init(stateDirectory: String, cluster: String, node: Identity?) {
    directory = "\(stateDirectory)/identity"
    self.cluster = cluster
    self.node = node
    bulletins = BulletinFile(stateDirectory: stateDirectory)
  }

  func prepare() throws(EnrollmentError) {
    do { try Runtime.disk.createSecretDirectory(directory) } catch { throw .file(error) }
  }

  func accepts(_ identity: Identity) -> Bool {
    node.map { $0 == identity } ?? (identity.cluster == cluster && identity.role.isPerson)
  }

  /// A description of the expected identity, for error messages.
  var wanted: String { node?.uri ?? "a person of cluster '\(cluster)'" }

  /// The login session of the key file, or nil if that file has no passphrase.
  var session: KeySession? { (try? read(keyPath)).flatMap(KeySession.init(keyPEM:)) }

  /// Loads the identity, or returns nil if the member has never joined. Does not check the validity
  /// period.
  func load() throws(EnrollmentError) -> StoredIdentity? {
    do {
      guard try Runtime.disk.contains(certificatePath) else { return nil }
    } catch { throw .file(error) }
    let unlocked = try session?.key()
    let text = try read(keyPath)
    guard let key = unlocked ?? SigningKey(pem: text) else {
      throw .unreadableIdentity(path: keyPath, reason: "not a P-256 private key in PEM")
    }
    return try checked(certificate(at: certificatePath), key)
  }

  /// Checks the reply of the KCE and stores the certificate.
  ///
  /// Throws if the certificate is not valid at `now`, because the member could not use it.
  ///
  /// - Parameter keyPEM: the content of the key file if the key is new.
  func save(_ reply: JoinReply, key: SigningKey, keyPEM: String? = nil, at now: Timestamp)
    throws(EnrollmentError) -> StoredIdentity
  {
    guard let own = Certificate(der: reply.certificate), let bulletin = reply.bulletin,
      let issuer = bulletin.authorityCertificates.first(where: own.isSigned(by:))
    else { throw .malformedReply("it has no certificate that its authority signed") }
    try checked(own, key, issuer).nodeIdentity.checkValidity(at: now)
    do {
      try Runtime.disk.createSecretDirectory(directory)
      if let keyPEM {
        if Runtime.disk.exists(certificatePath) { try Runtime.disk.removeDurably(certificatePath) }
        try Runtime.disk.write(Array(keyPEM.utf8), to: keyPath)
      }
      var known = bulletins.load()
      // A daemon stores an alarm only after it has recorded it.
      let recorded = known.alarms
      // After a theft, a member joins again, and the thief's term must not count.
      if keyPEM != nil { known.promotion = nil }
      known = known.followed(by: bulletin, at: now)
      known.alarms = recorded
      try bulletins.store(known)
      try Runtime.disk.write(Array(issuer.pem.utf8), to: authorityPath)
      try Runtime.disk.write(Array(own.pem.utf8), to: certificatePath)
    } catch { throw .file(error) }
    return try checked(own, key, issuer)
  }

  /// Whether ``record(_:at:)`` was called for this event less than `milliseconds` ago.
  func isRecent(_ event: String, milliseconds: UInt64, at now: Timestamp) -> Bool {
    guard let time = (try? read("\(directory)/\(event)")).flatMap({ UInt64($0) }),
      time <= now.milliseconds
    else { return false }
    return now.milliseconds - time < milliseconds
  }

  /// Stores the time of an event in a file. Ignores errors: without the file, the next start just
  /// calls the KCE again.
  func record(_ event: String, at now: Timestamp) {
    try? Runtime.disk.write(Array("\(now)".utf8), to: "\(directory)/\(event)")
  }

  func certificate(at path: String) throws(EnrollmentError) -> Certificate {
    guard let certificate = Certificate(pem: try read(path)) else {
      throw .unreadableIdentity(path: path, reason: "not a certificate in PEM")
    }
    return certificate
  }

  func checked(_ own: Certificate, _ key: SigningKey) throws(EnrollmentError) -> StoredIdentity {
    try checked(own, key, certificate(at: authorityPath))
  }

  private func checked(_ own: Certificate, _ key: SigningKey, _ authority: Certificate)
    throws(EnrollmentError) -> StoredIdentity
  {
    guard own.belongs(to: key.publicKey) else {
      throw .unreadableIdentity(
        path: certificatePath, reason: "it does not belong to the private key")
    }
    guard let identity = own.identity, accepts(identity) else {
      throw .wrongIdentity(path: certificatePath, wanted: wanted, found: own.uri ?? "no identity")
    }
    let bulletin = bulletins.load()
    // An expired certificate is only renewed. Its authority may be gone.
    guard
      own.isSigned(by: authority)
        || bulletin.authorityCertificates.contains(where: own.isSigned(by:))
        || own.expiresAt < Runtime.clock.wallTime()
    else {
      throw .unreadableIdentity(path: certificatePath, reason: "the authority did not sign it")
    }
    let credentials = Credentials(
      certificatePEM: own.pem, privateKeyPEM: key.pem, authorityPEM: authority.pem)
    return StoredIdentity(
      key: key, certificate: own,
      nodeIdentity: NodeIdentity(
        identity: identity, credentials: credentials.following(bulletin),
        startsAt: own.startsAt, expiresAt: own.expiresAt))
  }

  private func read(_ path: String) throws(EnrollmentError) -> String {
    do {
      return String(
        decoding: try Runtime.disk.readSecret(path, maximumBytes: Self.maximumBytes), as: UTF8.self)
    } catch { throw .file(error) }
  }
}
