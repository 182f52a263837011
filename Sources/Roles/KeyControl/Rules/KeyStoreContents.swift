import Base
import Enrollment
import Keys
import Messages
import RPC

/// Everything that the key control entity knows. It is secret and must not be lost.
///
/// Its extensions hold the rules. They read no clock and no disk, so tests can simulate decades.
struct KeyStoreContents: Equatable, Sendable {
  var state: KeyStoreState
  /// The values of the keys. Invariant: it has every key of `state` that is not retired, and those
  /// of the trusted authorities.
  var secrets: [KeyID: SecretBytes] = [:]
}

extension KeyStoreContents {
  /// A new cluster: an authority and the keys that belong to no site.
  init(cluster: String, at now: Timestamp) throws {
    state = KeyStoreState(cluster: cluster)
    follow(level: ClusterLevel.highest)
    try addAuthority(usedFrom: .earliest, at: now)
    for name in [KeyName.threshold, .index] { try addKey(name, at: now) }
    addAuditKey(at: now)
  }
}

/// The settings of the key control entity for officers' decisions and for certificates.
public struct TrustPolicy: Equatable, Sendable {
  /// The number of officers who must sign a decision.
  public var officersNeeded = 2
  /// The lifetime of a daemon's certificate, in days.
  public var certificateDays = 7

  public init() {}

  var nodeLifetime: Duration { Duration.days(certificateDays) }

  func lifetime(of role: Role) -> Duration { role.isPerson ? Duration.hours(12) : nodeLifetime }
}
