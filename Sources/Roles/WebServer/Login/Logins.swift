import Base
import Messages
import RPC

/// The links, sessions and tokens of a server. All times are milliseconds since 1970.
///
/// Only the digests of their secrets are kept, so neither a copy of the file nor the time of a
/// lookup reveals one.
struct Logins {
  static let linkMilliseconds: UInt64 = 5 * 60_000
  /// A long working day.
  static let sessionMilliseconds: UInt64 = 12 * 3_600_000
  static let maximumTokenDays: UInt64 = 90
  static let maximumOfPerson = 32
  private static let maximumLogins = 20_000

  private(set) var provider: IdentityProvider?
  private let idleMilliseconds: UInt64
  private var entries: [[UInt8]: WebLogin] = [:]
  /// The revocations that this server has made or applied, by their digests. They keep a token
  /// invalid even if the site's settings return to an earlier state.
  private var revocations: [[UInt8]: WebLogin] = [:]

  init(_ state: WebState = WebState(), idleMilliseconds: UInt64) {
    provider = state.provider
    self.idleMilliseconds = idleMilliseconds
    for login in state.logins {
      if login.kind == .revocation {
        revocations[login.digest] = login
      } else {
        entries[login.digest] = login
      }
    }
  }

  var state: WebState {
    WebState(
      provider: provider,
      logins: (Array(entries.values) + revocations.values).sorted {
        $0.digest.lexicographicallyPrecedes($1.digest)
      })
  }

  /// Takes tokens and provider from the site's settings, and applies their new revocations.
  ///
  /// - Parameter revokedKeys: the keys of revoked certificates.
  /// - Returns: the ids of the settings that have ended.
  mutating func adopt(_ settings: [SiteSetting], revokedKeys: Set<[UInt8]>, at now: UInt64)
    -> [[UInt8]]
  {
    let cached = entries
    entries = entries.filter { $1.kind != .token }
    var admitted: IdentityProvider?
    var ended: [[UInt8]] = []
    for setting in settings {
      guard let state = try? WebState(decoding: setting.value) else { continue }
      if setting.id == SiteSetting.providerID { admitted = state.provider }
      guard var login = state.logins.first else { continue }
      let isRevoked = revocations[login.digest] != nil || revokedKeys.contains(login.keyDigest)
      if login.endsAt <= now || login.kind == .token && isRevoked {
        ended.append(setting.id)
      } else if login.kind == .token {
        login.usedAt = cached[login.digest]?.usedAt ?? login.usedAt
        entries[login.digest] = login
      } else if login.kind == .revocation, !isRevoked {
        revocations[login.digest] = login
        // The revoking server deletes the tokens. Tokens that the person makes later must stay.
        remove { $0.kind != .token && $0.identity?.name == login.name }
      }
    }
    if admitted?.withoutSecret != provider?.withoutSecret {
      remove { $0.kind != .token && $0.keyDigest.isEmpty }
    }
    provider = admitted
    return ended
  }

  /// Adds a login with a new secret, and returns that. If the person has too many links or
  /// sessions, the one that was unused for the longest time ends.
  mutating func add(_ login: WebLogin, at now: UInt64) throws(Problem) -> String {
    removeEnded(at: now)
    let own = entries.values.filter { $0.kind == login.kind && $0.node == login.node }
    if own.count >= Self.maximumOfPerson {
      guard login.kind != .token, let oldest = own.min(by: { $0.usedAt < $1.usedAt }) else {
        throw Problem(409, "You have \(Self.maximumOfPerson) tokens.", advice: "Revoke one first.")
      }
      entries[oldest.digest] = nil
    }
    guard entries.count < Self.maximumLogins else {
      throw Problem(429, "The server has too many logins.")
    }
    let secret = (login.kind == .token ? Self.tokenPrefix : "") + Runtime.entropy.bytes(32).hex
    var login = login
    (login.digest, login.createdAt, login.usedAt) = (sha256(Array(secret.utf8)), now, now)
    entries[login.digest] = login
    return secret
  }

  /// Lets secret scanners find a token.
  static let tokenPrefix = "sfmedir_"

  /// Returns nil unless the secret is that of a valid login of this kind.
  /// - Parameter prolongs: whether this counts as a use.
  mutating func find(_ kind: LoginKind, secret: String, at now: UInt64, prolongs: Bool) -> WebLogin?
  {
    let digest = sha256(Array(secret.utf8))
    guard let login = entries[digest], login.kind == kind, isValid(login, at: now) else {
      return nil
    }
    if kind == .link { entries[digest] = nil } else if prolongs { entries[digest]?.usedAt = now }
    return login
  }

  func all(at now: UInt64) -> [WebLogin] { entries.values.filter { isValid($0, at: now) } }

  /// Returns the number of logins that have ended.
  @discardableResult mutating func remove(where ends: (WebLogin) -> Bool) -> Int {
    let ended = entries.values.filter(ends)
    for login in ended {
      entries[login.digest] = nil
      guard login.kind == .token else { continue }
      if revocations.count >= Self.maximumLogins,
        let first = revocations.values.min(by: { $0.endsAt < $1.endsAt })
      {
        revocations[first.digest] = nil
      }
      revocations[login.digest] = WebLogin(
        kind: .revocation, digest: login.digest, endsAt: login.endsAt)
    }
    return ended.count
  }

  mutating func removeEnded(at now: UInt64) {
    entries = entries.filter { isValid($0.value, at: now) }
    revocations = revocations.filter { now < $1.endsAt }
  }

  func isValid(_ login: WebLogin, at now: UInt64) -> Bool {
    guard entries[login.digest] != nil, now < login.endsAt else { return false }
    switch login.kind {
    case .link: return now < login.createdAt + Self.linkMilliseconds
    case .session: return now < login.usedAt + idleMilliseconds
    default: return true
    }
  }
}

extension IdentityProvider {
  /// If only the client secret changes, the provider's logins stay valid.
  var withoutSecret: IdentityProvider {
    var provider = self
    provider.clientSecret = []
    return provider
  }
}

extension WebLogin {
  var identity: Identity? { Identity(uri: person) }
  /// The person, whatever the roles.
  var node: String { identity?.node ?? "" }
  /// Names a token in the API. It is no secret.
  var id: String { Array(digest.prefix(8)).hex }
}
