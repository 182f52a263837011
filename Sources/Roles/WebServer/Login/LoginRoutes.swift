import Base
import Cases
import FoundationEssentials
import HTTP
import Messages
import RPC
import SiteMessages

/// Starts, finds and ends the sessions of browsers.
///
/// Half of a session's secret is in a cookie, which scripts cannot read. The page keeps the other
/// half, and sends it as a bearer token. So another origin cannot cause a request, and a server on
/// another port, which gets the cookie, cannot use it.
struct LoginRoutes {
  let web: WebContext

  private static let halfLength = 32

  /// Returns the login of a request to the API. Throws 401 if it has no valid one.
  func login(of request: HTTPRequest, prolongs: Bool) async throws(Problem) -> WebLogin {
    let bearer = Self.bearer(of: request)
    var login: WebLogin?
    if bearer.hasPrefix(Logins.tokenPrefix) {
      login = try await web.siteLogins.token(secret: bearer)
    } else if case let isPage = bearer.utf8.count == Self.halfLength,
      isPage || request.path.hasPrefix(DicomWebRoutes.root + "/")
    {
      login = await web.siteLogins.session(
        secret: (isPage ? sessionCookie(of: request) : "") + bearer, prolongs: prolongs)
      if login?.parent.isEmpty != isPage { login = nil }
    }
    guard let login else {
      // A page without a session asks for it at each start.
      if !bearer.isEmpty, request.path != "/api/session" || bearer.hasPrefix(Logins.tokenPrefix) {
        web.accessAudit.refuse(
          request, of: web.logins.formerPerson(secret: bearer), "an unknown or ended login")
      }
      throw Problem(
        401, "You are not logged in, or the login has ended.",
        advice: "Log in again. Scripts need a valid token as 'Authorization: Bearer TOKEN'."
          + " A token ends 7 days after its person's last login.")
    }
    do { try await web.accessAudit.admit(request, of: login) } catch { throw Problem(error) }
    return login
  }

  func sessionCookie(of request: HTTPRequest) -> String {
    request.cookie(cookieName(web.standIn(asking: request) == nil ? "session" : "stand-in")) ?? ""
  }

  /// Stores a login link, and returns its URL. The secret is in the fragment, which only a script
  /// sees, so a preview of the URL does not use the link up.
  func url(of link: WebLogin) async throws -> String {
    let secret = try await web.logins.change { try $0.add(link, at: $1) }
    await web.siteLogins.share()
    return "\(web.settings.url)/#login/" + secret
  }

  // MARK: Routes

  func describe(_ request: HTTPRequest) -> HTTPResponse {
    HTTPResponse(json: [
      "site": .string(web.identity.site), "provider": .bool(web.logins.provider != nil),
    ])
  }

  /// Exchanges a link for a session.
  func exchangeLink(of request: HTTPRequest, isViewer: Bool) async throws -> (
    link: WebLogin, secret: String
  ) {
    let given = Self.bearer(of: request)
    await web.siteLogins.lookUp()
    // Exchange in one step, so that a revocation finds either the link or the session.
    let (link, secret) = try await web.logins.change { logins, now in
      guard let link = logins.find(.link, secret: given, at: now, prolongs: false),
        link.parent.isEmpty != isViewer
      else {
        web.accessAudit.refuse(request, "an unknown or used link")
        throw Problem(
          401, "This link has been used, or is older than five minutes.", advice: "Make a new one.")
      }
      if !link.isOfProvider, !isViewer {
        logins.noteLogin(of: link.identity?.node ?? "", as: link.identity, at: now)
      }
      var session = link
      session.kind = .session
      session.name = ""
      return (link, try logins.add(session, at: now))
    }
    // If the audit fails, the client does not get the secret, so the session is unusable.
    try await record(
      isViewer ? "opened the viewer" : "logged in", link,
      detail: "\(link.isOfProvider ? link.title : "by a link"), from \(request.peer)")
    await web.siteLogins.share()
    return (link, secret)
  }

  func logIn(_ request: HTTPRequest) async throws -> HTTPResponse {
    if web.standIn(asking: request) != nil { return try await standIn(for: request) }
    let (link, secret) = try await exchangeLink(of: request, isViewer: false)
    let hasStandIns = web.standIns.withLock { !$0.isEmpty }
    var response = HTTPResponse(json: [
      "token": .string(String(secret.suffix(Self.halfLength))), "view": .string(link.name),
      "for_stand_ins": .string(hasStandIns ? secret : ""),
    ])
    response.fields["Set-Cookie"] = cookie(
      "session", String(secret.prefix(Self.halfLength)), "Strict")
    return response
  }

  /// Gives the page of another server of the site this server's cookie for its new session.
  private func standIn(for request: HTTPRequest) async throws -> HTTPResponse {
    let secret = Self.bearer(of: request)
    guard await web.siteLogins.session(secret: secret, prolongs: false)?.parent == [] else {
      web.accessAudit.refuse(request, "an unknown or ended login")
      throw Problem(401, "This server does not know the session.")
    }
    var response = HTTPResponse(status: 204)
    response.fields["Set-Cookie"] = cookie(
      "stand-in", String(secret.prefix(Self.halfLength)),
      web.settings.isSecure ? "None; Partitioned" : "Strict")
    return response
  }

