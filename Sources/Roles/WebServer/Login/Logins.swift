import Base
import Messages
import RPC
import SiteMessages

/// The links, sessions and tokens of a server.
///
/// Only the digests of their secrets are kept, so neither a copy of the file nor the time of a
/// lookup reveals one.
struct Logins {
  static let linkLifetime = Duration.seconds(5 * 60)
  /// The longest life of a session, which covers a long working day.
  static let sessionLifetime = Duration.hours(12)
  static let maximumTokenDays: UInt64 = 90
  /// The time after a person's last login at which that person's tokens end.
  static let maximumAbsence = Duration.days(7)
  static let maximumOfPerson = 32
  /// The most study links of a site. With their counts of wrong codes, they leave room for tokens
  /// among its settings.
  static let maximumStudyLinks = 1000
  private static let maximumStudyLinksOfPerson = 200
  private static let maximumLogins = 20_000
  /// The number of settings up to which sessions are shared. It leaves room for tokens among the
  /// 4,096 settings of a site.
  private static let settingsForSessions = 3000

  private(set) var provider: IdentityProvider?
  /// The officers' permission for study links, or empty. A link lasts only under its own.
  private(set) var linkPermission: [UInt8] = []
  /// The servers' counts of wrong codes, by the digests of their study links.
  private var wrongCodes: [[UInt8]: [WebLogin]] = [:]
  /// This server's own counts, by the same digests. They hold if the settings return to an earlier
  /// state.
  var ownWrongCodes: [[UInt8]: WebLogin] = [:]
  /// Whether the site has other web servers, which need the links and sessions too.
  var sharesSessions = false
  private let idleTimeout: Duration
  private var entries: [[UInt8]: WebLogin] = [:]
  /// The revocations that this server has made or applied, by their digests. They keep a token
  /// invalid even if the site's settings return to an earlier state.
  private var revocations: [[UInt8]: WebLogin] = [:]
  /// The last login of each person, also a refused one, by ``WebLogin/holder``.
  private var lastLogins: [String: WebLogin] = [:]

  init(_ state: WebState = WebState(), idleTimeout: Duration) {
    provider = state.provider
    linkPermission = state.linkPermission
    self.idleTimeout = idleTimeout
    for login in state.logins {
      if login.kind == .revocation {
        revocations[login.digest] = login
      } else if login.kind == .lastLogin {
        lastLogins[login.name] = login
      } else if login.kind == .wrongCodes {
        ownWrongCodes[login.parent] = login
      } else {
        entries[login.digest] = login
      }
    }
  }

  var state: WebState {
    var all = Array(entries.values)
    all += revocations.values
    all += lastLogins.values
    all += ownWrongCodes.values
    all.sort { $0.digest.lexicographicallyPrecedes($1.digest) }
    return WebState(provider: provider, logins: all, linkPermission: linkPermission)
  }

  /// Returns the entries in which the servers count the wrong codes of a study link.
  func wrongCodeCounts(of link: WebLogin) -> [WebLogin] {
    let counts: [WebLogin] = wrongCodes[link.digest] ?? []
    guard let own = ownWrongCodes[link.digest],
      !counts.contains(where: { $0.digest == own.digest && $0.wrongCodes >= own.wrongCodes })
    else { return counts }
    return counts.filter { $0.digest != own.digest } + [own]
  }

  /// Returns the time until which a study link lasts even if its maker does not log in again.
  func certainEnd(of link: WebLogin) -> Timestamp {
    if link.isService { return link.end }
    let present: Timestamp = lastLogins[link.holder]?.end ?? link.creation
    let week: Timestamp = link.creation + Self.maximumAbsence
    return min(link.end, link.parent.isEmpty ? max(present, week) : present)
  }

