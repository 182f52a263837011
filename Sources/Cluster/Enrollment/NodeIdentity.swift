import RPC

/// A member's name and roles, with its TLS credentials and their validity period.
public struct NodeIdentity: Sendable {
  public let identity: Identity
  public let credentials: Credentials
  /// The start of the certificate's validity, in milliseconds since 1970.
  public let startsAtMilliseconds: UInt64
  /// The end of the certificate's validity, in milliseconds since 1970.
  public let expiresAtMilliseconds: UInt64

  /// Whether the certificate is valid at a time in milliseconds since 1970.
  func isValid(at now: UInt64) -> Bool {
    startsAtMilliseconds <= now && now < expiresAtMilliseconds
  }

  func checkValidity(at now: UInt64) throws(EnrollmentError) {
    guard isValid(at: now) else {
      throw .outOfTime(
        identity: identity, from: timeText(milliseconds: startsAtMilliseconds),
        to: timeText(milliseconds: expiresAtMilliseconds))
    }
  }
}
