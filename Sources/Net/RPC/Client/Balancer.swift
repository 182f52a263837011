import Base

/// Chooses the address of the next attempt. It is a value without clock or sockets.
///
/// Of two ready addresses chosen at random, the one with fewer calls in flight is used
/// (Mitzenmacher, "The power of two choices in randomized load balancing", 2001). An address is
/// ejected for a while if it cannot be reached, drains, or fails several calls in a row. Then a
/// probe connects to it. If a call fails after that, the address is ejected for longer.
struct Balancer {
  /// One attempt at an address.
  struct Assignment: Equatable, Sendable {
    let endpoint: Int
    /// The address's generation when the attempt began. An attempt that began before an ejection
    /// does not change the address's condition afterwards.
    let generation: Int
  }

  /// What the result of an attempt means for its address.
  enum Verdict: Equatable {
    case good
    case failed
    /// The connection broke during the call. A probe connects at once.
    case lost
    /// The address takes no calls now.
    case unreachable
    /// Nothing is known, for instance because the caller cancelled.
    case none
  }

  enum Condition: Equatable {
    case ready
    /// The address is ejected, and no probe is made before this time (nanoseconds). Addresses start
    /// with 0, as nothing is known of them.
    case out(until: UInt64)
    case probing
  }

  struct Endpoint {
    var condition = Condition.out(until: 0)
    /// Invariant: never negative, because each assignment ends once.
    var callsInFlight = 0
    var failures = 0
    var ejections = 0
    var generation = 0
  }

  private let policy: HealthPolicy
  private(set) var endpoints: [Endpoint]

  init(count: Int, policy: HealthPolicy) {
    precondition(count > 0, "no address")
    self.policy = policy
    endpoints = Array(repeating: Endpoint(), count: count)
  }

  var count: Int { endpoints.count }

  mutating func add() -> Int {
    endpoints.append(Endpoint())
    return endpoints.count - 1
  }

  func isReady(_ endpoint: Int) -> Bool { endpoints[endpoint].condition == .ready }

  /// True if the address is ready or has never been used.
  private func isCandidate(_ endpoint: Int) -> Bool {
    isReady(endpoint) || endpoints[endpoint].generation == 0
  }

  func hasCandidate(besides tried: [Int]) -> Bool {
    endpoints.indices.contains { isCandidate($0) && !tried.contains($0) }
  }

  /// The address for the next attempt of a call that has tried the addresses in `tried`.
  ///
  /// - Parameter strictly: use a tried address only if there is no other.
  func pick(avoiding tried: [Int], strictly: Bool = false, _ random: inout SplitMix64) -> Int {
    // If no address is ready, an ejected one gets the call: it may be back, and otherwise the error
    // says why it is not.
    func rank(_ endpoint: Int) -> Int {
      let rank = isReady(endpoint) ? 0 : isCandidate(endpoint) ? 2 : 4
      return tried.contains(endpoint) ? rank + (strictly ? 6 : 1) : rank
    }
    var best = Int.max
    var candidates = 0
    for endpoint in endpoints.indices {
      let rank = rank(endpoint)
      if rank < best {
        best = rank
        candidates = 0
      }
      if rank == best { candidates += 1 }
    }
    func candidate(_ number: Int) -> Int {
      var left = number
      for endpoint in endpoints.indices where rank(endpoint) == best {
        if left == 0 { return endpoint }
        left -= 1
      }
      preconditionFailure("candidate \(number) of \(candidates)")
    }
    let first = random.below(candidates)
    if candidates == 1 { return candidate(first) }
    var second = random.below(candidates - 1)
    if second >= first { second += 1 }
    let left = candidate(first)
    let right = candidate(second)
    return endpoints[right].callsInFlight < endpoints[left].callsInFlight ? right : left
  }

  mutating func begin(at endpoint: Int) -> Assignment {
    endpoints[endpoint].callsInFlight += 1
    return Assignment(endpoint: endpoint, generation: endpoints[endpoint].generation)
  }

  mutating func end(
    _ assignment: Assignment, _ verdict: Verdict, now: UInt64, _ random: inout SplitMix64
  ) {
    let endpoint = assignment.endpoint
    assert(
      endpoints[endpoint].callsInFlight > 0,
      "a call ends at address \(endpoint), which has \(endpoints[endpoint].callsInFlight)")
    endpoints[endpoint].callsInFlight -= 1
    guard assignment.generation == endpoints[endpoint].generation else { return }
    switch verdict {
    case .none: break
    case .good:
      endpoints[endpoint].condition = .ready
      endpoints[endpoint].failures = 0
      endpoints[endpoint].ejections = 0
    case .failed:
      endpoints[endpoint].failures += 1
      if endpoints[endpoint].failures >= policy.maximumFailures { eject(endpoint, now, &random) }
    case .lost:
      endpoints[endpoint].condition = .out(until: now)
      endpoints[endpoint].generation += 1
    case .unreachable: eject(endpoint, now, &random)
    }
  }

  private mutating func eject(_ endpoint: Int, _ now: UInt64, _ random: inout SplitMix64) {
    endpoints[endpoint].ejections += 1
    let delay = policy.ejection.delay(
      afterFailures: endpoints[endpoint].ejections, jitter: random.unit()
    ).wholeNanoseconds
    endpoints[endpoint].condition = .out(until: now + delay)
    endpoints[endpoint].generation += 1
  }

  /// The addresses to probe now. `endpoint` needs no probe, as it gets a call.
  mutating func dueProbes(besides endpoint: Int, now: UInt64) -> [Int] {
    var due: [Int] = []
    for other in endpoints.indices where other != endpoint {
      guard case .out(let until) = endpoints[other].condition, until <= now else { continue }
      endpoints[other].condition = .probing
      due.append(other)
    }
    return due
  }

  mutating func probed(_ endpoint: Int, connected: Bool, now: UInt64, _ random: inout SplitMix64) {
    // A call may have changed the condition already.
    guard endpoints[endpoint].condition == .probing else { return }
    if connected {
      endpoints[endpoint].condition = .ready
      // An address that has failed before accepts connections, but may still fail calls. So its
      // next failure ejects it again.
      if endpoints[endpoint].ejections > 0 {
        endpoints[endpoint].failures = max(0, policy.maximumFailures - 1)
      }
    } else {
      eject(endpoint, now, &random)
    }
  }
}
