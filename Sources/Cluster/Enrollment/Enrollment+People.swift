import Base
import Messages
import RPC

/// The operations that only a person's command line performs with its identity.
extension Enrollment {
  private static let bulletinAgeMilliseconds: UInt64 = 30_000
  private var emergencyPath: String { "\(store.directory)/emergency.pem" }

  /// The name and roles in the stored certificate; nil if the person has never joined.
  public var person: Identity? { (try? store.certificate(at: store.certificatePath))?.identity }

  /// The last bulletin that this member has stored. Reading it blocks on the disk.
  public var bulletin: Bulletin { store.bulletins.load() }

  public var hasPassphrase: Bool { store.session != nil }

  /// Decrypts the person's key file, and keeps the key usable until ``logOut()`` or until the
  /// certificate expires.
  public func logIn(passphrase: SecretBytes) throws(EnrollmentError) {
    try store.session?.begin(passphrase: passphrase)
  }

  /// Logs the person out: deletes the key that ``logIn(passphrase:)`` has decrypted, and any
  /// certificate for an officer's emergency access to files.
  public func logOut() {
    store.session?.end()
    try? Runtime.disk.removeDurably(emergencyPath)
  }

  /// Returns the signature with which this person, as an officer, approves an action that needs
  /// several officers. It is made with the person's enrolled key over the decision's `signedBytes`.
  public func signature(for decision: Decision) throws(EnrollmentError) -> [UInt8] {
    try stored().key.signature(for: decision.signedBytes)
  }

  /// Stores the certificate with which an officer may read files for an hour in an emergency.
  /// Returns the time at which it expires.
  public func keep(_ reply: EmergencyReply) throws -> Timestamp {
    guard let certificate = Certificate(der: reply.certificate) else {
      throw EnrollmentError.malformedReply("its certificate cannot be read")
    }
    try Runtime.disk.write(Array(certificate.pem.utf8), to: emergencyPath)
    return certificate.expiresAt
  }

  /// The certificate and key with which an officer may read files for an hour in an emergency, or
  /// nil if the person has no such certificate that is valid now.
  public var emergencyIdentity: NodeIdentity? {
    guard let certificate = try? store.certificate(at: emergencyPath),
      certificate.isValid(at: clock.wallTime())
    else { return nil }
    return try? store.checked(certificate, stored().key).nodeIdentity
  }

  /// Fetches the KCE's bulletin, so that a command refuses a daemon with a revoked key. Does
  /// nothing within 30 seconds of the last attempt, unless `isUrgent`. Commands must work without
  /// the KCE, so failures are ignored.
  public func refreshBulletin(isUrgent: Bool = false) async {
    let now = clock.wallTime()
    guard
      isUrgent || !store.isRecent("reported", milliseconds: Self.bulletinAgeMilliseconds, at: now),
      let stored = try? stored()
    else { return }
    store.record("reported", at: now)
    let known = store.bulletins.load()
    let reply = try? await keyControl.call(
      TrustMethods.report,
      NodeReport(
        sequence: known.sequence, certificate: stored.certificate.der, promotion: known.promotion),
      .client(stored.nodeIdentity.credentials), .seconds(1))
    if let bulletin = reply?.bulletin {
      try? store.bulletins.store(known.followed(by: bulletin, at: now))
    }
  }
}
