import Base
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// The routes that export cases as a ZIP file, directly or by a link that works once.
struct ExportRoutes {
  let context: RequestContext

  /// The most files of an export, because the manifest and the ZIP directory stay in memory until
  /// the end.
  static let maximumFiles = 100_000

  /// The parameters that choose the form of an export.
  private static let forms = ["pseudonymised", "media", "pages", "notes"]

  func export() async throws -> HTTPResponse { try await plan().response(context) }

  private func plan() async throws -> PlannedDownload {
    guard context.site.person.opensFiles else {
      throw Problem(403, "This needs the role reader or researcher.")
    }
    let hasIDs = context.request.body.sizeBytes != 0
    let parameters = try context.parameters(
      Self.forms + (hasIDs ? [] : Parameters.filters + ["list"]))
    let selection: Export.Selection
    if hasIDs {
      let body = try await context.body(keys: ["cases"], maximumBytes: 4 << 20)
      selection = .ids(try body.ids("cases", count: 1...Self.maximumFiles))
    } else if let text = try parameters.text("list") {
      _ = try context.parameters(["list"] + Self.forms)
      let id = ListID(prefixOf: try JSONFields.id(text, "list", OpaqueIDKinds.List.byteCount))
      selection = .list(try await context.site.lists(id).first ?? CaseList())
    } else {
      selection = .filter(try parameters.filter())
    }
    let download = try await PlannedDownload(selection, parameters, at: context.site)
    let plan = download.plan
    guard plan.fileCount > 0 || plan.notPseudonymised.isEmpty else {
      let causes = plan.notPseudonymised.lines.joined(separator: ". ")
      throw Problem(
        409, "All files are left out, because they cannot be pseudonymised. \(causes).",
        advice: plan.notPseudonymised.areAboutPeople
          ? "Staff must decide the doubts, or have the PACS correct the files."
          : "Your administrator can admit some pictures by a rule.")
    }
    if case .media = download, plan.fileCount == 0 { throw RPCError(.notStored, "") }
    if case .pages(let pages) = download, pages.caseCount == 0 {
      throw Problem(409, "No case of this list has a picture that may leave the site.")
    }
    return download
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
    let leftOut = plan.plan.notPseudonymised
    var json: JSONObject = [
      "url": .string("/api/downloads/\(secret)"), "left_out": JSONValue(leftOut.files),
      "left_out_ids": .array(leftOut.map { .string($0.shownID.hex) }),
      "left_out_causes": .array(leftOut.map { .string($0.cause) }),
    ]
    if case .pages(let pages) = plan {
      json["left_out_cases"] = JSONValue(pages.leftOut.count)
      json["left_out_notes"] = JSONValue(pages.leftOutNotes)
    }
    return HTTPResponse(status: 201, json: json)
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
      ticket.plan.response($0)
    }
  }
}

/// The plan of an export in one of its forms.
enum PlannedDownload: Sendable {
  case files(Export)
  case media(Media)
  case pages(TeachingPages)

  init(_ selection: Export.Selection, _ parameters: Parameters, at site: Site) async throws {
    let isPseudonymised = try parameters.flag("pseudonymised")
    let isMedia = try parameters.flag("media")
    let withNotes = try parameters.flag("notes")
    let limit = UInt64(ExportRoutes.maximumFiles)
    if try parameters.flag("pages") {
      guard case .list(let list) = selection, !isMedia else {
        throw Problem(400, "'pages' needs 'list', and excludes 'media'.")
      }
      self = .pages(
        try await TeachingPages(of: list, approvesNotes: withNotes, maximumFiles: limit, at: site))
    } else if withNotes {
      throw Problem(400, "'notes' needs 'pages'.")
    } else if isMedia {
      self = .media(try await Media(selection, pseudonymised: isPseudonymised, at: site))
    } else {
      self = .files(
        try await Export(selection, pseudonymised: isPseudonymised, maximumFiles: limit, at: site))
    }
  }

  var plan: Export {
    switch self {
    case .files(let export): export
    case .media(let media): media.plan
    case .pages(let pages): pages.plan
    }
  }

  func response(_ context: RequestContext) -> HTTPResponse {
    switch self {
    case .files(let export): return ZipSink.response(with: export, context)
    case .media(let media): return ZipSink.response(with: media, context)
    case .pages(let pages):
      var response = ZipSink.response(with: pages, context)
      response.fields["Left-Out-Cases"] = "\(pages.leftOut.count)"
      response.fields["Left-Out-Notes"] = "\(pages.leftOutNotes)"
      return response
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
    let plan: PlannedDownload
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
