import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// The only routes that a study link opens (docs/design/site.md#the-web-server).
///
/// No other route accepts a link's secret or its cookie. These routes call the daemons as the
/// link's maker, and pass on only what belongs to the link's study.
struct RecipientRoutes {
  private let web: WebContext
  private let request: HTTPRequest
  private let link: WebLogin
  private let secret: String
  /// The parts of the path after the secret.
  private let rest: [String]

  static let all = [
    route("GET /study/{link}") { try await $0.show() },
    route("POST /study/{link}") { try await $0.enter() },
    route("GET /study/{link}/pictures/{id}/{frame}/{size}") { try await $0.picture() },
    route("GET /study/{link}/download") { try await $0.download() },
    route("POST /study/{link}/close") { $0.close() },
  ]

  /// How long a right code opens the study in its browser.
  private static let visitLifetime = Duration.hours(2)
  private static let gone = Problem(404, "The study is not available.")

  static func path(of secret: String) -> String { "/study/\(secret)" }

  private static func route(
    _ name: String, _ handle: @escaping @Sendable (Self) async throws -> HTTPResponse
  ) -> Route {
    Route(
      name,
      open: { web, request in
        let parts = request.path.split(separator: "/").dropFirst().map(String.init)
        let secret = parts.first ?? ""
        do {
          guard let link = try await web.siteLogins.token(.studyLink, secret: secret) else {
            let maker = web.logins.formerPerson(secret: secret)
            web.accessAudit.refuse(request, of: maker, "an unknown or ended study link")
            throw gone
          }
          return try await handle(
            Self(
              web: web, request: request, link: link, secret: secret,
              rest: Array(parts.dropFirst())))
        } catch { return RecipientPages.failure(Problem(error)) }
      })
  }

  // MARK: The code

  private func enter() async throws -> HTTPResponse {
    let form = String(decoding: try await request.body.collect(maximumBytes: 256), as: UTF8.self)
    // People type and paste a code with blanks or hyphens, which a form encodes.
    let code = form.replacing(/%[0-9A-Fa-f]{2}/, with: "").filter { $0.isASCII && $0.isNumber }
    guard code.utf8.count == LinkCodes.digits else {
      return RecipientPages.code(status: 400, "The code has \(LinkCodes.digits) digits.")
    }
    let leave = try await web.visits.enter(link.id)
    defer { leave() }
    switch try await LinkCodes(web: web).check(code, of: link, secret: secret) {
    case .ended: throw Self.gone
    case .locked:
      web.accessAudit.refuse(request, of: link.person, "a code for the locked link \(link.id)")
      return RecipientPages.locked
    case .wrong(let left):
      try await web.record(
        "refused the code of a study link", of: link, "from \(request.peer), \(left) tries left")
      guard left > 0 else { return RecipientPages.locked }
      let tries = left == 1 ? "1 more time" : "\(left) more times"
      return RecipientPages.code(status: 403, "This code is wrong. You can try \(tries).")
    case .right:
      try await web.record("accepted the code of a study link", of: link, "from \(request.peer)")
      return redirect(setting: visit(until: (web.logins.now + Self.visitLifetime).milliseconds))
    }
  }

  private func close() -> HTTPResponse { redirect(setting: "; Max-Age=0") }

  private var cookieName: String { "\(web.settings.isSecure ? "__Secure-" : "")sfmedir-visit" }

  /// The cookie's path has the link's secret, so a server on another port cannot ask for it.
  private func redirect(setting cookie: String) -> HTTPResponse {
    var response = HTTPResponse(status: 303)
    response.fields["Location"] = Self.path(of: secret)
    response.fields["Set-Cookie"] =
      "\(cookieName)=\(cookie); Path=\(Self.path(of: secret)); HttpOnly; SameSite=Strict"
      + (web.settings.isSecure ? "; Secure" : "")
    return response
  }

  /// Returns the value of a cookie. Every server can check it, and none has to store it.
  private func visit(until end: UInt64) -> String {
    let key = link.studyLink?.visitKey ?? []
    return "\(end)." + hmacSHA256(key: key, parts: [Array("\(secret) \(end)".utf8)]).hex
  }

