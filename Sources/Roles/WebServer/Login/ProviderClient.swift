import Base
import FoundationEssentials
import HTTPClient
import Messages
import RPC
import SiteMessages

/// The client's side of OpenID Connect: the code flow with PKCE (RFC 7636).
///
/// An attempt is a cookie with a time and a random text. State, nonce and verifier are derived from
/// it, so anonymous clients that start logins take no memory.
final class ProviderClient: Sendable {
  /// Makes an HTTP request, and returns the status and the body. It may block.
  typealias Fetch =
    @Sendable (_ url: String, _ form: String?, _ authorization: String?) throws -> (
      status: Int, body: [UInt8]
    )

  private struct Endpoints {
    let issuer: String
    let authorization: String
    let token: String
    let keys: String
    let userInfo: String?
    let endSession: String?
    /// Whether the provider wants the client's secret in the form, and not in a header field.
    let wantsSecretInForm: Bool
    var expiry = Instant.now + .seconds(600)
  }

  let callbackURL: String
  private let clock: any Clock
  private let fetch: Fetch
  private let secret = SecretBytes(randomCount: 32, entropy: Runtime.entropy)
  private let known = Locked<Endpoints?>(nil)
  private let warnings: Locked<TokenBucket>
  /// Limits the calls to the provider, because anyone can make this server call it.
  private let gate = AdmissionGate(
    name: "calls to the provider", places: 16, bytes: 1, queueLimit: 512)
  private let limiter = ConcurrencyLimiter(
    name: "logins of one address", places: 2, queueLimit: 128)

  static let attemptSeconds: UInt64 = 900
  /// The hint is in a header field of our answer, and nginx takes 4 KiB of those by default.
  private static let maximumHintBytes = 3000

  init(callbackURL: String, clock: any Clock, fetch: @escaping Fetch) {
    self.callbackURL = callbackURL
    self.clock = clock
    warnings = Locked(TokenBucket(capacity: 10, perSecond: 0.1, at: clock.now))
    self.fetch = fetch
  }

  /// Whether a failure may be logged. Anonymous clients can cause them at any rate.
  func mayWarn() -> Bool { warnings.withLock { $0.take(at: clock.now) } }

  /// Throws `ProviderFailed` unless the provider describes itself.
  func check(_ provider: IdentityProvider) async throws {
    known.withLock { $0 = nil }
    _ = try await endpoints(of: provider)
  }

  /// Returns the address to which a browser goes to log in.
  func loginURL(at provider: IdentityProvider, attempt: String) async throws -> String {
    let challenge = Data(sha256(Array(derived("verifier", attempt).utf8))).base64EncodedString()
      .replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
    let url = try await endpoints(of: provider).authorization
    return url + (url.contains("?") ? "&" : "?")
      + formText([
        ("response_type", "code"), ("client_id", provider.clientID), ("redirect_uri", callbackURL),
        ("scope", (["openid"] + provider.scopes).joined(separator: " ")),
        ("state", derived("state", attempt)), ("nonce", derived("nonce", attempt)),
        ("code_challenge", challenge), ("code_challenge_method", "S256"),
        // People share computers, so a session at the provider proves nothing.
        // max_age makes it state the time of the login. Some providers refuse 0.
        ("prompt", "login"), ("max_age", "60"),
      ])
  }

  /// Returns the address that ends the session at the provider (RP-Initiated Logout 1.0), if it is
  /// known.
  ///
  /// - Parameter idToken: the result of ``logoutHint(from:)`` at the login.
  func logoutURL(at provider: IdentityProvider, idToken: String) -> String? {
    guard let url = known.withLock({ $0?.issuer == provider.issuer ? $0?.endSession : nil }) else {
      return nil
    }
    let hint = idToken.isEmpty ? [] : [("id_token_hint", idToken)]
    return url + (url.contains("?") ? "&" : "?")
      + formText([("client_id", provider.clientID)] + hint)
  }

  /// Returns the ID token if the session must keep it for the provider's logout, or an empty text.
  func logoutHint(from token: IDToken) -> String {
    let hasLogout = known.withLock { $0?.endSession != nil }
    return hasLogout && token.text.utf8.count <= Self.maximumHintBytes ? token.text : ""
  }

  func newAttempt() -> String { "\(clock.wallTime())-\(Runtime.entropy.bytes(32).hex)" }

  private func start(of attempt: String) -> Timestamp {
    Timestamp(milliseconds: UInt64(attempt.prefix { $0 != "-" }) ?? 0)
  }

  /// Runs at most two exchanges of one address at a time.
  func inLine<Value>(of peer: String, _ body: () async throws -> Value) async throws -> Value {
    // One machine has a whole /64 of IPv6.
    let network = peer.split(separator: ":", omittingEmptySubsequences: false).prefix(4).prefix {
      !$0.isEmpty
    }
    let address = peer.contains(".") ? peer : network.joined(separator: ":")
    let leave = try await limiter.enter(address)
    defer { leave() }
    return try await body()
  }

  func isState(_ state: String, of attempt: String) -> Bool {
    constantTimeEqual(Array(state.utf8), Array(derived("state", attempt).utf8))
      && clock.wallTime() < start(of: attempt) + .seconds(Self.attemptSeconds)
  }

