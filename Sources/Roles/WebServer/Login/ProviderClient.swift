import Base
import FoundationEssentials
import HTTPClient
import Messages
import RPC

/// The client's side of OpenID Connect: the code flow with PKCE (RFC 7636).
///
/// An attempt is a random text in a cookie. State, nonce and verifier are derived from it, so
/// strangers who start logins take no memory.
final class ProviderClient: Sendable {
  /// Returns the status and the body. It may block.
  typealias Fetch =
    @Sendable (_ url: String, _ form: String?, _ authorization: String?) throws -> (
      status: Int, body: [UInt8]
    )

  private struct Endpoints {
    let issuer: String
    let authorization: String
    let token: String
    let keys: String
    let expiry = Instant.now + .seconds(600)
  }

  let callbackURL: String
  private let clock: any Clock
  private let fetch: Fetch
  private let secret = SecretBytes(randomCount: 32, entropy: Runtime.entropy)
  private let known = Locked<Endpoints?>(nil)
  private let warnings = Locked(TokenBucket(capacity: 10, perSecond: 0.1, at: 0))
  /// Anyone can make this server call the provider.
  private let gate = AdmissionGate(
    name: "calls to the provider", places: 4, bytes: 1, queueLimit: 32)

  init(callbackURL: String, clock: any Clock, fetch: @escaping Fetch) {
    (self.callbackURL, self.clock, self.fetch) = (callbackURL, clock, fetch)
  }

  /// Whether a failure may be logged. Strangers can cause them at any rate.
  func mayWarn() -> Bool { warnings.withLock { $0.take(at: clock.monotonicNanoseconds()) } }

  /// Throws `ProviderFailed` unless the provider describes itself.
  func check(_ provider: IdentityProvider) async throws {
    known.withLock { $0 = nil }
    _ = try await endpoints(of: provider)
  }

  /// The address to which a browser goes to log in.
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
      ])
  }

  func isState(_ state: String, of attempt: String) -> Bool {
    constantTimeEqual(Array(state.utf8), Array(derived("state", attempt).utf8))
  }

  /// Exchanges the code that the browser has brought back.
  func token(for code: String, at provider: IdentityProvider, attempt: String) async throws
    -> IDToken
  {
    let endpoints = try await endpoints(of: provider)
    let form = formText([
      ("grant_type", "authorization_code"), ("code", code), ("client_id", provider.clientID),
      ("redirect_uri", callbackURL), ("code_verifier", derived("verifier", attempt)),
    ])
    // RFC 6749, 2.3.1.
    let pair = [provider.clientID, String(decoding: provider.clientSecret, as: UTF8.self)]
    let basic = Data(pair.map(\.percentEncoded).joined(separator: ":").utf8).base64EncodedString()
    let answer = try await object(
      at: endpoints.token, form: form,
      authorization: provider.clientSecret.isEmpty ? nil : "Authorization: Basic \(basic)")
    return try IDToken(
      answer.string("id_token") ?? "", keys: await object(at: endpoints.keys).objects("keys") ?? [],
      provider: provider, nonce: derived("nonce", attempt), at: clock.wallMilliseconds())
  }

  private func derived(_ use: String, _ attempt: String) -> String {
    secret.withBytes { hmacSHA256(key: $0, parts: [Array("\(use) \(attempt)".utf8)]) }.hex
  }

  private func endpoints(of provider: IdentityProvider) async throws -> Endpoints {
    if let known = known.withLock({ $0 }), known.issuer == provider.issuer, .now < known.expiry {
      return known
    }
    let base = provider.issuer.hasSuffix("/") ? provider.issuer : provider.issuer + "/"
    let found = try await object(at: base + ".well-known/openid-configuration")
    guard found.string("issuer") == provider.issuer else {
      let other = found.string("issuer")?.shortened(toBytes: 200) ?? ""
      throw RPCError(.providerFailed, "the provider calls itself '\(other)'")
    }
    func url(_ key: String) throws -> String { try Self.checked(found.string(key) ?? key) }
    let endpoints = Endpoints(
      issuer: provider.issuer, authorization: try url("authorization_endpoint"),
      token: try url("token_endpoint"), keys: try url("jwks_uri"))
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
    let object = JSONObject(parsing: answer.body)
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
    (request.fields, request.isDirect) = (authorization.map { [$0] } ?? [], isLocal(url))
    if let form {
      request.fields.append("Content-Type: application/x-www-form-urlencoded")
      request.body = (BytesFile(Array(form.utf8)), 0..<UInt64(form.utf8.count))
    }
    do { return try HTTPClient().fetch(request, maximumBytes: 256 << 10) } catch {
      throw RPCError(.providerFailed, "\(url): \(error)")
    }
  }
}
