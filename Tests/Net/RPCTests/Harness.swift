import Base
import Logging
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import Transport

/// A server on a free port of this machine, and clients for it.
final class Harness: Sendable {
  let authority: TestAuthority
  let group: EventLoopGroup
  let server: Server
  /// The server's credentials.
  let tls: TLSContext
  let logger: Logger

  /// These methods are examples of all four shapes of calls.
  static let permissions = PermissionTable(
    [
      SlaveCloudMethods.slaveStatus.name: [.master],
      SlaveCloudMethods.listShadows.name: [.master],
      SlaveCloudMethods.putShadow.name: [.master],
      SlaveCloudMethods.getShadow.name: [.master],
      ImageUserMethods.queryImages.name: [.master],
    ],
    open: [KeyControlMethods.join.name])

  init(
    authority: TestAuthority? = nil, limits: ConnectionLimits = ConnectionLimits(),
    port: UInt16 = 0, allowsAnonymousClients: Bool = false, credentials: Credentials? = nil,
    permissions: PermissionTable = Harness.permissions,
    interceptors: [any ServerInterceptor] = [], serverLogger: Logger? = nil,
    log: CapturedLog? = nil, configure: (inout ServerConfiguration) -> Void = { _ in },
    routes: (inout Router) -> Void
  ) throws {
    let authority = try authority ?? TestAuthority()
    self.authority = authority
    group = EventLoopGroup(count: 2)
    var logger = Logger(label: "rpc-tests")
    logger.logLevel = .critical
    self.logger = logger
    if let log { logger = log.logger }
    var configuration = ServerConfiguration(
      address: Address(host: "127.0.0.1", port: port), cluster: "test")
    configuration.limits = limits
    configuration.permissions = permissions
    configuration.interceptors = interceptors
    configure(&configuration)
    var router = Router()
    routes(&router)
    tls = try .server(
      credentials ?? authority.credentials(.slave, "scs-1"),
      allowsAnonymousClients: allowsAnonymousClients)
    server = Server(
      configuration: configuration, tls: tls, router: router, group: group,
      logger: serverLogger ?? logger)
    try server.start()
    ServerCleanup.started?.withLock { $0.append(self) }
  }

  /// A route whose calls succeed.
  static func statusRoute(_ router: inout Router) {
    router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply() }
  }

  func channel(
    role: Role = .master, credentials: Credentials? = nil, expecting: Role = .slave,
    node: String? = nil, limits: ConnectionLimits = ConnectionLimits()
  ) throws -> Channel {
    channel(
      tls: try .client(credentials ?? authority.credentials(role, "node-1")), expecting: expecting,
      node: node, limits: limits)
  }

  func channel(
    tls: TLSContext, expecting: Role = .slave, node: String? = nil,
    limits: ConnectionLimits = ConnectionLimits()
  ) -> Channel {
    Channel(
      address: Address(host: "127.0.0.1", port: server.port), tls: tls,
      expecting: PeerExpectation(cluster: "test", role: expecting, node: node), group: group,
      logger: logger, limits: limits)
  }

  func stop() async { await server.shutdown(graceMilliseconds: 0) }
}

/// Stops the servers that a test has started, also if the test fails.
struct ServerCleanup: SuiteTrait, TestTrait, TestScoping {
  @TaskLocal static var started: Locked<[Harness]>?
  let isRecursive = true

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    let started = Locked<[Harness]>([])
    var failure: (any Error)?
    do { try await Self.$started.withValue(started, operation: body) } catch { failure = error }
    for harness in started.withLock({ $0 }) { await harness.stop() }
    if let failure { throw failure }
  }
}

extension Trait where Self == ServerCleanup {
  static var stopsServers: Self { Self() }
}

extension ConnectionLimits {
  /// The defaults with some changes.
  init(_ change: (inout Self) -> Void) {
    self.init()
    change(&self)
  }
}

extension CallOptions {
  /// More time than a call needs on a busy machine.
  static let patient = CallOptions(timeout: .seconds(100))
}

extension Channel {
  func unary<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request = Request()
  ) async throws(RPCError) -> Reply {
    try await unary(method, request, .patient)
  }

  func open<Request, Reply>(
    _ method: Method<Request, Reply>
  ) async throws(RPCError) -> ClientCall<Request, Reply> {
    try await open(method, .patient)
  }
}

