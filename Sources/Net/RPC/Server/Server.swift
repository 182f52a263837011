import Base
import Logging
import Messages
import Synchronization

/// The address, the limits and the permissions of an RPC server.
public struct ServerConfiguration: Sendable {
  public var address: Address
  public var limits = ConnectionLimits()
  public var maximumConnections = 1024
  /// The most connections that may be in their handshake at once. Peers that never complete it must
  /// not block others.
  public var maximumHandshakes = 512
  /// The most connections in their handshake from one IPv4 address or one /64 network of IPv6.
  public var maximumHandshakesOfNetwork = 128
  /// The most connections that one identity may have open.
  public var maximumConnectionsOfCaller = 64
  /// The most open connections of peers without a certificate. The limit matters only to a server
  /// that accepts such peers, as the KCE does for joining.
  public var maximumAnonymousConnections = 64
  /// The most connections without a certificate from one IPv4 address or one /64 network of IPv6.
  public var maximumAnonymousConnectionsOfNetwork = 16
  /// The most running handlers of all connections. Further calls are answered RESOURCE_EXHAUSTED at
  /// once.
  public var maximumRunningCalls = 4096
  /// The limit for the bytes that the server buffers for all connections together: received bytes
  /// that no handler has read, plus bytes of answers that wait for their clients to read. At the
  /// limit, the server refuses new calls.
  public var maximumUnreadBytes = 512 << 20
  /// The most handlers that may run at once for the calls of one identity. At the limit, the server
  /// refuses new calls of that identity.
  public var maximumRunningCallsOfCaller = 1024
  public var maximumUnreadBytesOfCaller = 128 << 20
  /// The name of the server's cluster. Certificates of other clusters are refused.
  public var cluster: String
  /// The roles that may call each method. Methods that are not in the table are refused.
  public var permissions: PermissionTable
  /// The roles that may still connect when the server is near its limit of connections. An eighth
  /// of the connections, at most 32, is reserved for them. If the set is empty, none are reserved.
  public var rolesWithReservedConnections: Set<Role> = []
  /// The observers of all calls. They run in this order when a call begins, and in reverse order
  /// when it ends.
  public var interceptors: [any ServerInterceptor] = []
  /// The recorder of calls for the audit journal, or nil if calls are not recorded.
  public var auditor: (any CallAuditor)?

  public init(
    address: Address, cluster: String, permissions: PermissionTable = PermissionTable([:])
  ) {
    self.address = address
    self.cluster = cluster
    self.permissions = permissions
  }
}

/// Serves the methods of a router over TLS.
public final class Server: @unchecked Sendable {
  /// The open connections, numbered so that they can be visited in the order of their arrival.
  private struct Connections {
    var open: [UInt64: Connection] = [:]
    var count: UInt64 = 0
    var areOver = false

    var inOrder: [Connection] { open.sorted { $0.key < $1.key }.map(\.value) }
  }

  let configuration: ServerConfiguration
  /// The server's credentials; nil for a server without sockets.
  private let tls: TLSContext?
  let routes: RouteTable
  private let group: EventLoopGroup
  let logger: Logger
  private let acceptLoop: EventLoop
  private let connections = Locked(Connections())
  /// Counts the calls of each method, except those that were refused before their handler.
  let methodMetrics: MethodMetrics
  let load = ServerLoad()
  private let callers: Callers
  /// The load of all callers without a certificate.
  private let anonymous: ServerLoad
  let counters = ServerCounters()
  private let isStopping = Atomic(false)
  let limiter = LogLimiter()
  /// The listening socket. It is confined to the accepting loop.
  private var listener: Listener?
  /// The TCP port on which the server listens. If the configured port is 0, the system has chosen
  /// it.
  public private(set) var port: UInt16 = 0

  public convenience init(
    configuration: ServerConfiguration, tls: TLSContext, router: Router, group: EventLoopGroup,
    logger: Logger
  ) {
    self.init(
      configuration: configuration, optionalTLS: tls, router: router, group: group, logger: logger)
  }

  /// Creates a server without sockets, which must listen on an `InProcessNetwork` or a
  /// `SimulatedNetwork`.
  public convenience init(
    inProcess configuration: ServerConfiguration, router: Router, group: EventLoopGroup,
    logger: Logger
  ) {
    self.init(
      configuration: configuration, optionalTLS: nil, router: router, group: group, logger: logger)
  }

