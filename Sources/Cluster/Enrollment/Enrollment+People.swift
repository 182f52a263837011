import Base
import Messages
import RPC

/// What only a person's command line does with its identity.
extension Enrollment {
  private static let bulletinAgeMilliseconds: UInt64 = 30_000
  private var emergencyPath: String { "\(store.directory)/emergency.pem" }

  /// The name and roles in the stored certificate; nil if the person has never joined.
  public var person: Identity? { (try? store.certificate(at: store.certificatePath))?.identity }

  /// The last bulletin. Blocks on the disk.
  public var bulletin: Bulletin { store.bulletins.load() }

  public var hasPassphrase: Bool { store.session != nil }

  /// Opens the key file until ``logOut()``, or until the certificate expires.
  public func logIn(passphrase: SecretBytes) throws(EnrollmentError) {
    try store.session?.begin(passphrase: passphrase)
  }

  public func logOut() {
    store.session?.end()
    try? Runtime.disk.removeDurably(emergencyPath)
  }

  /// Signs a decision with the person's registered key.
  public func signature(for decision: Decision) throws(EnrollmentError) -> [UInt8] {
    try stored().key.signature(for: decision.signedBytes)
  }

  /// Stores the certificate of an emergency access, and returns its end in milliseconds since 1970.
  public func keep(_ reply: EmergencyReply) throws -> UInt64 {
    guard let certificate = Certificate(der: reply.certificate) else {
      throw EnrollmentError.malformedReply("its certificate cannot be read")
    }
    try Runtime.disk.write(Array(certificate.pem.utf8), to: emergencyPath)
    return certificate.expiresAtMilliseconds
  }

  /// The identity of an emergency access while it lasts.
  public var emergencyIdentity: NodeIdentity? {
    guard let certificate = try? store.certificate(at: emergencyPath),
      certificate.isValid(at: clock.wallMilliseconds())
    else { return nil }
    return try? store.checked(certificate, stored().key).nodeIdentity
  }

  /// Fetches the revocations unless that was tried a moment ago, so that the command refuses a
  /// daemon with a stolen key. Commands must work without the KCE, so failures are ignored.
  public func refreshBulletin(isUrgent: Bool = false) async {
    let now = clock.wallMilliseconds()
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
