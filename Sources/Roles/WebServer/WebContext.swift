import Base
import HTTP
import Logging
import Monitoring
import RPC

/// The settings, logins, connections and limits that all requests share.
final class WebContext: Sendable {
  let settings: WebSettings
  let identity: Identity
  let site: SiteChannels
  let logins: LoginStore
  let siteLogins: SiteLogins
  let provider: ProviderClient
  let accessAudit: AccessAudit
  let audit: any AuditTrail
  let logger: Logger
  /// The origins of the site's other web servers, if they differ from this one's.
  let standIns = Locked<[String]>([])
  let usage = Locked(Usage())
  let running = ConcurrencyLimiter(
    name: "requests of one person", places: Dispatcher.maximumOfPerson, queueLimit: 224)
  let visits = ConcurrencyLimiter(name: "requests of one study link", places: 4, queueLimit: 96)
  /// Allows one check of a study link's code at a time, because this server has one count for each.
  let codes = AdmissionGate(name: "codes of study links", places: 1, bytes: 1, queueLimit: 64)
  /// Limits the memory for JSON bodies.
  let bodies = AdmissionGate(name: "request bodies", places: 64, bytes: 32 << 20, queueLimit: 256)
  /// Limits the memory for DICOM objects, their attributes, and the answers to uploads.
  let files = AdmissionGate(name: "DICOM objects", places: 64, bytes: 512 << 20, queueLimit: 256)
  /// Limits the memory for slices that are being compressed. They must not wait for uploads.
  let slices = AdmissionGate(name: "slices", places: 64, bytes: 256 << 20, queueLimit: 1024)
  let instances = Locked(RecentInstances())
  let stateDirectory: String
  let downloads = Locked(DownloadTickets())

  /// Reads the saved logins, and sets up the shared state. Blocks on the disk.
  init(
    _ settings: WebSettings, identity: Identity, stateDirectory: String, site: SiteChannels,
    audit: any AuditTrail, logger: Logger, clock: any Clock = Runtime.clock,
    fetch: @escaping ProviderClient.Fetch = ProviderClient.curl
  ) throws {
    self.settings = settings
    self.identity = identity
    self.site = site
    self.audit = audit
    self.logger = logger
    self.stateDirectory = stateDirectory
    logins = try LoginStore(
      path: stateDirectory + "/logins", idleTimeout: settings.idleTimeout, clock: clock)
    accessAudit = AccessAudit(audit: audit, clock: clock)
    siteLogins = SiteLogins(cache: logins, site: site, clock: clock)
    provider = ProviderClient(
      callbackURL: settings.url + "/auth/callback", clock: clock, fetch: fetch)
  }

  /// Returns the origin of the request if the page of another server of this site has sent it, and
  /// otherwise nil.
  func standIn(asking request: HTTPRequest) -> String? {
    request.fields["origin"].flatMap { origin in standIns.withLock { $0.first { $0 == origin } } }
  }
}

/// The use of the server since its start. It names neither people nor patients.
struct Usage {
  /// The number of requests, by the name of the route and by status.
  var requests: [String: [Int: UInt64]] = [:]

  func collect(into page: inout MetricsPage) {
    for (route, counts) in requests.sorted(by: { $0.key < $1.key }) {
      for (status, count) in counts.sorted(by: <) {
        page.counter(
          "sfmedir_web_requests_total", "Requests to the HTTP API.", count,
          [("route", route), ("status", "\(status)")])
      }
    }
  }
}
