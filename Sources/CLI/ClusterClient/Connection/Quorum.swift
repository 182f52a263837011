import Messages
import RPC

/// The daemons that must confirm a change at the key control entity before its command succeeds.
package enum Quorum: Sendable {
  /// One other daemon, which returns a revocation to a key control entity that has lost it.
  /// A single key control entity needs none while it runs alone, as it does during a restore.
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
    let keyControls = having(.keyControl)
    if self == .anyDaemon {
      // Beside a standby the primary confirms its own change, which a promotion would lose.
      guard keyControls.count < 2 else { return late(nodes, needing: 2) }
      return late(nodes.filter { $0.reports && !keyControls.contains($0) }, needing: 1)
    }
    // A master confirms when the slaves have the change.
    let masters = late(having(.master), needing: self == .allMasters ? .max : 1)
    guard masters.isEmpty, keyControls.count > 1, !keyControls.allSatisfy(\.isCurrent) else {
      return masters
    }
    // A standby is promoted on the word of most voters, so one of these must know the change.
    let voters = having(.master, .witness)
    return late(voters, needing: (voters.count + 1) / 2)
  }
}
