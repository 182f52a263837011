import Base
import Crypto
import Foundation
import HTTP
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestSupport
import Testing

@testable import WebServer

/// A web server without sockets. One daemon answers for all roles. Its catalogue is a fake.
/// `make check WHAT=page` uses real daemons and a real browser.
final class WebFixture: Sendable {
  let network: TestNetwork
  let folder: TemporaryDirectory
  let clock = ManualClock()
  let provider = FakeProvider()
  let daemons: FakeSite
  /// The caller and the stand-in of each call that has reached the daemon.
  let calls = Locked<[String]>([])
  private let node: String
  private let server: Server
  private let context = Locked<WebContext?>(nil)

  var web: WebContext { context.withLock { $0! } }

  init(daemons: FakeSite = FakeSite(), node: String = "web-1") throws {
    self.node = node
    self.daemons = daemons
    network = try TestNetwork()
    folder = try TemporaryDirectory()
    server = try network.serve(.imageUser, "mu-1") { [calls] router in
      @Sendable func note(_ call: CallContext) {
        calls.withLock { $0.append("\(call.identity.node) by \(call.standIn?.node ?? "")") }
      }
      router.streaming(ImageUserMethods.listSeries) { call in
        let request = try await call.receiveMessage()
        note(call.context)
        try await call.send(daemons.list(request))
      }
      router.unary(ImageOwnerMethods.checkFiles) { request, call in
        note(call)
        return CheckFilesReply(files: request.fileDigests.map { _ in StoreReply() })
      }
      router.unary(ImageOwnerMethods.move) { _, _ in ChangeReply() }
      router.unary(PacsGatewayMethods.gatewayStatus) { _, _ in
        let message = SpooledMessage(number: 7, reason: "wrong character set")
        return GatewayStatusReply(messages: MessageStatus(refused: [message]))
      }
      for method in [PacsGatewayMethods.retryRefused, PacsGatewayMethods.discardRefused] {
        router.unary(method) { request, call in
          note(call)
          return RefusedCount(messages: request.numbers == [7] ? 1 : 0)
        }
      }
      daemons.register(on: &router)
    }.server
    try restart()
  }

  func channel() throws -> Channel {
    try network.channel(to: server.address, of: .imageUser, as: .web, "web-1")
  }

  func restart() throws {
    let channels = try SiteChannels(
      count: 1, gateway: { [unowned self] in $0 == "gateway-1" ? try? channel() : nil },
      { (try channel(), try channel()) })
    let web = try WebContext(
      WebSettings(listen: Address(host: "127.0.0.1", port: 1), url: "https://cases.example"),
      identity: network.identity(.web, node), stateDirectory: folder.path,
      site: channels, audit: network.audit,
      logger: network.log.logger, clock: clock, fetch: provider.fetch)
    context.withLock { $0 = web }
  }

  func stop() async { await network.stop([server]) }

  /// - Parameter line: such as "GET /api/cases?text=a".
  func ask(
    _ line: String, _ fields: [String: String] = [:], json: String = "", body: [UInt8]? = nil
  ) async
    -> HTTPResponse
  {
    let parts = line.split { " ?&".contains($0) }.map(String.init)
    let query = parts.dropFirst(2).map {
      $0.replacing("%26", with: "&").split(separator: "=", omittingEmptySubsequences: false)
    }
    return await Dispatcher(web: web).answer(
      HTTPRequest(
        method: parts[0], path: parts[1], query: query.map { (String($0[0]), String($0[1])) },
        fields: fields.merging(["host": "cases.example"]) { $1 },
        body: HTTPBody(body ?? Array(json.utf8))))
  }

  func link(_ roles: String = "reader", hours: UInt64 = 8) async throws -> String {
    try await LoginRoutes(web: web).url(
      of: WebLogin(
        kind: .link, person: "sfmedir://test/main/\(roles)/anna",
        endsAt: clock.wallMilliseconds() + hours * 3_600_000, keyDigest: [7]))
  }

