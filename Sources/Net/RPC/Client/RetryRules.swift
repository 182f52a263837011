import Base
import Messages

/// Which errors justify repeating a call, and for how long (docs/formats/wire.md, "Retries").
///
/// Clients and handlers of calls share these rules. A call is repeated only by the caller that
/// holds all its data: an owner's daemon repeats what masters refuse, and the command line repeats
/// only what no daemon answered.
public enum RetryRules {
  /// Whether a later attempt may succeed.
  public static func isTransient(_ error: RPCError) -> Bool {
    guard error.reason?.patience != .zero else { return false }
    return switch error.code {
    case .unavailable, .aborted: true
    case .resourceExhausted:
      error.reason == .overloaded || error.reason == .queueFull || error.wasNotStarted
        || error.retryAfterMilliseconds != nil
    default: false
    }
  }

  /// Whether the command line repeats the call. A daemon repeats its own calls until the deadline,
  /// so its answer is final unless it had no room to begin.
  public static func isWorthRepeatingForPeople(_ error: RPCError) -> Bool {
    isTransient(error) && (!error.isAnswer || error.wasNotStarted)
  }

  static func mayRepeat(_ error: RPCError, _ idempotency: Idempotency) -> Bool {
    isTransient(error) && (error.wasNotStarted || idempotency != .unknown)
  }

  /// Whether the call may move to another address at once. The server must not have begun it. If
  /// the server has too many calls, they must not all move to the next address.
  static func mayMove(_ error: RPCError) -> Bool {
    // The certificate of another address may be valid.
    error.standing == .unsent
      ? error.code != .cancelled && error.code != .deadlineExceeded
      : error.standing == .refused && error.code == .unavailable
  }
}

extension Backoff {
  /// The delays between the attempts of a call.
  public static let ofCalls = Backoff(first: .milliseconds(50), longest: .seconds(2))
  /// Elections are short, so the wait for a leader does not grow.
  static let ofElections = Backoff(first: .milliseconds(30), longest: .milliseconds(30))
}

extension CallContext {
  /// Runs `body`, which must be safe to repeat, again after transient errors (``RetryRules``).
  ///
  /// If this call's deadline leaves no time for another attempt, the last error is thrown: it tells
  /// more than DEADLINE_EXCEEDED would.
  ///
  /// - Parameter attempts: the limit for work that a person waits for. An election may exceed it.
  public func retrying<Value: Sendable>(
    attempts: Int = .max, backoff: Backoff = .ofCalls, _ body: @Sendable () async throws -> Value
  ) async throws -> Value {
    var failures = 0
    var failuresSinceElection = 0
    var lasting: (reason: Reason?, since: Instant) = (nil, .now)
    return try await backoff.run(body) { error, _ in
      guard let error = error as? RPCError, RetryRules.isTransient(error) else { return nil }
      failures += 1
      if failures >= attempts, error.notLeader == nil { return nil }
      if error.reason != lasting.reason { lasting = (error.reason, .now) }
      if let patience = error.reason?.patience, lasting.since + patience <= .now { return nil }
      failuresSinceElection = error.notLeader == nil ? failuresSinceElection + 1 : 0
      let delays = error.notLeader == nil ? backoff : .ofElections
      let pause = delays.delay(afterFailures: failuresSinceElection)
      return pause < remaining ? pause : nil
    }
  }
}