  private init(
    configuration: ServerConfiguration, optionalTLS tls: TLSContext?, router: Router,
    group: EventLoopGroup, logger: Logger
  ) {
    // Every call of a method that the table does not name would be refused.
    let named = configuration.permissions.methods
    for method in router.methods {
      precondition(named.contains(method), "the permission table lacks \(method)")
    }
    self.configuration = configuration
    callers = Callers(whole: load)
    anonymous = ServerLoad(partOf: load)
    self.tls = tls
    routes = RouteTable(router.routes, configuration.permissions)
    methodMetrics = MethodMetrics(methods: router.routes.map(\.name))
    self.group = group
    self.logger = logger
    acceptLoop = group.nextLoop()
  }

  /// Listens on the address and serves connections.
  public func start() throws(RPCError) {
    precondition(tls != nil, "start() on a server without credentials")
    let listener: Listener
    do throws(TransportError) {
      listener = try Listener(address: configuration.address, loop: acceptLoop)
    } catch {
      throw RPCError(error)
    }
    port = listener.port
    acceptLoop.execute { [self] in
      self.listener = listener
      listener.start(owner: self)
    }
  }

  /// Stops listening, waits for running calls for the given time, then closes the remaining
  /// connections.
  public func shutdown(graceMilliseconds: UInt64) async {
    // Connections that were accepted but not added yet see this.
    isStopping.store(true, ordering: .sequentiallyConsistent)
    await onLoop(acceptLoop) { [self] in
      listener?.close()
      listener = nil
    }
    let open = connections.withLock { connections in
      connections.areOver = true
      return connections.inOrder
    }
    for connection in open { connection.loop.execute { connection.drain() } }
    let deadline = acceptLoop.nowNanoseconds() + graceMilliseconds * 1_000_000
    while connectionCount > 0, acceptLoop.nowNanoseconds() < deadline {
      await pause(milliseconds: 5)
    }
    for connection in connections.withLock({ $0.inOrder }) {
      await onLoop(connection.loop) {
        connection.cut(
          RPCError(.cut, "the server shut down"))
      }
    }
  }

  /// Waits on the accepting loop. It does not use `Task.sleep`: a cancelled task would not wait,
  /// and simulations have their own time.
  private func pause(milliseconds: UInt64) async {
    await withUnsafeContinuation { (done: UnsafeContinuation<Void, Never>) in
      acceptLoop.execute { [self] in
        _ = acceptLoop.schedule(afterMilliseconds: milliseconds) { done.resume() }
      }
    }
  }

  public var address: Address { configuration.address }

  /// Whether the server takes no more connections.
  package var isShutDown: Bool { connections.withLock { $0.areOver } }

  /// The number of open connections, for tests and status.
  public var connectionCount: Int { connections.withLock { $0.open.count } }
  /// The number of call handlers that have not returned.
  public var runningCalls: Int { load.runningCalls }
  /// The number of received bytes that no handler has read.
  public var unreadBytes: Int { load.unreadBytes }
  /// The number of bytes of answers that wait until their clients read.
  public var waitingBytes: Int { load.waitingBytes }
  /// The number of connection events since the server started, by the name of the event, such as
  /// "Accepted" or "TooManyHandshakes".
  public var connectionCounters: [String: UInt64] { counters.snapshot() }

  private func onLoop(_ loop: EventLoop, _ body: @escaping @Sendable () -> Void) async {
    await withCheckedContinuation { (done: CheckedContinuation<Void, Never>) in
      loop.execute {
        body()
        done.resume()
      }
    }
  }

  // MARK: connections

  private static func network(of socket: AcceptedSocket) -> String {
    let name = socket.peerName
    return PlacesByNetwork.network(
      ofHost: String(name[..<(name.lastIndex(of: ":") ?? name.endIndex)]))
  }

  /// The limit that another connection would exceed; nil if there is none.
  private var exceededLimit: String? {
    if counters.open >= configuration.maximumConnections {
      return Reason.tooManyConnections.rawValue
    }
    if counters.handshaking >= configuration.maximumHandshakes { return "TooManyHandshakes" }
    return nil
  }

  private func refuseConnection(_ limit: String, _ metadata: Logger.Metadata = [:]) {
    counters.count(limit)
    log(
      .warning, "connection refused",
      metadata.merging(["reason": "\(limit)", "counter": "\(limit)"]) { $1 })
  }

