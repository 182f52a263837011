import Base
import Messages

/// State that all calls of one client share. A value that its client keeps behind a lock.
struct ClientCore {
  let policy: FailoverPolicy
  let followsLeader: Bool
  var balancer: Balancer
  var budget: RetryBudget
  var leadership = Leadership()
  var random: SplitMix64

  init(
    endpoints: Int, policy: FailoverPolicy = FailoverPolicy(),
    health: HealthPolicy = HealthPolicy(),
    followsLeader: Bool = false, seed: UInt64
  ) {
    self.policy = policy
    self.followsLeader = followsLeader
    balancer = Balancer(count: endpoints, policy: health)
    budget = RetryBudget(capacity: policy.budgetTokens, ratio: policy.budgetRatio)
    random = SplitMix64(seed: seed)
  }

  /// Starts an attempt at `target`, else at the leader if one is followed and known, else at the
  /// address that the balancer chooses.
  mutating func begin(avoiding tried: [Int], at target: Int?) -> Balancer.Assignment {
    let chosen =
      target ?? (followsLeader ? leadership.endpoint : nil)
      ?? balancer.pick(avoiding: tried, &random)
    return balancer.begin(at: chosen)
  }

  mutating func end(_ assignment: Balancer.Assignment, _ error: RPCError?, now: UInt64) {
    let verdict = error.map(Self.verdict) ?? .good
    balancer.end(assignment, verdict, now: now, &random)
    if verdict == .lost || verdict == .unreachable { leadership.unreachable(assignment.endpoint) }
  }

  /// What the error of a call means for the health of its address.
  static func verdict(_ error: RPCError) -> Balancer.Verdict {
    switch (error.standing, error.code) {
    // A full connection does not mean that the address is unhealthy.
    case (.unsent, .resourceExhausted): .none
    case (.unsent, .cancelled), (.unsent, .deadlineExceeded): .none
    case (.unsent, _): .unreachable
    case (.refused, .unavailable):
      error.notLeader != nil || error.reason == .leadershipChanges ? .good : .unreachable
    case (.plain, .unavailable): .lost
    case (.plain, .cancelled): .none
    case (_, .unavailable), (_, .deadlineExceeded), (_, .internalError), (_, .unknown): .failed
    case (_, .resourceExhausted): RetryRules.isTransient(error) ? .failed : .good
    default: .good
    }
  }
}
