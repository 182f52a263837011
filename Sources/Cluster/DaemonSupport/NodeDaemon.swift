import Audit
import Base
import Enrollment
import Glibc
import HTTP
import Logging
import Messages
import Monitoring
import RPC

/// The part of a daemon that is specific to its role. The daemon calls
/// ``start()``, ``reload()``, ``handOver()`` and ``stop()`` in this order.
public protocol NodeService: Sendable {
  /// The service's interceptors for all calls to the server.
  var interceptors: [any ServerInterceptor] { get }
  /// The metadata that the daemon adds to its log message "serving" at the start.
  var facts: Logger.Metadata { get }
  /// The origin at which browsers reach this daemon, or an empty text if it serves no browsers.
  var url: String { get }
  /// What seals and opens the audit on the slaves. Only the key control entity has one.
  var auditKeeper: (any AuditKeeper)? { get }
  /// Starts the role's workers. The daemon calls it before its server accepts calls.
  func start() async
  /// Lets the role react to a SIGHUP. The daemon calls it before it reloads its certificates.
  func reload() async
  /// Ends the role's own activities at a shutdown, or passes them to other nodes. The daemon calls
  /// it before its server waits for the running calls to end.
  func handOver() async
  /// Stops the role's service. The daemon calls it after the last call and the node's workers have
  /// ended.
  func stop() async
  /// Adds the role's metrics to an answer to GET /metrics.
  func collect(into page: inout MetricsPage) async
  /// Returns the reason why the cluster cannot rely on this node yet, or nil if the node is ready.
  /// GET /ready reports it.
  func obstacle() async -> String?

  /// Applies a bulletin of the KCE to the role. The daemon calls it with the stored bulletin before
  /// the start, and with each new one.
  func follow(_ bulletin: Bulletin)
  /// Returns whether this node may tell the KCE that it has applied the bulletin. An officer's
  /// command, such as a revocation, waits until the nodes have done so.
  func confirms(_ bulletin: Bulletin) async -> Bool
  /// Returns the names of the voters of the masters' log, sorted. The result is empty unless this
  /// node is a voter.
  func voters() async -> [String]
  /// Returns what the leading master reports to the KCE, such as the names of the voters and
  /// slaves. All other nodes return nil.
  ///
  /// - Parameter erasure: an order to erase data for good, from the KCE's reply to the previous
  ///   report. The leading master carries it out.
  func leaderReport(erasure: Erasure?) async -> LeaderReport?
  /// Removes the bytes of deleted data from the node's files. Returns messages for people about
  /// what could not be removed.
  ///
  /// - Parameter logIndex: the last entry of the masters' log that a voter purges. With 0, it
  ///   purges all committed entries.
  func purge(through logIndex: UInt64) async throws -> [String]
  /// Does the same after erasures of these sites. A node may keep its caches, but must remove all
  /// deleted data from them, because this also counts as a regular purge.
  func purge(erasuresOf sites: Set<String>, through logIndex: UInt64) async throws -> [String]
}

extension NodeService {
  public var interceptors: [any ServerInterceptor] { [] }
  public var facts: Logger.Metadata { [:] }
  public var url: String { "" }
  public var auditKeeper: (any AuditKeeper)? { nil }
  public func start() async {}
  public func reload() async {}
  public func handOver() async {}
  public func stop() async {}
  public func voters() async -> [String] { [] }
  public func follow(_ bulletin: Bulletin) {}
  public func confirms(_ bulletin: Bulletin) async -> Bool { true }
  public func leaderReport(erasure: Erasure?) async -> LeaderReport? { nil }
  public func purge(through logIndex: UInt64) async throws -> [String] { [] }
  public func purge(erasuresOf sites: Set<String>, through logIndex: UInt64) async throws
    -> [String]
  {
    try await purge(through: logIndex)
  }
  public func collect(into page: inout MetricsPage) async {}
  public func obstacle() async -> String? { nil }
}

/// The definition of a role's daemon: its settings, a function that validates them for `--check`,
/// and a function that starts the daemon.
public struct NodeDaemon: Sendable {
  /// A function that makes the service of a role and registers its RPC methods.
  public typealias SetUp = @Sendable (Node, inout Router) async throws -> any NodeService

  private let settings: CommonConfiguration
  private let check: @Sendable () throws -> String
  package let start: @Sendable (DaemonContext) async throws -> RunningNode

