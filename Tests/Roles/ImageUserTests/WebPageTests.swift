import Base
import ImageTestSupport
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import ImageUser
@testable import Monitoring
@testable import Transport

/// A page, and a browser's requests to it. cluster/lab/pacs/screenshots.py uses a real browser.
private final class Browser {
  let folder: TemporaryDirectory
  let group = EventLoopGroup(count: 1)
  let fixture: UserFixture
  let page: WebPage
  var cookie = ""
  lazy var host = page.loginHost()

  init(_ fixture: UserFixture) throws {
    self.fixture = fixture
    folder = try TemporaryDirectory()
    let settings = WebSettings(
      listen: Address(host: "127.0.0.1", port: 0), tls: nil, ohifFolder: folder.path)
    page = try WebPage(
      #require(settings), user: fixture.user, stateDirectory: folder.path, authorityPEM: "",
      auditor: fixture.network.audit, group: group)
    page.start()
  }

  func stop() async {
    page.stop()
    await fixture.stop()
  }

  @discardableResult func ask(
    _ path: String, _ method: String = "GET", _ change: (inout HTTPRequest) -> Void = { _ in }
  ) async -> HTTPResponse {
    var request = HTTPRequest(
      method: method, path: path,
      fields: ["host": host, "origin": page.origin(of: host), "cookie": "a=b; \(cookie)"])
    change(&request)
    let response = await page.answer(request)
    response.onRelease()
    return response
  }

  func json(_ path: String, _ method: String = "GET") async throws -> JSONObject {
    guard case .object(let object) = try JSONValue(parsing: await ask(path, method).body) else {
      throw RPCError(.internalError, "no object")
    }
    return object
  }

  /// Searches, logs in, and returns the tokens of the cases.
  @discardableResult func logIn(_ name: String) async throws -> [String] {
    let (file, person) = (try scan(0, patient: 1), try fixture.network.identity(.reader, name))
    let search = CaseSearch(
      query: try await Query(
        file: file, QueryImagesHeader(), previewSide: 64, at: fixture.user, for: nil),
      cases: try await fixture.cases(like: file))
    let number = await page.keep(search, for: person)
    let reader = Sessions.Reader(person: person, key: lastingKey)
    let link = page.sessions.withLock { $0.makeLink(for: reader, to: number, at: page.now) }
    cookie = try #require(await ask("/login/\(link)", "POST").fields["Set-Cookie"])
    return try await json("/searches/\(number)").objects("cases")?.compactMap { $0.string("token") }
      ?? []
  }
}

private let lastingKey = PeerKey(digest: [1], expiresAtMilliseconds: .max)

