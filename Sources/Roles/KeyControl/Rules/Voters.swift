import Base
import Messages
import RPC

/// The voters of the masters' log. The rules compare states, so a missed report is made up by the
/// next one. No report takes a voter away unless officers have released it.
///
/// Invariant: `state.voters` has only active masters and witnesses.
extension KeyStoreContents {
  private func canVote(_ name: String) -> Bool {
    member(named: name)?.roleSet.isSubset(of: [.master, .witness]) == true
  }

  /// Whether a master may report for the log: it is a voter, or no master is one.
  func mayLead(_ caller: Identity) -> Bool {
    caller.role == .master
      && (state.voters.contains(caller.node)
        || !state.voters.contains { member(named: $0)?.roleSet == [.master] })
  }

  /// The voters that a report adds. Any voter may name them, because a new master can be elected
  /// before its predecessor has reported it.
  func newVoters(in report: NodeReport, of caller: Identity) -> Set<String> {
    guard state.voters.contains(caller.node) || (report.leader != nil && mayLead(caller)) else {
      return []
    }
    return Set(report.voters.prefix(32)).subtracting(state.voters).filter(canVote)
  }

  /// Revokes the released voters that have left the log, and returns their names.
  mutating func revokeFormerVoters(of leader: LeaderReport, at now: Timestamp) throws -> [String] {
    let gone = state.releases.map(\.node).filter { canVote($0) && !leader.voters.contains($0) }
    for name in gone { try revoke(name, by: "removed from the masters' log", at: now) }
    return gone
  }

  mutating func release(_ node: String, at now: Timestamp) {
    state.releases.removeAll { $0.node == node }
    state.releases = (state.releases + [Release(node: node, atMilliseconds: now.milliseconds)])
      .suffix(1000)
  }

  /// Drops the releases that have expired. A release lasts a day, but a voter's lasts until it is
  /// revoked.
  mutating func expireReleases(at now: Timestamp) {
    state.releases = state.releases.filter {
      let time = Timestamp(milliseconds: $0.atMilliseconds)
      return max(now, time).duration(since: min(now, time)) < .days(1)
        || canVote($0.node)
    }
  }
}
