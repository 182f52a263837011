import Base
import HTTP
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing

@testable import WebServer

/// Links that open one study for somebody without a login.
@Suite(.calls) struct StudyLinkTests {
  private struct Link {
    let id: String
    let path: String
    let code: String
    var wrongCode: String { String(code.dropLast()) + (code.last == "0" ? "1" : "0") }
  }

  private let site: WebFixture
  private let files = [1, 2, 3].map { (study: UInt8) in
    let patient: UInt8 = study == 3 ? 2 : 1
    let dicom = DicomAttributes(
      patientID: "ID-\(patient)", patientName: "<b>Albers^Anna\(patient)", modality: "CT")
    return FileEntry(
      fileID: FileID(marking: sha256([study])).bytes, site: "main",
      metadata: FileMetadata(width: 8, height: 8, dicom: dicom),
      seriesID: SeriesID(marking: sha256([study])).bytes,
      studyID: StudyID(marking: sha256([study])).bytes,
      patientID: PatientID(marking: sha256([patient])).bytes)
  }

  init() throws {
    site = try WebFixture()
    site.daemons.state.withLock { [files] in
      $0.entries = files
      $0.samples = [1, 2]
    }
  }

  private func allowLinks(_ permission: [UInt8] = [1]) async throws {
    try await site.web.siteLogins.sync([SiteSetting(linkPermission: permission)])
  }

  private func ask(for recipient: String = "Dr. Roth", by login: [String: String], days: Int = 7)
    async -> HTTPResponse
  {
    let json = #"{"id":"\#(files[0].studyID.hex)","recipient":"\#(recipient)","days":\#(days)}"#
    return await site.ask("POST /api/links", login, json: json)
  }

