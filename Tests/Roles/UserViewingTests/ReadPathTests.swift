import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Keys
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore
@testable import UserViewing

extension UserFixture {
  fileprivate static func following(change: (inout ImageUserLimits) -> Void = { _ in })
    async throws -> UserFixture
  {
    let fixture = try UserFixture {
      $0.cacheBytes = 256 << 20
      $0.wholeFileBytes = 16 << 20
      change(&$0)
    }
    try await fixture.core.readChanges()
    return fixture
  }

  fileprivate func fetchArrivals() async throws {
    try await core.readChanges()
    _ = try await user.host.jobs.pass(feature(ViewingFeature.self).arrivals.job(at: core.site))
  }

  fileprivate func pixels(_ id: FileID, frame: UInt32 = 1) async throws -> [UInt8] {
    let call = try await client.open(ImageUserMethods.getPixels, options)
    try await call.sendLast(GetPixelsRequest(fileID: id.bytes, frameNumbers: [frame]))
    let header = try #require(try await call.receiveMessage())
    let bytes = try await call.receiveBulk(count: header.sizeBytes, maximum: 1 << 24)
    #expect(try await call.receiveMessage() == nil)
    return bytes
  }

  /// The number of bytes that were requested from the masters in ranges.
  fileprivate var rangeBytes: UInt64 {
    master.requests(MasterCloudMethods.fetchFiles).reduce(0) { $0 + ($1.range?.length ?? 0) }
  }

  /// Stores a pseudonymised file of 5 MiB, and returns its id and its ten frames.
  fileprivate func storeLoop() async throws -> (FileID, [[UInt8]]) {
    let frames = (0..<10).map { _ in SystemEntropy().bytes(512 << 10) }
    var set = try DicomObject(scan(1, patient: 1)).dataSet
    set.set(.rows, 512)
    set.set(.columns, 512)
    set.set(.numberOfFrames, frames.count)
    set.set(.pixelData, bytes: frames.reduce(into: [], +=))
    let id = try await store(set.file())
    #expect(try await site.view(of: id).common.staysAtSite == "")
    try await core.readChanges()
    return (id, frames)
  }
}

/// What reading costs: fetches from the masters, and entries of the cache.
@Suite(.calls) struct ReadPathTests {
  @Test func aFileIsOpenedOnceForAllReaders() async throws {
    let fixture = try await UserFixture.following()
    let file = try scan(1, patient: 1)
    let id = try await fixture.store(file)
    try await fixture.core.readChanges()
    #expect(try await fixture.get(id.bytes).file == file)
    let first = fixture.core.originals.cache.folder.usage
    #expect(try await fixture.pixels(id) == file.suffix(64 * 64 * 2))
    _ = try await fixture.frame(.id(id.bytes))
    #expect(try await fixture.get(id.bytes).file == file)
    let usage = fixture.core.originals.cache.folder.usage
    #expect(fixture.fetches == 1 && usage.misses == first.misses && usage.hits == first.hits + 3)
    await fixture.stop()
  }

  @Test func readingAheadLeavesOutTheFilesThatACallHolds() async throws {
    let fixture = try await UserFixture.following()
    let ids = try await fixture.store(slices: 1...4, patient: 1).fileIDs
    let core = fixture.core
    try await core.readChanges()
    let hold = FetchClaims.Hold(ids.prefix(3), in: core.originals.claims)
    await core.readAhead.fetch(ids, at: core.site)
    withExtendedLifetime(hold) {}
    #expect(ids.map(core.originals.cache.hasContent) == [false, false, false, true])
    await fixture.stop()
  }

  @Test func aNewSeriesIsCachedWithItsThumbnailAndIsFetchedOnce() async throws {
    let fixture = try await UserFixture.following()
    let object = try await fixture.store(slices: 1...12, patient: 1)
    try await fixture.fetchArrivals()
    #expect(fixture.fetches == 1)
    try await fixture.site.label(.series(object.lineage.series), [Label(key: "a", value: "b")])
    try await fixture.fetchArrivals()
    let misses = fixture.core.originals.cache.folder.usage.misses
    let call = try await fixture.client.open(ImageUserMethods.getFrame, fixture.options)
    try await call.sendLast(GetFrameRequest(picture: .id(object.lineage.series.bytes), side: 256))
    let header = try #require(try await call.receiveMessage())
    #expect(try await call.receiveBulk(count: header.sizeBytes, maximum: 1 << 20).first == 0xFF)
    for (number, id) in zip(1..., object.fileIDs) {
      #expect(try await fixture.get(id.bytes).file == scan(number, patient: 1))
    }
    #expect(fixture.fetches == 1 && fixture.core.originals.cache.folder.usage.misses == misses)
    await fixture.stop()
  }

