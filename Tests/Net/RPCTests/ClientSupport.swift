import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// Drives the plan of one call with scripted results and simulated time. The call begins at once.
struct PlanScript {
  var core: ClientCore
  var plan: CallPlan
  var now: UInt64 = 1_000_000_000
  /// The attempt that runs now.
  var running: CallPlan.Attempt?
  /// The end of the current wait; nil if the call does not wait.
  var waitsUntil: UInt64?
  /// The outcomes of the call. More than one is a bug.
  var endings: [Result<CallPlan.Attempt, RPCError>] = []
  var begun: [CallPlan.Attempt] = []

  static let millisecond: UInt64 = 1_000_000

  init(
    endpoints: Int = 3, ready: Bool = true, idempotency: Idempotency = .noSideEffects,
    timeoutMilliseconds: UInt64 = 10_000, waitsForReady: Bool = false,
    policy: FailoverPolicy = FailoverPolicy(), health: HealthPolicy = HealthPolicy(),
    followsLeader: Bool = false, seed: UInt64 = 1
  ) {
    core = ClientCore(
      endpoints: endpoints, policy: policy, health: health, followsLeader: followsLeader,
      seed: seed)
    plan = CallPlan(
      method: "a/B", idempotency: idempotency,
      deadlineNanoseconds: now + timeoutMilliseconds * Self.millisecond,
      waitsForReady: waitsForReady)
    if ready {
      for endpoint in 0..<endpoints {
        let assignment = core.balancer.begin(at: endpoint)
        core.end(assignment, nil, now: 0)
      }
    }
    step(.begin)
  }

  /// Begins another call of the same client.
  mutating func next(
    idempotency: Idempotency = .noSideEffects, timeoutMilliseconds: UInt64 = 10_000
  ) {
    plan = CallPlan(
      method: "a/B", idempotency: idempotency,
      deadlineNanoseconds: now + timeoutMilliseconds * Self.millisecond)
    running = nil
    waitsUntil = nil
    endings = []
    begun = []
    step(.begin)
  }

  mutating func step(_ event: CallPlan.Event) {
    for action in plan.step(event, now: now, &core) {
      switch action {
      case .attempt(let attempt):
        running = attempt
        begun.append(attempt)
      case .wait(let until): waitsUntil = until
      case .probe: break
      case .fail(let error): endings.append(.failure(error))
      }
    }
  }

  mutating func succeed() {
    guard let attempt = running.take() else {
      Issue.record("no attempt runs")
      return
    }
    endings.append(.success(attempt))
    step(.succeeded)
  }

  mutating func fail(_ error: RPCError, hinted: Int? = nil) {
    guard running.take() != nil else {
      Issue.record("no attempt runs")
      return
    }
    step(.failed(error, hinted: hinted))
  }

  /// Advances the time to the end of the wait.
  mutating func elapse() {
    guard let until = waitsUntil.take() else {
      Issue.record("nothing to wait for")
      return
    }
    now = max(now, until)
    step(.waited)
  }

  /// Cancels the call during a wait.
  mutating func cancel() {
    waitsUntil = nil
    step(.cancelled)
  }

  var error: RPCError? {
    if case .failure(let error) = endings.first { error } else { nil }
  }

  /// The remaining wait.
  var waitMilliseconds: Double? {
    waitsUntil.map { Double($0 - now) / Double(Self.millisecond) }
  }
}

extension RPCError {
  /// This error as a client receives it in a trailer.
  var answered: RPCError { RPCError(receivedIn: Trailer(answering: self)) ?? self }
}

let unavailable = RPCError(.unavailable, "trouble").answered
let overloaded = RPCError(.overloaded, "busy").answered
let draining = RPCError(.draining, "bye").asRefusal.answered
let unreachable = RPCError(.unavailable, "cannot connect").asUnsent
let connectionLost = RPCError(.unavailable, "the peer closed the connection")

/// A method that is marked as idempotent, and the same method without the mark.
let idempotentMethod = SlaveCloudMethods.slaveStatus
let nonIdempotentMethod = Method<Empty, SlaveStatusReply>(
  idempotentMethod.name, clientStreams: false, serverStreams: false)

/// Several servers of one certificate authority.
final class Cluster: Sendable {
  let harnesses: [Harness]
  let authority: TestAuthority

  /// - Parameter body: answers calls; its first argument is the server's index.
  init(
    _ count: Int,
    _ body: @escaping @Sendable (Int, CallContext) async throws -> SlaveStatusReply
  ) throws {
    let authority = try TestAuthority()
    self.authority = authority
    harnesses = try (0..<count).map { index in
      try Harness(
        authority: authority, credentials: authority.credentials(.slave, "scs-\(index + 1)")
      ) { router in
        router.unary(idempotentMethod) { _, context in try await body(index, context) }
      }
    }
  }

  func address(_ index: Int) -> Address {
    Address(host: "127.0.0.1", port: harnesses[index].server.port)
  }

  func client(
    _ configuration: ServiceClient.Configuration = .init(), servers: [Int]? = nil
  ) throws -> ServiceClient {
    ServiceClient(
      (servers ?? Array(harnesses.indices)).map {
        ServiceClient.Endpoint(address($0), node: "scs-\($0 + 1)")
      },
      tls: try .client(authority.credentials(.master, "node-1")),
      expecting: PeerExpectation(cluster: "test", role: .slave), group: harnesses[0].group,
      logger: harnesses[0].logger, configuration: configuration,
      entropy: SeededEntropy(seed: 1))
  }
}

func reply(_ shadows: Int) -> SlaveStatusReply {
  SlaveStatusReply(shadows: UInt64(shadows))
}

extension ServiceClient {
  /// The calls in flight at all addresses.
  var callsInFlight: Int {
    state.withLock { $0.core.balancer.endpoints.reduce(0) { $0 + $1.callsInFlight } }
  }

  /// The number of configured addresses and of those that `findLeader` added.
  var endpointCount: Int { state.withLock { $0.endpoints.count } }

  func ask(
    _ method: Method<Empty, SlaveStatusReply> = idempotentMethod,
    _ options: CallOptions = .patient
  ) async throws(RPCError) -> Int {
    Int(try await unary(method, Empty(), options).shadows)
  }

  /// Calls until every server has answered, so that all addresses are ready.
  func warmUp(servers: Int) async throws {
    var met: Set<Int> = []
    try await eventually {
      met.insert(try await ask())
      return met.count == servers
    }
  }
}
