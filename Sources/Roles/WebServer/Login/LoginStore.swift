import Base
import Messages
import RPC
import SiteMessages

/// Keeps links, sessions and revocations over restarts. Caches the site's tokens and provider.
final class LoginStore: Sendable {
  /// Wakes the worker that saves the logins, after a change that has not waited for the disk.
  let changes = Wakeup()
  private let path: String
  private let clock: any Clock
  private let logins: Locked<Logins>
  private let writing = AdmissionGate(name: "logins", places: 1, bytes: 1, queueLimit: 256)
  private let written: Locked<WebState>
  private let revokedKeys = Locked<Set<[UInt8]>>([])

  /// Reads the saved logins, if there are any. Blocks on the disk.
  init(path: String, idleTimeout: Duration, clock: any Clock) throws {
    self.path = path
    self.clock = clock
    let bytes =
      try Runtime.disk.contains(path) ? Runtime.disk.readSecret(path, maximumBytes: 128 << 20) : []
    guard let state = try? WebState(decoding: bytes) else {
      throw RPCError(.dataLoss, "\(path) is damaged; delete it; people then log in again")
    }
    logins = Locked(Logins(state, idleTimeout: idleTimeout))
    written = Locked(state)
  }

  var now: Timestamp { clock.wallTime() }
  var provider: IdentityProvider? { logins.withLock { $0.provider } }
  var all: [WebLogin] { logins.withLock { $0.all(at: now) } }

  var linkPermission: [UInt8] { logins.withLock { $0.linkPermission } }
  var allowsStudyLinks: Bool { !linkPermission.isEmpty }

  /// Returns the entries in which the servers count the wrong codes of a study link.
  func wrongCodes(of link: WebLogin) -> [WebLogin] {
    logins.withLock { $0.wrongCodeCounts(of: link) }
  }

  func certainEnd(of link: WebLogin) -> Timestamp { logins.withLock { $0.certainEnd(of: link) } }

  var sharesSessions: Bool {
    get { logins.withLock { $0.sharesSessions } }
    set { logins.withLock { $0.sharesSessions = newValue } }
  }

  func find(_ kind: LoginKind, secret: String, prolongs: Bool = true) -> WebLogin? {
    logins.withLock { $0.find(kind, secret: secret, at: now, prolongs: prolongs) }
  }

  func formerPerson(secret: String) -> String {
    logins.withLock { $0.formerPerson(secret: secret) }
  }

  /// Whether the login has neither ended nor lost a role. Its idle time does not count.
  func lasts(_ login: WebLogin) -> Bool {
    var login = login
    login.usedAt = now.milliseconds
    return logins.withLock {
      $0.isValid(login, at: now) && $0.limited(login, at: now)?.person == login.person
    }
  }

  /// Changes the logins, and returns when the change is on stable storage.
  func change<Value>(_ body: (inout Logins, _ now: Timestamp) throws -> Value) async throws -> Value
  {
    let value = try logins.withLock { try body(&$0, now) }
    try await save()
    return value
  }

  /// Ends the logins of people whose certificates have these keys.
  func revoke(keys: [[UInt8]]) {
    let keys = Set(keys)
    revokedKeys.withLock { $0 = keys }
    if logins.withLock({ $0.remove { keys.contains($0.keyDigest) } }) > 0 { changes.signal() }
  }

  /// Takes over the site's settings, and returns the changes that they need.
  func adopt(_ settings: [SiteSetting]) -> [SiteSetting] {
    logins.withLock { logins in
      logins.adopt(settings, revokedKeys: revokedKeys.withLock { $0 }, at: now)
    }
  }

  func save() async throws {
    let place = try await writing.enter()
    defer { place.leave() }
    let state = logins.withLock { logins in
      logins.removeEnded(at: now)
      return logins.state
    }
    if written.withLock({ $0 == state }) { return }
    try await blocking { [path] in try Runtime.disk.write(state.encoded(), to: path) }
    written.withLock { $0 = state }
  }
}
