import Base
import HTTP
import Messages
import SiteClient

/// The routes that export cases as a ZIP file, directly or by a link that works once.
struct ExportRoutes {
  let context: RequestContext

  /// The most files of an export, because the manifest and the ZIP directory stay in memory until
  /// the end.
  static let maximumFiles = 100_000

  func export() async throws -> HTTPResponse { ZipSink.response(with: try await plan(), context) }

  private func plan() async throws -> Export {
    guard context.site.person.opensFiles else {
      throw Problem(403, "This needs the role reader or researcher.")
    }
    let hasIDs = context.request.body.sizeBytes != 0
    let parameters = try context.parameters(
      ["pseudonymised"] + (hasIDs ? [] : Parameters.filters + ["list"]))
    let selection: Export.Selection
    if hasIDs {
      let body = try await context.body(keys: ["cases"], maximumBytes: 4 << 20)
      selection = .ids(try body.ids("cases", count: 1...Self.maximumFiles))
    } else if let text = try parameters.text("list") {
      _ = try context.parameters(["list", "pseudonymised"])
      let id = ListID(prefixOf: try JSONFields.id(text, "list", OpaqueIDKinds.List.byteCount))
      selection = .list(try await context.site.lists(id).first ?? CaseList())
    } else {
      selection = .filter(try parameters.filter())
    }
    let plan = try await Export(
      selection, pseudonymised: parameters.flag("pseudonymised"),
      maximumFiles: UInt64(Self.maximumFiles), at: context.site)
    guard plan.fileCount > 0 || plan.notPseudonymised.isEmpty else {
      let causes = plan.notPseudonymised.lines.joined(separator: ". ")
      throw Problem(
        409, "All files are left out, because they cannot be pseudonymised. \(causes).",
        advice: "Your administrator can admit some pictures by a rule.")
    }
    return plan
  }

  /// Answers with a link to the export that works once. A browser can save a stream only from a
  /// link, and a link cannot send the header field Authorization.
  func makeTicket() async throws -> HTTPResponse {
    // The page can show a problem now, but not during the download.
    let plan = try await self.plan()
    let ticket = DownloadTickets.Ticket(
      login: context.login,
      cookie: context.web.standIn(asking: context.request) == nil
        ? LoginRoutes(web: context.web).sessionCookie(of: context.request) : nil,
      plan: plan)
    let secret = context.web.downloads.withLock { $0.add(ticket) }
    let leftOut = plan.notPseudonymised
    return HTTPResponse(
      status: 201,
      json: [
        "url": .string("/api/downloads/\(secret)"), "left_out": JSONValue(leftOut.files),
        "left_out_ids": .array(leftOut.map { .string($0.shownID.hex) }),
        "left_out_causes": .array(leftOut.map { .string($0.cause) }),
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
      ZipSink.response(with: ticket.plan, $0)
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
    let plan: Export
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
