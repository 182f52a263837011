import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import PictureReading
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore
@testable import OwnerPixels

/// The background work on files that the owner has just stored.
@Suite(.calls, .teardown) struct RecentFileTests {
  private func makeFixture(recentBytes: Int = 1 << 20) throws -> OwnerFixture {
    try OwnerFixture(
      models: ModelSet(TestImages.model(), encoder: TestEncoder.model()), checksPixels: true
    ) { $0.recentBytes = recentBytes }
  }

  private func checkPixels(of replies: [StoreReply], at fixture: OwnerFixture) async throws {
    _ = fixture.daemon.checker.backlog.request(replies.compactMap { SeriesID($0.seriesID) })
    try await fixture.daemon.jobs.pass("pixels", searching: false)
  }

  /// What the jobs have found out about a file.
  private func results(_ reply: StoreReply, at fixture: OwnerFixture) async throws -> [[UInt8]] {
    let view = try await fixture.view(reply.fileID)
    let embedding = view.pictureCipher()
      .embedding(of: view.record.pictures[0], encoder: try TestEncoder.model().id)
    let draft = try Draft(at: fixture.owner, .background())
    try await draft.load([reply.seriesID], .everything)
    try await draft.loadPixelChecks(of: [view.lineage.series])
    let findings = try #require(draft.pixelChecks(of: view.lineage.series))
    return try [
      #require(embedding).bytes, #require(findings.files.values.first).encoded(),
      #require(findings.check.device).encoded(),
    ]
  }

  @Test func theJobsFetchNothingAndFindTheSameAsInFetchedFiles() async throws {
    let changes = [DicomTag(0x0008, 0x0008, .cs): "ORIGINAL", DicomTag(0x0008, 0x1010, .sh): "MR7"]
    var found: [[[UInt8]]] = []
    for (room, fetches) in [(1 << 20, 0), (0, 4)] {
      let fixture = try makeFixture(recentBytes: room)
      let stored = try await fixture.store(all: [slice(1, changes).file(), TestImages.png()])
      #expect(try await fixture.daemon.recode() == (2, 0))
      try await checkPixels(of: stored, at: fixture)
      #expect(fixture.master.calls(MasterCloudMethods.fetchFiles) == fetches)
      #expect(fixture.owner.recentFiles.memoryBytes == 0)
      found.append(try await results(stored[0], at: fixture) + results(stored[1], at: fixture))
    }
    #expect(found[0] == found[1])
  }

  @Test func filesBeyondTheLimitAreFetched() async throws {
    let fixture = try makeFixture(recentBytes: 12 << 10)
    let stored = try await fixture.store(all: (1...5).map { slice($0, shade: $0).file() })
    #expect((8 << 10...12 << 10).contains(fixture.owner.recentFiles.memoryBytes))
    try await checkPixels(of: stored, at: fixture)
    #expect(fixture.master.requests(MasterCloudMethods.fetchFiles).flatMap(\.fileIDs).count == 3)
    #expect(fixture.daemon.checker.checkedFiles.withLock { $0 } == 5)
  }

  @Test func aFileThatNoJobAsksForExpires() async throws {
    var files: [PreparedFile] = []
    let object = try await TestObject([TestImages.png()]) { files.append($0) }
    let clock = ManualClock()
    let recent = RecentFiles(maximumBytes: 1 << 20, clock: clock)
    recent.keep(files, of: object.record, for: [.embedding])
    for isKept in [true, false] {
      clock.advance(by: RecentFiles.lifetime / 2)
      recent.removeExpired()
      #expect(recent.contains(files[0].id) == isKept && (recent.memoryBytes > 0) == isKept)
    }
  }
}
