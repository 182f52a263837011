import Base
import Messages

/// The rules that decide after which errors an RPC call is repeated, and for how long
/// (docs/formats/wire.md, "Retries").
///
/// Clients and handlers of calls share these rules. A call is repeated only by the caller that
/// holds all its data: an owner's daemon repeats the calls that masters refuse, and the command
/// line repeats only the calls that no daemon has answered or begun.
public enum RetryRules {
  /// Whether the error is temporary, so that a later attempt of the call may succeed.
  public static func isTransient(_ error: RPCError) -> Bool {
    guard error.reason?.retryWindow != .zero else { return false }
    return switch error.code {
    case .unavailable, .aborted: true
    case .resourceExhausted:
      error.reason == .overloaded || error.reason == .queueFull || error.wasNotStarted
        || error.retryAfterMilliseconds != nil
    default: false
    }
  }

  /// Whether the command line should repeat an RPC call that has failed with this error. That holds
  /// if the error is temporary (``isTransient(_:)``), and the daemon has either not answered or not
  /// begun the call. Any other answer is final, because the daemon has already made its own
  /// retries.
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
  /// The default pauses between the attempts of a failed RPC call. They grow from 50 ms to 2 s.
  public static let ofCalls = Backoff(first: .milliseconds(50), longest: .seconds(2))
  /// The delays while a leader is elected. Elections are short, so the delay does not grow.
  static let ofElections = Backoff(first: .milliseconds(30), longest: .milliseconds(30))
}

extension CallContext {
  /// Runs `body`, and runs it again after a pause each time it throws a temporary ``RPCError``
  /// (``RetryRules/isTransient(_:)``). Handlers use it for their own calls to other daemons.
  ///
  /// It gives up, and throws the last error of `body`, if the deadline of the served call leaves no
  /// time for another attempt. It also gives up if the errors have had the same `reason` for the
  /// time that `Reason.retryWindow` allows.
  ///
  /// - Parameters:
  ///   - attempts: the most runs of `body`. After the error that a server is not the leader, `body`
  ///     runs again even beyond this limit.
  ///   - backoff: the pauses between the runs.
  ///   - body: the work, which must be safe to repeat.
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
      if let retryWindow = error.reason?.retryWindow, lasting.since + retryWindow <= .now {
        return nil
      }
      failuresSinceElection = error.notLeader == nil ? failuresSinceElection + 1 : 0
      let delays = error.notLeader == nil ? backoff : .ofElections
      let pause = delays.delay(afterFailures: failuresSinceElection)
      return pause < remaining ? pause : nil
    }
  }
}
