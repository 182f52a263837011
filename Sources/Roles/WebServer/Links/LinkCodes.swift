import Base
import Messages
import RPC
import SiteClient
import SiteMessages

/// Checks the codes of study links, and bounds wrong ones for the whole site
/// (docs/design/site.md#the-web-server).
struct LinkCodes {
  enum Verdict: Equatable {
    case right
    case wrong(triesLeft: UInt32)
    case locked
    case ended
  }

  let web: WebContext

  static let digits = 8
  static let maximumWrong: UInt32 = 10

  static func newCode() -> String {
    let random = Runtime.entropy.bytes(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    return String(String(100_000_000 + random % 100_000_000).dropFirst())
  }

  /// Returns what is stored of a code. Without the link's secret, it cannot be tested.
  static func digest(of code: String, secret: String) -> [UInt8] {
    hmacSHA256(key: Array(secret.utf8), parts: [Array(code.utf8)])
  }

  /// Returns the number of wrong codes at all servers, as of the last refresh.
  func wrongCodes(of link: WebLogin) -> UInt32 {
    web.logins.wrongCodes(of: link).reduce(0) { $0 + min($1.wrongCodes, Self.maximumWrong) }
  }

  /// Checks a code. It counts as wrong at all servers before it is compared, so neither a crash nor
  /// a second server gives a further try. Throws if the count cannot be stored.
  func check(_ code: String, of link: WebLogin, secret: String) async throws -> Verdict {
    // Whoever has only a locked link must not make the server read the settings.
    guard wrongCodes(of: link) < Self.maximumWrong else { return .locked }
    let place = try await web.codes.enter()
    defer { place.leave() }
    try await sync()
    guard web.logins.lasts(link) else { return .ended }
    guard wrongCodes(of: link) < Self.maximumWrong else { return .locked }
    // Only this server writes this entry, so no count overwrites another.
    let name = sha256(link.digest + web.identity.node.utf8)
    let before = web.logins.wrongCodes(of: link).first { $0.digest == name }?.wrongCodes ?? 0
    let counted = WebLogin(
      kind: .wrongCodes, digest: name, endsAt: link.endsAt, parent: link.digest,
      wrongCodes: before + 1)
    func setting(_ count: UInt32) -> SiteSetting {
      var entry = counted
      entry.wrongCodes = count
      return count == 0 ? SiteSetting(id: SiteSetting(login: entry).id) : SiteSetting(login: entry)
    }
    try await sync([setting(before + 1)])
    guard web.logins.lasts(link) else { return .ended }
    let count = wrongCodes(of: link)
    let isRight =
      count <= Self.maximumWrong
      && constantTimeEqual(Self.digest(of: code, secret: secret), link.studyLink?.codeDigest ?? [])
    guard isRight || count > Self.maximumWrong else {
      try await web.logins.change { logins, _ in logins.ownWrongCodes[link.digest] = counted }
      return .wrong(triesLeft: Self.maximumWrong - count)
    }
    // A failure leaves one try too few, which is safe.
    try? await sync([setting(before)])
    return isRight ? .right : .locked
  }

  private func sync(_ changes: [SiteSetting] = []) async throws {
    try await Site.retrying { try await web.siteLogins.sync(changes) }
  }
}
