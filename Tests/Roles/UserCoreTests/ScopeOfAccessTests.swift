import Base
import Catalogue
import Enrollment
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

@testable import UserCore

/// What a handler gets that asks the gate nothing by itself.
@Suite(.calls) struct ScopeOfAccessTests {
  private func access(_ roles: String, _ purpose: Purpose, at fixture: UserFixture) throws
    -> CaseAccess
  {
    let uri = "sfmedir://test/\(fixture.core.resources.site)/\(roles)/anna"
    let terms = AccessTerms(purpose: purpose)
    let visibility = try Visibility(of: #require(Identity(uri: uri)), isDirect: true, terms)
    return CaseAccess(visibility, terms, .background(seconds: 300), in: fixture.core)
  }

  @Test(arguments: [Purpose.care, .browsing, .research])
  func onlyCareFindsAWithheldPatientInTheIndex(_ purpose: Purpose) async throws {
    let fixture = try UserFixture()
    let withheld = try await fixture.site.store([TestImages.png(1)], patient: "ID-1")
    try await fixture.site.store([TestImages.png(2)], patient: "ID-2")
    try await fixture.site.withhold("ID-1")
    let object = try #require(ObjectID(withheld.record.objectID))
    let index = try await CatalogueView(current: access("reader", purpose, at: fixture)).index
    let all = try Condition(SeriesFilter())
    let isCare = purpose == .care
    let rows = try await index.series(meeting: all, limit: 10)
    #expect(rows.contains { $0.entry.central?.withheld == true } == isCare)
    #expect(try await index.page(meeting: all, after: nil, limit: 10).rows.count == rows.count)
    #expect(try await index.numbers(meeting: all).count == rows.count)
    #expect(try await (index.objects([object])[0] != nil) == isCare)
    #expect(try await index.pictures(of: object).isEmpty != isCare)
    await fixture.stop()
  }

  @Test func anUploaderLearnsNothingOfAnotherSite() async throws {
    let network = try TestNetwork()
    let fixture = try UserFixture(
      keys: TestImages.keys(site: "north"), network: network, node: "north/mu-1")
    let shared = try await fixture.site.store([TestImages.png(0)], into: "research")
    try await network.publish(
      TestImages.keys(grants: [Grant(collection: "main:research", site: "north")]))
    await eventually { await fixture.core.site.currentIndex(timeout: .seconds(300)).files == 1 }
    for (role, count) in [("reader", 1), ("uploader", 0)] {
      let own = try access(role, .browsing, at: fixture)
      let index = try await CatalogueView(current: own).index
      #expect(try await index.series(meeting: Condition(SeriesFilter()), limit: 9).count == count)
      for id in [shared.fileIDs[0].bytes, shared.lineage.series.bytes] {
        #expect(try await own.complete(CompletionRequest(digits: id.shortID)).ids.count == count)
      }
    }
    await fixture.stop()
  }

  @Test func anOfficerGetsNoWholeSeries() async throws {
    let fixture = try UserFixture()
    let id = try await fixture.store(scan(1, patient: 1))
    let release = try await SeriesRelease(
      pseudonymised: false, for: access("officer", .browsing, at: fixture))
    #expect(await refusalOf { _ = try await release.series(with: id) }?.code == .permissionDenied)
    await fixture.stop()
  }
}