  /// Defines a daemon that joins the cluster with a token and renews its certificate. At its start,
  /// `setUp` makes the role's service and registers its RPC methods.
  ///
  /// With the option `--check`, the daemon's program only validates its configuration, and prints
  /// "ok" and `summary`. In other runs `summary` is not evaluated.
  public init(
    _ role: Role, _ settings: CommonConfiguration,
    summary: @autoclosure @escaping @Sendable () throws -> String = "", _ setUp: @escaping SetUp
  ) {
    self.init(settings, check: summary) { context in
      try await RunningNode.start(Node.join(as: role, settings, context), setUp)
    }
  }

  /// Defines a daemon that joins the cluster with a token, and that first loads a large file, such
  /// as a model. With the option `--check`, the daemon's program only validates its configuration
  /// and prints a summary.
  ///
  /// - Parameters:
  ///   - load: reads the file, and returns its content and a text for that summary. It runs before
  ///     the daemon joins, so that a wrong path is reported at once.
  ///   - more: runs further tests, only for `--check`, and returns a text for the summary.
  public init<Loaded: Sendable>(
    _ role: Role, _ settings: CommonConfiguration,
    loading load: @escaping @Sendable () throws -> (Loaded, summary: String),
    checking more: @escaping @Sendable () throws -> String? = { nil },
    _ setUp: @escaping @Sendable (Node, inout Router, Loaded) async throws -> any NodeService
  ) {
    self.init(settings) {
      try [load().summary, more()].compactMap { $0 }.joined(separator: "; ")
    } start: { context in
      let loaded = try await blocking { try load().0 }
      return try await RunningNode.start(Node.join(as: role, settings, context)) {
        try await setUp($0, &$1, loaded)
      }
    }
  }

  /// Defines a daemon that does not join the cluster with a token, but obtains its certificate
  /// itself.
  ///
  /// - Parameters:
  ///   - check: validates the configuration if the daemon's program is run with `--check`, and
  ///     returns a summary to print.
  ///   - start: obtains the certificate and starts the daemon.
  public init(
    _ settings: CommonConfiguration, check: @escaping @Sendable () throws -> String,
    start: @escaping @Sendable (DaemonContext) async throws -> RunningNode
  ) {
    self.settings = settings
    self.check = check
    self.start = start
  }

  /// Runs a daemon's program after it has parsed its arguments.
  ///
  /// - Parameters:
  ///   - path: the configuration file.
  ///   - check: whether to check only the configuration and the files that it names.
  ///   - make: returns the daemon to run. It returns nil if it has done a one-time task instead,
  ///     such as initializing a log; the program then ends with success.
  /// - Returns: the exit status.
  public static func main(
    _ path: String, check: Bool, _ make: () async throws -> NodeDaemon?
  ) async -> ExitStatus {
    await BlockingQueue.forProgram().host { await run(path, check: check, make) }
  }

  private static func run(
    _ path: String, check: Bool, _ make: () async throws -> NodeDaemon?
  ) async -> ExitStatus {
    do {
      guard let daemon = try await make() else { return .success }
      try FormatZero.refuse(stateDirectory: daemon.settings.stateDirectory)
      guard check else {
        return await DaemonRunner.run(
          name: ExitStatus.programName, configuration: daemon.settings, start: daemon.start)
      }
      let summary = try daemon.check()
      print("\(path): ok\(summary.isEmpty ? "" : "; \(summary)")")
      return .success
    } catch {
      return .report(error)
    }
  }
}

extension ExitStatus {
  /// The list of exit statuses for the help of the daemons.
  public static let help = """
    Exit status: 0 ok, 64 usage, 69 unavailable, 70 internal error, 74 input or output,
    77 not permitted, 78 configuration.
    """

  static var programName: String {
    CommandLine.arguments.first?.pathParts.last.map(String.init) ?? "sfmedir"
  }

  /// Prints the error on standard error and returns its exit status.
  public static func report(_ error: any Error) -> ExitStatus {
    fflush(nil)
    let text = (error as? RPCError)?.message ?? "\(error)"
    LineLogHandler.writeToStandardError("\(programName): \(text)\n")
    return of(error)
  }
}

/// A node that serves calls.
public final class RunningNode: RunningDaemon {
  private let node: Node
  private let service: any NodeService
  private let server: Server
  private let health: HealthService
  private let metrics: HTTPServer?
  private let upkeep: AuditUpkeep

  private init(
    _ node: Node, _ service: any NodeService, _ server: Server, _ health: HealthService,
    _ metrics: HTTPServer?
  ) {
    self.metrics = metrics
    self.node = node
    self.service = service
    self.server = server
    self.health = health
    upkeep = AuditUpkeep(node, keeper: service.auditKeeper)
  }