  @Test func arrivalsKeepToTheirBudgetAndLeaveOutWithheldPatientsAndPlainPictures() async throws {
    // The budget has room for three small files, and needs five minutes for a fourth one.
    let fixture = try await UserFixture.following { $0.arrivalBytes = 3 << 17 }
    try await fixture.store(scan(1, patient: 9))
    try await fixture.site.withhold("ID-9")
    try await fixture.store(TestImages.png(1))
    try await fixture.store(slices: 1...4, patient: 1)
    try await fixture.fetchArrivals()
    #expect(fixture.fetches == 0 && fixture.core.originals.cache.folder.objects.isEmpty)
    for patient in 2...3 { try await fixture.store(slices: 1...2, patient: patient) }
    try await fixture.fetchArrivals()
    #expect(fixture.fetches == 1 && fixture.core.originals.cache.folder.objects.count == 1)
    await fixture.stop()
  }

  @Test func aMigrationIsNotFetchedButTheStudiesOfThisWeekAre() async throws {
    let fixture = try await UserFixture.following { $0.pastArrivals = 2 }
    for patient in 1...4 {
      try await fixture.store(scan(1, patient: patient, [.studyDate: "20100301"]))
    }
    try await fixture.fetchArrivals()
    #expect(fixture.core.originals.cache.folder.objects.count == 2)
    let yesterday = CalendarDay(number: Int(Runtime.clock.wallMilliseconds() / 86_400_000) - 1)
    let recent = try await fixture.store(scan(1, patient: 5, [.studyDate: yesterday.text]))
    try await fixture.fetchArrivals()
    #expect(fixture.core.originals.cache.hasContent(of: recent))
    await fixture.stop()
  }

  @Test func framesThatAreAskedForAtOnceShareTheFetchOfTheirFile() async throws {
    let fixture = try await UserFixture.following()
    let (id, frames) = try await fixture.storeLoop()
    let asked = (1...6).loading { try await fixture.pixels(id, frame: UInt32($0)) }
    for try await (number, pixels) in asked {
      #expect(sha256(pixels) == sha256(frames[number - 1]))
    }
    #expect(((5 << 20)..<(10 << 20)).contains(fixture.rangeBytes))
    await fixture.stop()
  }

  @Test func aFrameOfACachedFileNeedsNeitherTheMastersNorTheWholeFile() async throws {
    let fixture = try await UserFixture.following()
    let (id, frames) = try await fixture.storeLoop()
    // The first frame waits for the digest of the whole file.
    #expect(try await sha256(fixture.pixels(id, frame: 7)) == sha256(frames[6]))
    let fetched = fixture.rangeBytes
    #expect(fetched > 5 << 20 && fixture.core.originals.cache.hasContent(of: id))
    fixture.core.originals.openFrames.removeAll()
    #expect(try await sha256(fixture.pixels(id, frame: 10)) == sha256(frames[9]))
    // A file that was opened as a whole would stay in memory, and need no further read.
    let hits = fixture.core.originals.cache.folder.usage.hits
    #expect(try await sha256(fixture.pixels(id, frame: 2)) == sha256(frames[1]))
    #expect(fixture.rangeBytes == fetched && fixture.core.originals.cache.folder.usage.hits > hits)
    // The loss of the folder costs only time.
    try Runtime.disk.removeTree(fixture.folder.path("cache"))
    #expect(try await sha256(fixture.pixels(id, frame: 3)) == sha256(frames[2]))
    try await fixture.remove(id)
    #expect(await refusalOf { _ = try await fixture.pixels(id) }?.reason == .notStored)
    await fixture.stop()
  }

  @Test(arguments: [0, 1, 65_536, 65_537, 400_000])
  func anEntryGivesEachRangeAndNoneAfterAChange(count: Int) async throws {
    let folder = try TemporaryDirectory()
    let text = SystemEntropy().bytes(count)
    let blocks = SealedBlocks(key: .init(randomCount: 32, entropy: SystemEntropy()), name: "a")
    let file = try Runtime.disk.open(folder.path("a"), mode: .createNew)
    try blocks.write(text, to: file)
    #expect(try file.sizeBytes() == UInt64(SealedBlocks.sizeBytes(for: count)))
    #expect(try sha256(blocks.read(from: file)) == sha256(text))
    for range in [0..<0, 0..<1, 65_535..<65_537, 65_536..<65_536, 70_000..<500_000, count..<count] {
      let expected = Array(text[range.clamped(to: text.indices)])
      #expect(try sha256(blocks.read(range, from: file)) == sha256(expected))
    }
    #expect(throws: AuthenticationFailure.self) {
      try SealedBlocks(key: blocks.key, name: "b").read(from: file)
    }
    guard count > 65_536 else { return }
    try file.truncate(toSizeBytes: UInt64(SealedBlocks.sizeBytes(for: 65_536)))
    #expect(throws: AuthenticationFailure.self) { try blocks.read(0..<1, from: file) }
  }
}