  private func makeLink(by login: [String: String]? = nil, days: Int = 7) async throws -> Link {
    try await allowLinks()
    let session = try await site.logIn(by: site.link())
    let json = await ask(by: login ?? session, days: days).json
    return Link(
      id: try #require(json.string("id")),
      path: try #require(json.string("url")).replacing("https://cases.example", with: ""),
      code: try #require(json.string("code")))
  }

  private func enter(_ code: String, _ link: Link, at server: WebFixture? = nil) async
    -> HTTPResponse
  {
    await (server ?? site).ask("POST \(link.path)", json: "code=\(code)")
  }

  private func visit(_ link: Link) async -> [String: String] {
    ["cookie": await enter(link.code, link).cookie]
  }

  private func picture(_ file: Int, _ link: Link, _ visit: [String: String]) async throws -> Int {
    let path = "\(link.path)/pictures/\(files[file].fileID.hex)/1/1024"
    let answer = await site.ask("GET \(path)", visit)
    if case .stream(_, let produce) = answer.body { try await produce { _ in } }
    return answer.status
  }

  @Test func onlyAReaderMakesALinkAndOnlyIfOfficersAllowIt() async throws {
    let session = try await site.logIn(by: site.link())
    #expect(await ask(by: session).status == 403)
    try await allowLinks()
    #expect(await ask(by: session, days: 31).status == 400)
    for (given, kept) in [("ALBERS", "the patient"), ("Roth, for Albers", "Roth, for [patient]")] {
      #expect(await ask(for: given, by: session).json.string("recipient") == kept)
    }
    #expect(try await ask(by: site.logIn(by: site.link(hours: 1))).status == 403)
    #expect(try await ask(by: site.logIn(by: site.link("researcher"))).status == 403)
    await site.stop()
  }

  @Test(arguments: [false, true])
  func anEarlierLinkOpensNothingOfAQuestionedStudy(isInDoubt: Bool) async throws {
    let link = try await makeLink()
    let visit = await visit(link)
    site.daemons.state.withLock {
      if isInDoubt {
        $0.entries[0].doubts = [StudyDoubt(reason: .refiled)]
      } else {
        $0.entries[0].misnaming = .name
      }
    }
    #expect(await site.ask("GET \(link.path)", visit).status == 404)
    #expect(await site.ask("GET \(link.path)/download", visit).status == 404)
    #expect(try await picture(0, link, visit) == 404)
    #expect(try await ask(by: site.logIn(by: site.link())).status == 400)
    await site.stop()
  }

  @Test func aLinkOpensItsStudyAfterItsCodeAndNothingElse() async throws {
    let link = try await makeLink()
    let other = try await makeLink()
    #expect(await !site.ask("GET \(link.path)").bytes.contains("Albers".utf8))
    #expect(try await picture(0, link, [:]) == 403)
    #expect(try await picture(0, link, visit(other)) == 403)
    let visit = await visit(link)
    let page = await site.ask("GET \(link.path)", visit).bytes
    #expect(page.contains("&#60;b&#62;Albers, Anna1".utf8) && !page.contains("<b>Albers".utf8))
    #expect(try await picture(0, link, visit) == 200)
    for file in [1, 2] { #expect(try await picture(file, link, visit) == 404) }
    #expect(await site.ask("GET \(link.path)/pictures///", visit).status == 404)

    let secret = String(link.path.suffix(64))
    let calls = site.calls.withLock { $0.count }
    for route in Route.all where !route.name.contains(" /study/") {
      let anonymous = await site.ask(route.name).status
      for bearer in [secret, "sfmedir_" + secret, String(secret.suffix(32))] {
        let fields = visit.merging(["authorization": "Bearer \(bearer)"]) { $1 }
        #expect(await site.ask(route.name, fields).status == anonymous, "\(route.name)")
      }
    }
    #expect(site.calls.withLock { $0.count } == calls)
    let stored = site.daemons.state.withLock { Array($0.settings.values.joined()) }
    #expect(!stored.contains(secret.utf8) && !stored.contains(link.code.utf8))
    site.clock.advance(by: .hours(2))
    #expect(try await picture(0, link, visit) == 403)
    await site.stop()
  }

  @Test func allServersTogetherTakeTenWrongCodesAlsoAfterRestarts() async throws {
    let link = try await makeLink()
    let second = try WebFixture(daemons: site.daemons, node: "web-2")
    for server in [site, second, site] {
      #expect(await enter(link.wrongCode, link, at: server).status == 403)
      #expect(await enter("123", link, at: server).status == 400)
      #expect(await enter(link.code, link, at: server).status == 303)
      try server.restart()
    }
    await withTaskGroup(of: Void.self) { group in
      for number in 0..<20 {
        group.addTask { _ = await enter(link.wrongCode, link, at: number % 2 == 0 ? site : second) }
      }
    }
    // Two tries that meet at the limit may both be refused without counting.
    try await site.web.siteLogins.sync()
    for _ in 0..<2 { _ = await enter(link.wrongCode, link) }
    let events = [site, second].flatMap { $0.network.audit.events }
    #expect(events.count { $0.action == "refused the code of a study link" } == 10)
    for server in [site, second] { #expect(await enter(link.code, link, at: server).status == 403) }
    let calls = site.daemons.state.withLock { $0.settingsCalls }
    _ = await enter(link.code, link)
    #expect(site.daemons.state.withLock { $0.settingsCalls } == calls)
    for server in [site, second] { await server.stop() }
  }

  @Test func earlierSettingsBringBackNoTryNoLinkAndNoPermission() async throws {
    let link = try await makeLink()
    let second = try WebFixture(daemons: site.daemons, node: "web-2")
    let earlier = site.daemons.state.withLock { $0.settings }
    for _ in 0..<10 {
      #expect(await enter(link.wrongCode, link).status == 403)
      site.daemons.state.withLock { $0.settings = earlier }
    }
    try site.restart()
    #expect(await enter(link.code, link).status == 403)
    try await second.web.siteLogins.sync()
    try await allowLinks([])
    try await second.web.siteLogins.sync()
    site.daemons.state.withLock { $0.settings = earlier }
    #expect(await enter(link.code, link, at: second).status == 404)
    try await second.web.siteLogins.sync()
    #expect(!second.web.logins.allowsStudyLinks)
    for server in [site, second] { await server.stop() }
  }

  @Test func noCodeIsComparedIfItCannotBeCounted() async throws {
    let link = try await makeLink()
    site.daemons.state.withLock { $0.refusesSettings = true }
    for code in [link.code, link.wrongCode] { #expect(await enter(code, link).status == 503) }
    await site.stop()
  }

  @Test(arguments: [
    "expiry", "revocation", "officer", "key", "role", "absence", "off", "old server",
  ])
  func aLinkEndsForGood(by cause: String) async throws {
    let link = try await makeLink(days: cause == "absence" ? 30 : 1)
    let visit = await visit(link)
    _ = await enter(link.wrongCode, link)
    switch cause {
    case "expiry": site.clock.advance(by: .days(1))
    case "absence": site.clock.advance(by: .days(7))
    case "revocation":
      let session = try await site.logIn(by: site.link())
      #expect(await site.ask("DELETE /api/links/\(link.id)", session).status == 204)
    case "officer": _ = try await site.web.siteLogins.end(person: "anna")
    case "key": site.web.logins.revoke(keys: [[7]])
    case "role":
      _ = try await site.logIn(by: site.link("uploader"))
      _ = try await site.logIn(by: site.link())
    case "off": for permission: [UInt8] in [[], [2]] { try await allowLinks(permission) }
    default:
      site.clock.advance(by: .seconds(1))
      let end = (site.web.logins.now + Logins.sessionLifetime).milliseconds
      let revocation = WebLogin(kind: .revocation, digest: sha256([]), name: "anna", endsAt: end)
      try await site.web.siteLogins.sync([SiteSetting(login: revocation)])
    }
    #expect(try await picture(0, link, visit) == 404)
    #expect(await enter(link.code, link).status == 404)
    try await site.web.siteLogins.sync()
    let states = site.daemons.state.withLock {
      $0.settings.values.map { try? WebState(decoding: $0) }
    }
    #expect(!states.contains { $0?.logins.first?.belongsToStudyLink == true })
    await site.stop()
  }

  @Test func aLinkEndsWithTheTokenThatHasMadeIt() async throws {
    let session = try await site.logIn(by: site.link())
    let token = await site.token(session)
    let link = try await makeLink(by: token.bearer)
    #expect(await enter(link.code, link).status == 303)
    #expect(await site.revoke(token, session) == 204)
    #expect(await enter(link.code, link).status == 404)
    await site.stop()
  }

  @Test func aLinkFollowsAMergeButNoMoveAndNoErasure() async throws {
    let link = try await makeLink()
    let visit = await visit(link)
    let survivor = PatientAlias(id: "ID-2", name: "Berg^Berta")
    site.daemons.state.withLock { $0.entries[0].patientID = files[2].patientID }
    #expect(await site.ask("GET \(link.path)", visit).status == 404)
    #expect(try await picture(0, link, visit) == 404)
    site.daemons.state.withLock {
      $0.entries[0].patient = PatientRecord(
        aliases: [survivor, PatientAlias(id: "ID-1", name: "<b>Albers^Anna1")],
        formerIDs: [files[0].patientID])
    }
    let page = await site.ask("GET \(link.path)", visit)
    #expect(page.status == 200 && !page.bytes.contains("Berg".utf8))
    #expect(try await picture(2, link, visit) == 404)
    site.daemons.state.withLock { $0.entries.removeFirst(1) }
    #expect(await site.ask("GET \(link.path)/download", visit).status == 404)
    await site.stop()
  }

  @Test func twoPeopleWhoShareAnIDGetNoCommonMedia() async throws {
    let session = try await site.logIn(by: site.link())
    site.daemons.state.withLock { $0.entries[1].metadata?.dicom?.patientName = "Roth^Ute" }
    let body = "{\"cases\":[\"\(files[0].studyID.hex)\",\"\(files[1].studyID.hex)\"]}"
    let answer = await site.ask("POST /api/export?media=true", session, json: body)
    #expect(answer.json.string("detail")?.contains("several people") == true)
    await site.stop()
  }

  @Test func theAuditGetsNoScriptOfThePatientsName() async throws {
    try await allowLinks()
    let session = try await site.logIn(by: site.link())
    site.daemons.state.withLock {
      $0.entries[0].metadata?.dicom?.patientName = "Yamada^Taro^Kim=山田^太郎"
    }
    for name in ["山田 太郎", "Taro Kim"] {
      #expect(await ask(for: name, by: session).json.string("recipient") == "the patient")
    }
    await site.stop()
  }

  @Test func filesThatNameAStrangerAreNotHandedOver() async throws {
    try await allowLinks()
    let session = try await site.logIn(by: site.link())
    site.daemons.state.withLock { $0.entries[0].misnaming = .values }
    #expect(await ask(by: session).json.string("detail")?.contains("another patient") == true)
    for (cases, cause) in [([0], "another patient"), ([1, 2], "several people")] {
      let ids = JSONValue(cases.map { files[$0].studyID.hex }).text
      let answer = await site.ask(
        "POST /api/export?media=true", session, json: #"{"cases":\#(ids)}"#)
      #expect(answer.status == 400 && answer.json.string("detail")?.contains(cause) == true)
    }
    await site.stop()
  }
}
