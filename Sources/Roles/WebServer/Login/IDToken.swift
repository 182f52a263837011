import Base
import CJose
import FoundationEssentials
import Messages
import RPC
import SiteMessages

/// The verified claims of an ID token (OpenID Connect Core 1.0, 3.1.3.7).
struct IDToken {
  let subject: String
  /// The token as the provider has signed it.
  let text: String
  private let issuer: String
  private var claims: JSONObject

  private static let algorithms = ["RS256", "RS384", "RS512", "PS256", "ES256", "ES384"]
  private static let clockSkewSeconds = 60.0

  /// Verifies the signature and the claims of a token. Throws UNAUTHENTICATED if they are not
  /// valid.
  ///
  /// - Parameter keys: the provider's JWKs.
  init(
    _ token: String, keys: [JSONObject], provider: IdentityProvider, nonce: String,
    at now: Timestamp
  )
    throws(RPCError)
  {
    func require(_ holds: Bool, _ fault: String) throws(RPCError) {
      guard holds else { throw RPCError(.unauthenticated, "the ID token \(fault)") }
    }
    let parts = token.split(separator: ".", omittingEmptySubsequences: false)
    guard parts.count == 3, !token.utf8.contains(0), let header = Self.object(parts[0]),
      let claims = Self.object(parts[1])
    else { throw RPCError(.unauthenticated, "the ID token is no signed JWT") }
    let algorithm = header.string("alg") ?? ""
    try require(Self.algorithms.contains(algorithm), "has an algorithm that is not allowed")
    try require(header["crit"] == nil, "needs an unknown extension")
    let suited = keys.filter {
      $0.string("kty") == (algorithm.hasPrefix("ES") ? "EC" : "RSA") && $0.string("use") != "enc"
        && $0.string("alg") ?? algorithm == algorithm && (header["kid"] ?? $0["kid"]) == $0["kid"]
    }
    try require(
      suited.prefix(8).contains { sfm_jws_verify(token, $0.line) }, "has a wrong signature")
    try require(claims.string("iss") == provider.issuer, "has another issuer")
    let audience = Self.texts(claims["aud"])
    let party = claims.string("azp") ?? (audience.count == 1 ? audience[0] : "")
    try require(
      audience.contains(provider.clientID) && party == provider.clientID, "has another audience")
    let seconds = Double(now.milliseconds) / 1000
    try require(seconds < Self.number(claims["exp"]) + Self.clockSkewSeconds, "has expired")
    try require(seconds > Self.number(claims["nbf"]) - Self.clockSkewSeconds, "is not valid yet")
    try require(claims.string("nonce") == nonce, "belongs to another login")
    subject = claims.string("sub") ?? ""
    text = token
    issuer = provider.issuer
    self.claims = claims
    try require(!subject.isEmpty, "has no subject")
  }

  /// Throws if the provider has used a login from before this time, such as the former person's.
  func requireLogin(since start: Timestamp) throws(RPCError) {
    // The provider Glewlwyd states the time 0, which counts as no time.
    guard let time = claims["auth_time"], Self.number(time) > 0,
      Self.number(time) + Self.clockSkewSeconds < Double(start.milliseconds) / 1000
    else { return }
    throw RPCError(.unauthenticated, "the provider has not asked who the person is (auth_time)")
  }

  /// Whether the token lacks the roles or the name.
  func needsUserInfo(for provider: IdentityProvider) -> Bool {
    rolesClaim(of: provider) == nil || claims["preferred_username"] ?? claims["email"] == nil
  }

  /// Adds the claims that the token lacks (OpenID Connect Core 1.0, 5.3.2).
  mutating func add(userInfo: JSONObject) throws(RPCError) {
    guard userInfo.string("sub") == subject else {
      throw RPCError(.unauthenticated, "UserInfo describes another subject")
    }
    for member in userInfo.members.prefix(1000) where claims[member.key] ?? .null == .null {
      claims[member.key] = member.value
    }
  }

  /// The person's name for display.
  var title: String {
    (["name", "preferred_username", "email"].compactMap(claims.string).first ?? subject)
      .shortened(toBytes: 100)
  }

  /// The person's name in the cluster, such as "anna-meier-3f9c2a1b7d04e6c5". People may choose
  /// their user names, so its end comes from the subject, which they cannot choose.
  var name: String {
    let given = ["preferred_username", "email"].compactMap(claims.string).first ?? "person"
    let words = given.prefix { $0 != "@" }.lowercased().prefix(40)
      .split { !$0.isASCII || !($0.isLetter || $0.isNumber) }.map(String.init)
    let digest = sha256(Array("\(issuer.utf8.count) \(issuer) \(subject)".utf8))
    return (words + [Array(digest.prefix(8)).hex]).joined(separator: "-")
  }

  func rolesClaim(of provider: IdentityProvider) -> JSONValue? {
    let nested = provider.rolesClaim.split(separator: ".").reduce(JSONValue?.some(.object(claims)))
    {
      if case .object(let object) = $0 { object[String($1)] } else { nil }
    }
    return (claims[provider.rolesClaim] ?? nested).flatMap { $0 == .null ? nil : $0 }
  }

  func roles(by provider: IdentityProvider) -> Set<Role> {
    let values = Set(Self.texts(rolesClaim(of: provider)))
    let roles = [
      (Role.reader, provider.readers), (.uploader, provider.uploaders),
      (.researcher, provider.researchers),
    ]
    return Set(roles.filter { !values.isDisjoint(with: $1) }.map(\.0))
  }

  /// Tells an administrator why the person has no role.
  func reasonForNoRole(by provider: IdentityProvider) -> String {
    let claim = "the claim '\(provider.rolesClaim)'"
    if rolesClaim(of: provider) != nil { return "no value of \(claim) gives one" }
    guard claims["_claim_names"] ?? claims["hasgroups"] != nil else {
      return "neither ID token nor UserInfo has \(claim); check the scopes"
    }
    return "the provider has left out \(claim), because it is too long; let it send fewer groups"
  }

  static func object(_ part: Substring) -> JSONObject? {
    let standard = part.replacing("-", with: "+").replacing("_", with: "/")
    let padded = standard + String(repeating: "=", count: (4 - part.utf8.count % 4) % 4)
    return Data(base64Encoded: String(padded)).flatMap { JSONObject(parsing: Array($0)) }
  }

  static func texts(_ value: JSONValue?) -> [String] {
    switch value {
    case .string(let text): [text]
    case .array(let values):
      values.compactMap { if case .string(let text) = $0 { text } else { nil } }
    default: []
    }
  }

  private static func number(_ value: JSONValue?) -> Double {
    switch value {
    case .integer(let number): Double(number)
    case .number(let number): number
    default: 0
    }
  }
}
