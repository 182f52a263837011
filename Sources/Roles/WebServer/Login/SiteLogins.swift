import Base
import Cases
import Messages
import RPC
import SiteClient
import SiteMessages

/// Keeps tokens, the provider and revocations in the settings of the site, so that all its web
/// servers have them. The ``LoginStore`` is their cache (docs/design/site.md#the-web-server).
final class SiteLogins: Sendable {
  static let refreshInterval = Duration.seconds(5)
  /// The greatest age of a cache that admits tokens. Another server may have revoked a token since.
  static let maximumAge = Duration.seconds(15)

  private let cache: LoginStore
  private let site: SiteChannels
  private let clock: any Clock
  /// Allows one call at a time, so that an old answer never replaces a newer one.
  private let gate = AdmissionGate(name: "settings", places: 1, bytes: 1, queueLimit: 256)
  /// The time until which the cache admits tokens, or nil before its first refresh.
  private let freshUntil = Locked<Instant?>(nil)
  private let lastsThroughOutageUntil = Locked<Instant?>(nil)
  /// Limits the calls that requests with unknown tokens cause.
  private let lookups: Locked<TokenBucket>

  private static let changesPerCall = 100

  init(cache: LoginStore, site: SiteChannels, clock: any Clock) {
    self.cache = cache
    self.site = site
    self.clock = clock
    lookups = Locked(TokenBucket(capacity: 4, perSecond: 1, at: clock.now))
  }

  var isFresh: Bool {
    guard let end = freshUntil.withLock({ $0 }) else { return false }
    return clock.now < end
  }

  /// Returns the valid token or study link with this secret, or nil. Throws 503 if the cache is too
  /// old and cannot be refreshed.
  func token(_ kind: LoginKind = .token, secret: String) async throws(Problem) -> WebLogin? {
    if isFresh, let token = cache.find(kind, secret: secret) { return token }
    if lookups.withLock({ $0.take(at: clock.now) }) { try? await sync() }
    guard isFresh else {
      throw Problem(
        503, "The token cannot be checked, because a server of SFMedIR does not answer.",
        advice: Problem.askAdministrator)
    }
    return cache.find(kind, secret: secret)
  }

  /// Returns the valid session with this secret, or nil. Another server may have begun the session.
  func session(secret: String, prolongs: Bool) async -> WebLogin? {
    if let known = cache.find(.session, secret: secret, prolongs: prolongs) { return known }
    await lookUp()
    return cache.find(.session, secret: secret, prolongs: prolongs)
  }

  /// Fetches the links and sessions of the other servers for a client that is not known yet.
  func lookUp() async {
    let before = freshUntil.withLock { $0 }
    // If other clients use up the lookups, wait for one of theirs, which serves this client too.
    for _ in 0..<15 where cache.sharesSessions && freshUntil.withLock({ $0 }) == before {
      if lookups.withLock({ $0.take(at: clock.now) }) {
        try? await sync()
        return
      }
      try? await Runtime.clock.sleep(for: .milliseconds(100))
    }
  }

  /// Passes a change of links or sessions to the other servers. After a failure, the next
  /// ``sync(_:)`` does that.
  func share() async { if cache.sharesSessions { try? await sync() } }

  /// Commits the changes, refreshes the cache, and deletes the settings that have ended.
  func sync(_ changes: [SiteSetting] = []) async throws {
    let place = try await gate.enter()
    defer { place.leave() }
    let ended = try await exchange(changes)
    for start in stride(from: 0, to: ended.count, by: Self.changesPerCall) {
      _ = try await exchange(
        Array(ended[start...].prefix(Self.changesPerCall)))
    }
  }

  /// Ends logins at all servers. If the site does not answer, this throws; the logins that this
  /// server knows have ended all the same, and a later ``sync(_:)`` deletes their settings.
  ///
  /// - Returns: the number of ended logins, without the sessions of other servers.
  @discardableResult func end(
    committing changes: [SiteSetting] = [], where ends: (WebLogin) -> Bool
  )
    async throws -> Int
  {
    let known = try await cache.change { logins, _ in logins.remove(where: ends) }
    try await Site.retrying { try await sync(changes) }
    // The answer may have brought tokens that another server has just made.
    let further = try await cache.change { logins, _ in logins.remove(where: ends) }
    if further > 0 { try await Site.retrying { try await sync() } }
    return known + further
  }

  /// Creates a token or a study link, and returns it with its secret when all servers can find it.
  ///
  /// - Parameter confirm: runs last. If it throws, the token ends.
  func issue(_ wanted: WebLogin, secret: String? = nil, confirm: () throws -> Void = {})
    async throws -> (token: WebLogin, secret: String)
  {
    let (secret, last) = try await cache.change {
      (try $0.add(wanted, secret: secret, at: $1), $0.lastLogin(of: wanted.holder))
    }
    var token = wanted
    token.digest = sha256(Array(secret.utf8))
    token.createdAt = cache.now.milliseconds
    token.usedAt = token.createdAt
    do {
      try await Site.retrying {
        try await sync([last, token].compactMap { $0.map(SiteSetting.init(login:)) })
      }
      try confirm()
    } catch {
      _ = try await cache.change { logins, _ in logins.remove { $0.digest == token.digest } }
      throw error
    }
    return (token, secret)
  }

  /// Ends the logins of a person, and tells the other servers to end that person's sessions.
  func end(person name: String) async throws -> Int {
    let revocation = WebLogin(
      kind: .revocation, digest: Runtime.entropy.bytes(32), name: name.shortened(toBytes: 200),
      endsAt: (cache.now + Logins.sessionLifetime).milliseconds)
    return try await end(committing: [SiteSetting(login: revocation)]) { $0.isOf(name: name) }
  }

  /// Commits the changes, and refreshes the cache. Returns the further changes that the settings
  /// need.
  private func exchange(_ changes: [SiteSetting]) async throws -> [SiteSetting] {
    let start = clock.now
    let end = start + Self.maximumAge
    do {
      let ended = cache.adopt(try await Site(site.own).syncSettings(changes))
      freshUntil.withLock { $0 = end }
      lastsThroughOutageUntil.withLock { $0 = start + Outage.longest }
      return ended
    } catch let error as RPCError where error.reason == .mastersUnreachable {
      // Viewers need their tokens for the cached cases (docs/design/security.md#the-cache).
      let last = lastsThroughOutageUntil.withLock { $0 }
      let until = last.map { min(end, $0) }
      freshUntil.withLock { $0 = until }
      throw error
    }
  }
}

extension SiteSetting {
  static let maximumBytes = 8 << 10
  static let providerID = Array("login provider 1".utf8)

  /// Creates the setting that allows study links.
  ///
  /// - Parameter linkPermission: empty deletes the setting.
  init(linkPermission: [UInt8]) {
    self.init(id: Self.linkPermissionID, value: WebState(linkPermission: linkPermission).encoded())
  }

  init(login: WebLogin) {
    self.init(id: Array(login.digest.prefix(16)), value: WebState(logins: [login]).encoded())
  }

  /// Creates the setting for the login provider.
  ///
  /// - Parameter provider: nil deletes the setting.
  init(provider: IdentityProvider?) {
    self.init(id: Self.providerID, value: WebState(provider: provider).encoded())
  }
}
