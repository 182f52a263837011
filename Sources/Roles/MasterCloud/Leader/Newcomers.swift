import Base
import Logging
import MasterState
import Messages
import RPC
import Raft

/// Adds the slaves and voters to the log that officers have admitted, and that have announced a
/// public address (docs/design/raft.md#changes-of-voters).
struct Newcomers: Sendable {
  let roster: RosterCalls
  let voters: VoterCalls

  private static let timeout = Duration.seconds(3)

  /// Adds the announced slaves, and at most one voter. A node that cannot be added does not hold up
  /// the others.
  func add() async throws {
    let announced = roster.bulletin.withLock { $0?.directory.filter(\.isPublic) } ?? []
    if announced.isEmpty { return }
    var failure: (any Error)?
    let known = try await roster.state.roster()
    for entry in announced where entry.role == Role.slave.rawValue {
      guard roster.slaves.slaves[entry.node] == nil, known.slaves[entry.node] == nil,
        !known.removed.contains(entry.node)
      else { continue }
      do {
        try await roster.add(
          SlaveEntry(node: entry.node, address: entry.address), timeout: Self.timeout)
      } catch { failure = error }
    }
    let membership = await voters.voter.driver.status().membership
    let grows = Self.nextVoter(among: announced, for: membership) != nil
    // A witness must not join for a master that a firewall hides.
    var answering: [NodeAddress] = []
    for entry in announced where grows && Self.waits(entry, for: membership) {
      let role: Voter.Role = entry.role == Role.witness.rawValue ? .witness : .data
      do {
        _ = try await voters.checkJoin(
          of: Voter(id: NodeID(entry.node), role: role, address: entry.address),
          timeout: Self.timeout)
        answering.append(entry)
      } catch { failure = error }
    }
    if let next = Self.nextVoter(among: answering, for: membership) {
      let request = ChangeVotersRequest(
        newNode: next.node, address: next.address, witness: next.role == Role.witness.rawValue)
      try await voters.carryOut(request, timeout: Self.timeout)
    }
    if let failure { throw failure }
  }

  private static func waits(_ entry: NodeAddress, for membership: Membership) -> Bool {
    [.master, .witness].contains(Role(rawValue: entry.role))
      && membership.voter(NodeID(entry.node)) == nil
      && !membership.removed.contains(NodeID(entry.node))
  }

  /// Returns the announced node that should become a voter next, if any. Two voters fail twice as
  /// often as one. So a single master waits until a witness and a master are both there. A fourth
  /// voter waits for an operator, because it is meant to replace one.
  static func nextVoter(among announced: [NodeAddress], for membership: Membership) -> NodeAddress?
  {
    func waiting(_ role: Role) -> NodeAddress? {
      announced.last {
        $0.role == role.rawValue && waits($0, for: membership)
      }
    }
    guard membership.previous == nil else { return nil }
    switch membership.voters.count {
    case 1: return waiting(.master) == nil ? nil : waiting(.witness)
    case 2: return waiting(membership.voters.contains { $0.role == .witness } ? .master : .witness)
    default: return nil
    }
  }
}
