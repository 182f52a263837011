import Base
import Enrollment
import Keys
import Messages
import RPC

/// One of the cluster's certificate authorities: a P-256 key and a self-signed certificate.
struct CertificateAuthority: Sendable {
  /// How far in the past a certificate starts, so that it is valid on machines whose clock is
  /// behind.
  static let backdating = Duration.seconds(300)

  let certificate: Certificate
  /// A certificate with the same name and key, signed by the preceding authority. The first
  /// authority has none.
  let endorsement: Certificate?
  let key: SigningKey

  /// Issues a certificate.
  func issue(_ identity: Identity, _ publicKey: PublicKey, lifetime: Duration, at now: Timestamp)
    throws(CertificateError) -> Certificate
  {
    try certificate.issue(
      to: publicKey, name: identity.name, uri: identity.uri, signedWith: key,
      from: now - Self.backdating,
      // A certificate that outlived its authority would become invalid before its own date.
      to: min(now + lifetime, certificate.expiresAt))
  }
}

extension Certificate {
  private static let authorities = Locked<[[UInt8]: Certificate]>([:])

  /// Parses the DER of an authority once. Most rules need it, and OpenSSL parses slowly.
  fileprivate static func ofAuthority(_ der: [UInt8]) -> Certificate? {
    if let known = authorities.withLock({ $0[der] }) { return known }
    guard let parsed = Certificate(der: der) else { return nil }
    authorities.withLock {
      if $0.count >= 64 { $0 = [:] }
      $0[der] = parsed
    }
    return parsed
  }
}

/// The succession of authorities. A new one is trusted before it is used, and the old one until its
/// last certificate has expired.
extension KeyStoreContents {
  private static let authorityLifetime = Duration.days(3650)
  /// How long before an authority expires its successor is made. A member that was away for less
  /// than this still recognizes the key control entity.
  private static let overlap = Duration.days(730)

  /// The certificates of the trusted authorities, DER.
  var trustedAuthorities: [[UInt8]] {
    zip(state.authorities, UInt32(1)...).filter { secrets[KeyID(.authority, $1)] != nil }.map(
      \.0.certificate)
  }

  /// The trusted authorities whose certificates have begun. Others come from a wrong date.
  private func authorities(begunAt now: Timestamp) -> [(stored: StoredAuthority, version: UInt32)] {
    zip(state.authorities, UInt32(1)...).filter { stored, version in
      secrets[KeyID(.authority, version)] != nil
        && (Certificate.ofAuthority(stored.certificate)?.startsAt ?? .earliest) <= now
    }.map { (stored: $0, version: $1) }
  }

  /// The version of the authority in use.
  func authorityVersion(at now: Timestamp) -> UInt32 {
    let used = authorities(begunAt: now).last { $0.stored.usedFrom <= now }
    return (used ?? authorities(begunAt: .latest).first)?.version ?? 0
  }

  private func isSuccessionPending(at now: Timestamp) -> Bool {
    (authorities(begunAt: now).last?.version ?? 0) > authorityVersion(at: now)
  }

  /// The authority that a new member trusts first: the oldest valid one, because it also accepts a
  /// server of its successor.
  func firstTrustedAuthority(at now: Timestamp) throws(RPCError) -> Certificate {
    let trusted = trustedAuthorities.compactMap { Certificate.ofAuthority($0) }
    if let valid = trusted.first(where: { $0.isValid(at: now) }) { return valid }
    return try authority(at: now).certificate
  }

  func authority(at now: Timestamp) throws(RPCError) -> CertificateAuthority {
    let version = authorityVersion(at: now)
    guard let key = secrets[KeyID(.authority, version)].flatMap(SigningKey.init(secret:)),
      let certificate = Certificate.ofAuthority(state.authorities[Int(version) - 1].certificate),
      certificate.belongs(to: key.publicKey)
    else { throw RPCError(.dataLoss, "the authority in the key store cannot be read") }
    return CertificateAuthority(
      certificate: certificate,
      endorsement: Certificate.ofAuthority(state.authorities[Int(version) - 1].endorsement),
      key: key)
  }

  /// Whether one of these authorities has signed the bytes; by default any, also a former one.
  func hasSigned(_ bytes: [UInt8], signature: [UInt8], by authorities: [[UInt8]]? = nil) -> Bool {
    (authorities ?? state.authorities.map(\.certificate)).reversed().contains {
      Certificate.ofAuthority($0)?.publicKey.isValid(signature, for: bytes) == true
    }
  }

  @discardableResult
  mutating func addAuthority(usedFrom: Timestamp, at now: Timestamp) throws -> KnownKey {
    guard !isSuccessionPending(at: now) else {
      throw RPCError(.successionPending, "the last new authority is not in use yet")
    }
    let key = SigningKey()
    let id = KeyID(.authority, UInt32(state.authorities.count + 1))
    // Each part of a name has at most 64 characters (RFC 5280), so the cluster is a separate part.
    let certificate = try Certificate.authority(
      key, organization: state.cluster, name: "SFMedIR authority \(id.version)",
      from: now - CertificateAuthority.backdating,
      to: now + Self.authorityLifetime)
    var stored = StoredAuthority(
      certificate: certificate.der, usedFromMilliseconds: usedFrom.milliseconds)
    if !state.authorities.isEmpty {
      let predecessor = try authority(at: now)
      stored.endorsement = try predecessor.certificate.endorse(
        certificate, signedWith: predecessor.key
      ).der
    }
    state.authorities.append(stored)
    secrets[id] = key.secret
    return KnownKey(id)
  }

  /// Starts and ends successions of authorities when they are due, and forgets expired decisions,
  /// releases and revocations.
  ///
  /// - Parameter steady: The time since the date last jumped. Authorities and revocations stay
  ///   until all certificates from before the jump have expired, because the date may be wrong.
  mutating func maintain(_ policy: TrustPolicy, at now: Timestamp, steady: Duration) throws {
    let version = authorityVersion(at: now)
    let end = try authority(at: now).certificate.expiresAt
    if !isSuccessionPending(at: now), now + Self.overlap >= end {
      // All members must trust the new authority before it is used.
      let trustedAt = now + .days(30)
      try addAuthority(usedFrom: max(now, min(end, trustedAt)), at: now)
    }
    let latestExpiry = now + .days(2)
    state.decisions.removeAll { $0.expiresAt <= now || $0.expiresAt > latestExpiry }
    expireReleases(at: now)
    guard steady > policy.nodeLifetime else { return }
    let usedFrom = state.authorities[Int(version) - 1].usedFrom
    if now > usedFrom + policy.nodeLifetime + Duration.days(1) {
      for former in 1..<version { secrets[KeyID(.authority, former)] = nil }
    }
    state.revocations.removeAll { $0.until <= now }
  }

  /// Makes credentials for the KCE's own server. Their key never leaves this process.
  func ownIdentity(node: String, _ policy: TrustPolicy, at now: Timestamp) throws -> NodeIdentity {
    guard let identity = Identity(cluster: state.cluster, role: .keyControl, node: node) else {
      throw EnrollmentError.invalidName(node)
    }
    let authority = try authority(at: now)
    let key = SigningKey()
    let leaf = try authority.issue(identity, key.publicKey, lifetime: policy.nodeLifetime, at: now)
    // With the endorsement, a member that only knows the predecessor accepts the certificate.
    let chain = [leaf, authority.endorsement].compactMap { $0?.pem }.joined(separator: "\n")
    return NodeIdentity(
      identity: identity,
      credentials: Credentials(
        certificatePEM: chain, privateKeyPEM: key.pem, authorityPEM: authority.certificate.pem),
      certificate: leaf)
  }
}
