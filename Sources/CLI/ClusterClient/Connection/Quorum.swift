import Messages
import RPC

/// The daemons that must confirm a change at the key control entity (KCE), such as a revocation,
/// before the command that has made the change succeeds.
///
/// In addition, either the KCE's standbys or at least half of the voters must confirm. So the
/// change is not lost if a standby is promoted.
package enum Quorum: Sendable {
  /// One running daemon must confirm that it has applied a change of the key control entity. If the
  /// change is a revocation, that daemon sends it back to a key control entity that has lost it.
  case anyDaemon
  /// One master must confirm that it has applied a change of the key control entity, so that a
  /// restore from the slaves has the change.
  case durable
  /// Every master must confirm that it has applied a change of the key control entity. A master
  /// that has missed the change would still serve files to which the change ends access.
  case allMasters

  /// Returns the names of the daemons whose confirmation of a change at the key control entity is
  /// still awaited, or an empty list if enough have confirmed. `nodes` is that entity's report of
  /// which daemons have applied its last change.
  package func missing(_ nodes: [NodeProgress]) -> [String] {
    func having(_ role: Role) -> [NodeProgress] { nodes.filter { $0.role == role.rawValue } }
    func late(_ group: [NodeProgress], needing count: Int) -> [String] {
      group.count(where: \.isCurrent) < count ? group.filter { !$0.isCurrent }.map(\.node) : []
    }
    let keyControls = having(.keyControl)
    let running = nodes.filter { $0.reports && !keyControls.contains($0) }
    // Only masters send the root to the slaves, and they confirm when the slaves have it.
    if self != .anyDaemon, having(.master).isEmpty, !having(.slave).isEmpty { return ["a master"] }
    let awaited =
      switch self {
      case .anyDaemon: late(running, needing: 1)
      case .durable: late(having(.master), needing: 1)
      case .allMasters: late(having(.master), needing: .max)
      }
    // The primary is listed once it has had a standby. A revoked standby may still run.
    let standbysKnow = keyControls.count != 1 && keyControls.allSatisfy(\.isCurrent)
    guard awaited.isEmpty, !standbysKnow else { return awaited }
    // A promotion needs the answers of most voters, so one of every majority must know the change.
    let voters = nodes.filter(\.isVoter)
    return late(voters, needing: (voters.count + 1) / 2)
  }
}