@Suite(.calls) struct WebPageTests {
  @Test func onlyReadersOfTheSiteGetAnswersAndOnlyUntilTheyAreRevoked() async throws {
    let browser = try Browser(UserFixture())
    #expect(await browser.ask("/").fields["Cache-Control"] == "no-store")
    for path in ["/searches", "/months", "/files/1", "/cases/1.json", "/ohif/viewer"] {
      #expect(await browser.ask(path).status == .forbidden)
    }
    func admits(_ name: String) async -> Bool {
      await browser.ask("/months") {
        ($0.peerURI, $0.peerKey) = ("sfmedir://\(name)/a", lastingKey)
      }
      .status == .ok
    }
    for name in ["test/main/reader", "test/north/reader", "test/main/operator", "x/main/reader"] {
      #expect(await admits(name) == (name == "test/main/reader"))
    }
    try await browser.logIn("anna")
    #expect(await browser.ask("/") { $0.fields["host"] = "evil.example" }.status == .misdirected)
    #expect(await browser.ask("/logout", "POST") { $0.fields["origin"] = nil }.status == .forbidden)
    let foreign = await browser.ask("/months") { $0.fields["sec-fetch-site"] = "same-site" }
    #expect(foreign.status == .forbidden)
    #expect(await browser.ask("/ohif/../../../../../etc/passwd").status == .notFound)
    browser.page.follow(Bulletin(revocations: [Revocation(keyDigest: lastingKey.digest)]))
    #expect(await !admits("test/main/reader"))
    #expect(
      WebSettings(listen: Address(host: "0.0.0.0", port: 1), tls: nil, ohifFolder: nil) == nil)
    await browser.stop()
  }

  @Test func withoutTLSEachLoginHasItsOwnHost() async throws {
    let browser = try Browser(UserFixture())
    try await browser.logIn("anna")
    #expect(browser.host.contains(".localhost:") && browser.host != browser.page.loginHost())
    #expect(await browser.ask("/months").status == .ok)
    browser.host = browser.page.host
    #expect(await browser.ask("/months").status == .forbidden)
    await browser.stop()
  }

  @Test func linksWorkOnceAndSessionsExpire() throws {
    let person = try #require(Identity(cluster: "test", role: .reader, node: "anna"))
    var sessions = Sessions()
    let link = sessions.makeLink(for: .init(person: person, key: lastingKey), to: "1", at: 0)
    func works(_ secret: String, _ now: UInt64) -> Bool {
      sessions.reader(of: secret, at: now, prolongs: true) != nil
    }
    #expect(!works(link, 0))
    let logins = [Sessions.linkMilliseconds, 0, 0].map { sessions.redeem(link, at: $0)?.session }
    #expect(logins[0] == nil && logins[2] == nil)
    let session = try #require(logins[1])
    #expect(!works(session, Sessions.idleMilliseconds))
    for now in stride(from: 0, through: Sessions.lifeMilliseconds, by: 600_000) {
      #expect(works(session, now) == (now < Sessions.lifeMilliseconds))
    }
    let expired = PeerKey(digest: [2], expiresAtMilliseconds: 5)
    #expect(!sessions.admits(.init(person: person, key: expired), at: 5))
  }

  @Test func anOpenedCaseIsAuditedAndCountedAndEndsWithConsent() async throws {
    let fixture = try UserFixture(network: await .withRealMaster())
    let (browser, file) = (try Browser(fixture), try scan(1, patient: 2))
    let id = try await fixture.store(file)
    let others = try #require(try await browser.logIn("bob").first)
    let token = try #require(try await browser.logIn("anna").first)
    #expect(await browser.ask("/cases/\(others)/open", "POST").status == .notFound)
    for word in ["open", "open", "useful", "not-useful", "not-useful", "pacs"] {
      await browser.ask("/cases/\(token)/\(word)", "POST")
    }
    let month = try #require(try UsageCounts(path: browser.folder.path("usage")).rows.first)
    #expect(UsageCounts.Event.allCases.map { month.integer($0.rawValue) } == [2, 0, 1, 0, 1])
    let path = "/files/\(token)-\(id.bytes.hex)"
    #expect(await browser.ask(path).body == file)
    let manifest = try await browser.json("/cases/\(token).json").line
    #expect(manifest.contains(path) && !manifest.contains("Name^"))
    let callers = fixture.network.audit.callers(of: ImageUserMethods.getImage, image: id.bytes)
    #expect(Set(callers) == ["anna"])
    try await fixture.withhold(patientOf: id)
    #expect(await browser.ask(path).status == .notFound)
    await browser.stop()
  }

  @Test(arguments: ["HEAD", "KNEE"])
  func ofAnotherSitesHeadOnlyNeighboursAreServed(_ part: String) async throws {
    let network = try await TestNetwork.withRealMaster()
    try await network.publish(
      TestImages.keys(grants: [Grant(collection: "mo-1:research", site: "north")]))
    let granted = TestImages.keys(collections: ["research"])
    let browser = try Browser(UserFixture(keys: granted, network: network, node: "north/mu-1"))
    var ids: [ImageID] = []
    for index in 1...7 {
      let file = try scan(
        index, patient: 2, [.bodyPart: part, .seriesDescription: "", .studyDescription: ""])
      ids.append(try await browser.fixture.store(file, into: "research"))
    }
    let token = try #require(try await browser.logIn("north/ida").first)
    #expect(
      try await browser.json("/cases/\(token)/open", "POST").bool("limited") == (part == "HEAD"))
    let best = try await browser.fixture.cases(like: scan(0, patient: 1)).first?.candidate.image
    let found = try #require(ids.firstIndex { $0 == best })
    for (index, id) in ids.enumerated() {
      let isServed = part != "HEAD" || abs(index - found) <= CaseStudy.neighbours
      for path in ["/files/\(token)-\(id.bytes.hex)", "/pictures/\(token)-\(id.bytes.hex)/0"] {
        #expect(await browser.ask(path).status == (isServed ? .ok : .notFound))
      }
    }
    // Downloads and queries share a limit of the same size.
    for index in [0, 1, 2, 3, 4, 0] { _ = try await browser.fixture.get(ids[index].bytes) }
    let call = try await browser.fixture.open(scan(0, patient: 1), count: 7, withImages: true) {
      $0.byCode = true
    }
    var files = 0
    while let answer = try await browser.fixture.next(call) { files += answer.file.isEmpty ? 0 : 1 }
    #expect(files == (part == "HEAD" ? 5 : 7))
    let drawn = try await browser.fixture.search(scan(0, patient: 1), count: 7) {
      ($0.byCode, $0.withPreviews) = (true, true)
    }
    #expect(drawn.results.count { $0.preview?.samples.count == 64 * 64 } == files)
    if part == "HEAD" {
      #expect(await browser.fixture.refusalOfGet(ids[5].bytes)?.reason == .headOfOtherSite)
    }
    await browser.stop()
  }

  @Test func aHeadInOneFileIsServedOnlyAsFrames() throws {
    let image = try #require(ImageID([UInt8](repeating: 1, count: 16)))
    let study = CaseStudy(
      found: .init(image: image, frame: 1),
      members: [.init(image: image, isInSeries: true, number: 1, frames: .max)], extent: .neighbours
    )
    #expect(study.slices.map(\.frame) == [0, 1, 2, 3] && study.files.isEmpty)
    var given = HeadSlices()
    let taken = [Int.max, 6, 5].map { given.admit(image, frames: $0, series: "1") }
    #expect(taken == [false, false, true])
  }
}