  /// Sets up the role's service, and starts the node's audit log, RPC server, metrics and workers.
  ///
  /// - Parameter allowsAnonymousClients: whether callers without a certificate may connect, to call
  ///   the methods that need none, such as `Join`.
  public static func start(
    _ node: Node, allowsAnonymousClients: Bool = false, _ setUp: NodeDaemon.SetUp
  ) async throws -> RunningNode {
    try await blocking { try node.auditLog.checkFormat() }
    var router = Router()
    let service = try await setUp(node, &router)
    node.auditLog.register(on: &router, keeper: service.auditKeeper)
    registerStatus(of: node, on: &router)
    let health = router.addHealth()
    let settings = node.settings
    var configuration = settings.serverConfiguration(logger: node.logger)
    configuration.interceptors += service.interceptors
    // Doors often run beside these two. Clouds are elsewhere.
    configuration.limits.sharesMemory = [.imageOwner, .imageUser].contains(node.identity.role)
    configuration.auditor = node.auditLog.auditor
    let server = Server(
      configuration: configuration,
      tls: try node.certificates.serverContext(allowsAnonymousClients: allowsAnonymousClients),
      router: router,
      // A witness then answers each heartbeat on the thread that has received it.
      group: node.identity.role == .witness ? node.group.first : node.group, logger: node.logger)
    let metrics = try await listenForMetrics(node, service, server)
    // Expiry is held until the audit starts, so the stored bulletin must be known by then.
    let watch = await blocking { TrustWatch(node, service) }
    await node.auditLog.start()
    await service.start()
    // The lookup of the host name may block.
    try await blocking { try server.start() }
    metrics?.start()
    node.certificates.start()
    node.selfCheck.start()
    health.setAll(.serving)
    let address = Address(host: settings.listen.host, port: server.port)
    node.logger.notice(
      "serving", metadata: service.facts.merging(["address": "\(address)"]) { $1 })
    watch?.start(at: settings.announcedAddress(port: server.port))
    let running = RunningNode(node, service, server, health, metrics)
    running.upkeep.start()
    return running
  }

  private static func registerStatus(of node: Node, on router: inout Router) {
    @Sendable func admit(_ context: CallContext) throws {
      if node.identity.role.servesOneSite || context.identity.roles.contains(.operator) { return }
      throw RPCError(.otherSite, "\(node.identity.node) serves all sites; ask an operator")
    }
    router.unary(DaemonMethods.daemonStatus) { _, context in
      try admit(context)
      var reply = DaemonStatusReply(node.workers)
      reply.node = node.identity.node
      let findings = await node.selfCheck.findings()
      reply.problem = findings.problem
      reply.stillServes = findings.stillServes
      reply.alarms = node.auditLog.alarms.shown
      reply.unsafeFiles = node.selfCheck.unsafeFiles
      return reply
    }
    router.unary(DaemonMethods.acknowledgeAlarms) { seen, context in
      try admit(context)
      return RaisedAlarms(
        alarms: await node.auditLog.acknowledge(seen.alarms, by: context.identity))
    }
  }

  /// Makes the server for metrics, or returns nil if the configuration has no address for it.
  private static func listenForMetrics(
    _ node: Node, _ service: any NodeService, _ server: Server
  ) async throws -> HTTPServer? {
    guard let address = node.settings.metrics else { return nil }
    // The lookup of the host name may block.
    return try await blocking {
      do {
        return try HTTPServer.metrics(address: address, loop: node.group.nextLoop()) {
          var page = MetricsPage()
          await node.collect(into: &page)
          server.collect(into: &page)
          await service.collect(into: &page)
          return page
        } obstacle: {
          await service.obstacle()
        }
      } catch {
        throw RPCError(.unavailable, "metrics: \(error)")
      }
    }
  }

  /// The port of the node's RPC server. The system chooses it if the configuration has port 0.
  public var port: UInt16 { server.port }
  /// The port for GET /metrics; nil if there is none.
  var metricsPort: UInt16? { metrics?.port }

  public func reload() async throws {
    await service.reload()
    try node.certificates.reload()
  }

  /// Stops the node. Waits for running calls to end, and cancels them after the grace period.
  public func shutdown(grace: Duration) async {
    metrics?.close()
    health.shutDown()
    await upkeep.beforeHandOver()
    await service.handOver()
    await server.shutdown(graceMilliseconds: grace.wholeMilliseconds)
    await node.workers.stop()
    await service.stop()
    await node.auditLog.stop()
    await upkeep.afterStop()
    node.close()
  }
}
