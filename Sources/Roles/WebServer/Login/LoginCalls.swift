import Base
import Enrollment
import Messages
import RPC
import SiteClient
import SiteMessages

/// The RPC methods of the web server.
struct LoginCalls {
  let web: WebContext

  func register(on router: inout Router) {
    router.streaming(WebServerMethods.makeLink) { try await makeLink($0) }
    router.unary(WebServerMethods.admit) { request, context in
      switch request.subject {
      case .provider(let provider): try await admit(provider, context)
      case .account(let account): try await admit(account, context)
      case .studyLinks: try await allowStudyLinks(context)
      case nil: throw RPCError(.invalidArgument, "name a provider, an account or study links")
      }
    }
    router.unary(WebServerMethods.endLogins) { try await end($0, $1) }
    router.unary(WebServerMethods.webStatus) { _, _ in status }
  }

  private func makeLink(_ call: ServerCall<MakeLinkRequest, LoginLink>) async throws {
    let request = try await call.receiveMessage()
    let caller = call.context.identity
    let roles = Delegation.rolesStoodIn(by: .web).intersection(caller.roles)
    let view = request.search.map { "search?" + formText(SearchParameters.pairs(of: $0)) } ?? ""
    guard let person = Identity(cluster: caller.cluster, roles: roles, node: caller.node),
      let key = call.callerKey, view.utf8.count <= 2000
    else { throw RPCError(.invalidArgument, "this search is too long for a link") }
    let link = WebLogin(
      kind: .link, person: person.uri, title: person.name, name: view,
      endsAt: min(
        key.expiresAtMilliseconds, (web.logins.now + Logins.sessionLifetime).milliseconds),
      keyDigest: key.digest, purpose: call.context.purpose ?? "")
    try await call.send(
      LoginLink(
        link: try await LoginRoutes(web: web).url(of: link),
        validSeconds: UInt32(Logins.linkLifetime.components.seconds)))
  }

  private func admit(_ provider: IdentityProvider, _ context: CallContext) async throws
    -> WebStatusReply
  {
    let setting = SiteSetting(provider: provider)
    guard setting.value.count <= SiteSetting.maximumBytes, !provider.clientID.isEmpty,
      !provider.rolesClaim.isEmpty,
      !(provider.readers + provider.uploaders + provider.researchers).isEmpty
    else {
      throw RPCError(.invalidArgument, "name the client, a claim, and a value that gives a role")
    }
    context.audit(
      detail: "\(provider.issuer), client \(provider.clientID), \(provider.rolesClaim): readers "
        + "\(provider.readers), uploaders \(provider.uploaders), "
        + "researchers \(provider.researchers)")
    try await web.provider.check(provider)
    try await Site.retrying { try await web.siteLogins.sync() }
    let isOther = web.logins.provider?.withoutSecret != provider.withoutSecret
    try await web.siteLogins.end(committing: [setting]) { isOther && $0.isOfProvider }
    return status
  }

  private func admit(_ account: ServiceAccount, _ context: CallContext) async throws
    -> WebStatusReply
  {
    let name = "service-\(account.name)"
    let roles = Role.parse(account.roles.joined(separator: "+")) ?? []
    guard roles.isSubset(of: Delegation.rolesStoodIn(by: .web)), (1...400).contains(account.days),
      Identity.isName(name), Identity.person(named: name) == name,
      let holder = Identity(
        cluster: web.identity.cluster, roles: roles, node: web.identity.node(ofPerson: name))
    else {
      throw RPCError(
        .invalidArgument,
        "an account needs a name of small letters, digits and hyphens, 1 to 400 days,"
          + " and roles among reader, researcher and uploader")
    }
    context.audit(detail: "\(name): \(holder.roleNames), \(account.days) days")
    let end = web.logins.now + Duration.days(Int(account.days))
    let (token, secret) = try await web.siteLogins.issue(
      WebLogin(
        kind: .token, person: holder.uri,
        title: "\(holder.roleNames) until \(timeText(milliseconds: end.milliseconds).prefix(10))",
        name: account.name,
        endsAt: end.milliseconds, isService: true))
    try await web.siteLogins.end {
      $0.isService && $0.holder == token.holder && $0.digest != token.digest
    }
    return WebStatusReply(url: web.settings.url, token: secret)
  }

  private func allowStudyLinks(_ context: CallContext) async throws -> WebStatusReply {
    context.audit(detail: "study links")
    try await Site.retrying { try await web.siteLogins.sync() }
    if !web.logins.allowsStudyLinks {
      let setting = SiteSetting(linkPermission: Runtime.entropy.bytes(16))
      try await Site.retrying { try await web.siteLogins.sync([setting]) }
    }
    return status
  }

  private func end(_ request: EndLoginsRequest, _ context: CallContext) async throws
    -> EndLoginsReply
  {
    let count: Int
    switch request.target {
    case .person(let name):
      context.audit(detail: name.shortened(toBytes: 100))
      count = try await web.siteLogins.end(person: name)
    case .provider:
      context.audit(detail: "the provider")
      count = try await web.siteLogins.end(
        committing: [SiteSetting(provider: nil)], where: \.isOfProvider)
    case .studyLinks:
      context.audit(detail: "all study links")
      count = try await web.siteLogins.end(committing: [SiteSetting(linkPermission: [])]) {
        $0.kind == .studyLink
      }
    case .studyLink(let id):
      context.audit(detail: "the study link \(id.shortened(toBytes: 16))")
      count = try await web.siteLogins.end { $0.kind == .studyLink && $0.id == id }
    case nil: throw RPCError(.invalidArgument, "name a person, the provider or study links")
    }
    return EndLoginsReply(logins: UInt32(count))
  }

  private var status: WebStatusReply {
    let provider = web.logins.provider?.withoutSecret
    let logins = web.logins.all.filter { $0.kind != .link }
    let byPerson = Dictionary(grouping: logins.sorted { $0.createdAt > $1.createdAt }, by: \.holder)
    let people = byPerson.values.map { own -> PersonLogins in
      let sessions: Int = own.count { $0.kind == .session }
      let tokens: Int = own.count { $0.kind == .token }
      return PersonLogins(
        person: own[0].identity?.name ?? "", title: own[0].title, sessions: UInt32(sessions),
        tokens: UInt32(tokens), usedAtMilliseconds: own.map(\.usedAt).max() ?? 0)
    }
    // List only as many people as fit into a message.
    let latest = people.sorted { $0.usedAtMilliseconds > $1.usedAtMilliseconds }.prefix(4000)
    let links = logins.filter { $0.kind == .studyLink }.sorted { $0.createdAt > $1.createdAt }.map {
      OpenStudyLink(
        linkID: $0.id, person: $0.identity?.name ?? "", recipient: $0.name,
        studyID: $0.studyLink?.studyID ?? [], endsAtMilliseconds: $0.endsAt,
        wrongCodes: LinkCodes(web: web).wrongCodes(of: $0))
    }
    return WebStatusReply(
      url: web.settings.url, provider: provider, people: Array(latest),
      allowsStudyLinks: web.logins.allowsStudyLinks, studyLinks: links)
  }
}