  /// Takes tokens, study links and provider from the site's settings, and applies new revocations.
  ///
  /// - Parameter revokedKeys: the keys of revoked certificates.
  /// - Returns: the changes that the settings need.
  mutating func adopt(_ settings: [SiteSetting], revokedKeys: Set<[UInt8]>, at now: Timestamp)
    -> [SiteSetting]
  {
    let cached = entries
    entries = entries.filter { !$1.isInSettings }
    var admitted: IdentityProvider?
    var changes: [SiteSetting] = []
    let states = settings.map { (try? WebState(decoding: $0.value)) ?? WebState() }
    var published: [String: Timestamp] = [:]
    for last in states.flatMap(\.logins) where last.kind == .lastLogin {
      published[last.name] = last.creation
      let known: Timestamp = lastLogins[last.name]?.creation ?? .earliest
      if last.creation > known { lastLogins[last.name] = last }
    }
    for (setting, state) in zip(settings, states) {
      if setting.id == SiteSetting.providerID { admitted = state.provider }
      guard var login = state.logins.first, !login.belongsToStudyLink else { continue }
      let isRevoked = revocations[login.digest] != nil || revokedKeys.contains(login.keyDigest)
      if login.end <= now
        || login.kind == .token && (isRevoked || limited(login, at: now) == nil)
      {
        changes.append(SiteSetting(id: setting.id))
      } else if login.kind == .token {
        login.usedAt = cached[login.digest]?.usedAt ?? login.usedAt
        entries[login.digest] = login
      } else if login.isShared {
        changes += adopt(shared: login, isRevoked: isRevoked, own: cached[login.digest], at: now)
      } else if login.kind == .revocation, !isRevoked {
        revocations[login.digest] = login
        // The revoking server deletes the tokens. Tokens that the person makes later must stay.
        remove { !$0.isInSettings && $0.isOf(name: login.name) }
      }
    }
    if admitted?.withoutSecret != provider?.withoutSecret {
      remove { !$0.isInSettings && $0.keyDigest.isEmpty }
    }
    provider = admitted
    changes += adoptLinkPermission(in: states, at: now)
    changes += adoptStudyLinks(in: states, revokedKeys: revokedKeys, at: now)
    // A link that has left the settings must not return with earlier ones.
    for link in cached.values
    where link.kind == .studyLink && link.isShared && entries[link.digest] == nil {
      noteRevocation(of: link)
    }
    let room = sharesSessions ? max(0, Self.settingsForSessions - settings.count) : 0
    for var login in entries.values.filter({ !$0.isInSettings && isValid($0, at: now) }).prefix(
      room)
    {
      login.isShared = true
      changes.append(SiteSetting(login: login))
    }
    let news = Set(entries.values.filter { $0.isInSettings || sharesSessions }.map(\.holder))
      .compactMap {
        lastLogins[$0]
      }
      .filter { $0.creation > published[$0.name, default: Timestamp.earliest] && now < $0.end }
    return changes + news.map(SiteSetting.init(login:))
  }

  /// Takes the permission for study links from the settings, unless it has ended before. Returns
  /// the change that deletes it then.
  private mutating func adoptLinkPermission(in states: [WebState], at now: Timestamp)
    -> [SiteSetting]
  {
    let stated: [UInt8] = states.first { !$0.linkPermission.isEmpty }?.linkPermission ?? []
    if !linkPermission.isEmpty, stated != linkPermission {
      let end: Timestamp = now + Duration.days(400)
      noteRevocation(of: WebLogin(digest: sha256(linkPermission), endsAt: end.milliseconds))
    }
    let hasEnded = !stated.isEmpty && revocations[sha256(stated)] != nil
    linkPermission = hasEnded ? [] : stated
    return hasEnded ? [SiteSetting(linkPermission: [])] : []
  }

  /// Takes the study links from the settings, after the tokens and the last logins on which they
  /// depend. Returns the changes that delete those which have ended.
  private mutating func adoptStudyLinks(
    in states: [WebState], revokedKeys: Set<[UInt8]>, at now: Timestamp
  ) -> [SiteSetting] {
    let all = states.flatMap(\.logins)
    // A server of an older version revokes a person or the provider, and keeps their study links.
    let people = all.filter { $0.kind == .revocation && !$0.name.isEmpty }
    for link in all where link.kind == .studyLink {
      let isRevoked =
        revocations[link.digest] != nil || revokedKeys.contains(link.keyDigest)
        || link.isOfProvider && provider == nil
        || people.contains {
          link.isOf(name: $0.name) && link.creation < $0.end - Self.sessionLifetime
        }
      entries[link.digest] = link
      entries[link.digest]?.isShared = true
      if isRevoked || !isValid(link, at: now) { entries[link.digest] = nil }
    }
    wrongCodes = Dictionary(grouping: all.filter { $0.kind == .wrongCodes }, by: \.parent)
    return all.filter {
      $0.belongsToStudyLink && entries[$0.kind == .studyLink ? $0.digest : $0.parent] == nil
    }.map { SiteSetting(id: SiteSetting(login: $0).id) }
  }

  /// Takes a link or a session from the settings, and returns the change that its setting needs.
  private mutating func adopt(shared: WebLogin, isRevoked: Bool, own: WebLogin?, at now: Timestamp)
    -> [SiteSetting]
  {
    var login = shared
    login.usedAt = max(shared.usedAt, own?.usedAt ?? 0)
    // A write for each request would be too many, so the stored time of use may lag by this much.
    let lag: Duration = idleTimeout / 4
    let life: Duration = login.kind == .link ? Self.linkLifetime : idleTimeout + lag
    guard !isRevoked, now < login.lastUse + life else {
      return [SiteSetting(id: SiteSetting(login: login).id)]
    }
    entries[login.digest] = login
    return login.lastUse.duration(since: shared.lastUse) > lag ? [SiteSetting(login: login)] : []
  }

