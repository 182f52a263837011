import Base
import COpenSSL
import RPC

/// The error that OpenSSL could not make a certificate: X.509 cannot express a date, or memory is
/// missing.
public struct CertificateError: Error, Equatable, Sendable, CustomStringConvertible {
  public let name: String
  public var description: String { "cannot make a certificate for '\(name)'" }
}

/// An X.509 certificate.
public final class Certificate: Sendable {
  nonisolated(unsafe) private let pointer: OpaquePointer
  /// The start of the certificate's validity.
  public let startsAt: Timestamp
  /// The end of the certificate's validity.
  public let expiresAt: Timestamp
  public let publicKey: PublicKey

  /// The size of a buffer for an identity's URI and its zero byte.
  static let uriCapacity = 256

  private init?(owning pointer: OpaquePointer?) {
    guard let pointer else { return nil }
    var starts: Int64 = 0
    var ends: Int64 = 0
    guard sfm_certificate_dates(pointer, &starts, &ends) == 1,
      let key = sfm_certificate_key(pointer)
    else {
      sfm_certificate_free(pointer)
      return nil
    }
    self.pointer = pointer
    publicKey = PublicKey(owning: key)
    // X.509 also has dates before 1970. They become 0.
    startsAt = Timestamp(milliseconds: UInt64(max(0, starts)) * 1000)
    expiresAt = Timestamp(milliseconds: UInt64(max(0, ends)) * 1000)
  }

  deinit { sfm_certificate_free(pointer) }

  /// Reads one certificate in DER. Returns nil if the bytes are anything else.
  public convenience init?(der: [UInt8]) {
    self.init(owning: sfm_certificate_from_der(der, der.count))
  }

  /// Reads one certificate in PEM. Returns nil if the block is not a certificate.
  public convenience init?(pem: String) { self.init(owning: sfm_certificate_from_pem(pem)) }

  public var der: [UInt8] { openSSLBytes { sfm_certificate_der(pointer, $0) } }

  public var pem: String {
    String(decoding: openSSLBytes { sfm_certificate_pem(pointer, $0) }, as: UTF8.self)
  }

  /// Makes a self-signed certificate for the certificate authority whose key pair is `key`.
  ///
  /// The authority may sign only leaf certificates and the certificate of the next authority.
  /// `organization` and `name` form its subject, and have at most 64 characters each (RFC 5280).
  public static func authority(
    _ key: SigningKey, organization: String, name: String, from start: Timestamp,
    to end: Timestamp
  ) throws(CertificateError) -> Certificate {
    let made = sfm_certificate_new_authority(
      key.publicKey.key.pointer, organization, name, Int64(start.milliseconds / 1000),
      Int64(end.milliseconds / 1000))
    guard let certificate = Certificate(owning: made) else { throw CertificateError(name: name) }
    return certificate
  }

  /// Issues a leaf certificate for TLS clients and servers, signed with the authority's `key`.
  ///
  /// - Parameters:
  ///   - publicKey: the public key of the new certificate's holder.
  ///   - name: the holder's common name.
  ///   - uri: the holder's identity as a URI, which becomes the subject alternative name.
  ///   - key: the private key of this authority.
  ///   - start: the start of the certificate's validity.
  ///   - end: the end of the certificate's validity.
  public func issue(
    to publicKey: PublicKey, name: String, uri: String, signedWith key: SigningKey,
    from start: Timestamp, to end: Timestamp
  ) throws(CertificateError) -> Certificate {
    let made = sfm_certificate_new_leaf(
      pointer, key.publicKey.key.pointer, publicKey.key.pointer, name, uri,
      Int64(start.milliseconds / 1000), Int64(end.milliseconds / 1000))
    guard let certificate = Certificate(owning: made) else { throw CertificateError(name: name) }
    return certificate
  }

  /// Returns a certificate in which this authority signs the name and key of its successor. `key`
  /// is this authority's private key.
  public func endorse(_ successor: Certificate, signedWith key: SigningKey) throws(CertificateError)
    -> Certificate
  {
    let made = sfm_certificate_new_endorsement(
      pointer, key.publicKey.key.pointer, successor.pointer)
    guard let certificate = Certificate(owning: made) else {
      throw CertificateError(name: "the next authority")
    }
    return certificate
  }

  /// The certificate's serial number, of at most 20 bytes (RFC 5280, 4.1.2.2).
  public var serial: [UInt8] {
    var count = 0
    let start = sfm_certificate_serial(pointer, &count)
    return Array(UnsafeBufferPointer(start: start, count: count))
  }

  public var identity: Identity? { uri.flatMap(Identity.init(uri:)) }

  /// Whether the certificate is valid at the given time.
  public func isValid(at now: Timestamp) -> Bool {
    startsAt <= now && now < expiresAt
  }

  /// Whether the certificate needs a renewal at `now`: it is not valid, or at most a third of its
  /// lifetime is left.
  public func isDue(at now: Timestamp) -> Bool {
    !isValid(at: now)
      || expiresAt.duration(since: now) <= expiresAt.duration(since: startsAt) / 3
  }

  public var isAuthority: Bool { sfm_certificate_is_authority(pointer) == 1 }

  public func belongs(to publicKey: PublicKey) -> Bool {
    sfm_certificate_has_key(pointer, publicKey.key.pointer) == 1
  }

  public func isSigned(by authority: Certificate) -> Bool {
    sfm_certificate_is_signed_by(pointer, authority.pointer) == 1
  }

  /// The URI in the certificate's subject alternative name, or nil unless it is the only such name.
  public var uri: String? {
    var text = [CChar](repeating: 0, count: Self.uriCapacity)
    var others = Int32(0)
    let length = sfm_certificate_uri(pointer, &text, text.count, &others)
    return length > 0 && others == 0 ? String(openSSLText: text) : nil
  }
}

extension String {
  /// Reads what a function of COpenSSL wrote, up to the zero byte.
  init(openSSLText text: [CChar]) {
    self.init(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
}
