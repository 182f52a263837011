import Base
import Monitoring
import RPC

/// Who may ask, and the fields of every answer.
extension WebPage {
  private static let protections = [
    "Cache-Control": "no-store",
    "Content-Security-Policy":
      "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; "
      + "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
      + "require-trusted-types-for 'script'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
  ]

  private static let files = [
    "/": HTTPResponse(file: "page.html", PackageResources.page_html),
    "/page.css": HTTPResponse(file: "page.css", PackageResources.page_css),
    "/page.js": HTTPResponse(file: "page.js", PackageResources.page_js),
    "/viewport.js": HTTPResponse(file: "viewport.js", PackageResources.viewport_js),
  ]

  func answer(_ request: HTTPRequest) async -> HTTPResponse {
    var response: HTTPResponse
    do { response = try await route(request) } catch {
      let failure = RPCError(answering: error)
      response = HTTPResponse(failure.code == .notFound ? .notFound : .unavailable, failure.message)
    }
    response.fields.merge(Self.protections) { own, _ in own }
    return response
  }

  private func route(_ request: HTTPRequest) async throws -> HTTPResponse {
    // A hostile web site can point its own name at this address.
    let asked = request.fields["host"] ?? ""
    let isLoginHost = asked == loginHost(String(asked.prefix(32)))
    guard isLoginHost || asked == host else { return HTTPResponse(.misdirected) }
    guard ["GET", "HEAD", "POST"].contains(request.method) else {
      return HTTPResponse(.methodNotAllowed)
    }
    if let file = Self.files[request.path] { return file }
    // Browsers also send certificates and cookies for requests that other pages cause.
    let isPost = request.method == "POST"
    guard isLoginHost,
      ["same-origin", "none"].contains(request.fields["sec-fetch-site"] ?? "none"),
      !isPost || request.fields["origin"] == origin(of: asked)
    else { return HTTPResponse(.forbidden) }
    let parts = request.path.pathParts.map(String.init)
    if isPost, parts.count == 2, parts[0] == "login" { return try await logIn(parts[1]) }
    guard let reader = reader(of: request) else { return HTTPResponse(.forbidden) }
    if !isPost, parts.first == "ohif", let folder = settings.ohifFolder {
      return try await offload { OHIF.file(Array(parts.dropFirst()), in: folder) }
    }
    let visit = Visit(page: self, reader: reader)
    switch (isPost, parts.first, parts.count) {
    case (true, "logout", 1):
      sessions.withLock { $0.end(session(of: request)) }
      return HTTPResponse(.ok)
    case (false, "session", 1):
      return HTTPResponse(json: ["person": .string("\(reader.person.name), \(user.site)")])
    case (false, "months", 1): return HTTPResponse(json: ["months": .list(counts.rows)])
    case (false, "searches", 1):
      return HTTPResponse(json: ["searches": .list(searches(of: reader.person).map(\.json))])
    case (false, "searches", 2): return try await visit.results(of: parts[1])
    case (false, "searches", 3) where parts[2] == "picture":
      return try await visit.query(of: parts[1])
    case (false, "pictures", 3): return try await visit.picture(parts[1], frame: parts[2])
    case (false, "files", 2): return try await visit.file(parts[1])
    case (false, "cases", 2) where parts[1].hasSuffix(".json"):
      return try await visit.manifest(
        of: String(parts[1].dropLast(".json".count)), at: origin(of: asked))
    case (true, "cases", 3) where parts[2] == "open": return try await visit.open(parts[1])
    case (true, "cases", 3): return try await visit.rate(parts[1], as: parts[2])
    default: return HTTPResponse(.notFound)
    }
  }

  private var cookiePrefix: String { settings.tls == nil ? "sfmedir=" : "__Host-sfmedir=" }

  private func session(of request: HTTPRequest) -> String {
    let cookies = (request.fields["cookie"] ?? "").split { $0 == ";" || $0 == " " }
    return String(cookies.first { $0.hasPrefix(cookiePrefix) }?.dropFirst(cookiePrefix.count) ?? "")
  }

  private func reader(of request: HTTPRequest) -> Sessions.Reader? {
    let (secret, prolongs) = (session(of: request), request.path != "/session")
    if let reader = sessions.withLock({ $0.reader(of: secret, at: now, prolongs: prolongs) }) {
      return reader
    }
    guard let person = request.peerURI.flatMap(Identity.init(uri:)), let key = request.peerKey,
      person.roles.contains(.reader), person.site == user.site,
      person.cluster == user.identity.cluster
    else { return nil }
    let reader = Sessions.Reader(person: person, key: key)
    return sessions.withLock { $0.admits(reader, at: now) } ? reader : nil
  }

  private func logIn(_ link: String) async throws -> HTTPResponse {
    guard let login = sessions.withLock({ $0.redeem(link, at: now) }) else {
      return HTTPResponse(.forbidden)
    }
    var response = try await Visit(page: self, reader: login.reader).audited(as: "logged in") { _ in
      HTTPResponse(json: ["search": .string(login.search)])
    }
    response.fields["Set-Cookie"] =
      "\(cookiePrefix)\(login.session); Path=/; HttpOnly; SameSite=Strict"
      + (settings.tls == nil ? "" : "; Secure")
    return response
  }
}

extension HTTPResponse {
  private static let types: [Substring: String] = [
    "html": "text/html; charset=utf-8", "css": "text/css", "js": "text/javascript",
    "mjs": "text/javascript", "json": "application/json", "wasm": "application/wasm",
    "png": "image/png", "svg": "image/svg+xml",
  ]

  init(file name: String, _ bytes: [UInt8]) {
    let type = Self.types[name.split(separator: ".").last ?? ""]
    self.init(type: type ?? "application/octet-stream", body: bytes)
  }

  init(json: JSONObject) { self.init(type: "application/json", body: Array(json.line.utf8)) }
}

extension JSONValue {
  static func list(_ objects: [JSONObject]) -> JSONValue { .array(objects.map(JSONValue.object)) }
}
