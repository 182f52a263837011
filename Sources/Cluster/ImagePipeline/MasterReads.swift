import RPC

/// Read requests to the masters. The leader has the current state. Any other master has a slightly
/// older one.
public struct MasterReads: Sendable {
  private let leader: ServiceClient
  private let any: ServiceClient?

  /// - Parameter any: a client for whichever master answers. Nil uses only the leader.
  public init(leader: ServiceClient, any: ServiceClient? = nil) {
    self.leader = leader
    self.any = any
  }

  /// Sends a read request. If an older state is allowed, any master may answer, so reads continue
  /// while there is no leader.
  ///
  /// - Parameters:
  ///   - maximumAgeMilliseconds: the largest allowed age, from the client's request. 0 requires the
  ///     current state.
  ///   - body: must be safe to repeat.
  public func ask<Answer: Sendable>(
    maximumAgeMilliseconds: UInt64, within context: CallContext,
    _ body: @Sendable (ServiceClient) async throws -> Answer
  ) async throws -> Answer {
    guard maximumAgeMilliseconds > 0, let any else {
      return try await Retry.briefly.run(within: context) { try await body(leader) }
    }
    do {
      return try await Retry(maximumAttempts: 2).run(within: context) { try await body(any) }
    } catch let old as RPCError where Self.mayBeOtherwiseNow(old) {
      // The other master's state may be too old, or an image may have been added or deleted since.
      // Ask the leader.
      do { return try await body(leader) } catch let error as RPCError
        where error.code == .unavailable
      {
        throw old.code == .unavailable ? error : old
      }
    }
  }

  private static func mayBeOtherwiseNow(_ error: RPCError) -> Bool {
    switch error.code {
    case .cancelled, .deadlineExceeded, .invalidArgument, .permissionDenied, .unauthenticated: false
    default: true
    }
  }
}
