import COpenSSL
import RPC

/// An error that says why a certificate request is refused.
public enum CertificateRequestError: Error, Equatable, Sendable, CustomStringConvertible,
  RPCErrorConvertible
{
  case tooLarge(bytes: Int)
  case unreadable
  case wrongSignature
  case wrongKeyType
  /// The request does not name exactly one identity.
  case noIdentity
  case wrongIdentity(wanted: Identity, found: Identity)

  public var description: String {
    switch self {
    case .tooLarge(let bytes): "a certificate request of \(bytes) bytes is too large"
    case .unreadable: "the certificate request is not PKCS #10"
    case .wrongSignature: "the certificate request is not signed with its own key"
    case .wrongKeyType: "the certificate request's key is not a P-256 key"
    case .noIdentity: "the certificate request does not name exactly one sfmedir:// identity"
    case .wrongIdentity(let wanted, let found):
      "the certificate request names \(found), allowed is \(wanted)"
    }
  }

  public var rpcError: RPCError {
    if case .wrongIdentity = self {
      return RPCError(.wrongIdentity, description)
    }
    return RPCError(.badCertificateRequest, description)
  }
}

/// The key and the identity of a certificate request (PKCS #10).
public struct CertificateRequest: Sendable {
  private static let maximumBytes = 8 << 10

  public let identity: Identity
  public let publicKey: PublicKey

  /// Reads a certificate request in DER, and checks its signature. Ignores everything but its key
  /// and its one URI.
  public init(der: [UInt8]) throws(CertificateRequestError) {
    guard der.count <= Self.maximumBytes else { throw .tooLarge(bytes: der.count) }
    var key: OpaquePointer?
    var uri = [CChar](repeating: 0, count: Certificate.uriCapacity)
    let result = sfm_request_read(der, der.count, &key, &uri, uri.count)
    guard let key else {
      switch Int(result) {
      case SFM_REQUEST_NOT_P256: throw .wrongKeyType
      case SFM_REQUEST_WRONG_SIGNATURE: throw .wrongSignature
      case SFM_REQUEST_NO_URI: throw .noIdentity
      default: throw .unreadable
      }
    }
    publicKey = PublicKey(owning: key)
    guard let identity = Identity(uri: String(openSSLText: uri)) else { throw .noIdentity }
    self.identity = identity
  }

  /// Reads a certificate request in DER, and refuses it unless it names the identity `allowed`.
  public init(der: [UInt8], allowing allowed: Identity) throws(CertificateRequestError) {
    try self.init(der: der)
    guard identity == allowed else { throw .wrongIdentity(wanted: allowed, found: identity) }
  }

  /// Makes a certificate request in DER. Its only alternative name is the identity's URI.
  public static func der(for identity: Identity, key: SigningKey) -> [UInt8] {
    openSSLBytes {
      sfm_request_new(key.publicKey.key.pointer, identity.name, identity.uri, $0)
    }
  }
}
