import Base
import FoundationEssentials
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

/// Formats a time in milliseconds since 1970 as "2026-01-31T23:59:59Z".
public func timeText(milliseconds: UInt64) -> String {
  Date(timeIntervalSince1970: Double(milliseconds / 1000)).ISO8601Format()
}

/// Formats a time as "2026-01-31T23:59:59Z".
public func timeText(_ time: Timestamp) -> String { timeText(milliseconds: time.milliseconds) }
