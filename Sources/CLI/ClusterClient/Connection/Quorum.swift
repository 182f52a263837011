import Messages
import RPC

/// The daemons that must confirm a change at the key control entity before its command succeeds.
package enum Quorum: Sendable {
  /// One of the running daemons. It returns a revocation to a key control entity that has lost it.
  case anyDaemon
  /// Enough that neither a restore nor the promotion of a standby loses the change.
  case durable
  /// Also each master, because one that has missed the change would still serve the files.
  case allMasters

  /// The names of the daemons whose confirmation would help. Empty if the quorum is reached.
  package func missing(_ nodes: [NodeProgress]) -> [String] {
    func having(_ roles: Role...) -> [NodeProgress] {
      nodes.filter { roles.map(\.rawValue).contains($0.role) }
    }
    func late(_ group: [NodeProgress], needing count: Int) -> [String] {
      group.count(where: \.isCurrent) < count ? group.filter { !$0.isCurrent }.map(\.node) : []
    }
    if self == .anyDaemon { return late(nodes.filter(\.reports), needing: 1) }
    // A master confirms when the slaves have the change.
    let masters = late(having(.master), needing: self == .allMasters ? .max : 1)
    let keyControls = having(.keyControl)
    guard masters.isEmpty, keyControls.count > 1, !keyControls.allSatisfy(\.isCurrent) else {
      return masters
    }
    // A standby is promoted on the word of most voters, so one of these must know the change.
    let voters = having(.master, .witness)
    return late(voters, needing: (voters.count + 1) / 2)
  }
}
