import Base
import HTTP
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import WebServer

@Suite(.calls) struct LoginTests {
  @Test func aLinkWorksOnceAndForFiveMinutes() async throws {
    let site = try WebFixture()
    let used = try await site.link()
    let late = try await site.link()
    func status(_ line: String, _ link: String) async -> Int {
      await site.ask(line, ["authorization": "Bearer \(link.suffix(64))"]).status
    }
    #expect(await status("GET /api/session", used) == 401)
    #expect(await status("POST /api/session", used) == 200)
    try site.restart()
    #expect(await status("POST /api/session", used) == 401)
    site.clock.advance(by: Logins.linkLifetime)
    #expect(await status("POST /api/session", late) == 401)
    await site.stop()
  }

  @Test func aSessionNeedsBothHalvesAndOutlastsARestart() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    try site.restart()
    #expect(await site.ask("GET /api/session", session).json.string("name") == "anna")
    for (key, value) in session {
      #expect(await site.ask("GET /api/session", [key: value]).status == 401)
    }
    let file = try Runtime.disk.readSecret(site.folder.path("logins"), maximumBytes: 1 << 20)
    #expect(session.values.allSatisfy { file.firstRange(of: $0.suffix(32).utf8) == nil })
    #expect(await site.ask("DELETE /api/session", session).status == 204)
    try site.restart()
    #expect(await site.ask("GET /api/session", session).status == 401)
    await site.stop()
  }

  @Test(arguments: [("GET /api/tokens", 8), ("GET /api/session", 2)])
  func onlyWorkProlongsASessionAndNotBeyondItsDay(line: String, hours: Int) async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link(hours: 8))
    for hour in 0...8 {
      #expect(await site.ask(line, session).status == (hour < hours ? 200 : 401), "\(hour)")
      site.clock.advance(seconds: 3600)
    }
    await site.stop()
  }

  @Test func tokensEndByTimeByRevocationAndWithTheirCertificate() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    let first = await site.token(session)
    let second = await site.token(session)
    #expect(
      await site.revoke(first, session) == 204)
    #expect(await site.ask("GET /api/cases", first.bearer).status == 401)
    site.clock.advance(seconds: 86_400)
    #expect(await site.ask("GET /api/cases", second.bearer).status == 200)
    site.clock.advance(seconds: 86_400)
    #expect(await site.ask("GET /api/cases", second.bearer).status == 401)
    let third = await site.token(try await site.logIn(by: site.link()))
    #expect(await site.ask("GET /api/cases", third.bearer).status == 200)
    site.web.logins.revoke(keys: [[7]])
    #expect(await site.ask("GET /api/cases", third.bearer).status == 401)
    await site.stop()
  }

  @Test func aTokenGivesNeitherMoreRolesNorMoreTime() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    for roles in [#"["uploader"]"#, #"["reader","officer"]"#, #"["reader","x"]"#] {
      #expect(await site.token(session, roles: roles).status == 403)
    }
    #expect(await site.token(site.token(session).bearer).status == 403)
    #expect(await site.token(try await site.logIn(by: site.link(hours: 1))).status == 403)
    await site.stop()
  }

  @Test func theProviderLogsInThePersonWhoHasBegunTheAttempt() async throws {
    let site = try WebFixture()
    #expect(await site.ask("GET /auth/start").fields["Location"] == "/#failed/provider")
    try await site.admitProvider()
    let start = await site.ask("GET /auth/start")
    let other = await site.ask("GET /auth/start")
    func value(_ name: String) throws -> String {
      let parts = start.fields["Location"]?.split(separator: "&")
      return String(try #require(parts?.first { $0.hasPrefix(name) }).suffix(64))
    }
    func come(_ cookie: String, changes: JSONObject = [:]) async throws -> String {
      let token = try site.provider.token(
        nonce: value("nonce"), at: site.web.logins.now.milliseconds, changes: changes)
      site.provider.idToken.withLock { $0 = token }
      let line = "GET /auth/callback?code=1&state=\(try value("state"))"
      return await site.ask(line, ["cookie": cookie]).fields["Location"] ?? ""
    }
    #expect(try await come(other.cookie) == "/#failed/attempt")
    #expect(try await come(start.cookie, changes: ["access": "radiology"]) == "/#failed/role")
    let person = await site.ask("GET /api/session", try await site.logIn(by: come(start.cookie)))
      .json
    #expect(
      person.string("name")?.hasPrefix("anna-meier-") == true
        && person["roles"] == JSONValue(["reader"]))
    await site.stop()
  }

  @Test func aSilentProviderHoldsUpNobodyElse() async throws {
    let site = try WebFixture()
    let provider = Monitor((callers: 0, hasAnswered: false))
    let session = try await site.logIn(by: site.link())
    try await site.admitProvider()
    site.provider.beforeAnswer.withLock {
      $0 = {
        provider.withLock { $0.callers += 1 }
        let end = SystemClock().monotonicNanoseconds() + 120_000_000_000
        _ = provider.wait(untilNanoseconds: end) { $0.hasAnswered ? true : nil }
        provider.withLockSignalling { $0.hasAnswered = true }
      }
    }
    await withTaskGroup { group in
      for _ in 0..<4 { group.addTask { await site.ask("GET /auth/start").status } }
      await eventually { provider.withLock { $0.callers == 4 || $0.hasAnswered } }
      #expect(await site.ask("GET /api/cases", session).status == 200)
      #expect(!provider.withLockSignalling { exchange(&$0.hasAnswered, with: true) })
    }
    await site.stop()
  }
}

@Suite(.computes) struct IDTokenTests {
  private let provider = FakeProvider()

  private func verified(_ token: String) throws -> IDToken {
    try IDToken(
      token, keys: [provider.jwk], provider: FakeProvider.settings, nonce: "n",
      at: Timestamp(milliseconds: 1_000_000))
  }

  @Test(
    arguments: [
      ["iss": "https://other.example"], ["aud": "other"], ["aud": JSONValue(["sfmedir", "other"])],
      ["azp": "other"], ["exp": 900], ["exp": .null], ["nbf": 1100], ["nonce": "m"], ["sub": ""],
    ] as [JSONObject])
  func aWrongClaimIsRefused(change: JSONObject) throws {
    let token = try provider.token(nonce: "n", at: 1_000_000, changes: change)
    #expect(throws: RPCError.self) { try verified(token) }
  }

  @Test func onlyTheProvidersSignatureCounts() throws {
    let good = try provider.token(nonce: "n", at: 1_000_000)
    #expect(try verified(good).roles(by: FakeProvider.settings) == [.reader])
    var bad = [
      try FakeProvider().token(nonce: "n", at: 1_000_000), "", "..", String(good.dropLast(86)),
    ]
    for header: JSONObject in [
      ["alg": "none"], ["alg": "HS256"], ["alg": "RS256"], ["alg": "ES256", "crit": "a"],
    ] {
      let token = try provider.token(nonce: "n", at: 1_000_000, header: header)
      bad += [token, String(token.dropLast(86))]
    }
    for token in bad { #expect(throws: RPCError.self) { try verified(token) } }
  }

  @Test func twoPeopleWithOneUserNameStayApart() throws {
    let names = try ["1", "2"].map {
      try verified(
        provider.token(
          nonce: "n", at: 1_000_000, changes: ["sub": .string($0), "preferred_username": "-Ö <b>"])
      ).name
    }
    #expect(names[0] != names[1] && names.allSatisfy(Identity.isName))
  }
}
