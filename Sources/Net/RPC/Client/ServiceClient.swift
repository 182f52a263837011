import Base
import Logging
import Messages

/// Makes calls to one service that runs at several addresses. It balances calls, repeats them if
/// that is safe, and follows the leader.
///
/// A call ends once, with one status, before its deadline. Each attempt gets the time that is left.
/// Cancelling the caller's task cancels the attempt.
public final class ServiceClient: Sendable {
  /// One server that a client may call: its address, and optionally the node name that its
  /// certificate must have.
  public struct Endpoint: Sendable, Hashable {
    public var address: Address
    public var node: String?

    public init(_ address: Address, node: String? = nil) {
      self.address = address
      self.node = node
    }
  }

  /// The settings of a ``ServiceClient``: retries, health checks, connection limits, and whether it
  /// follows the leader.
  public struct Configuration: Sendable {
    public var retries = FailoverPolicy()
    public var health = HealthPolicy()
    public var limits = ConnectionLimits()
    /// Whether the client sends its calls to the leader among its servers. If a server answers that
    /// another one leads (`NotLeader`), the call is repeated there, and later calls go there first.
    public var followsLeader = false
    /// A function that the client calls if a server names a leader that is not among the client's
    /// configured addresses. It returns that leader's endpoint, or nil to refuse that leader.
    /// Without this function, a server can redirect a client to the configured addresses only.
    public var findLeader: (@Sendable (NotLeader) -> Endpoint?)?

    public init() {}
  }

  struct State {
    var core: ClientCore
    var endpoints: [Endpoint]
    var channels: [Channel]
    var added = 0
    var isClosed = false
  }

  let state: Locked<State>
  private let configuration: Configuration
  private let makeChannel: @Sendable (Endpoint) -> Channel

  /// The most addresses that ``add(_:)`` and `findLeader` may add in all.
  private static let maximumAddedEndpoints = 16

  /// Creates a client with one TLS channel for each server of the service.
  ///
  /// - Parameters:
  ///   - endpoints: the servers; at least one.
  ///   - tls: the client's certificate, and the certificate authority that it trusts.
  ///   - expectation: the cluster, role and site that each server's certificate must name. If an
  ///     endpoint has no `node`, the server must have the expectation's `node`, unless that is nil
  ///     too.
  ///   - group: the event loops that run the connections.
  ///   - logger: the log of the channels.
  ///   - configuration: the rules for retries, for failing servers and for following the leader.
  ///   - entropy: the source of randomness for choosing a server and for the pauses between
  ///     retries.
  ///   - interceptors: the observers of the calls on each channel.
  public convenience init(
    _ endpoints: [Endpoint], tls: TLSContext, expecting expectation: PeerExpectation,
    group: EventLoopGroup, logger: Logger, configuration: Configuration = Configuration(),
    entropy: any Entropy = Runtime.entropy, interceptors: [any ClientInterceptor] = []
  ) {
    let makeChannel = { @Sendable (endpoint: Endpoint) in
      Channel(
        address: endpoint.address, tls: tls,
        expecting: PeerExpectation(
          cluster: expectation.cluster, role: expectation.role,
          node: endpoint.node ?? expectation.node, site: expectation.site),
        group: group, logger: logger, limits: configuration.limits, interceptors: interceptors)
    }
    self.init(
      endpoints, channels: endpoints.map(makeChannel), configuration: configuration,
      entropy: entropy, makeChannel: makeChannel)
  }

  /// Creates a client over channels that the caller has created. ``close()`` closes them.
  public convenience init(
    over channels: [Channel], configuration: Configuration = Configuration(),
    entropy: any Entropy = Runtime.entropy
  ) {
    self.init(
      channels.map { Endpoint($0.address) }, channels: channels, configuration: configuration,
      entropy: entropy, makeChannel: { _ in channels[0] })
  }

  private init(
    _ endpoints: [Endpoint], channels: [Channel], configuration: Configuration,
    entropy: any Entropy, makeChannel: @escaping @Sendable (Endpoint) -> Channel
  ) {
    self.configuration = configuration
    self.makeChannel = makeChannel
    let core = ClientCore(
      endpoints: endpoints.count, policy: configuration.retries, health: configuration.health,
      followsLeader: configuration.followsLeader, seed: entropy.uniform(below: .max))
    state = Locked(State(core: core, endpoints: endpoints, channels: channels))
  }

  /// The addresses of all servers, joined by commas, for messages.
  public var addresses: String {
    state.withLock { $0.endpoints.map { "\($0.address)" }.joined(separator: ", ") }
  }

  /// Closes all channels of the client: new calls fail, and running calls can finish.
  public func close() {
    let channels = state.withLock { state in
      state.isClosed = true
      return state.channels
    }
    for channel in channels { channel.close() }
  }

  // MARK: calls

