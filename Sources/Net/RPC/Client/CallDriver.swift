import Base

extension ServiceClient {
  /// Performs the plan's actions in order until the call has its answer.
  ///
  /// - Parameter isStream: the assignment lasts until the stream ends, not only until it has begun.
  func run<Value: Sendable>(
    _ initial: CallPlan, isStream: Bool,
    _ body: @Sendable (CallPlan.Attempt) async -> Result<Value, RPCError>
  ) async throws(RPCError) -> Value {
    var plan = initial
    var event = CallPlan.Event.begin
    while true {
      for action in step(&plan, event) {
        switch action {
        case .probe(let endpoint): probe(endpoint)
        case .attempt(let attempt):
          switch await body(attempt) {
          case .success(let value):
            _ = step(&plan, isStream ? .streamBegan : .succeeded)
            return value
          case .failure(let error): event = .failed(error, hinted: leader(namedIn: error))
          }
        case .wait(let until): event = await Self.wait(until: until)
        case .fail(let error): throw error
        }
      }
    }
  }

  private static func wait(until moment: UInt64) async -> CallPlan.Event {
    let now = Runtime.clock.monotonicNanoseconds()
    do {
      if moment > now { try await Runtime.clock.sleep(for: .nanoseconds(moment - now)) }
      return .waited
    } catch {
      return .cancelled
    }
  }
}

/// A stream's assignment to its address. It is counted there until the stream has ended or was
/// released.
final class StreamAssignment: Sendable {
  private let client: ServiceClient
  private let assignment: Balancer.Assignment
  private let isCounted = Locked(false)

  init(_ client: ServiceClient, _ assignment: Balancer.Assignment) {
    self.client = client
    self.assignment = assignment
  }

  deinit { ended(RPCError(.cancelled, "the caller dropped the call")) }

  /// From now on this object reports how the assignment ends, instead of the plan that opened the
  /// stream.
  func begin() { isCounted.withLock { $0 = true } }

  /// Reports the end of the stream to the client. Only the first call counts.
  ///
  /// - Parameter error: nil if the call succeeded.
  func ended(_ error: RPCError?) {
    let counts = isCounted.withLock { isCounted in
      defer { isCounted = false }
      return isCounted
    }
    if counts { client.ended(assignment, error) }
  }
}
