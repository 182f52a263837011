import Base
import Cases
import Enrollment
import HTTP
import Messages
import RPC

/// A method and a path of the API. Page/openapi.yaml describes those below /api.
struct Route: Sendable {
  enum Handler: Sendable {
    case open(@Sendable (WebContext, HTTPRequest) async throws -> HTTPResponse)
    case loggedIn(@Sendable (RequestContext) async throws -> HTTPResponse)
  }

  /// The method and the path, for example "GET /api/cases/{id}".
  let name: String
  let handler: Handler
  /// The parts of the path; nil for a name in braces.
  private let pattern: [String?]

  init(
    _ name: String, open: @escaping @Sendable (WebContext, HTTPRequest) async throws -> HTTPResponse
  ) {
    self.init(name, handler: .open(open))
  }

  init(
    _ name: String, _ loggedIn: @escaping @Sendable (RequestContext) async throws -> HTTPResponse
  ) {
    self.init(name, handler: .loggedIn(loggedIn))
  }

  private init(_ name: String, handler: Handler) {
    self.name = name
    self.handler = handler
    pattern = name.split(separator: "/").dropFirst().map { $0.first == "{" ? nil : String($0) }
  }

  var method: String { String(name.prefix { $0 != " " }) }

  /// Returns the parts of a path that stand for names in braces, or nil if the path does not match.
  func names(in path: [Substring]) -> [String]? {
    guard pattern.count == path.count,
      zip(pattern, path).allSatisfy({ $0?.utf8.elementsEqual($1.utf8) ?? true })
    else { return nil }
    return zip(pattern, path).filter { $0.0 == nil }.map { String($1) }
  }

  static let all = api + DicomWebRoutes.all + RecipientRoutes.all

  private static let api: [Route] = [
    Route("GET /api/cases") { try await CaseRoutes(context: $0).list() },
    Route("GET /api/cases/{id}") { try await CaseRoutes(context: $0).describe() },
    Route("GET /api/cases/{id}/priors") { try await PriorRoutes(context: $0).compare() },
    Route("POST /api/search") { try await SearchRoutes(context: $0).search() },
    Route("POST /api/queries") { try await SearchRoutes(context: $0).keep() },
    Route("GET /api/queries/{id}/preview") {
      try await PictureRoutes(context: $0).frame(kept: true, values: false)
    },
    Route("GET /api/queries/{id}/values") {
      try await PictureRoutes(context: $0).frame(kept: true, values: true)
    },
    Route("GET /api/files/{id}/preview") {
      try await PictureRoutes(context: $0).frame(kept: false, values: false)
    },
    Route("GET /api/files/{id}/values") {
      try await PictureRoutes(context: $0).frame(kept: false, values: true)
    },
    Route("GET /api/files/{id}") { try await PictureRoutes(context: $0).original() },
    Route("GET /api/files") { try await PictureRoutes(context: $0).originals() },
    Route("POST /api/files") { try await UploadRoutes(context: $0).store() },
    Route("POST /api/digests") { try await UploadRoutes(context: $0).check() },
    Route("PATCH /api/labels") { try await LabelRoutes(context: $0).change() },
    Route("POST /api/removals") { try await ChangeRoutes(context: $0).remove() },
    Route("GET /api/patients") { try await PatientRoutes(context: $0).show() },
    Route("POST /api/patients/changes") { try await PatientRoutes(context: $0).change() },
    Route("GET /api/doubts") { try await PatientRoutes(context: $0).doubts() },
    Route("GET /api/review") { try await ReviewRoutes(context: $0).overview() },
    Route("GET /api/review/pictures/{id}") { try await ReviewRoutes(context: $0).pictures() },
    Route("GET /api/review/history") { try await ReviewRoutes(context: $0).history() },
    Route("POST /api/review/decisions") { try await ReviewRoutes(context: $0).decide() },
    Route("POST /api/undo") { try await ChangeRoutes(context: $0).undo() },
    Route("GET /api/cases/{id}/history") { try await ChangeRoutes(context: $0).history() },
    Route("POST /api/cases/{id}/viewer") { try await ViewerLogins(web: $0.web).makeLink($0) },
    Route("GET /api/ids/{id}") { try await CaseRoutes(context: $0).complete() },
    Route("GET /api/display") { try await DisplayRoutes(context: $0).resolve() },
    Route("GET /IHEInvokeImageDisplay", open: { DisplayRoutes.invoke($1) }),
    Route("GET /api/health") { try await HealthRoutes(context: $0).describe() },
    Route("GET /api/messages") { try await MessageRoutes(context: $0).list() },
    Route("POST /api/messages/retry") { try await MessageRoutes(context: $0).retry() },
    Route("POST /api/messages/discard") { try await MessageRoutes(context: $0).discard() },
    Route("GET /api/waiting-reports") { try await WaitingRoutes(context: $0).list() },
    Route("POST /api/waiting-reports/drop") { try await WaitingRoutes(context: $0).drop() },
    Route("GET /api/findings") { try await FindingRoutes(context: $0).describe() },
    Route("PATCH /api/findings") { try await FindingRoutes(context: $0).change() },
    Route("POST /api/tables") { try await TableRoutes(context: $0).read() },
    Route("POST /api/imports") { try await TableRoutes(context: $0).importLabels() },
    Route("POST /api/cohorts") { try await TableRoutes(context: $0).cohort() },
    Route("POST /api/middle") { try await ReadingRoutes(context: $0).middle() },
    Route("POST /api/volumes") { try await VolumeRoutes(context: $0).plan() },
    Route("POST /api/quality") { try await QualityRoutes(context: $0).review() },
    Route("POST /api/export") { try await ExportRoutes(context: $0).export() },
    Route("POST /api/downloads") { try await ExportRoutes(context: $0).makeTicket() },
    Route("GET /api/downloads/{id}", open: { try await ExportRoutes.download($1, at: $0) }),
    Route("GET /api/lists") { try await ListRoutes(context: $0).all() },
    Route("POST /api/lists") { try await ListRoutes(context: $0).make() },
    Route("GET /api/lists/{id}") { try await ListRoutes(context: $0).describe() },
    Route("PATCH /api/lists/{id}") { try await ListRoutes(context: $0).change() },
    Route("DELETE /api/lists/{id}") { try await ListRoutes(context: $0).delete() },
    Route("GET /api/datasets") { try await DatasetRoutes(context: $0).list() },
    Route("POST /api/datasets") { try await DatasetRoutes(context: $0).freeze() },
    Route("GET /api/datasets/{set}") { try await DatasetRoutes(context: $0).describe() },
    Route("DELETE /api/datasets/{set}") { try await DatasetRoutes(context: $0).delete() },
    Route("GET /api/datasets/{set}/cases") { try await DatasetRoutes(context: $0).cases() },
    Route("GET /api/links") { try await StudyLinkRoutes(context: $0).list() },
    Route("POST /api/links") { try await StudyLinkRoutes(context: $0).make() },
    Route("DELETE /api/links/{id}") { try await StudyLinkRoutes(context: $0).revoke() },
    Route("GET /api/tokens") { TokenRoutes(context: $0).list() },
    Route("POST /api/tokens") { try await TokenRoutes(context: $0).make() },
    Route("DELETE /api/tokens/{id}") { try await TokenRoutes(context: $0).revoke() },
    Route("GET /api/server", open: { LoginRoutes(web: $0).describe($1) }),
    Route("POST /api/session", open: { try await LoginRoutes(web: $0).logIn($1) }),
    Route("GET /api/session") { LoginRoutes(web: $0.web).session($0) },
    Route("DELETE /api/session") { try await LoginRoutes(web: $0.web).logOut($0) },
    Route("GET /auth/start", open: { await LoginRoutes(web: $0).goToProvider($1) }),
    Route("GET /auth/callback", open: { await LoginRoutes(web: $0).comeFromProvider($1) }),
  ]
}

