import Base
import DaemonSupport
import Enrollment
import HTTP
import Logging
import Messages
import Monitoring
import RPC
import SitePolicy

extension NodeDaemon {
  /// Creates the daemon of a web server from the configuration file at `path`. Throws if the file
  /// cannot be read or has an invalid setting.
  ///
  /// - Parameter listen: makes what passes requests to the handler, in place of an HTTP port.
  package static func webServer(
    _ path: String, listen: (@Sendable (@escaping HTTPServer.Handler) -> any HTTPListener)? = nil
  ) throws -> NodeDaemon {
    let file = try ConfigurationFile(path: path)
    let common = try CommonConfiguration.site(file)
    let daemons = try SiteDaemonAddresses(file, common)
    let settings = try WebSettings(file)
    try file.finish()
    @Sendable func load() throws -> (HTTPServer.TLS?, summary: String) {
      (try settings.readCertificate(), settings.url)
    }
    return NodeDaemon(.web, common, loading: load) { node, router, tls in
      var limits = ConnectionLimits()
      // People wait while a daemon restarts.
      limits.maximumReconnectMilliseconds = 500
      // The requests of one person cannot take all the credit of a connection.
      limits.streamWindowBytes = limits.maximumFrameBytes + (64 << 10)
      limits.connectionWindowBytes = (Dispatcher.maximumOfPerson + 8) * limits.streamWindowBytes
      let dialer = node.dialer(limits: limits)
      let site = SiteChannels(gateway: { node.channel(toGateway: $0, dialer) }) {
        daemons.channels(of: node, dialer)
      }
      let service = try await blocking {
        try WebService(settings, tls: tls, node: node, site: site, listen: listen)
      }
      LoginCalls(web: service.web).register(on: &router)
      node.selfCheck.need(.imageOwner, at: site.own.owner)
      node.selfCheck.need(.imageUser, at: site.own.user)
      node.selfCheck.need("its login provider") { [web = service.web] in
        if let provider = web.logins.provider { try await web.provider.check(provider) }
      }
      return service
    }
  }
}

/// The web server of a site (docs/design/site.md#the-web-server). It has no keys, and keeps no
/// file.
private struct WebService: NodeService {
  let web: WebContext
  private let server: any HTTPListener
  private let workers: Workers
  private let grace: Duration

  private static let maximumConnections = 512

  /// Reads the saved logins, and opens the HTTP port. Blocks.
  init(
    _ settings: WebSettings, tls: HTTPServer.TLS?, node: Node, site: SiteChannels,
    listen: ((@escaping HTTPServer.Handler) -> any HTTPListener)?
  ) throws {
    web = try WebContext(
      settings, identity: node.identity, stateDirectory: node.settings.stateDirectory, site: site,
      audit: node.audit, logger: node.logger)
    workers = node.workers
    grace = .seconds(node.settings.shutdownGraceSeconds) / 2
    let handler: HTTPServer.Handler = { [web] in await Dispatcher(web: web).answer($0) }
    do {
      server =
        try listen?(handler)
        ?? HTTPServer(
          address: settings.listen, loop: node.group.nextLoop(), tls: tls,
          maximumConnections: Self.maximumConnections, handler: handler)
    } catch { throw RPCError(.unavailable, "http_listen: \(error)") }
  }

  var interceptors: [any ServerInterceptor] { [SiteGate(web.identity)] }
  var facts: Logger.Metadata { ["url": "\(web.settings.url)"] }

  func start() {
    workers.start(Worker("logins", every: .seconds(60), wakeOn: web.logins.changes)) { [web] in
      try await web.logins.save()
      return .idle
    }
    workers.start(Worker("settings", every: SiteLogins.refreshInterval)) { [web] in
      do { try await web.siteLogins.sync() } catch  where Problem(error).status == 503 {
        // This is no failure of the worker: `sfmedir status` names the daemon that is unreachable.
        return .after(.seconds(1))
      }
      return .idle
    }
    workers.start(Worker("refusals", every: .seconds(10))) { [web] in
      try await web.accessAudit.flush()
      return .idle
    }
    server.start()
  }

  func reload() async {
    do {
      if let tls = try await blocking({ try web.settings.readCertificate() }) {
        try server.reload(tls)
      }
    } catch {
      web.logger.error("the old certificate stays in use", metadata: ["reason": "\(error)"])
    }
  }

  func handOver() async { await server.drain(for: grace) }

  func stop() async {
    // If saving fails, only the times of last use are lost.
    try? await web.logins.save()
    try? await web.accessAudit.flush()
    web.site.close()
  }

  var url: String { web.settings.url }

  func follow(_ bulletin: Bulletin) {
    let others = bulletin.directory.filter { !$0.url.isEmpty && $0.node != web.identity.node }
    web.standIns.withLock { $0 = Set(others.prefix(8).map(\.url)).subtracting([url]).sorted() }
    web.logins.sharesSessions = !others.isEmpty
    web.logins.revoke(keys: bulletin.revocations.map(\.keyDigest))
  }
  func collect(into page: inout MetricsPage) { web.usage.withLock { $0 }.collect(into: &page) }
}
