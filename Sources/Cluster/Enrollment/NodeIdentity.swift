import Base
import RPC

/// A member's name and roles, with its TLS credentials and their validity period.
public struct NodeIdentity: Sendable {
  public let identity: Identity
  public let credentials: Credentials
  /// The start of the certificate's validity.
  public let startsAt: Timestamp
  /// The end of the certificate's validity.
  public let expiresAt: Timestamp

  /// Whether the certificate is valid at the given time.
  func isValid(at now: Timestamp) -> Bool {
    startsAt <= now && now < expiresAt
  }

  func checkValidity(at now: Timestamp) throws(EnrollmentError) {
    guard isValid(at: now) else {
      throw .outOfTime(identity: identity, from: timeText(startsAt), to: timeText(expiresAt))
    }
  }
}
