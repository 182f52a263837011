import Base
import HTTP
import Messages

struct ExportRoutes {
  let context: RequestContext

  func export() async throws -> HTTPResponse {
    guard context.request.body.sizeBytes != 0 else { return try await Export(context).response }
    let cases = try await context.body(keys: ["cases"], maximumBytes: 4 << 20)
      .ids("cases", count: 1...Int(Export.maximumFiles))
    return try await Export(context, named: cases).response
  }

  /// A browser can save a stream only from a link, and a link has no field Authorization.
  func makeTicket() async throws -> HTTPResponse {
    // The page can show a problem now, but not during the download.
    _ = try await Export(context)
    let ticket = DownloadTickets.Ticket(
      login: context.login,
      cookie: LoginRoutes(web: context.web).sessionCookie(of: context.request),
      query: context.request.query)
    let secret = context.web.downloads.withLock { $0.add(ticket) }
    return HTTPResponse(status: 201, json: ["url": .string("/api/downloads/\(secret)")])
  }

  static func download(_ request: HTTPRequest, at web: WebContext) async throws -> HTTPResponse {
    let cookie = LoginRoutes(web: web).sessionCookie(of: request)
    guard let ticket = web.downloads.withLock({ $0.take(request.path.lastPathPart) }),
      constantTimeEqual(Array(ticket.cookie.utf8), Array(cookie.utf8)),
      web.logins.lasts(ticket.login)
    else { throw Problem(404, "This link has been used, or is too old.", advice: "Export again.") }
    var request = request
    request.query = ticket.query
    return try await Dispatcher.run(
      RequestContext(web: web, login: ticket.login, request: request, names: [])
    ) {
      try await Export($0).response
    }
  }
}

/// Links that work once, for a minute, in the browser that has asked for them.
struct DownloadTickets {
  struct Ticket {
    let login: WebLogin
    let cookie: String
    let query: [(name: String, value: String)]
    fileprivate let expiry = Instant.now + .seconds(60)
  }

  /// By the digests of their secrets.
  private var tickets: [[UInt8]: Ticket] = [:]

  /// Replaces the earlier ticket of the login.
  mutating func add(_ ticket: Ticket) -> String {
    tickets = tickets.filter { .now < $1.expiry && $1.login.digest != ticket.login.digest }
    let secret = Runtime.entropy.bytes(32).hex
    tickets[sha256(Array(secret.utf8))] = ticket
    return secret
  }

  mutating func take(_ secret: String) -> Ticket? {
    tickets.removeValue(forKey: sha256(Array(secret.utf8))).flatMap { .now < $0.expiry ? $0 : nil }
  }
}
