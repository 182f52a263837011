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

/// Blocks and boxes across the copies of a picture. Each slice has pixels of its own.
@Suite(.calls, .teardown) struct LastingProtectionTests {
  private let staff: OwnerFixture
  private let fixture: OwnerFixture
  private static let station = DicomTag(0x0008, 0x1010, .sh)
  private static let box = ReviewBox(
    region: PictureRegion(width: 16, height: 4), frameWidth: 16, frameHeight: 16)
  /// The shade from which a slice shows a head.
  private static let head = 100

  init() throws {
    let rules = [CollectionRule(modality: "MR", collection: "research")]
    staff = try OwnerFixture(rules: rules, checksPixels: true)
    fixture = try staff.reviewer
    let eye = PixelEye(detector: "eye") { next in
      var findings: [PixelFinding] = []
      while let file = try await next() {
        let shade = try DicomObject(file).dataSet.bytes(.pixelData)?.dropFirst().first ?? 0
        findings.append(PixelFinding(boxes: [], isHead: Int(shade) >= Self.head, unchecked: nil))
      }
      return findings
    }
    fixture.daemon.checker.eyes.withLock { $0 = eye }
  }

  @discardableResult
  private func store(
    _ number: Int, series: Int = 1, shade: Int? = nil, _ changes: [DicomTag: String] = [:]
  ) async throws -> StoreReply {
    let own: [DicomTag: String] = [.seriesUID: "1.9.\(series)", Self.station: "One"]
    let reply = try await fixture.store(
      slice(number, shade: shade ?? number, own.merging(changes) { $1 }))
    _ = try await fixture.daemon.checker.check([try #require(SeriesID(reply.seriesID))])
    return reply
  }

  private func states(_ files: StoreReply...) async throws -> [ReviewState] {
    var states: [ReviewState] = []
    for file in files {
      let pictures = try await fixture.site.review.pictures(of: file.fileID).pictures
      states.append(try #require(pictures.first).state)
    }
    return states
  }

  @Test(arguments: [ReviewScope.file, .series, .device])
  func aBlockOutlastsCorrectionsAndItsUndoReachesEachCopy(scope: ReviewScope) async throws {
    let first = try await store(1)
    let command = try await fixture.decide(.block, first.fileID, scope: scope)
    let second = try await store(1, series: 2, [Self.station: "Two"])
    let third = try await store(1, series: 3, [.studyUID: "1.8.3", Self.station: "Three"])
    #expect(third.removedIDs == [second.fileID])
    #expect(try await states(first, second, third) == [.blocked, .blocked, .blocked])
    let refusal = await refusalOf { try await fixture.move(third.seriesID, to: "research") }
    #expect(refusal?.reason == .staysAtSite)
    try await fixture.undo(command)
    #expect(try await states(first, second, third) == [.unchanged, .unchanged, .unchanged])
    // A correction of files that were not shared goes to no collection by itself.
    try await fixture.move(third.seriesID, to: "research")
    #expect(try await fixture.isShared(third.fileID))
  }

  @Test(arguments: [ReviewScope.file, .series])
  func aBoxOfACorrectedCopyReachesTheReplacedOne(scope: ReviewScope) async throws {
    let first = try await store(1)
    let second = try await store(1, series: 2)
    try await fixture.decide(ReviewChange(scope: scope, id: second.fileID, add: [Self.box]))
    #expect(try await states(first, second) == [.painted, .painted])
  }

  @Test(arguments: [ReviewScope.file, .series])
  func aBlockOfAnUncheckedFileReachesItsPixelsUnderOtherUIDs(scope: ReviewScope) async throws {
    let earlier = try await store(2, series: 2, shade: 1)
    let unchecked = try await fixture.store(slice(1, [.seriesUID: "1.9.1", Self.station: "One"]))
    try await fixture.decide(.block, unchecked.fileID, scope: scope)
    let later = try await store(3, series: 3, shade: 1)
    #expect(try await states(earlier, later) == [.blocked, .blocked])
  }

  @Test func aCorrectedStationNameBringsTheBoxesOfBothDevices() async throws {
    let first = try await store(1)
    let other = try await store(2, series: 2, [Self.station: "Two"])
    var lower = Self.box
    lower.region?.y = 12
    try await fixture.decide(ReviewChange(scope: .device, id: first.fileID, add: [Self.box]))
    try await fixture.decide(ReviewChange(scope: .device, id: other.fileID, add: [lower]))
    let corrected = try await store(1, [Self.station: "Two"])
    let pictures = try await fixture.site.review.pictures(of: corrected.fileID).pictures
    #expect(pictures.map(\.painted) == [[Self.box, lower]])
  }

  @Test(arguments: [ReviewScope.file, .series])
  func aRemovedPictureCanBeBlockedAndStaysSoUnderNewUIDs(scope: ReviewScope) async throws {
    let first = try await store(1)
    try await fixture.remove(first.seriesID)
    try await fixture.decide(.block, scope == .file ? first.fileID : first.seriesID)
    let refiled = try await store(7, series: 2, shade: 1, [.studyUID: "1.8.2"])
    let later = try await store(8, series: 2, [.studyUID: "1.8.2"])
    let stranger = try await store(9, series: 3)
    #expect(try await states(first, refiled, stranger) == [.blocked, .blocked, .unchanged])
    #expect(try await states(later) == [scope == .series ? .blocked : .unchanged])
  }

  @Test func aBlockReachesAnEarlierCopyWithOtherUIDsButNoBlankPicture() async throws {
    let first = try await store(1)
    let refiled = try await store(2, series: 2, shade: 1)
    let blank = try await store(3, series: 3, shade: 0)
    let otherBlank = try await store(4, series: 4, shade: 0)
    for file in [refiled, blank] { try await fixture.decide(.block, file.fileID) }
    #expect(try await states(first, otherBlank) == [.blocked, .unchanged])
  }

  @Test(arguments: [ReviewScope.file, .series])
  func aPersonEndsABorrowedBlockForLaterCopiesToo(scope: ReviewScope) async throws {
    let first = try await store(1)
    try await fixture.decide(.block, first.fileID, scope: scope)
    let second = try await store(1, series: 2)
    let command = try await fixture.decide(
      ReviewChange(scope: scope, id: second.fileID, resets: true))
    let history = try await fixture.site.review.history(limit: 9)
    #expect(history.contains { $0.change.hasSuffix("other copies no longer hold") })
    let third = try await store(1, series: 3)
    #expect(try await states(second, third) == [.unchanged, .unchanged])
    try await fixture.undo(command)
    #expect(try await states(second, third) == [.blocked, .blocked])
  }

  @Test func theErasureOfAMisfiledSeriesLeavesItsBlockToTheRightOne() async throws {
    let first = try await store(1)
    try await fixture.decide(.block, first.seriesID)
    try await store(2, series: 2, shade: 1)
    let lonely = try await store(3, series: 3)
    try await fixture.decide(.block, lonely.seriesID)
    let order = ErasureOrder(subjectIDs: [first.seriesID, lonely.seriesID])
    _ = try await fixture.network.carryOut(order)
    try await fixture.daemon.purge()
    #expect(try await states(store(4, series: 2)) == [.blocked])
    var left: [[UInt8]] = []
    try await fixture.owner.forEach(KeptProtection.self, .background()) { left.append($0.series) }
    #expect(left == [first.seriesID])
  }

  @Test(arguments: [1, 2])
  func theErasureOfTheFormerPatientLeavesAFilesBlockToTheRightOne(series: Int) async throws {
    let her = try await store(9, series: 9, [.studyUID: "1.8.9"])
    let wrong = try await store(1)
    try await fixture.decide(.block, wrong.fileID)
    let his: [DicomTag: String] = [.patientID: "P-2", .patientName: "Brandt^Bernd"]
    let right = try await store(1, series: series, his)
    let reply = try await staff.ask(
      ImageOwnerMethods.findErasureSubjects, SubjectTarget(name: .id(her.patientID)))
    let order = ErasureOrder(
      subjectIDs: reply.subjectIDs, orderedAtMilliseconds: 1_772_366_400_000,
      patients: reply.erasedPatients)
    #expect(try await fixture.network.carryOut(order).erasedFiles == 2)
    try await fixture.daemon.purge()
    #expect(try await states(right) == [.blocked])
    // A copy under new UIDs borrows the block, so the rows are still there.
    #expect(try await states(store(2, series: 3, shade: 1, his)) == [.blocked])
    try await fixture.decide(ReviewChange(id: right.fileID, resets: true))
    #expect(try await states(right) == [.unchanged])
  }

  @Test func theReleaseOfASeriesCoversItsCorrectedCopiesButNoLaterPixels() async throws {
    let first = try await store(1, shade: Self.head)
    try await fixture.decide(.release, first.seriesID)
    let corrected = try await store(1, shade: Self.head, [.accession: "A-0816"])
    let later = try await store(2, shade: Self.head + 1)
    #expect(try await states(corrected, later) == [.unchanged, .held])
    try await fixture.decide(.release, first.seriesID)
    #expect(try await states(later) == [.unchanged])
  }

  @Test func aBlockThatFormatTwoHasLostIsRepairedOnce() async throws {
    let first = try await store(1)
    let corrected = try await store(1, series: 2)
    let series = try #require(SeriesID(first.seriesID))
    let committer = Committer(.derive, at: fixture.owner, .background())
    try await committer.attempting { draft in
      try await draft.loadPixelChecks(of: [series])
      var row = draft[.check(series)]
      var check = try #require(row.value(SeriesCheck.self))
      check.folding = 0
      row.set(check, parent: .series(series), tokens: row.facts.tokens)
      draft[row.name] = row
      draft[.decision(series.bytes)].set(
        ReviewDecision(scope: .series, subject: series.bytes, verdict: .block),
        parent: .series(series))
      try await committer.commit(draft)
    }
    #expect(try await states(corrected) == [.unchanged])
    #expect(try await fixture.daemon.jobs.pass("protections").done == 1)
    #expect(try await states(corrected) == [.blocked])
    #expect(try await !fixture.isShared(corrected.fileID))
    #expect(try await fixture.daemon.jobs.pass("protections").done == 0)
  }

  @Test func aRemovalNamesTheSetsThatKeepItsFiles() async throws {
    let kept = try await store(1)
    let free = try await store(2)
    let set = Dataset(id: [UInt8](repeating: 7, count: 8), name: "knees", version: 1)
    let committer = Committer(.derive, at: fixture.owner, .background())
    try await committer.attempting { draft in
      let name = DatasetRows.name(ofCase: 1, in: set.id)
      draft[DatasetRows.name(of: set.name, version: 1)].set(set, parent: nil)
      draft[name].set(DatasetCase(number: 1), parent: Subject(kept.seriesID))
      draft[name].facts.keptFiles = kept.fileID
      try await committer.commit(draft)
    }
    #expect(try await fixture.remove(free.fileID).outcomes[0].remark == "")
    #expect(try await fixture.remove(kept.fileID).outcomes[0].remark.contains("knees:1"))
  }
}
