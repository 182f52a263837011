import Messages

/// Decides which attempts one call makes, when, and at which address. One attempt runs at a time.
///
/// A value without clock or sockets. Its driver performs the actions and reports their results.
struct CallPlan {
  struct Attempt: Equatable, Sendable {
    let assignment: Balancer.Assignment
    let timeoutNanoseconds: UInt64

    var endpoint: Int { assignment.endpoint }
  }

  enum Event: Sendable {
    case begin
    case succeeded
    /// A stream has begun. Its ``StreamAssignment`` reports how the assignment ends.
    case streamBegan
    /// The attempt has failed.
    ///
    /// - Parameter hinted: the address of the leader that the error names, if the client may use
    ///   it.
    case failed(RPCError, hinted: Int?)
    /// The wait of ``Action/wait(until:)`` is over.
    case waited
    /// The caller cancelled the call during a wait.
    case cancelled
  }

  enum Action: Equatable {
    case probe(Int)
    case attempt(Attempt)
    /// Wait until this time of the monotonic clock, in nanoseconds.
    case wait(until: UInt64)
    /// The call fails with this error.
    case fail(RPCError)
  }

  private enum State {
    case idle
    case attempting(Attempt)
    case waiting
    case finished
  }

  private let method: String
  private let idempotency: Idempotency
  private let deadline: UInt64
  private let waitsForReady: Bool
  private var state = State.idle
  private var tried: [Int] = []
  /// Attempts that are counted against the policy's maximum.
  private var spent = 0
  private var retries = 0
  private var redirects = 0
  private var leaderWaits = 0
  private var lastError: RPCError?

  init(
    method: String, idempotency: Idempotency, deadlineNanoseconds: UInt64,
    waitsForReady: Bool = false
  ) {
    self.method = method
    self.idempotency = idempotency
    self.deadline = deadlineNanoseconds
    self.waitsForReady = waitsForReady
  }

  /// Returns the actions that follow an event: none once the call has its answer. Otherwise the
  /// last action is an attempt, a wait or the call's failure, and probes come before it.
  mutating func step(_ event: Event, now: UInt64, _ core: inout ClientCore) -> [Action] {
    switch (event, state) {
    case (.begin, .idle):
      spent = 1
      return start(now, &core)
    case (.succeeded, .attempting(let attempt)):
      state = .finished
      core.end(attempt.assignment, nil, now: now)
      core.budget.succeeded()
      return []
    case (.streamBegan, .attempting):
      state = .finished
      return []
    case (.failed(let error, let hinted), .attempting(let attempt)):
      core.end(attempt.assignment, error, now: now)
      defer { lastError = error }
      return failed(attempt, error, hinted, now, &core)
    case (.waited, .waiting): return start(now, &core)
    case (.cancelled, .waiting): return fail(RPCError(.cancelled, "the caller cancelled"))
    default: preconditionFailure("\(event) while \(state)")
    }
  }

  // MARK: attempts

  private mutating func start(
    _ now: UInt64, at target: Int? = nil, _ core: inout ClientCore
  ) -> [Action] {
    guard now < deadline else {
      return fail(RPCError(.deadlineExceeded, "no time is left for \(method)"))
    }
    let assignment = core.begin(avoiding: tried, at: target)
    tried.removeAll { $0 == assignment.endpoint }
    tried.append(assignment.endpoint)
    let attempt = Attempt(assignment: assignment, timeoutNanoseconds: deadline - now)
    state = .attempting(attempt)
    let probes = core.balancer.dueProbes(besides: assignment.endpoint, now: now)
    return probes.map { .probe($0) } + [.attempt(attempt)]
  }

  private mutating func fail(_ error: RPCError) -> [Action] {
    state = .finished
    // The error before a timeout is more useful than the timeout.
    guard error.code == .deadlineExceeded, let lastError, lastError != error else {
      return [.fail(error)]
    }
    var error = error
    error.message += "; before that: \(lastError)"
    return [.fail(error)]
  }

  // MARK: failures

  private mutating func failed(
    _ attempt: Attempt, _ error: RPCError, _ hinted: Int?, _ now: UInt64, _ core: inout ClientCore
  ) -> [Action] {
    if core.followsLeader, error.wasNotStarted, let notLeader = error.notLeader {
      let leader = core.leadership.denied(
        by: attempt.endpoint, hinted: hinted, term: notLeader.term)
      return seekLeader(leader, error, now, &core)
    }
    if core.followsLeader, error.wasNotStarted, error.reason == .leadershipChanges {
      // An election is over only when the new leader has committed its first entry.
      return seekLeader(nil, error, now, &core)
    }
    if RetryRules.mayMove(error), core.balancer.hasCandidate(besides: tried) {
      let other = core.balancer.pick(avoiding: tried, strictly: true, &core.random)
      return start(now, at: other, &core)
    }
    if core.followsLeader, core.policy.waitsForLostLeader, error.standing == .unsent,
      RetryRules.isTransient(error)
    {
      return seekLeader(nil, error, now, &core)
    }
    if waitsForReady, error.standing == .unsent, RetryRules.isTransient(error) {
      // Nothing reaches a server, so the attempt is not counted. The channel paces its connections.
      retries += 1
      return wait(before: retries - 1, error, now, &core)
    }
    if RetryRules.isTransient(error) { core.budget.spend() }
    guard RetryRules.mayRepeat(error, idempotency), spent < core.policy.maximumAttempts,
      core.budget.allowsMore
    else { return fail(error) }
    spent += 1
    retries += 1
    return wait(before: retries - 1, error, now, &core)
  }

  private mutating func seekLeader(
    _ leader: Int?, _ error: RPCError, _ now: UInt64, _ core: inout ClientCore
  ) -> [Action] {
    if let leader, redirects < core.policy.maximumRedirects {
      redirects += 1
      return start(now, at: leader, &core)
    }
    // Two servers may name each other as leader until they agree.
    guard leaderWaits < core.policy.maximumLeaderWaits else { return fail(error) }
    leaderWaits += 1
    redirects = 0
    return wait(before: leaderWaits - 1, error, now, &core)
  }

  /// Waits before the next attempt; fails with `error` if the deadline leaves no time for one.
  private mutating func wait(
    before number: Int, _ error: RPCError, _ now: UInt64, _ core: inout ClientCore
  ) -> [Action] {
    var delay = core.policy.backoff.delay(afterFailures: number + 1, jitter: core.random.unit())
      .wholeNanoseconds
    if let milliseconds = error.retryAfterMilliseconds {
      let asked = Double(milliseconds) * (1 + 0.2 * core.random.unit()) * 1_000_000
      delay = max(delay, UInt64(asked))
    }
    guard now < deadline, delay < deadline - now else { return fail(error) }
    // If every address has been tried, only the last one is avoided.
    if tried.count == core.balancer.count { tried.removeFirst(tried.count - 1) }
    state = .waiting
    return [.wait(until: now + delay)]
  }
}