  /// Limits all credentials of a person to the roles of this login, and ends those without any.
  ///
  /// - Parameter person: nil if the provider gives the person no role.
  mutating func noteLogin(of node: String, as person: Identity?, at now: Timestamp) {
    let holder = Identity.person(named: node)
    // A refused person may still have a session at another server.
    guard
      person != nil || lastLogins.count < Self.maximumLogins
        || entries.values.contains(where: { $0.holder == holder })
    else { return }
    // A token that has ended must not return.
    removeWithoutRights(of: holder, at: now)
    // Another server's clock may be ahead.
    let previous: Timestamp = lastLogins[holder]?.creation ?? .earliest
    let time = max(now, previous + Duration.milliseconds(1))
    lastLogins[holder] = WebLogin(
      kind: .lastLogin, digest: sha256(Array(holder.utf8)), person: person?.uri ?? "", name: holder,
      createdAt: time.milliseconds, endsAt: (now + Self.maximumAbsence).milliseconds)
    removeWithoutRights(of: holder, at: now)
  }

  private mutating func removeWithoutRights(of holder: String, at now: Timestamp) {
    let ended = entries.filter { $1.holder == holder && limited($1, at: now) == nil }
    remove { ended[$0.digest] != nil }
  }

  /// Returns the login with the roles that its person still has, or nil if there are none or the
  /// person has not logged in for too long.
  func limited(_ login: WebLogin, at now: Timestamp) -> WebLogin? {
    if login.isService || login.kind == .link { return login }
    guard let own = login.identity else { return nil }
    let isStudyLink = login.kind == .studyLink
    guard let last = lastLogins[Identity.person(named: own.node)] else {
      // The record of the last login has expired, or has not arrived yet.
      return now < login.creation + (isStudyLink ? Self.maximumAbsence : Self.sessionLifetime)
        ? login : nil
    }
    // The recipient of a study link has been told its end, so its first week is certain.
    let end = isStudyLink ? max(last.end, login.creation + Self.maximumAbsence) : last.end
    if last.person == login.person { return now < end ? login : nil }
    let roles = last.identity?.tokenRoles.intersection(own.roles) ?? []
    guard now < end,
      let person = Identity(cluster: own.cluster, roles: roles, node: own.node)
    else { return nil }
    var limited = login
    limited.person = person.uri
    return limited
  }

  func lastLogin(of holder: String) -> WebLogin? { lastLogins[holder] }

  /// Returns the URI of the person whose secret this is or was, or an empty text.
  func formerPerson(secret: String) -> String {
    let digest = sha256(Array(secret.utf8))
    return (entries[digest] ?? revocations[digest])?.person ?? ""
  }

  /// Adds a login with a new secret, and returns the secret. If the person has too many links or
  /// sessions, the one that was unused for the longest time ends.
  ///
  /// - Parameter chosen: a new random secret that the caller has needed earlier.
  mutating func add(_ login: WebLogin, secret chosen: String? = nil, at now: Timestamp)
    throws(Problem) -> String
  {
    removeEnded(at: now)
    let own = entries.values.filter {
      $0.kind == login.kind && $0.parent.isEmpty == login.parent.isEmpty
        && $0.holder == login.holder
    }
    if login.kind == .studyLink {
      let made = entries.values.count { $0.kind == .studyLink && $0.holder == login.holder }
      guard made < Self.maximumStudyLinksOfPerson else {
        throw Problem(409, "You have \(made) links.", advice: "Revoke one first.")
      }
      guard entries.values.count(where: { $0.kind == .studyLink }) < Self.maximumStudyLinks else {
        throw Problem(
          409, "The site has \(Self.maximumStudyLinks) links.", advice: "Revoke one first.")
      }
    } else if own.count >= Self.maximumOfPerson {
      guard login.kind != .token, let oldest = own.min(by: { $0.usedAt < $1.usedAt }) else {
        throw Problem(409, "You have \(Self.maximumOfPerson) tokens.", advice: "Revoke one first.")
      }
      remove { $0.digest == oldest.digest }
    }
    guard entries.count < Self.maximumLogins else {
      throw Problem(429, "The server has too many logins.")
    }
    let secret =
      chosen ?? (login.kind == .token ? Self.tokenPrefix : "") + Runtime.entropy.bytes(32).hex
    var login = login
    login.digest = sha256(Array(secret.utf8))
    login.createdAt = now.milliseconds
    login.usedAt = now.milliseconds
    login.isShared = false
    entries[login.digest] = login
    return secret
  }

