import Base

/// The limits for how often a client tries another server, or the same one again, within one call.
public struct FailoverPolicy: Sendable {
  /// The most attempts of one RPC call. An attempt does not count if the call then only looks for
  /// the leader, waits for a connection (`CallOptions.waitsForReady`), or moves at once to an
  /// untried server because the last one could not be reached or refused it as unavailable.
  public var maximumAttempts = 4
  public var backoff = Backoff.ofCalls
  /// How many times in a row one RPC call may follow an answer that names another server as the
  /// leader. The call then pauses, which counts against ``maximumLeaderWaits``, and may follow as
  /// many answers again.
  public var maximumRedirects = 3
  /// How many times one RPC call may pause and try again because it finds no leader, as during an
  /// election. After that, the call fails.
  public var maximumLeaderWaits = 8
  /// Whether an RPC call that can reach none of the servers pauses and tries again, as it does
  /// while they elect a leader. The setting applies only to a client that sends its calls to the
  /// leader (``ServiceClient/Configuration/followsLeader``).
  public var waitsForLostLeader = false
  /// The capacity of the client's retry budget. Each failure takes a token and each success returns
  /// `budgetRatio` of one. Calls are repeated only while more than half of the tokens are there, so
  /// that servers in trouble do not get several times as many calls.
  public var budgetTokens = 20.0
  public var budgetRatio = 0.1

}

/// The rules by which a client stops using a failing server address for a while, and probes it
/// later.
public struct HealthPolicy: Sendable {
  /// The number of failed calls in a row after which a client avoids an address. An address that
  /// cannot be reached is avoided at once.
  public var maximumFailures = 5
  /// How long a client avoids a failing server address before it tries to connect to it again. The
  /// delay grows each time the address is avoided anew, and a successful call resets it.
  public var ejection = Backoff(first: .milliseconds(200), longest: .seconds(10))
  /// How long a client waits for a connection when it probes an address that has failed.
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
  /// Returns a number in 0 ..< 1.
  mutating func unit() -> Double { Self.unit(next()) }

  /// Returns a number in 0 ..< count, with a bias that is too small to matter.
  mutating func below(_ count: Int) -> Int {
    Int(next().multipliedFullWidth(by: UInt64(count)).high)
  }
}
