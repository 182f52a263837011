import Base

/// How often a client tries another server, or the same one again, within one call.
public struct FailoverPolicy: Sendable {
  /// The most attempts of one call. Moving away from an address that cannot be reached and looking
  /// for the leader are not counted.
  public var maximumAttempts = 4
  public var backoff = Backoff.ofCalls
  /// How often one call may be redirected to the leader.
  public var maximumRedirects = 3
  /// How often one call waits for the election of a leader.
  public var maximumLeaderWaits = 8
  /// Whether a call that reaches no address waits for the election of a new leader.
  public var waitsForLostLeader = false
  /// Each failure takes a token and each success returns `budgetRatio` of one. Calls are repeated
  /// only while more than half of the tokens are there, so that servers in trouble do not get
  /// several times as many calls.
  public var budgetTokens = 20.0
  public var budgetRatio = 0.1

}

/// When an address is out for a while.
public struct HealthPolicy: Sendable {
  /// Failed calls in a row after which an address is out. One that cannot be reached is out at
  /// once.
  public var maximumFailures = 5
  /// How long an address is out before it is probed.
  public var ejection = Backoff(first: .milliseconds(200), longest: .seconds(10))
  /// How long a probe waits for a connection.
  public var probeTimeout = Duration.seconds(5)

}

/// A token bucket that the retries of one client share, like gRPC's retry throttling (gRFC A6).
///
/// However many calls fail, there are at most `capacity / 2 + ratio * successes` retries.
struct RetryBudget: Equatable {
  let capacity: Double
  let ratio: Double
  private(set) var tokens: Double

  init(capacity: Double, ratio: Double) {
    self.capacity = capacity
    self.ratio = ratio
    tokens = capacity
  }

  var allowsMore: Bool { tokens > capacity / 2 }

  mutating func succeeded() { tokens = min(capacity, tokens + ratio) }

  mutating func spend() { tokens = max(0, tokens - 1) }
}

// Random numbers that spread load.
extension SplitMix64 {
  /// 0 ..< 1
  mutating func unit() -> Double { Self.unit(next()) }

  /// 0 ..< count, with a bias that is too small to matter.
  mutating func below(_ count: Int) -> Int {
    Int(next().multipliedFullWidth(by: UInt64(count)).high)
  }
}
