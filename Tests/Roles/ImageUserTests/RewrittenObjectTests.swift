import Base
import ImageOwner
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerCore
import RPC
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore

@Suite(.calls, .teardown) struct RewrittenObjectTests {
  @Test func aRunningListingFollowsAMergeWithoutAnAlarm() async throws {
    let fixture = try UserFixture()
    let network = fixture.network
    let files = TestFiles.series(6)
    for start in [0, 2, 4] { try await fixture.site.store(Array(files[start..<start + 2])) }
    var limits = ImageOwnerLimits()
    limits.quietTime = .zero
    let owner = ImageOwner(
      identity: try network.identity(.imageOwner, "mo-1"),
      certificateExpiresAt: { Timestamp(milliseconds: 42) },
      models: fixture.core.resources.models, readers: fixture.core.resources.readers,
      keys: network.keySource(TestImages.keys()),
      master: ServiceClient(
        over: [try network.masterChannel(as: .imageOwner, "mo-1")],
        configuration: ServiceClient.mastersConfiguration(ConnectionLimits())),
      limits: limits, logger: network.logger)
    let view = try await CatalogueView(
      current: fixture.core.site.access())
    let before = try await view.files(ofSeries: 1).map(\.fileID)
    try #require(before.count == 6)

    network.master.sendChanges(inMessagesOf: 1)
    try await owner.jobs.pass("merge")
    #expect(try await view.files(ofSeries: 1).map(\.fileID) == before)
    #expect(try await view.index.objects(ofSeries: 1).count == 1)
    #expect(try await fixture.get(before[3]).file == files[3])
    try await fixture.core.raiseAlarms()
    #expect(network.audit.alarms == [])
  }
}
