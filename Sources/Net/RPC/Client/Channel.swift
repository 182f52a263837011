import Base
import Logging
import Messages
import Synchronization

/// Makes RPC calls to one server over one connection. The first call opens the connection. If the
/// connection is lost, the next call opens a new one.
///
/// A ``Dialer`` can also create a channel with a list of servers. Such a channel connects to the
/// first of them that answers.
public final class Channel: @unchecked Sendable {
  typealias Acquired = (Result<Connection, RPCError>) -> Void

  private struct Waiter {
    let id: UInt64
    let waitsForReady: Bool
    let done: Acquired
    var timer: TimerID?
  }

  private enum State {
    case idle
    case connecting
    case ready(Connection)
    /// The last attempt failed. A timer allows the next one.
    case backingOff(RPCError)
    case closed
  }

  public let address: Address
  let destination: Destination
  private var standIns: StandIns?
  private let limits: ConnectionLimits
  private let interceptors: [any ClientInterceptor]
  let loop: EventLoop
  /// The group of the loop. The channel holds it, because its loops stop when it is released.
  private let group: EventLoopGroup?
  /// The event loop of the channel's connection. A task that runs on this executor makes its RPC
  /// calls without a change of threads, which is faster.
  public var executor: any TaskExecutor { loop }
  private let logger: Logger
  /// Whether a server has stopped answering, also between two calls. The code that reads this flag
  /// clears it.
  let wentSilent = Atomic(false)
  private let connectedNode = Locked<String?>(nil)
  // The properties below are confined to the loop.
  private var state = State.idle
  private var waiters: [Waiter] = []
  private var lastWaiter: UInt64 = 0
  private var failures = 0
  /// The address of the server whose connection has failed since the last attempt.
  private var suspect: String?
  /// Why the last attempt failed; nil once one succeeds.
  private var lastFailure: RPCError?
  private var contactCheck = ContactCheck()

  /// How often a call moves to the next connection because a leaving server has not begun it.
  private static let maximumMoves = 3
  /// How often a channel with stand-ins checks that it still has the right server.
  private static let reviewMilliseconds: UInt64 = 3000

  public convenience init(
    address: Address, tls: TLSContext, expecting expectation: PeerExpectation,
    group: EventLoopGroup, logger: Logger, limits: ConnectionLimits = ConnectionLimits(),
    interceptors: [any ClientInterceptor] = []
  ) {
    self.init(
      address: address, connector: SocketConnector(address: address, tls: tls),
      expecting: expectation, loop: group.nextLoop(), logger: logger, limits: limits,
      interceptors: interceptors, group: group)
  }

  package init(
    address: Address, connector: any Connector, expecting expectation: PeerExpectation,
    loop: EventLoop, logger: Logger, limits: ConnectionLimits = ConnectionLimits(),
    interceptors: [any ClientInterceptor] = [], group: EventLoopGroup? = nil
  ) {
    self.group = group
    self.address = address
    destination = Destination(connector: connector, expectation: expectation)
    self.limits = limits
    self.logger = logger
    self.interceptors = interceptors
    self.loop = loop
  }

  /// Connects to the first of several servers that answers, with the settings of the model.
  convenience init(_ standIns: StandIns, like model: Channel) {
    self.init(
      address: model.address, connector: model.destination.connector,
      expecting: model.destination.expectation, loop: model.loop, logger: model.logger,
      limits: model.limits, interceptors: model.interceptors, group: model.group)
    self.standIns = standIns
    hasStandIns = true
  }

  /// Whether a ``Dialer`` has created the channel with a list of servers, so that it can connect to
  /// another one if the present one fails.
  public private(set) var hasStandIns = false

  /// The name of the server of the latest connection, as its certificate gives it; nil before the
  /// first connection.
  public var lastNode: String? { connectedNode.withLock { $0 } }

  /// Drains the connection, which must not outlive its channel, even if ``close()`` was not called.
  deinit {
    if case .ready(let connection) = state { loop.execute { connection.drain() } }
  }

  // MARK: calls

