import Base
import HTTP
import ImageTestSupport
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import WebServer

/// Logins fit any provider, and end.
@Suite(.calls) struct ProviderTests {
  private let site: WebFixture

  init() async throws {
    site = try WebFixture()
    try await site.admitProvider()
  }

  /// Returns the address to which the browser is sent after the provider.
  private func come(_ claims: JSONObject = [:]) async throws -> String {
    let start = await site.ask("GET /auth/start")
    let parts = try #require(start.fields["Location"]).split(separator: "&").map(String.init)
    let state = try #require(parts.first { $0.hasPrefix("state") })
    let nonce = try #require(parts.first { $0.hasPrefix("nonce") })
    #expect(parts.contains("prompt=login"))
    let token = try site.provider.token(
      nonce: String(nonce.suffix(64)), at: site.web.logins.now.milliseconds, changes: claims)
    site.provider.idToken.withLock { $0 = token }
    let answer = await site.ask("GET /auth/callback?code=1&\(state)", ["cookie": start.cookie])
    return answer.fields["Location"] ?? ""
  }

  private func groups(_ names: String...) -> JSONObject {
    ["access": .object(["groups": JSONValue(names)])]
  }

  private func audited(_ action: String) -> [String] {
    site.network.audit.events.filter { $0.action == action }.map(\.detail)
  }

  @Test(arguments: [("17", true), ("18", false)])
  func groupsMayBeOnlyInTheUserInfoOfTheSameSubject(subject: String, logsIn: Bool) async throws {
    site.provider.userInfo.withLock {
      $0 = groups("radiology")
      $0["sub"] = .string(subject)
    }
    #expect(try await come(["access": .null]).contains("#login/") == logsIn)
    await site.stop()
  }

  @Test func theAuditSaysThatThereAreTooManyGroups() async throws {
    let answer = try await come(["access": .null, "_claim_names": .object(["groups": "src1"])])
    #expect(answer == "/#failed/role")
    #expect(audited("login refused").contains { $0.contains("send fewer groups") })
    await site.stop()
  }

  @Test func theNextPersonAtAComputerDoesNotGetTheFormerLogin() async throws {
    let former: JSONObject = ["auth_time": JSONValue(site.web.logins.now.milliseconds / 1000)]
    let answer = await site.ask("DELETE /api/session", try await site.logIn(by: come(former)))
    let hint = site.provider.idToken.withLock { $0 }
    #expect(
      answer.fields["Location"]
        == "https://login.example/out?client_id=sfmedir&id_token_hint=\(hint)")
    site.clock.advance(seconds: 120)
    #expect(try await come(former) == "/#failed/provider")
    await site.stop()
  }

  @Test func aHugeIDTokenIsLeftOutOfTheLogout() async throws {
    let link = try await come(["picture": .string(String(repeating: "x", count: 9000))])
    let answer = await site.ask("DELETE /api/session", try await site.logIn(by: link))
    #expect(answer.fields["Location"] == "https://login.example/out?client_id=sfmedir")
    await site.stop()
  }

  @Test func revokingThePresentNameEndsTheTokensOfAFormerOne() async throws {
    let token = await site.token(try await site.logIn(by: come()))
    let renamed = try await site.logIn(by: come(["preferred_username": "grace"]))
    #expect(await site.ask("GET /api/cases", token.bearer).status == 200)
    let name = try #require(await site.ask("GET /api/session", renamed).json.string("name"))
    #expect(try await site.web.siteLogins.end(person: name) == 3)
    #expect(await site.ask("GET /api/cases", token.bearer).status == 401)
    await site.stop()
  }

  @Test func aTokenHasOnlyTheRolesOfTheLastLoginAtEachServer() async throws {
    let other = try WebFixture(daemons: site.daemons)
    let session = try await site.logIn(by: come(groups("radiology", "pacs")))
    let token = await site.token(session, roles: #"["reader","uploader"]"#)
    let steps = [(groups("pacs"), JSONValue(["uploader"])), (groups(), nil), (groups("pacs"), nil)]
    for (claims, roles) in steps {
      _ = try await come(claims)
      for server in [site, other] {
        try await server.web.siteLogins.sync()
        #expect(await server.ask("GET /api/session", token.bearer).json["roles"] == roles)
      }
    }
    for server in [site, other] { await server.stop() }
  }

  @Test func aTokenEndsForGoodAWeekAfterTheLastLogin() async throws {
    let token = await site.token(try await site.logIn(by: come()), days: 90)
    for (days, status) in [(6 as UInt64, 200), (6, 200), (7, 401), (0, 401)] {
      site.clock.advance(seconds: days * 86_400)
      #expect(await site.ask("GET /api/cases", token.bearer).status == status)
      _ = try await come()
    }
    await site.stop()
  }

  @Test func aFloodFromOneNetworkLeavesRoomForALogin() async throws {
    let provider = site.web.provider
    let end = Broadcast()
    let seen = end.count
    try await withThrowingTaskGroup(of: Void.self) { group in
      defer { end.signal() }
      for number in 0..<600 {
        group.addTask {
          try await provider.inLine(of: "2001:db8:1:1::\(number)") {
            _ = await end.wait(after: seen, atMost: .seconds(60))
          }
        }
      }
      // Only a refusal can end before the flood does.
      guard case .failure? = await group.nextResult() else {
        throw RPCError(.internalError, "no refusal")
      }
      let answer = try await come()
      #expect(answer.contains("#login/"))
    }
    await site.stop()
  }

  @Test func theAuditHasAddressesAndCountsRefusals() async throws {
    let session = try await site.logIn(by: come())
    let token = await site.token(session)
    func status(from address: String) async -> Int {
      await site.ask("GET /api/cases", token.bearer.merging(["x-forwarded-for": address]) { $1 })
        .status
    }
    #expect(await status(from: "forged, 192.0.2.7") == 200)
    #expect(audited("used a login").last == "from 192.0.2.7: token n")
    #expect(await site.revoke(token, session) == 204)
    for _ in 0..<200 { #expect(await status(from: "192.0.2.8") == 401) }
    try await site.web.accessAudit.flush()
    #expect(audited("requests refused") == ["200 from 192.0.2.8: an unknown or ended login"])
    await site.stop()
  }
}
