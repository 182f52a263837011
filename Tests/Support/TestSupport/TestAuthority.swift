import Base
import Enrollment
import Messages
import RPC

/// A certificate authority in memory that issues credentials for tests.
///
/// Two instances do not trust each other, even if they belong to the same cluster.
public final class TestAuthority: Sendable {
  public let cluster: String
  public let certificatePEM: String
  private let certificate: Certificate
  private let key = SigningKey()

  public init(cluster: String = "test") throws {
    self.cluster = cluster
    certificate = try Certificate.authority(
      key, organization: cluster, name: "test authority", from: time(fromNow: -3600),
      to: time(fromNow: 86_400))
    certificatePEM = certificate.pem
  }

  /// A bulletin that names this authority.
  public func bulletin(voters: [String] = ["mcs-1"], released: [String] = []) -> Bulletin {
    Bulletin(authorities: [certificate.der], voters: voters, released: released)
  }

  /// The order as the key control entity issues it at this time, by default now.
  public func signed(_ order: ErasureOrder, at time: UInt64 = SystemClock().wallMilliseconds())
    -> ErasureOrder
  {
    var signed = order
    signed.orderedAtMilliseconds = time
    signed.signature = key.signature(for: signed.signedBytes)
    return signed
  }

  public func identity(_ role: Role, _ node: String) throws -> Identity {
    guard let identity = Identity(cluster: cluster, role: role, node: node) else {
      throw TestAuthorityError(description: "'\(node)' in '\(cluster)' is not a valid name")
    }
    return identity
  }

  public func credentials(_ role: Role, _ node: String) throws -> Credentials {
    try credentials(for: identity(role, node))
  }

  /// Credentials whose certificate expired an hour ago.
  public func expiredCredentials(_ role: Role, _ node: String) throws -> Credentials {
    try credentials(for: identity(role, node), validFrom: -7200, validTo: -3600)
  }

  /// - Parameters:
  ///   - validFrom: in seconds from now, may be negative.
  ///   - validTo: in seconds from now, may be negative.
  public func credentials(
    for identity: Identity, validFrom: Double = -300, validTo: Double = 3600
  ) throws -> Credentials {
    let leafKey = SigningKey()
    let leaf = try certificate.issue(
      to: leafKey.publicKey, name: identity.name, uri: identity.uri, signedWith: key,
      from: time(fromNow: validFrom), to: time(fromNow: validTo))
    return Credentials(
      certificatePEM: leaf.pem, privateKeyPEM: leafKey.pem, authorityPEM: certificatePEM)
  }
}

extension Credentials {
  /// Names the key in revocations.
  public var keyDigest: [UInt8] { SigningKey(pem: privateKeyPEM)?.publicKey.digest ?? [] }
}

private func time(fromNow seconds: Double) -> Timestamp {
  SystemClock().wallTime() + .seconds(seconds)
}

public struct TestAuthorityError: Error, Equatable, Sendable, CustomStringConvertible {
  public let description: String
}