  /// The start of each token, by which secret scanners can find it.
  static let tokenPrefix = "sfmedir_"

  /// Returns the valid login of this kind that has the secret, or nil. A link is used up by this.
  ///
  /// - Parameter prolongs: whether this counts as a use.
  mutating func find(_ kind: LoginKind, secret: String, at now: Timestamp, prolongs: Bool)
    -> WebLogin?
  {
    let digest = sha256(Array(secret.utf8))
    guard let login = entries[digest], login.kind == kind, isValid(login, at: now) else {
      return nil
    }
    if kind == .link {
      remove { $0.digest == digest }
    } else if prolongs {
      for used in [digest, login.parent] { entries[used]?.usedAt = now.milliseconds }
    }
    return limited(login, at: now)
  }

  func all(at now: Timestamp) -> [WebLogin] {
    entries.values.filter { isValid($0, at: now) }.compactMap { limited($0, at: now) }
  }

  /// Ends the matching logins, and returns their number.
  @discardableResult mutating func remove(where ends: (WebLogin) -> Bool) -> Int {
    let ended = entries.values.filter(ends)
    for login in ended {
      entries[login.digest] = nil
      if login.isInSettings || sharesSessions { noteRevocation(of: login) }
    }
    return ended.count
  }

  private mutating func noteRevocation(of login: WebLogin) {
    if revocations.count >= Self.maximumLogins,
      let first = revocations.values.min(by: { $0.endsAt < $1.endsAt })
    {
      revocations[first.digest] = nil
    }
    revocations[login.digest] = WebLogin(
      kind: .revocation, digest: login.digest, person: login.person, endsAt: login.endsAt)
  }

  mutating func removeEnded(at now: Timestamp) {
    entries = entries.filter { isValid($0.value, at: now) }
    revocations = revocations.filter { now < $1.end }
    lastLogins = lastLogins.filter { now < $1.end }
    ownWrongCodes = ownWrongCodes.filter { now < $1.end }
  }

  func isValid(_ login: WebLogin, at now: Timestamp) -> Bool {
    guard entries[login.digest] != nil, now < login.end,
      limited(login, at: now) != nil
    else {
      return false
    }
    guard login.parent.isEmpty || entries[login.parent].map({ isValid($0, at: now) }) == true else {
      return false
    }
    switch login.kind {
    case .link: return now < login.creation + Self.linkLifetime
    case .session: return now < login.lastUse + idleTimeout
    case .studyLink: return !linkPermission.isEmpty && login.studyLink?.permission == linkPermission
    default: return true
    }
  }
}

extension IdentityProvider {
  /// The provider without its client secret, for comparisons. If only the secret changes, the
  /// provider's logins stay valid.
  var withoutSecret: IdentityProvider {
    var provider = self
    provider.clientSecret = []
    return provider
  }
}

extension Identity {
  /// The roles that this person's tokens may have. A researcher sees less than a reader.
  var tokenRoles: Set<Role> { Set(roles).union(opensFiles ? [.researcher] : []) }

  /// Returns the full name of a person at this daemon's site.
  func node(ofPerson name: String) -> String {
    site == Identity.mainSite ? name : "\(site)/\(name)"
  }
}

extension WebLogin {
  var identity: Identity? { Identity(uri: person) }
  /// The name that identifies the person, whatever the roles and the user name are.
  var holder: String { Identity.person(named: identity?.node ?? "") }

  var creation: Timestamp { Timestamp(milliseconds: createdAt) }
  var lastUse: Timestamp { Timestamp(milliseconds: usedAt) }
  var end: Timestamp { Timestamp(milliseconds: endsAt) }

  var isInSettings: Bool { kind == .token || kind == .studyLink || isShared }
  var belongsToStudyLink: Bool { kind == .studyLink || kind == .wrongCodes }
  var isOfProvider: Bool { keyDigest.isEmpty && !isService }

  /// Whether this is a session that may make lasting credentials. Emergency access lasts one hour,
  /// and must not be prolonged. Clocks may differ.
  var isOrdinarySession: Bool { kind == .session && end > creation + Duration.hours(2) }

  /// Whether the login belongs to the person with this name.
  ///
  /// - Parameter name: a present or former name, without the site.
  func isOf(name: String) -> Bool {
    Identity.person(named: identity?.name ?? "") == Identity.person(named: name)
  }
  /// The id of a token or a study link in the API. It is no secret.
  var id: String { Array(digest.prefix(8)).hex }
}
