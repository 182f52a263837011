import Base
import Logging
import Messages
import RPC

/// A source from which a member loads and renews its certificate.
public protocol CertificateSource: Sendable {
  /// Loads the present certificate without a call to another node.
  func load() throws -> NodeIdentity
  /// Gets and stores a new certificate.
  func renew() async throws -> NodeIdentity
}

extension NodeIdentity {
  /// Creates an identity whose validity period is that of the certificate.
  ///
  /// - Parameter certificate: the first one in `credentials`, for its validity period.
  public init(identity: Identity, credentials: Credentials, certificate: Certificate) {
    self.init(
      identity: identity, credentials: credentials,
      startsAt: certificate.startsAt, expiresAt: certificate.expiresAt)
  }
}