  private func serve(_ socket: AcceptedSocket, from network: String, on loop: EventLoop) {
    guard let tls, let transport = socket.transport(tls: tls, on: loop) else {
      slot(network).giveBack()
      return
    }
    adopt(transport, from: network)
  }

  private func slot(_ network: String?) -> ConnectionSlot {
    ConnectionSlot(configuration, counters, callers, anonymous: anonymous, network: network)
  }

  package static let notListening = TransportError(
    .unreachable, "cannot connect: no server is listening")

  /// Returns the event loop for a new connection that does not use a socket. Throws if the server
  /// is shut down, or has reached `maximumConnections` or `maximumHandshakes` of its configuration.
  package func loopForConnection() throws(TransportError) -> EventLoop {
    guard !isShutDown else { throw Self.notListening }
    if let limit = exceededLimit {
      refuseConnection(limit)
      throw TransportError(.handshakeAborted, "the peer closed during the handshake")
    }
    return group.nextLoop()
  }

  /// Starts to serve RPC calls on a connection that has no socket, such as one within this process.
  /// Call it on the thread of the connection's event loop.
  package func serve(_ transport: ByteTransport) {
    counters.accepted()
    adopt(transport)
  }

  /// Starts a connection over a transport.
  ///
  /// - Parameter network: nil for a peer in this process.
  private func adopt(_ transport: ByteTransport, from network: String? = nil) {
    let slot = slot(network)
    let connection = Connection(
      loop: transport.loop, side: .server, transport: transport, limits: configuration.limits,
      logger: logger, load: load)
    connection.network = network ?? ""
    guard let number = add(connection) else {
      slot.giveBack()
      counters.count(Reason.drained.rawValue)
      transport.close()
      return
    }
    connection.admit = { [unowned connection] identity in
      do throws(RPCError) {
        connection.load = try slot.admit(identity)
        return nil
      } catch {
        return error
      }
    }
    connection.onReady = { [unowned connection] _ in
      slot.handshakeEnded(resumed: connection.transport.isResumed)
    }
    connection.onCall = { [weak self, unowned connection] stream, start, refusal in
      self?.begin(stream, start, refusal, on: connection)
    }
    // The connection counts until its last output was sent, as shutdown() waits for that.
    transport.onOver = { [weak self] in
      slot.giveBack()
      self?.connections.withLock { $0.open[number] = nil }
    }
    connection.onClosed = { [weak self, weak connection, counters] error in
      let counter = error.reason?.rawValue ?? "Closed"
      counters.count(counter)
      self?.logEnd(of: connection, error, counter)
    }
    connection.start()
    if isStopping.load(ordering: .sequentiallyConsistent) { connection.drain() }
  }

  /// Registers a connection and returns its number, or nil if the server is shut down. shutdown()
  /// has drained the others already and would miss this one.
  private func add(_ connection: Connection) -> UInt64? {
    connections.withLock { connections in
      guard !connections.areOver else { return nil }
      connections.count += 1
      connections.open[connections.count] = connection
      return connections.count
    }
  }

  private func logEnd(of connection: Connection?, _ error: RPCError, _ counter: String) {
    if error.reason == .revoked, let auditor = configuration.auditor {
      let attempt = CallContext(
        method: "connected", caller: connection?.peer, deadlineNanoseconds: 0)
      Task { await auditor.recordRefusal(attempt, error) }
    }
    log(
      [.peerClosed, .drained, .cut].contains(error.reason) ? .debug : .warning, "connection closed",
      [
        "peer": "\(connection?.peerName ?? "")", "reason": "\(error.message)",
        "counter": "\(counter)",
      ])
  }
}

extension Server: ListenerOwner {
  package func accepted(_ socket: AcceptedSocket) {
    if let limit = exceededLimit {
      refuseConnection(limit)
      socket.close()
      return
    }
    let network = Self.network(of: socket)
    let isTaken = counters.handshakes.take(
      from: network, atMost: .max, ofNetwork: configuration.maximumHandshakesOfNetwork)
    guard isTaken else {
      refuseConnection("TooManyHandshakesOfNetwork", ["network": "\(network)"])
      socket.close()
      return
    }
    counters.accepted()
    let loop = group.nextLoop()
    loop.execute { [self] in serve(socket, from: network, on: loop) }
  }

  package func acceptingPaused() {
    counters.count("NoDescriptors")
    logger.error("no file descriptors left; accepting no connections for one second")
  }
}