/// Returns the error of a call that is expected to fail.
func failure<Value>(_ body: () async throws -> Value) async -> RPCError? {
  do {
    _ = try await body()
  } catch let error as RPCError {
    return error
  } catch {
    Issue.record("\(error)")
  }
  return nil
}

/// Lasts until the task is cancelled, and opens the gate then.
func hang(_ cancelled: Gate) async throws {
  do {
    try await Task.sleep(for: .seconds(3600))
  } catch {
    await cancelled.open()
    throw error
  }
}

/// A connection in simulated time, whose peer is the test.
struct ScriptedConnection {
  let time = SimulatedTime(random: SplitMix64(seed: 1))
  let transport: ScriptedTransport
  let connection: Connection

  /// A client's connection has received hello.
  init(_ side: Connection.Side, limits: ConnectionLimits = ConnectionLimits()) {
    let loop = EventLoop(simulation: time)
    time.ambient = loop
    transport = ScriptedTransport(loop: loop)
    connection = Connection(
      loop: loop, side: side, transport: transport, limits: limits, logger: CapturedLog().logger)
    guard side == .client else { return }
    connection.start()
    transport.receive(helloFrame())
  }

  /// Runs the pending work first, because it and the loop refer to each other.
  func end() {
    time.advance(nanoseconds: 0)
    time.end()
  }
}

/// A TLS client that sends arbitrary bytes.
final class RawPeer: TransportOwner, @unchecked Sendable {
  private let loop: EventLoop
  private let transport: SocketTransport
  private let received = Locked<[UInt8]>([])
  private let ready = Locked(false)
  private let closed = Locked<RPCError?>(nil)

  /// - Parameter tls: by default that of a master.
  init(
    _ harness: Harness, tls: TLSContext? = nil, port: UInt16? = nil, session: TLSSession? = nil
  ) throws {
    let tls = try tls ?? .client(harness.authority.credentials(.master, "node-1"))
    loop = harness.group.nextLoop()
    let addresses = try Address(host: "127.0.0.1", port: port ?? harness.server.port).resolve(
      passive: false)
    var address = addresses[0]
    let descriptor = connectSocket(&address)
    precondition(descriptor >= 0, "connect: \(descriptor)")
    guard let stream = TLSStream(context: tls, descriptor: descriptor, session: session) else {
      preconditionFailure("no TLS stream")
    }
    transport = SocketTransport(loop: loop, stream: stream, connecting: true)
    loop.execute { [self] in
      transport.owner = self
      transport.start()
    }
  }

  func transportIsReady(_ peerURI: String?) { ready.withLock { $0 = true } }
  func transportReceived(_ bytes: UnsafeRawBufferPointer) {
    received.withLock { $0.append(contentsOf: bytes) }
  }
  var transportWantsFilling: Bool { false }
  func transportFill(_ read: (UnsafeMutableRawBufferPointer) -> Int) {}
  func transportHasRoom() {}
  func transportClosed(_ error: TransportError) { closed.withLock { $0 = RPCError(error) } }

  /// Waits for the handshake and sends the bytes.
  func send(_ bytes: [UInt8]) async {
    await eventually { [self] in
      ready.withLock { $0 } || closed.withLock { $0 != nil }
    }
    loop.execute { [self] in
      guard transport.owner != nil, !bytes.isEmpty else { return }
      transport.reserve(bytes.count).copyBytes(from: bytes)
    }
  }

  func waitUntilClosed() async -> RPCError? {
    await eventually { [self] in closed.withLock { $0 != nil } }
    return closed.withLock { $0 }
  }

  /// The frames that were received so far.
  func frames() -> [Frame] {
    let sink = CollectedFrames()
    var decoder = FrameDecoder(maximumPayloadBytes: 1 << 24)
    received.withLock { $0 }.withUnsafeBytes { try? decoder.push($0, sink) }
    return sink.frames
  }

  /// Exchanges hellos and a ping, or returns if the server closes the connection. Afterwards the
  /// server takes calls, and the client has its session ticket.
  func exchangeHellos() async {
    await send(helloFrame() + frame(FrameType.ping.rawValue, [UInt8](repeating: 0, count: 8)))
    await eventually { [self] in
      frames().contains { $0.header.type == .pong } || closed.withLock { $0 != nil }
    }
  }

  /// The server's last go-away, if there is one.
  func goAway() throws -> GoAway? {
    try frames().last { $0.header.type == .goAway }.map { try GoAway(decoding: $0.payload) }
  }

  func close() { loop.execute { [self] in transport.close() } }
}