  func logOut(_ context: RequestContext) async throws -> HTTPResponse {
    guard context.login.kind == .session else {
      throw Problem(403, "A token has no session.", advice: "Revoke it on the page.")
    }
    _ = try await web.logins.change { logins, _ in
      logins.remove { $0.digest == context.login.digest }
    }
    await web.siteLogins.share()
    try? await record("logged out", context.login)
    var response = HTTPResponse(status: 204)
    if context.login.isOfProvider {
      response.fields["Location"] = web.logins.provider.flatMap {
        web.provider.logoutURL(at: $0, idToken: context.login.idToken)
      }
    }
    response.fields["Set-Cookie"] = cookie("session", "", "Strict") + "; Max-Age=0"
    return response
  }

  func session(_ context: RequestContext) -> HTTPResponse {
    HTTPResponse(json: [
      "name": .string(context.site.person.name), "title": .string(context.login.title),
      "site": .string(web.identity.site),
      "roles": JSONValue(context.site.person.roles.map(\.rawValue)),
      "ends_at": .time(context.login.endsAt), "viewer": .bool(web.settings.viewerURL != nil),
      "links": .bool(web.logins.allowsStudyLinks),
      "stand_ins": JSONValue(web.standIns.withLock { $0 }),
      "attributes": .list(Attribute.all.map(\.json)),
    ])
  }

  func goToProvider(_ request: HTTPRequest) async -> HTTPResponse {
    guard let provider = web.logins.provider else { return failure("provider") }
    let attempt = web.provider.newAttempt()
    do {
      var response = Self.redirect(try await web.provider.loginURL(at: provider, attempt: attempt))
      response.fields["Set-Cookie"] =
        cookie("attempt", attempt, "Lax") + "; Max-Age=\(ProviderClient.attemptSeconds)"
      return response
    } catch { return failure("provider", error) }
  }

  func comeFromProvider(_ request: HTTPRequest) async -> HTTPResponse {
    let values = Dictionary(request.query.map { ($0.name, $0.value) }) { $1 }
    guard let provider = web.logins.provider, let attempt = request.cookie(cookieName("attempt")),
      web.provider.isState(values["state"] ?? "", of: attempt)
    else {
      web.accessAudit.refuse(request, "a login that has not begun here")
      return failure("attempt")
    }
    guard let code = values["code"] else {
      web.accessAudit.refuse(request, "the provider has answered \(values["error"] ?? "no code")")
      return failure("refused")
    }
    do {
      let token = try await web.provider.inLine(of: request.peer) {
        try await web.provider.token(for: code, at: provider, attempt: attempt)
      }
      let node = web.identity.node(ofPerson: token.name)
      let person = Identity(
        cluster: web.identity.cluster, roles: token.roles(by: provider), node: node)
      // The roles count even if the browser never uses its link.
      try await web.logins.change { $0.noteLogin(of: node, as: person, at: $1) }
      guard let person else {
        let detail = "\(node) has no role: \(token.reasonForNoRole(by: provider))"
        try? await web.audit.record(
          AuditEvent(action: "login refused", detail: "\(detail); from \(request.peer)"))
        return failure("role")
      }
      // An officer may have removed the provider meanwhile.
      guard web.logins.provider == provider else { return failure("provider") }
      let link = WebLogin(
        kind: .link, person: person.uri, title: token.title,
        endsAt: (web.logins.now + Logins.sessionLifetime).milliseconds,
        idToken: web.provider.logoutHint(from: token))
      var response = Self.redirect(try await url(of: link))
      response.fields["Set-Cookie"] = cookie("attempt", "", "Lax") + "; Max-Age=0"
      return response
    } catch {
      web.accessAudit.refuse(request, RPCError(answering: error).message)
      return failure("provider", error)
    }
  }

  /// Writes an entry to the audit journal. The audit reports its own failures, and throws only if
  /// it is configured as required.
  func record(_ action: String, _ login: WebLogin, detail: String = "") async throws {
    try await web.audit.record(AuditEvent(action: action, person: login.person, detail: detail))
  }

  // MARK: Helpers

  /// Redirects to the page with the cause of a failed login. The page has the text for each cause,
  /// so that no link can put a text on it.
  private func failure(_ cause: String, _ error: (any Error)? = nil) -> HTTPResponse {
    if let error, web.provider.mayWarn() {
      web.logger.warning("a login at the provider has failed", metadata: ["reason": "\(error)"])
    }
    return Self.redirect("/#failed/\(cause)")
  }

  private static func redirect(_ url: String) -> HTTPResponse {
    var response = HTTPResponse(status: 303)
    response.fields["Location"] = url
    return response
  }

  private static func bearer(of request: HTTPRequest) -> String {
    let words = (request.fields["authorization"] ?? "").split(separator: " ")
    guard words.count == 2 else { return "" }
    if words[0].lowercased() == "bearer" { return String(words[1]) }
    // Some viewers know only passwords. No browser keeps one, because the server asks for none.
    guard words[0].lowercased() == "basic", request.path.hasPrefix(DicomWebRoutes.root + "/"),
      let pair = Data(base64Encoded: String(words[1]))
    else { return "" }
    return String(decoding: pair.drop { $0 != UInt8(ascii: ":") }.dropFirst(), as: UTF8.self)
  }

  /// Returns the name of a cookie. It has the port, so that two servers on one machine keep their
  /// sessions apart.
  private func cookieName(_ use: String) -> String {
    "\(web.settings.isSecure ? "__Host-" : "")sfmedir-\(use)-\(web.settings.listen.port)"
  }

  private func cookie(_ use: String, _ value: String, _ sameSite: String) -> String {
    "\(cookieName(use))=\(value); Path=/; HttpOnly; SameSite=\(sameSite)"
      + (web.settings.isSecure ? "; Secure" : "")
  }
}
