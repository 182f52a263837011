import Base
import HTTP
import Messages
import SiteMessages
import TestScheduling
import Testing

@testable import WebServer

/// Tokens and provider as settings of the site.
@Suite(.calls) struct SiteLoginTests {
  @Test func aSecondServerHasTokensAndProviderAndLosesThemAgain() async throws {
    let first = try WebFixture()
    let second = try WebFixture(daemons: first.daemons)
    try await second.web.siteLogins.sync()
    try await first.admitProvider()
    let session = try await first.logIn(by: first.link())
    let token = await first.token(session)
    #expect(await second.ask("GET /api/cases", token.bearer).status == 200)
    #expect(second.web.logins.provider == FakeProvider.settings)
    let secret = try #require(token.json.string("token")).suffix(32).utf8
    #expect(!first.daemons.state.withLock { $0.settings.values.contains { $0.contains(secret) } })

    #expect(await first.revoke(token, session) == 204)
    try await first.web.siteLogins.sync([SiteSetting(provider: nil)])
    second.clock.advance(by: SiteLogins.maximumAge)
    #expect(await second.ask("GET /api/cases", token.bearer).status == 401)
    #expect(second.web.logins.provider == nil)
    for server in [first, second] { await server.stop() }
  }

  @Test func aLinkAndItsSessionWorkAtBothServersUntilTheLogout() async throws {
    let first = try WebFixture()
    let second = try WebFixture(daemons: first.daemons)
    for server in [first, second] { server.web.logins.sharesSessions = true }
    let link = try await first.link()
    let session = try await second.logIn(by: link)
    #expect(await first.ask("GET /api/cases", session).status == 200)
    #expect(first.web.logins.all.map(\.kind) == [.session])
    #expect(await first.ask("DELETE /api/session", session).status == 204)
    try await second.web.siteLogins.sync()
    #expect(await second.ask("GET /api/cases", session).status == 401)
    for server in [first, second] { await server.stop() }
  }

  @Test func anOldCacheAdmitsNoTokenButSessionsGoOn() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    let token = await site.token(session)
    site.daemons.state.withLock { $0.refusesSettings = true }
    #expect(await site.ask("GET /api/cases", token.bearer).status == 200)
    #expect(await site.token(session).status == 503)
    site.clock.advance(by: SiteLogins.maximumAge)
    #expect(await site.ask("GET /api/cases", token.bearer).status == 503)
    try site.restart()
    #expect(await site.ask("GET /api/cases", token.bearer).status == 503)
    #expect(await site.ask("GET /api/cases", session).status == 200)
    await site.stop()
  }

  @Test(arguments: [false, true])
  func aRevocationOutlastsAnOutageARestartAndOldSettings(hasOutage: Bool) async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    let token = await site.token(session)
    let before = site.daemons.state.withLock { $0 }
    site.daemons.state.withLock { $0.refusesSettings = hasOutage }
    #expect(await site.revoke(token, session) == (hasOutage ? 503 : 204))
    site.daemons.state.withLock { $0 = before }
    try site.restart()
    #expect(await site.ask("GET /api/cases", token.bearer).status == 401)
    // The record of the last login stays.
    #expect(before.settings.count == 2 && site.daemons.state.withLock { $0.settings.count == 1 })
    await site.stop()
  }

  @Test func anOfficerEndsThePersonsLoginsAtAllServersOnce() async throws {
    let first = try WebFixture()
    let second = try WebFixture(daemons: first.daemons)
    let session = try await second.logIn(by: second.link())
    let token = await second.token(session)
    #expect(try await first.web.siteLogins.end(person: "anna") == 1)
    // The second server has not learned of it yet.
    #expect(await second.token(session).status == 401)
    #expect(await second.ask("GET /api/cases", token.bearer).status == 401)
    #expect(await second.token(try await second.logIn(by: second.link())).status == 201)
    for server in [first, second] { await server.stop() }
  }

  @Test func clientsWithWrongTokensCauseFewCalls() async throws {
    let site = try WebFixture()
    let token = await site.token(try await site.logIn(by: site.link()))
    for number in 0..<200 {
      let fields = ["authorization": "Bearer sfmedir_\(number)"]
      #expect(await site.ask("GET /api/cases", fields).status == 401)
    }
    #expect(await site.ask("GET /api/cases", token.bearer).status == 200)
    #expect(site.daemons.state.withLock { $0.settingsCalls } <= 5)
    await site.stop()
  }
}