  /// Returns the fields with which a browser continues.
  func logIn(by link: String) async throws -> [String: String] {
    let answer = await ask("POST /api/session", ["authorization": "Bearer \(link.suffix(64))"])
    return [
      "authorization": "Bearer \(try #require(answer.json.string("token")))",
      "cookie": answer.cookie,
    ]
  }

  func admitProvider() async throws {
    try await web.siteLogins.sync([SiteSetting(provider: FakeProvider.settings)])
  }

  /// Returns the status.
  func revoke(_ token: HTTPResponse, _ session: [String: String]) async -> Int {
    await ask("DELETE /api/tokens/\(token.json.string("id") ?? "")", session).status
  }

  func token(_ session: [String: String], roles: String = #"["reader"]"#, days: Int = 2) async
    -> HTTPResponse
  {
    await ask("POST /api/tokens", session, json: #"{"name":"n","days":\#(days),"roles":\#(roles)}"#)
  }
}

extension HTTPResponse {
  var bytes: [UInt8] { if case .bytes(let bytes) = body { bytes } else { [] } }
  var json: JSONObject { JSONObject(parsing: bytes) ?? [:] }
  var cookie: String { String(fields["Set-Cookie"]?.prefix { $0 != ";" } ?? "") }
  var bearer: [String: String] { ["authorization": "Bearer \(json.string("token") ?? "")"] }
}

/// An OpenID Connect provider whose next ID token a test sets.
final class FakeProvider: Sendable {
  static let settings = IdentityProvider(
    issuer: "https://login.example", clientID: "sfmedir", rolesClaim: "access.groups",
    readers: ["radiology"], uploaders: ["pacs"])

  let idToken = Locked("")
  let userInfo = Locked<JSONObject>(["sub": "17"])
  let beforeAnswer = Locked<@Sendable () -> Void>({})
  private let secret = P256.Signing.PrivateKey().rawRepresentation

  private var key: P256.Signing.PrivateKey { try! .init(rawRepresentation: secret) }

  var jwk: JSONObject {
    let point = key.publicKey.rawRepresentation
    return [
      "kty": "EC", "crv": "P-256", "kid": "1", "x": .string(Self.encoded(point.prefix(32))),
      "y": .string(Self.encoded(point.suffix(32))),
    ]
  }

  /// A valid token, except for the changes.
  func token(
    nonce: String, at now: UInt64, header: JSONObject = ["alg": "ES256", "kid": "1"],
    changes: JSONObject = [:]
  )
    throws -> String
  {
    var claims: JSONObject = [
      "iss": .string(Self.settings.issuer), "aud": "sfmedir", "sub": "17", "nonce": .string(nonce),
      "exp": JSONValue(now / 1000 + 600), "preferred_username": "Anna.Meier@example",
      "access": .object(["groups": JSONValue(["staff", "radiology"])]),
    ]
    for change in changes.members { claims[change.key] = change.value }
    let text = [header, claims].map { Self.encoded(Data($0.line.utf8)) }.joined(separator: ".")
    return text + "." + Self.encoded(try key.signature(for: Data(text.utf8)).rawRepresentation)
  }

  var fetch: ProviderClient.Fetch {
    { [self] url, _, _ in
      beforeAnswer.withLock { $0 }()
      let base = Self.settings.issuer
      let answer: JSONObject =
        switch url {
        case "\(base)/token": ["id_token": .string(idToken.withLock { $0 }), "access_token": "a"]
        case "\(base)/me": userInfo.withLock { $0 }
        case "\(base)/keys": ["keys": .list([jwk])]
        default:
          [
            "issuer": .string(base), "authorization_endpoint": .string("\(base)/in"),
            "token_endpoint": .string("\(base)/token"), "jwks_uri": .string("\(base)/keys"),
            "userinfo_endpoint": .string("\(base)/me"),
            "end_session_endpoint": .string("\(base)/out"),
          ]
        }
      return (200, Array(answer.line.utf8))
    }
  }

  private static func encoded(_ data: Data) -> String {
    data.base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing(
      "=", with: "")
  }
}