/// Finds the route of a request, checks the login, and sets the header fields of every answer.
struct Dispatcher {
  let web: WebContext

  static let maximumOfPerson = 32
  /// The Content-Security-Policy. The origins of the site's other web servers are appended to it.
  private static let contentPolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; "
    + "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    + "require-trusted-types-for 'script'; connect-src 'self'"
  private static let fieldsForStandIns = [
    "Access-Control-Allow-Credentials": "true",
    "Access-Control-Allow-Headers": "Authorization, Content-Type",
    "Access-Control-Allow-Methods": "GET, POST, PATCH, DELETE",
    "Access-Control-Max-Age": "600",
  ]
  private static let protections = [
    "Cache-Control": "no-store",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
  ]

  func answer(_ received: HTTPRequest) async -> HTTPResponse {
    var request = received
    // Without a certificate of its own, an https server stands behind a proxy on this machine.
    if web.settings.isSecure, web.settings.tlsFiles == nil,
      let last = request.fields["x-forwarded-for"]?.split(separator: ",").last
    {
      request.peer = String(last.filter { $0.isHexDigit || $0 == "." || $0 == ":" }.prefix(45))
    }
    let isDicomWeb = request.path.hasPrefix(DicomWebRoutes.root + "/")
    var response = HTTPResponse(status: 204)
    if isDicomWeb, request.method == "OPTIONS" {
      response.fields = DicomWebRoutes.preflight
    } else if !isDicomWeb, let origin = web.standIn(asking: request) {
      if request.method != "OPTIONS" { response = await route(request) }
      let exposed = response.fields.keys.sorted().joined(separator: ", ")
      if !exposed.isEmpty { response.fields["Access-Control-Expose-Headers"] = exposed }
      response.fields["Access-Control-Allow-Origin"] = origin
      response.fields.merge(Self.fieldsForStandIns) { own, _ in own }
    } else {
      response = await route(request)
    }
    let policy = ([Self.contentPolicy] + web.standIns.withLock { $0 }).joined(separator: " ")
    response.fields.merge(["Content-Security-Policy": policy]) { own, _ in own }
    if isDicomWeb { response.fields.merge(DicomWebRoutes.fields) { own, _ in own } }
    if web.settings.isSecure { response.fields["Strict-Transport-Security"] = "max-age=31536000" }
    response.fields.merge(Self.protections) { own, _ in own }
    return response
  }