  /// Calls a method with one request, and returns its one reply.
  ///
  /// If the schema marks the method as idempotent or without side effects, the call is repeated
  /// after UNAVAILABLE, ABORTED and overload, within the limits of the client's ``FailoverPolicy``.
  /// Any other call is repeated only if no server has begun it.
  public func unary<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ options: CallOptions
  ) async throws(RPCError) -> Reply {
    let plan = plan(method.name, method.idempotency, options)
    return try await run(plan, isStream: false) { attempt in
      do throws(RPCError) {
        let channel = try self.channel(attempt.endpoint)
        return .success(
          try await channel.unary(method, request, Self.options(options, for: attempt)))
      } catch {
        return .failure(error)
      }
    }
  }

  /// Begins a call whose request and reply may be streams. If no connection can be made, it tries
  /// other addresses. Once the stream has begun it is not repeated, because only the caller knows
  /// what it did before it failed.
  public func open<Request, Reply>(
    _ method: Method<Request, Reply>, _ options: CallOptions
  ) async throws(RPCError) -> ClientCall<Request, Reply> {
    let plan = plan(method.name, .unknown, options)
    return try await run(plan, isStream: true) { attempt in
      let assignment = StreamAssignment(self, attempt.assignment)
      var options = Self.options(options, for: attempt)
      options.observer = assignment
      do throws(RPCError) {
        let call = try await self.channel(attempt.endpoint).open(method, options)
        assignment.begin()
        return .success(call)
      } catch {
        return .failure(error)
      }
    }
  }

  private func plan(
    _ method: String, _ idempotency: Idempotency, _ options: CallOptions
  ) -> CallPlan {
    CallPlan(
      method: method, idempotency: idempotency,
      deadlineNanoseconds: Runtime.clock.monotonicNanoseconds() + options.timeout.wholeNanoseconds,
      waitsForReady: options.waitsForReady)
  }

  private static func options(
    _ options: CallOptions, for attempt: CallPlan.Attempt
  ) -> CallOptions {
    var options = options
    options.timeout = .nanoseconds(Int64(attempt.timeoutNanoseconds))
    // Waiting at one address would keep the call from the others.
    options.waitsForReady = false
    // This client knows all addresses, so it decides where the call goes next.
    options.movesWithinChannel = false
    return options
  }

  func channel(_ endpoint: Int) throws(RPCError) -> Channel {
    let channel = state.withLock { $0.isClosed ? nil : $0.channels[endpoint] }
    guard let channel else { throw RPCError(.cancelled, "the client is closed") }
    return channel
  }

  // MARK: for the driver of calls

  func step(_ plan: inout CallPlan, _ event: CallPlan.Event) -> [CallPlan.Action] {
    state.withLock { state in
      let now = Runtime.clock.monotonicNanoseconds()
      // A call to a machine that is switched off would wait for the whole handshake.
      for (endpoint, channel) in state.channels.enumerated() {
        guard channel.wentSilent.exchange(false, ordering: .relaxed) else { continue }
        state.core.end(state.core.balancer.begin(at: endpoint), RPCError(.silent, ""), now: now)
      }
      return plan.step(event, now: now, &state.core)
    }
  }

  /// Notes that a call of `open` has ended.
  func ended(_ assignment: Balancer.Assignment, _ error: RPCError?) {
    // A stream begins before its server can refuse it as a follower.
    if let error, configuration.followsLeader, error.wasNotStarted,
      let notLeader = error.notLeader
    {
      let hinted = leader(namedIn: error)
      state.withLock {
        _ = $0.core.leadership.denied(by: assignment.endpoint, hinted: hinted, term: notLeader.term)
      }
    }
    state.withLock { state in
      state.core.end(assignment, error, now: Runtime.clock.monotonicNanoseconds())
      if error == nil { state.core.budget.succeeded() }
    }
  }

  /// Connects to an ejected address, so that no call has to find out whether it is back.
  func probe(_ endpoint: Int) {
    guard let channel = try? channel(endpoint) else { return }
    Task { [timeout = configuration.health.probeTimeout] in
      var connected = true
      do {
        try await channel.connect(timeout: timeout)
      } catch {
        connected = false
      }
      state.withLock { state in
        state.core.balancer.probed(
          endpoint, connected: connected, now: Runtime.clock.monotonicNanoseconds(),
          &state.core.random)
      }
    }
  }

  /// The address of the leader that the error names; nil if this client may not use it.
  func leader(namedIn error: RPCError) -> Int? {
    guard configuration.followsLeader, error.wasNotStarted, let named = error.notLeader,
      !named.node.isEmpty || !named.address.isEmpty
    else { return nil }
    // Only configured addresses override the hint. An added one may be out of date.
    if let known = state.withLock({ Self.find(named, in: $0.endpoints.dropLast($0.added)) }) {
      return known
    }
    return configuration.findLeader?(named).flatMap(index(adding:))
  }

  /// Adds server addresses that later calls of this client may use. Ignores addresses that the
  /// client already has. A client adds at most 16 addresses in its lifetime, and ignores further
  /// ones.
  public func add(_ endpoints: [Endpoint]) {
    for endpoint in endpoints { _ = index(adding: endpoint) }
  }

  private func index(adding found: Endpoint) -> Int? {
    state.withLock { state in
      if let known = state.endpoints.firstIndex(of: found) { return known }
      guard state.added < Self.maximumAddedEndpoints, !state.isClosed else { return nil }
      state.added += 1
      state.endpoints.append(found)
      state.channels.append(makeChannel(found))
      return state.core.balancer.add()
    }
  }

  private static func find(_ named: NotLeader, in endpoints: [Endpoint]) -> Int? {
    if let byNode = endpoints.firstIndex(where: { $0.node != nil && $0.node == named.node }) {
      return byNode
    }
    guard let address = Address(named.address) else { return nil }
    // An address that belongs to another node would refuse this client.
    return endpoints.firstIndex {
      $0.address == address && ($0.node == nil || named.node.isEmpty)
    }
  }
}
