import Base
import HTTP
import Messages
import RPC
import SiteMessages

/// The routes for the tokens that a person makes for scripts.
struct TokenRoutes {
  let context: RequestContext

  private var logins: LoginStore { context.web.logins }
  private var own: [WebLogin] {
    logins.all.filter { $0.kind == .token && !$0.isService && $0.holder == context.login.holder }
  }

  func list() -> HTTPResponse {
    HTTPResponse(json: ["tokens": .list(own.sorted { $0.createdAt < $1.createdAt }.map(Self.json))])
  }

  func make() async throws -> HTTPResponse {
    let session = context.login
    let person = context.site.person
    guard session.isOrdinarySession else {
      throw Problem(
        403, "Only a new session on the page can make a token.", advice: "Log in again.")
    }
    let body = try await context.body(keys: ["name", "roles", "days"])
    let name = try body.text("name", bytes: 1...100)
    let days = try body.number("days", in: 1...Logins.maximumTokenDays)
    let roles = try body.texts("roles", count: 1...3).map(Role.init(rawValue:))
    guard
      let holder = Identity(
        cluster: person.cluster, roles: Set(roles.compactMap { $0 }), node: person.node),
      roles.allSatisfy({ $0.map(person.tokenRoles.contains) == true })
    else { throw Problem(403, "A token can have only your roles: \(person.roleNames).") }
    var token = session
    token.kind = .token
    token.person = holder.uri
    token.name = name
    token.endsAt = (logins.now + Duration.days(Int(days))).milliseconds
    token.purpose = "token \(name)"
    try await LoginRoutes(web: context.web).record(
      "made a web token", token, detail: "\(name), \(days) days")
    // An officer may end the session meanwhile, also at another server.
    let (issued, secret) = try await context.web.siteLogins.issue(token) {
      try context.requireLogin()
    }
    var json = Self.json(issued)
    json["token"] = .string(secret)
    return HTTPResponse(status: 201, json: json)
  }

  func revoke() async throws -> HTTPResponse {
    guard let token = own.first(where: { $0.id == context.names[0] }) else {
      throw Problem(404, "You have no such token.")
    }
    try? await LoginRoutes(web: context.web).record(
      "revoked a web token", context.login, detail: token.name)
    try await context.web.siteLogins.end { $0.digest == token.digest }
    return HTTPResponse(status: 204)
  }

  private static func json(_ token: WebLogin) -> JSONObject {
    [
      "id": .string(token.id), "name": .string(token.name),
      "roles": JSONValue(token.identity?.roles.map(\.rawValue) ?? []),
      "created_at": .time(token.createdAt), "used_at": .time(token.usedAt),
      "ends_at": .time(token.endsAt),
    ]
  }
}
