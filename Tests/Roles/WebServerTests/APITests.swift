import Base
import Cases
import HTTP
import ImagePipeline
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing

@testable import WebServer

@Suite(.calls) struct APITests {
  @Test func anonymousClientsGetOnlyThePageAndTheLogin() async throws {
    let site = try WebFixture()
    var answered: [String] = []
    for route in Route.all where await ![401, 404].contains(site.ask(route.name).status) {
      answered.append(route.name)
    }
    #expect(
      answered == [
        "GET /IHEInvokeImageDisplay", "GET /api/server", "GET /auth/start", "GET /auth/callback",
      ])
    let page = await site.ask("GET /")
    #expect(page.status == 200 && page.fields["Cache-Control"] == "no-store")
    #expect(await site.ask("GET /../logins").status == 404)
    await site.stop()
  }

  @Test func otherOriginsAreRefused() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    for (key, value, status) in [
      ("origin", "https://cases.example", 200), ("origin", "https://cases.example:8", 403),
      ("origin", "null", 403), ("sec-fetch-site", "same-site", 403),
      ("sec-fetch-site", "same-origin", 200),
    ] {
      #expect(
        await site.ask("GET /api/cases", session.merging([key: value]) { $1 }).status == status)
    }
    await site.stop()
  }

  @Test func dicomWebTakesTokensFromAnyOriginAndNamesItsRefusals() async throws {
    let site = try WebFixture()
    var fields = await site.token(try await site.logIn(by: site.link())).bearer
    fields["sec-fetch-site"] = "cross-site"
    for (line, status) in [
      ("GET /dicomweb/studies?PatientName=a*&00080020=20260101-", 204),
      ("OPTIONS /dicomweb/studies", 204),
      ("GET /dicomweb/studies?PatientNom=a", 204), ("GET /dicomweb/series?StudyDate=2026", 400),
      ("GET /dicomweb/studies/1.2/metadata", 404),
      ("GET /dicomweb/studies/1.2?accept=text/html", 406),
      ("POST /dicomweb/studies", 415),
    ] {
      let answer = await site.ask(line, fields)
      #expect(
        answer.status == status && answer.fields["Access-Control-Allow-Origin"] == "*", "\(line)")
    }
    #expect(await site.ask("GET /api/cases", fields).status == 403)
    await site.stop()
  }

  @Test func dicomWebNamesTheParametersThatItIgnores() async throws {
    let site = try WebFixture()
    let fields = await site.token(try await site.logIn(by: site.link())).bearer
    let answer = await site.ask("GET /dicomweb/studies?PatientNom=a&_=1&a\"\nb=1", fields)
    #expect(
      answer.fields["Warning"]?.hasSuffix("were ignored: PatientNom _ a%22%0Ab.\"") == true)
    #expect(await site.ask("GET /dicomweb/studies/1.2/metadata?_=1", fields).status == 404)
    #expect(await site.ask("GET /dicomweb/studies/1.2?anonymize=yes", fields).status == 400)
    #expect(await site.ask("GET /api/cases?_=1", fields).status == 400)
    await site.stop()
  }

  @Test func theDaemonsApplyTheRolesOfThePerson() async throws {
    let site = try WebFixture()
    let body = #"{"digests":["\#(String(repeating: "0", count: 64))"]}"#
    let refusal = await site.ask(
      "POST /api/digests", try await site.logIn(by: site.link()), json: body)
    #expect(
      refusal.status == 403 && refusal.json.string("detail") == "This needs the role uploader.")
    let uploader = try await site.logIn(by: site.link("uploader"))
    #expect(await site.ask("POST /api/digests", uploader, json: body).status == 200)
    #expect(site.calls.withLock { $0 } == ["anna by web-1"])
    await site.stop()
  }

  @Test(arguments: ["", "main/uploader+officer/a", "north/uploader/a", "main/mo/mo-1"])
  func aStolenWebServerCanNameOnlyReadersAndUploadersOfItsSite(person: String) async throws {
    let site = try WebFixture()
    var options = CallOptions(timeout: .seconds(300))
    var own = CallOptions(timeout: .seconds(300))
    if let person = Identity(uri: "sfmedir://test/\(person)") {
      options.attribute(to: person, purpose: nil)
    }
    own.attribute(to: try site.network.identity(.uploader, "a"), purpose: nil)
    let channel = try site.channel()
    let errors = [
      await #expect(throws: RPCError.self) {
        try await channel.unary(ImageOwnerMethods.checkFiles, .init(), options)
      },
      await #expect(throws: RPCError.self) {
        try await channel.unary(ImageOwnerMethods.move, .init(), own)
      },
    ]
    #expect(errors.allSatisfy { $0?.code == .permissionDenied })
    await site.stop()
  }

  @Test(arguments: [
    "modalty=CT", "modality=", "age=x", "since=2026-13-01", "within=e1", "limit=0",
    "limit=1&limit=2", "until=2026-02-31", "since=03/04/05", "plane=flat",
  ])
  func aMistypedFilterSelectsNothing(query: String) async throws {
    let site = try WebFixture()
    let answer = await site.ask("GET /api/cases?\(query)", try await site.logIn(by: site.link()))
    #expect(answer.status == 400 && answer.fields["Content-Type"] == "application/problem+json")
    #expect(site.calls.withLock { $0 }.isEmpty)
    await site.stop()
  }

  @Test func aDownloadLinkWorksOnceAndOnlyInItsBrowser() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    func link() async -> String {
      "GET \(await site.ask("POST /api/downloads", session).json.string("url") ?? "")"
    }
    #expect(await site.ask(link()).status == 404)
    let line = await link()
    let cookie = session.filter { $0.key == "cookie" }
    guard case .stream(_, let produce) = await site.ask(line, cookie).body else {
      throw CancellationError()
    }
    let zip = Locked<[UInt8]>([])
    try await produce { piece in zip.withLock { $0 += piece } }
    #expect(zip.withLock { $0.starts(with: "PK".utf8) && $0.contains("path,id,sha256".utf8) })
    #expect(await site.ask(line, cookie).status == 404)
    #expect(site.web.running.isEmpty)
    await site.stop()
  }

  @Test func theDocumentHasEachRouteOfTheAPI() throws {
    let text = String(
      decoding: try #require(PageFiles.response(for: "/api/openapi.yaml")).bytes, as: UTF8.self)
    var path = ""
    var described = Set<String>()
    for line in text.split(separator: "\n") {
      if line.hasPrefix("  /") { path = String(line.dropFirst(2).dropLast()) }
      for method in ["get", "post", "patch", "delete"] where line.hasPrefix("    \(method):") {
        described.insert("\(method.uppercased()) \(path)")
      }
    }
    #expect(described == Set(Route.all.map(\.name).filter { $0.contains(" /api/") }))
  }

  @Test(arguments: Attribute.all.map(\.name))
  func theDocumentHasEachAttributeAsAFilterAndAsAKey(name: String) throws {
    let text = String(
      decoding: try #require(PageFiles.response(for: "/api/openapi.yaml")).bytes, as: UTF8.self)
    #expect(text.ranges(of: "\n    - &\(name) {name: \(name), in: query").count == 1)
    #expect(text.ranges(of: " *\(name),").count == text.ranges(of: " *find,").count)
    #expect(text.contains("\n        \(name): {type: string, description: "))
  }

  @Test func aLinkKeepsAllOptionsOfItsSearch() throws {
    let header = QueryImagesHeader(
      count: 10, region: PictureRegion(x: 1, y: 2, width: 3, height: 4), everySeries: true,
      filter: SeriesFilter(
        sites: ["north"], labels: [Label(key: "a", value: "b=c")],
        ages: AgeRange(least: 5, most: 9), since: 20_260_301, text: "a b",
        ids: [SeriesID(marking: sha256([1])).bytes]
      ).with(.modality, ["CT", "MR"]),
      anyKind: true, frameNumber: 7, withoutHead: true)
    let pairs = SearchParameters.pairs(of: header).map { (name: $0.0, value: $0.1) }
    #expect(try SearchParameters.header(Parameters(pairs, known: SearchParameters.names)) == header)
  }

  @Test func exportsHaveHarmlessNames() {
    let names = ["../../etc", "..", "a/b", "a\\b", "Иван", "Олег", "C:"].map {
      ExportManifest.safe($0, or: "x")
    }
    #expect(Set(names).count == names.count)
    #expect(
      names.allSatisfy { !$0.hasPrefix(".") && !$0.contains { "/\\:".contains($0) || !$0.isASCII } }
    )
    let long = ExportManifest.safe(String(repeating: "a", count: 200) + ".nii.gz", or: "x")
    #expect(long.hasSuffix(".nii.gz") && long.count < 100)
  }
}
