import Messages

/// Which errors justify repeating a call, and for how long (docs/formats/wire.md, "Retries").
///
/// ``ServiceClient`` and ``Retry`` share these rules. A call is repeated only by the caller that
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
