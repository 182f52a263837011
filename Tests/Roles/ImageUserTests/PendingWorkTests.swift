import Base
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore

@Suite(.calls) struct PendingWorkTests {
  @Test func theStatusShowsTheWorkThatAChangeBrings() async throws {
    let fixture = try UserFixture { $0.cacheBytes = 64 << 20 }
    try await fixture.core.readChanges()
    try await fixture.store(scan(1, patient: 1))
    try await fixture.core.readChanges()
    let status = try await fixture.client.unary(
      ImageUserMethods.userStatus, Empty(), fixture.options)
    let waiting = Dictionary(uniqueKeysWithValues: status.jobs.map { ($0.name, $0.waiting) })
    #expect(waiting["arrivals"] == 1 && waiting["opening"] == 1 && waiting["datasets"] == 0)
    await fixture.stop()
  }

  @Test func oneReportOfTheFeedReachesBothFormsOfTheCases() async throws {
    let fixture = try UserFixture()
    let stores = [fixture.core.originals, fixture.core.pseudonymised.store]
    try await fixture.core.readChanges()
    for store in stores { _ = await store.currentIndex(timeout: Wait.standardLimit) }
    #expect(stores.map(\.indexHasKnownChanges) == [true, true])
    try await fixture.store(scan(1, patient: 1))
    try await fixture.core.readChanges()
    #expect(stores.map(\.indexHasKnownChanges) == [false, false])
    await fixture.stop()
  }

  @Test func runningJobsBringANewFileIntoTheIndexAndTheCache() async throws {
    let fixture = try UserFixture { $0.cacheBytes = 64 << 20 }
    let store = fixture.core.originals
    let workers = Workers(logger: fixture.core.resources.logger)
    fixture.user.host.start(on: workers)
    await eventually { fixture.core.resources.feed.isListening }
    let id = try await fixture.store(scan(1, patient: 1))
    await eventually { await store.index.snapshot.files == 1 && store.cache.hasContent(of: id) }
    await workers.stop()
    await fixture.stop()
  }
}
