import Base
import HTTP
import ImagePipeline
import Messages

/// The routes that export cases as a ZIP file, directly or by a link that works once.
struct ExportRoutes {
  let context: RequestContext

  func export() async throws -> HTTPResponse {
    Export(context: context, plan: try await ExportPlan(context, named: named())).response
  }

  /// Returns the ids in the body, or nil if there is no body.
  private func named() async throws -> [[UInt8]]? {
    guard context.request.body.sizeBytes != 0 else { return nil }
    return try await context.body(keys: ["cases"], maximumBytes: 4 << 20).ids(
      "cases", count: 1...Int(ExportPlan.maximumFiles))
  }

  /// Answers with a link to the export that works once. A browser can save a stream only from a
  /// link, and a link cannot send the header field Authorization.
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
      json: [
        "url": .string("/api/downloads/\(secret)"), "left_out": JSONValue(plan.leftOut.count),
        "left_out_ids": .array(plan.leftOut.map { .string($0.id.hex) }),
        "left_out_causes": .array(plan.leftOut.map { .string($0.cause) }),
      ])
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
    /// The session cookie that the download must have. It is nil for the page of another web server
    /// of the site, whose links carry no cookie of this server.
    let cookie: String?
    let plan: ExportPlan
    fileprivate let expiry = Instant.now + .seconds(60)
  }

  /// The tickets, by the digests of their secrets.
  private var tickets: [[UInt8]: Ticket] = [:]

  /// Adds a ticket in place of the person's earlier one, and returns its secret.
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
