import Base
import HTTP
import Messages

struct ExportRoutes {
  let context: RequestContext

  func export() async throws -> HTTPResponse {
    Export(context: context, plan: try await ExportPlan(context, named: named())).response
  }

  /// The ids in the body, if there is one.
  private func named() async throws -> [[UInt8]]? {
    guard context.request.body.sizeBytes != 0 else { return nil }
    return try await context.body(keys: ["cases"], maximumBytes: 4 << 20).ids(
      "cases", count: 1...Int(ExportPlan.maximumFiles))
  }

  /// A browser can save a stream only from a link, and a link has no field Authorization.
  func makeTicket() async throws -> HTTPResponse {
    // The page can show a problem now, but not during the download.
    let plan = try await ExportPlan(context, named: named())
    let ticket = DownloadTickets.Ticket(
      login: context.login,
      cookie: context.web.standIn(asking: context.request) == nil
        ? LoginRoutes(web: context.web).sessionCookie(of: context.request) : nil,
      plan: plan)
    let secret = context.web.downloads.withLock { $0.add(ticket) }
    return HTTPResponse(
      status: 201,
      json: ["url": .string("/api/downloads/\(secret)"), "left_out": JSONValue(plan.leftOut)])
  }

  static func download(_ request: HTTPRequest, at web: WebContext) async throws -> HTTPResponse {
    let cookie = LoginRoutes(web: web).sessionCookie(of: request)
    guard let ticket = web.downloads.withLock({ $0.take(request.path.lastPathPart) }),
      constantTimeEqual(Array((ticket.cookie ?? cookie).utf8), Array(cookie.utf8)),
      web.logins.lasts(ticket.login)
    else { throw Problem(404, "This link has been used, or is too old.", advice: "Export again.") }
    return try await Dispatcher.run(
      RequestContext(web: web, login: ticket.login, request: request, names: [])
    ) {
      Export(context: $0, plan: ticket.plan).response
    }
  }
}

/// Links that work once, for a minute, in the browser that has asked for them.
struct DownloadTickets {
  struct Ticket {
    let login: WebLogin
    /// Nil for the page of a stand-in, whose links carry no cookie of this server.
    let cookie: String?
    let plan: ExportPlan
    fileprivate let expiry = Instant.now + .seconds(60)
  }

  /// By the digests of their secrets.
  private var tickets: [[UInt8]: Ticket] = [:]

  /// Replaces the earlier ticket of the person.
  mutating func add(_ ticket: Ticket) -> String {
    tickets = tickets.filter { .now < $1.expiry && $1.login.holder != ticket.login.holder }
    let secret = Runtime.entropy.bytes(32).hex
    tickets[sha256(Array(secret.utf8))] = ticket
    return secret
  }

  mutating func take(_ secret: String) -> Ticket? {
    tickets.removeValue(forKey: sha256(Array(secret.utf8))).flatMap { .now < $0.expiry ? $0 : nil }
  }
}