  private func route(_ request: HTTPRequest) async -> HTTPResponse {
    let method = request.method == "HEAD" ? "GET" : request.method
    if method == "GET", let file = PageFiles.response(for: request.path) { return file }
    var path = request.path.utf8.split(
      separator: UInt8(ascii: "/"), omittingEmptySubsequences: false
    )
    .dropFirst().map(Substring.init)
    // Clients of DICOMweb join their root and a path with one slash too many.
    if request.path.hasPrefix(DicomWebRoutes.root + "/") { path.removeAll(where: \.isEmpty) }
    let found = Route.all.compactMap { route in route.names(in: path).map { (route, $0) } }
    guard let (route, names) = found.first(where: { $0.0.method == method }) else {
      if found.isEmpty {
        let advice = "DICOMweb begins at \(DicomWebRoutes.root)/studies."
        let isDicomWeb = request.path.hasPrefix(DicomWebRoutes.root)
        return Problem(404, "There is no such path.", advice: isDicomWeb ? advice : "").response
      }
      var refusal = Problem(405, "This path has other methods.").response
      refusal.fields["Allow"] = found.map(\.0.method).joined(separator: ", ")
      return refusal
    }
    let response: HTTPResponse
    do { response = try await run(route, request, names) } catch {
      response = Problem(error).response
    }
    web.usage.withLock { $0.requests[route.name, default: [:]][response.status, default: 0] += 1 }
    return response
  }

  private func run(_ route: Route, _ request: HTTPRequest, _ names: [String]) async throws
    -> HTTPResponse
  {
    // A link does not name the origin of its page.
    let mayBeOfStandIn =
      web.standIn(asking: request) != nil
      || route.name == "GET /api/downloads/{id}" && web.standIns.withLock { !$0.isEmpty }
    if request.path.hasPrefix("/api/"), Self.isFromOtherOrigin(request), !mayBeOfStandIn {
      web.accessAudit.refuse(request, "a page of another origin")
      throw Problem(403, "Pages of other origins may not use this API.")
    }
    switch route.handler {
    case .open(let handler): return try await handler(web, request)
    case .loggedIn(let handler):
      // The page polls these routes, so they must not prolong an idle session.
      let polled = ["GET /api/session", "GET /api/health", "GET /api/messages"]
      let login = try await LoginRoutes(web: web).login(
        of: request, prolongs: !polled.contains(route.name))
      return try await Self.run(
        RequestContext(web: web, login: login, request: request, names: names), handler)
    }
  }

  /// Runs a handler within the limit on one person's concurrent requests. The request counts until
  /// its answer has been produced.
  static func run(
    _ context: RequestContext, _ handler: (RequestContext) async throws -> HTTPResponse
  ) async throws
    -> HTTPResponse
  {
    // A recipient must not use up the requests of the link's maker.
    let leave =
      context.login.kind == .studyLink
      ? try await context.web.visits.enter(context.login.id)
      : try await context.web.running.enter(Identity.person(named: context.site.person.node))
    var isStreaming = false
    defer {
      if !isStreaming { leave() }
      context.releaseBody()
    }
    var response: HTTPResponse
    do { response = try await handler(context) } catch  where Problem(error).status == 404 {
      // A client must not conclude that the case was removed.
      try context.site.requireCurrent()
      throw error
    } catch let problem as Problem where problem.status == 403 {
      context.web.accessAudit.refuse(context.request, of: context.login.person, problem.detail)
      throw problem
    }
    var warnings = [context.parameterWarning].compactMap { $0 }
    if let time = context.site.asOf.withLock({ $0 }) {
      response.fields["As-Of"] = timeText(time)
      warnings.append(Outage.warning(asOf: time))
    }
    for warning in warnings {
      response.fields.merge(["Warning": "299 sfmedir \"\(warning)\""]) { "\($0), \($1)" }
    }
    guard case .stream(let sizeBytes, let produce) = response.body else { return response }
    isStreaming = true
    response.body = .stream(sizeBytes: sizeBytes) { write in
      defer { leave() }
      try await produce(write)
    }
    return response
  }

  private static func isFromOtherOrigin(_ request: HTTPRequest) -> Bool {
    if let site = request.fields["sec-fetch-site"] {
      return !["same-origin", "none"].contains(site)
    }
    guard let origin = request.fields["origin"] else { return false }
    return !["http://", "https://"].contains { origin == $0 + (request.fields["host"] ?? "") }
  }
}