  /// Calls a method with one request, and returns its one reply.
  public func unary<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ options: CallOptions
  ) async throws(RPCError) -> Reply {
    var options = options
    for interceptor in interceptors { interceptor.begins(method.name, &options) }
    let began = loop.nowNanoseconds()
    let deadline = began + options.timeoutNanoseconds
    var result =
      deadline > began
      ? await once(method, request, options, deadline) : .failure(Self.noTime(method.name))
    var moves = 0
    while case .failure(let error) = result, error.reason == .draining, error.wasNotStarted,
      options.movesWithinChannel, moves < Self.maximumMoves, loop.nowNanoseconds() < deadline
    {
      moves += 1
      result = await once(method, request, options, deadline)
    }
    if !interceptors.isEmpty {
      var error: RPCError?
      if case .failure(let failure) = result { error = failure }
      let taken = loop.nowNanoseconds() - began
      for interceptor in interceptors.reversed() {
        interceptor.ended(method.name, options, error, nanoseconds: taken)
      }
    }
    return try result.get()
  }

  private static func noTime(_ method: String) -> RPCError {
    RPCError(.deadlineExceeded, "no time is left for \(method)").asUnsent
  }

  private func once<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ options: CallOptions,
    _ deadline: UInt64
  ) async -> Result<Reply, RPCError> {
    let receiver = UnaryReceiver<Reply>(method: method.name, loop: loop)
    let result = await withTaskCancellationHandler {
      await withUnsafeContinuation { (continuation: UnaryReceiver<Reply>.Continuation) in
        if loop.inLoop {
          begin(receiver, continuation, method.name, request, options, deadline)
        } else {
          loop.execute { [self] in
            begin(receiver, continuation, method.name, request, options, deadline)
          }
        }
      }
    } onCancel: {
      receiver.cancel()
    }
    loop.handover.take()
    return result
  }

  private func begin<Request: WireMessage, Reply>(
    _ receiver: UnaryReceiver<Reply>, _ continuation: UnaryReceiver<Reply>.Continuation,
    _ method: String, _ request: Request, _ options: CallOptions, _ deadline: UInt64
  ) {
    guard receiver.begin(continuation) else { return }
    if case .ready(let connection) = state,
      send(receiver, on: connection, method, request, options, deadline)
    {
      return
    }
    let id = acquire(deadline, options.waitsForReady) { [self] result in
      receiver.stopWaiting = nil
      switch result {
      case .failure(let error): receiver.finish(.failure(error))
      case .success(let connection):
        if !send(receiver, on: connection, method, request, options, deadline) {
          receiver.finish(.failure(leaving))
        }
      }
    }
    if let id { receiver.stopWaiting = { [weak self] in self?.forget(id) } }
  }

  private var leaving: RPCError {
    RPCError(.draining, "\(address) closed the new connection at once")
      .asUnsent
  }

  /// Starts a unary call on a connection. Returns false if the connection takes no new calls.
  private func send<Request: WireMessage, Reply>(
    _ receiver: UnaryReceiver<Reply>, on connection: Connection, _ method: String,
    _ request: Request, _ options: CallOptions, _ deadline: UInt64
  ) -> Bool {
    if receiver.isOver { return true }
    guard
      let stream = connection.open(method, options.metadata, deadlineNanoseconds: deadline)
    else {
      if connection.isLeaving {
        lost(connection)
        return false
      }
      receiver.finish(.failure(full))
      return true
    }
    receiver.begun(stream)
    if let failure = connection.send(request, on: stream, ends: true) {
      connection.cancelStream(stream, failure)
    }
    return true
  }

  private var full: RPCError {
    RPCError(.resourceExhausted, "\(address) accepts no more calls on this connection").asUnsent
  }

  /// Begins a call whose request and reply may be streams, and returns the object that sends and
  /// receives them.
  public func open<Request, Reply>(
    _ method: Method<Request, Reply>, _ options: CallOptions
  ) async throws(RPCError) -> ClientCall<Request, Reply> {
    var options = options
    for interceptor in interceptors { interceptor.begins(method.name, &options) }
    let began = loop.nowNanoseconds()
    let deadline = began + options.timeoutNanoseconds
    guard deadline > began else { throw Self.noTime(method.name) }
    for _ in 0...Self.maximumMoves {
      let connection = try await acquire(deadline, options.waitsForReady)
      switch await begin(method.name, options, on: connection, deadline) {
      case .begun(let stream):
        return ClientCall(stream: stream, method: method.name, observer: options.observer)
      case .full: throw full
      // The connection was closed between the two steps. Use the next one.
      case .leaving: continue
      }
    }
    throw leaving
  }

  /// Makes a connection if there is none, and waits for it until the timeout.
  func connect(timeout: Duration) async throws(RPCError) {
    let nanoseconds = CallOptions(timeout: timeout).timeoutNanoseconds
    _ = try await acquire(loop.nowNanoseconds() + nanoseconds, true)
  }

  /// Pings the server or connects to it, and returns what is known about its machine so far.
  func contact() async -> Contact {
    await withUnsafeContinuation { done in
      loop.execute { [self] in
        switch state {
        case .ready(let connection): contactCheck.ping(connection, now: loop.nowNanoseconds())
        case .idle: connect()
        case .connecting, .backingOff: break
        case .closed: return done.resume(returning: .acknowledged)
        }
        done.resume(returning: contactCheck.contact)
      }
    }
  }

  private enum Beginning: Sendable {
    case begun(Stream)
    case full
    case leaving
  }

  private func begin(
    _ method: String, _ options: CallOptions, on connection: Connection, _ deadline: UInt64
  ) async -> Beginning {
    let beginning = await withUnsafeContinuation {
      (done: UnsafeContinuation<Beginning, Never>) in
      loop.execute { [self] in
        let stream = connection.open(method, options.metadata, deadlineNanoseconds: deadline)
        if let stream {
          loop.resume(done, returning: .begun(stream))
        } else if connection.isLeaving {
          lost(connection)
          loop.resume(done, returning: .leaving)
        } else {
          loop.resume(done, returning: .full)
        }
      }
    }
    loop.handover.take()
    return beginning
  }

  /// Closes the channel: new and waiting calls fail. Running calls can finish before the connection
  /// closes.
  public func close() {
    loop.execute { [self] in
      let previous = state
      state = .closed
      if case .ready(let connection) = previous {
        connection.onGoAway = nil
        connection.drain()
      }
      answerWaiters(.failure(RPCError(.cancelled, "the channel is closed").asUnsent))
    }
  }

  // MARK: waiting for a connection

  private func acquire(
    _ deadline: UInt64, _ waitsForReady: Bool
  ) async throws(RPCError) -> Connection {
    // A cancelled caller must not wait for a peer that never finishes its handshake.
    let ticket = Ticket()
    let result = await withTaskCancellationHandler {
      await withUnsafeContinuation {
        (done: UnsafeContinuation<Result<Connection, RPCError>, Never>) in
        loop.execute { [self] in
          if ticket.isCancelled {
            loop.resume(done, returning: .failure(Self.cancelledByCaller))
          } else {
            ticket.id = acquire(deadline, waitsForReady) { [loop] in
              loop.resume(done, returning: $0)
            }
          }
        }
      }
    } onCancel: {
      loop.execute { [self] in
        ticket.isCancelled = true
        if let id = ticket.id { answerWaiter(id, .failure(Self.cancelledByCaller)) }
      }
    }
    loop.handover.take()
    return try result.get()
  }

  private static let cancelledByCaller = RPCError(.cancelled, "the caller cancelled").asUnsent

  /// The state of one wait for a connection. It is confined to the loop.
  private final class Ticket: @unchecked Sendable {
    var id: UInt64?
    var isCancelled = false
  }

  private func answerWaiter(_ id: UInt64, _ result: Result<Connection, RPCError>) {
    guard let index = waiters.firstIndex(where: { $0.id == id }) else { return }
    let waiter = waiters.remove(at: index)
    loop.cancel(waiter.timer)
    waiter.done(result)
  }

  /// Removes a waiter without an answer.
  private func forget(_ id: UInt64) {
    guard let index = waiters.firstIndex(where: { $0.id == id }) else { return }
    loop.cancel(waiters.remove(at: index).timer)
  }

  /// Calls `done` with a connection or an error, at once or later. Returns the waiter's number if
  /// `done` has not been called yet.
  private func acquire(
    _ deadline: UInt64, _ waitsForReady: Bool, _ done: @escaping Acquired
  ) -> UInt64? {
    switch state {
    case .ready(let connection):
      done(.success(connection))
      return nil
    case .closed:
      done(.failure(RPCError(.cancelled, "the channel is closed").asUnsent))
      return nil
    case .backingOff(let error) where !waitsForReady:
      done(.failure(error))
      return nil
    case .idle, .connecting, .backingOff: break
    }
    lastWaiter += 1
    let id = lastWaiter
    var waiter = Waiter(id: id, waitsForReady: waitsForReady, done: done)
    waiter.timer = loop.schedule(atNanoseconds: deadline) { [weak self] in
      guard let self else { return }
      // Tell the caller for instance that a certificate was refused.
      let why = lastFailure.map { ": \($0.message)" } ?? ""
      answerWaiter(
        id,
        .failure(
          RPCError(.deadlineExceeded, "no connection to \(address) in time\(why)").asUnsent))
    }
    waiters.append(waiter)
    if case .idle = state { connect() }
    return id
  }

  private func answerWaiters(_ result: Result<Connection, RPCError>) {
    var isFailedAttempt = false
    if case .failure = result, case .backingOff = state { isFailedAttempt = true }
    let answered = waiters.filter { !isFailedAttempt || !$0.waitsForReady }
    waiters.removeAll { !isFailedAttempt || !$0.waitsForReady }
    for waiter in answered {
      loop.cancel(waiter.timer)
      waiter.done(result)
    }
  }

  // MARK: the connection

  private func connect() {
    state = .connecting
    let destinations = standIns?.destinations() ?? [destination]
    guard !destinations.isEmpty else {
      let role = destination.expectation.role
      return connectionFailed(RPCError(.unavailable, "this site has no daemon of the role \(role)"))
    }
    let names = destinations.map(\.connector.name)
    ConnectionRace(
      destinations, suspect: suspect.take(), loop: loop,
      limits: names.count > 1 ? limits.withStandIn : limits, logger: logger
    ) { [weak self] in
      self?.contactCheck.note(attempt: $0)
    } done: { [weak self] outcome in
      switch outcome {
      case .failure(let error): self?.connectionFailed(error)
      case .success(let (connection, place)):
        if let self { connected(connection, to: place, of: names) } else { connection.drain() }
      }
    }.startNext()
  }

  private func connected(_ connection: Connection, to place: Int, of names: [String]) {
    guard case .connecting = state else { return connection.drain() }
    let ended = { [weak self, unowned connection] in
      guard let self, case .ready(let current) = state, current === connection else { return }
      if standIns?.returnsToFirst == false { suspect = names[place] }
      state = .idle
    }
    connection.onGoAway = ended
    connection.onClosed = { [weak self, unowned connection] error in
      self?.contactCheck.release(connection.transport)
      if let self, error.reason == .silent { wentSilent.store(true, ordering: .relaxed) }
      ended()
    }
    if place > 0 { logger.debug("connected to a stand-in", metadata: ["to": "\(names[place])"]) }
    failures = 0
    lastFailure = nil
    connectedNode.withLock { $0 = connection.peer?.node }
    state = .ready(connection)
    if let standIns { review(connection, of: names, leaves: place > 0 && standIns.returnsToFirst) }
    answerWaiters(.success(connection))
  }

  /// Checks regularly whether the list of servers has changed, and gives up the connection if it
  /// has or if `leaves` is true. Its calls continue.
  private func review(_ connection: Connection, of names: [String], leaves: Bool) {
    _ = loop.schedule(afterMilliseconds: Self.reviewMilliseconds) { [weak self, weak connection] in
      guard let self, case .ready(let current) = state, current === connection else { return }
      guard leaves || standIns?.names != names else {
        return review(current, of: names, leaves: false)
      }
      state = .idle
      current.drain()
    }
  }

  private func lost(_ connection: Connection) {
    if case .ready(let current) = state, current === connection { state = .idle }
  }

  private func connectionFailed(_ failure: RPCError) {
    guard case .connecting = state else { return }
    let error = failure.asUnsent
    contactCheck.release()
    failures += 1
    lastFailure = error
    state = .backingOff(error)
    logger.debug(
      "connection failed", metadata: ["to": "\(address)", "reason": "\(error.message)"])
    answerWaiters(.failure(error))
    let backoff = Backoff(
      first: .milliseconds(50), longest: .milliseconds(limits.maximumReconnectMilliseconds),
      factor: 1.6)
    let delay = backoff.delay(afterFailures: failures, jitter: loop.jitter(in: 0...1))
    _ = loop.schedule(afterMilliseconds: delay.wholeNanoseconds / 1_000_000) { [weak self] in
      guard let self, case .backingOff = state else { return }
      state = .idle
      if !waiters.isEmpty { connect() }
    }
  }
}