  private var hasVisit: Bool {
    guard let given = request.cookie(cookieName), let end = UInt64(given.prefix { $0 != "." })
    else { return false }
    return web.logins.now.milliseconds < end
      && constantTimeEqual(Array(given.utf8), Array(visit(until: end).utf8))
  }

  // MARK: The study

  private func show() async throws -> HTTPResponse {
    guard hasVisit else {
      let isLocked = LinkCodes(web: web).wrongCodes(of: link) >= LinkCodes.maximumWrong
      return isLocked ? RecipientPages.locked : RecipientPages.code(status: 200)
    }
    return try await asMaker { context in
      let all = StudyPage.sorted(try await study(for: "opened a study link", context))
      let reports = try await HandedReports.all(of: all, at: context.site)
      var page = StudyPage(pictureFailure: "This picture cannot be shown. Reload the page.")
      for series in all {
        let slides = series.slides
        let sources = StudyPage.shown(of: slides).map {
          let side = $0.request(among: slides.count).side
          return "\(secret)/pictures/\($0.file.bytes.hex)/\($0.frame)/\(side)"
        }
        let own = reports[series.row.file.studyID]
        page.add(series.row, sources: sources, of: slides.count, reports: own)
      }
      let offer = RecipientPages.offer(
        at: Self.path(of: secret), bytes: all.reduce(0) { $0 + $1.row.series.bytes },
        until: web.logins.certainEnd(of: link))
      // After a merge, the other patient's name is not the recipient's business.
      let isMerged = all[0].row.file.patientID != link.studyLink?.patientID
      return RecipientPages.response(page.bytes(originals: offer, namesAsInFiles: isMerged))
    }
  }

  private func download() async throws -> HTTPResponse {
    guard hasVisit else { return close() }
    return try await asMaker { context in
      let series = try await study(for: "downloaded by a study link", context)
      var media = try await Media(.ids(series.map(\.row.id)), at: context.site)
      media.namesAsInFiles = series[0].row.file.patientID != link.studyLink?.patientID
      return ZipSink.response(with: media, context)
    }
  }

  private func picture() async throws -> HTTPResponse {
    guard hasVisit else { return RecipientPages.code(status: 403) }
    guard rest.count == 4, let file = FileID(hex: rest[1]), Subject(file.bytes)?.level == .file,
      let frame = UInt32(rest[2]), frame > 0, let side = UInt32(rest[3]), Slide.sides.contains(side)
    else { throw Self.gone }
    return try await asMaker { context in
      let site = context.site
      guard var entry = try await site.series(of: [file.bytes]).first?.central else {
        throw Self.gone
      }
      if entry.studyID == link.studyLink?.studyID, !link.reaches(entry, at: web) {
        // Only the entry of a series has the ids that its patient had before a merge.
        entry.patient = try await site.series(of: [entry.seriesID]).first?.central?.patient
      }
      try site.requireCurrent()
      guard link.reaches(entry, at: web) else {
        web.accessAudit.refuse(request, of: link.person, "another file by the link \(link.id)")
        throw Self.gone
      }
      try Media.check(entry)
      var wanted = Slide(file: file, frame: frame).request(among: 1)
      wanted.side = side
      let (call, header) = try await site.frame(wanted)
      return HTTPResponse(
        type: "image/jpeg",
        .stream(sizeBytes: header.sizeBytes) {
          try await call.relay(count: header.sizeBytes, to: $0)
        }
      )
    }
  }

  private func asMaker(_ handle: (RequestContext) async throws -> HTTPResponse) async throws
    -> HTTPResponse
  {
    try await Dispatcher.run(
      RequestContext(web: web, login: link, request: request, names: []), handle)
  }

  /// Returns the series of the link's study, and records the action in the audit.
  private func study(for action: String, _ context: RequestContext) async throws -> [SeriesFiles] {
    // Another server may have revoked the link a moment ago.
    try await Site.retrying { try await web.siteLogins.sync() }
    try context.requireLogin()
    let series = try await context.site.seriesFiles(of: link.studyLink?.studyID ?? [])
      .filter { link.reaches($0.row.file, at: web) }
    guard !series.isEmpty else { throw Self.gone }
    try Media.check(series)
    try await web.record(
      action, of: link, files: series.map(\.row.file.fileID), "from \(request.peer)")
    return series
  }
}