  /// Exchanges the code that the browser has brought back for a verified ID token.
  func token(for code: String, at provider: IdentityProvider, attempt: String) async throws
    -> IDToken
  {
    let endpoints = try await endpoints(of: provider)
    var form = [
      ("grant_type", "authorization_code"), ("code", code), ("client_id", provider.clientID),
      ("redirect_uri", callbackURL), ("code_verifier", derived("verifier", attempt)),
    ]
    var authorization: String?
    // The client authenticates as in RFC 6749, 2.3.1.
    let secret = String(decoding: provider.clientSecret, as: UTF8.self)
    if !secret.isEmpty, endpoints.wantsSecretInForm {
      form.append(("client_secret", secret))
    } else if !secret.isEmpty {
      let pair = [provider.clientID, secret].map(\.percentEncoded).joined(separator: ":")
      authorization = "Authorization: Basic " + Data(pair.utf8).base64EncodedString()
    }
    let answer = try await object(
      at: endpoints.token, form: formText(form), authorization: authorization)
    var token = try IDToken(
      answer.string("id_token") ?? "", keys: await object(at: endpoints.keys).objects("keys") ?? [],
      provider: provider, nonce: derived("nonce", attempt), at: clock.wallTime())
    try token.requireLogin(since: start(of: attempt))
    guard token.needsUserInfo(for: provider), let url = endpoints.userInfo,
      let access = answer.string("access_token"),
      access.utf8.allSatisfy({ (0x21...0x7E).contains($0) })
    else { return token }
    do {
      try token.add(
        userInfo: await object(at: url, authorization: "Authorization: Bearer \(access)"))
    } catch  where token.rolesClaim(of: provider) != nil {
      // The token has the roles, so the login can go on without the name.
    }
    return token
  }

  private func derived(_ use: String, _ attempt: String) -> String {
    secret.withBytes { hmacSHA256(key: $0, parts: [Array("\(use) \(attempt)".utf8)]) }.hex
  }

  private func endpoints(of provider: IdentityProvider) async throws -> Endpoints {
    let usable = known.withLock { known -> Endpoints? in
      guard let last = known, last.issuer == provider.issuer else { return nil }
      if .now < last.expiry { return last }
      // One caller asks the provider, and the others go on meanwhile.
      known?.expiry = .now + .seconds(30)
      return nil
    }
    if let usable { return usable }
    let base = provider.issuer.hasSuffix("/") ? provider.issuer : provider.issuer + "/"
    let found = try await object(at: base + ".well-known/openid-configuration")
    guard found.string("issuer") == provider.issuer else {
      let other = found.string("issuer")?.shortened(toBytes: 200) ?? ""
      throw RPCError(.providerFailed, "the provider calls itself '\(other)'")
    }
    func url(_ key: String) throws -> String { try Self.checked(found.string(key) ?? key) }
    let methods = IDToken.texts(found["token_endpoint_auth_methods_supported"])
    let endpoints = Endpoints(
      issuer: provider.issuer, authorization: try url("authorization_endpoint"),
      token: try url("token_endpoint"), keys: try url("jwks_uri"),
      userInfo: try? url("userinfo_endpoint"), endSession: try? url("end_session_endpoint"),
      wantsSecretInForm: methods.contains("client_secret_post")
        && !methods.contains("client_secret_basic"))
    known.withLock { $0 = endpoints }
    return endpoints
  }

  private func object(at url: String, form: String? = nil, authorization: String? = nil)
    async throws -> JSONObject
  {
    let url = try Self.checked(url)
    let answer = try await gate.run(for: nil) {
      try await blocking { [fetch] in try fetch(url, form, authorization) }
    }
    // UserInfo may be a JWT. It has come directly from the provider, so TLS proves it.
    let payload = String(decoding: answer.body, as: UTF8.self).split(separator: ".").dropFirst()
      .first
    let object = JSONObject(parsing: answer.body) ?? payload.flatMap(IDToken.object)
    guard answer.status == 200, let object else {
      let error = object?.string("error")?.shortened(toBytes: 64) ?? "no JSON object"
      throw RPCError(.providerFailed, "\(url) answers \(answer.status): \(error)")
    }
    return object
  }

  private static func checked(_ url: String) throws(RPCError) -> String {
    guard url.utf8.count <= 2000, url.utf8.allSatisfy({ (0x21...0x7E).contains($0) }),
      url.hasPrefix("https://") || isLocal(url)
    else { throw RPCError(.providerFailed, "'\(url.shortened(toBytes: 200))' is no https URL") }
    return url
  }

  private static func isLocal(_ url: String) -> Bool {
    guard let parts = URL(string: url), parts.user == nil else { return false }
    return parts.scheme == "http" && ["127.0.0.1", "localhost"].contains(parts.host())
  }

  static let curl: Fetch = { url, form, authorization in
    var request = HTTPClient.Request(form == nil ? "GET" : "POST", url)
    request.fields = authorization.map { [$0] } ?? []
    request.isDirect = isLocal(url)
    if let form {
      request.fields.append("Content-Type: application/x-www-form-urlencoded")
      request.body = (BytesFile(Array(form.utf8)), 0..<UInt64(form.utf8.count))
    }
    do { return try HTTPClient().fetch(request, maximumBytes: 256 << 10) } catch {
      throw RPCError(.providerFailed, "\(url): \(error)")
    }
  }
}
