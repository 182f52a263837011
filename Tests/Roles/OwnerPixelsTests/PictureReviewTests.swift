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

/// Decisions about pictures, with a check that reads its findings from the shade of a slice.
@Suite(.calls, .teardown) struct PictureReviewTests {
  private enum Shade: Int {
    case clean = 1
    case text = 200
    case head, headWithText, unreadable
  }

  private let fixture: OwnerFixture
  private static let name = box(0, 0, 8, 4)
  private static let banner = box(0, 12, 16, 4)

  private static func box(_ x: UInt32, _ y: UInt32, _ width: UInt32, _ height: UInt32) -> ReviewBox
  {
    ReviewBox(
      region: PictureRegion(x: x, y: y, width: width, height: height), frameWidth: 16,
      frameHeight: 16)
  }

  init() throws {
    let rules = [CollectionRule(modality: "MR", collection: "research")]
    fixture = try OwnerFixture(rules: rules, checksPixels: true).reviewer
    let eye = PixelEye(detector: "eye") { next in
      var findings: [PixelFinding] = []
      while let file = try await next() {
        let pixels = try DicomObject(file).dataSet.bytes(.pixelData)
        let shade = Shade(rawValue: Int(pixels?.dropFirst().first ?? 0))
        findings.append(
          PixelFinding(
            boxes: [.text, .headWithText].contains(shade) ? [Self.name] : [],
            isHead: [.head, .headWithText].contains(shade),
            unchecked: shade == .unreadable ? "crashed" : nil))
      }
      return findings
    }
    fixture.daemon.checker.eyes.withLock { $0 = eye }
  }

  /// Stores and checks a picture. Without a series, it gets one of its own.
  @discardableResult
  private func store(
    _ number: Int, _ shade: Shade, series: Int? = nil, model: String = "One",
    _ changes: [DicomTag: String] = [:]
  ) async throws -> StoreReply {
    let own: [DicomTag: String] = [
      .seriesUID: "1.9.\(series ?? number)", DicomTag(0x0008, 0x1090, .lo): model,
    ]
    let reply = try await fixture.store(
      slice(number, shade: shade.rawValue, own.merging(changes) { $1 }))
    _ = try await fixture.daemon.checker
      .check([try #require(SeriesID(reply.seriesID))])
    return reply
  }

  private func picture(_ stored: StoreReply) async throws -> ReviewPicture {
    try #require(await fixture.site.review.pictures(of: stored.fileID).pictures.first)
  }

  /// Returns what exports do with the files. Other sites must get just the unchanged ones.
  private func states(_ files: StoreReply...) async throws -> [ReviewState] {
    var states: [ReviewState] = []
    for file in files {
      states.append(try await picture(file).state)
      #expect(try await fixture.isShared(file.fileID) == (states.last == .unchanged))
    }
    return states
  }

  @Test func theOverviewGroupsByDeviceAndReasonAndPagesHaveEachPictureOnce() async throws {
    for number in 1...3 { try await store(number, .text) }
    try await store(4, .text, series: 3)
    try await store(5, .text, model: "Two")
    for number in 6...8 { try await store(number, .head, series: 6) }
    try await store(9, .clean)
    let review = try fixture.site.review
    let overview = try await review.overview(samples: 2)
    #expect(
      overview.groups.map { "\($0.title) \($0.reason.name) \($0.heldFiles) \($0.paintedFiles)" }
        == ["MR: One head 3 0", "MR: One text 0 4", "MR: Two text 0 1"])
    #expect(overview.groups.map { $0.samples.map(\.files) } == [[3], [1, 1], [1]])
    #expect(overview.waiting == 1)
    var ids: [[UInt8]] = []
    var page = ReviewReply()
    repeat {
      page = try await review.pictures(
        of: overview.groups[1].deviceID, reason: .text, after: page.next, limit: 1)
      ids += page.pictures.map(\.fileID)
    } while !page.next.isEmpty
    #expect(ids.count == 4 && Set(ids).count == 4)
  }

  @Test func aBlockWithdrawsAPictureAndItsUndoSharesItAgain() async throws {
    let stored = try await store(1, .clean)
    #expect(try await states(stored) == [.unchanged])
    let command = try await fixture.decide(.block, stored.fileID)
    #expect(try await states(stored) == [.blocked])
    let history = try await fixture.history(.init(target: .init(name: .id(stored.seriesID))))
    #expect(history.last?.change == "picture \(stored.fileID.hex.prefix(12)): blocked")
    try await fixture.undo(command)
    #expect(try await states(stored) == [.unchanged])
    #expect(try await fixture.site.review.history(limit: 9).count(where: \.isUndo) == 1)
  }

  @Test func theReleaseOfAHeadSharesItButLeavesItsTextPainted() async throws {
    let plain = try await store(1, .head)
    let named = try await store(2, .headWithText, series: 1)
    #expect(try await states(plain, named) == [.held, .held])
    try await fixture.decide(.release, plain.fileID, scope: .series)
    #expect(try await states(plain, named) == [.unchanged, .painted])
    try await fixture.decide(.releaseUnpainted, named.fileID)
    #expect(try await states(named) == [.unchanged])
  }

  @Test func boxesAreAddedClearedAndTakenBack() async throws {
    let stored = try await store(1, .text)
    try await fixture.decide(ReviewChange(id: stored.fileID, clear: [Self.box(0, 0, 7, 4)]))
    #expect(try await picture(stored).painted == [Self.name], "a part of the text would be read")
    try await fixture.decide(ReviewChange(id: stored.fileID, clear: [Self.name]))
    #expect(try await states(stored) == [.unchanged])
    let tooLarge = ReviewBox(region: PictureRegion(y: 12, width: 99, height: 99))
    try await fixture.decide(ReviewChange(id: stored.fileID, add: [tooLarge]))
    #expect(try await picture(stored).painted == [Self.banner])
    #expect(try await states(stored) == [.painted])
    try await fixture.decide(ReviewChange(id: stored.fileID, remove: [tooLarge, Self.name]))
    #expect(try await picture(stored).painted == [Self.name])
  }

  @Test func aBoxOfADeviceReachesItsStoredAndLaterPicturesAndNoOthers() async throws {
    let first = try await store(1, .text)
    let clean = try await store(2, .clean)
    let other = try await store(3, .clean, model: "Two")
    let command = try await fixture.decide(
      ReviewChange(scope: .device, id: first.fileID, add: [Self.banner]))
    let later = try await store(4, .clean)
    #expect(try await states(clean, later, other) == [.painted, .painted, .unchanged])
    #expect(try await picture(first).painted == [Self.name, Self.banner])
    try await fixture.undo(command)
    #expect(try await states(first, clean, later) == [.painted, .unchanged, .unchanged])
  }

  @Test func aBlockOfADeviceWinsAgainstEachRelease() async throws {
    let released = try await store(1, .head)
    try await fixture.decide(.release, released.seriesID)
    let device = try await picture(released).deviceID
    try await fixture.decide(.block, device)
    let later = try await store(2, .clean)
    #expect(try await states(released, later) == [.blocked, .blocked])
    let refusal = await refusalOf { try await fixture.decide(.release, later.fileID) }
    #expect(refusal?.code == .failedPrecondition)
    try await fixture.decide(ReviewChange(id: device, resets: true))
    #expect(try await states(released, later) == [.unchanged, .unchanged])
  }

  @Test func theReleaseOfADeviceDoesNotCoverAPictureThatCouldNotBeChecked() async throws {
    let stored = try await store(1, .unreadable)
    try await fixture.decide(.releaseUnpainted, stored.fileID, scope: .device)
    #expect(try await states(stored) == [.held])
    try await fixture.decide(.release, stored.fileID)
    #expect(try await states(stored) == [.unchanged])
  }

  @Test func aCorrectedCopyKeepsAnAddedBoxButNoRelease() async throws {
    let first = try await store(1, .text)
    try await fixture.decide(
      ReviewChange(
        id: first.fileID, setsVerdict: true, verdict: .releaseUnpainted, add: [Self.banner]))
    let corrected = try await store(1, .text, [.accession: "A-0816"])
    #expect(corrected.removedIDs == [first.fileID])
    #expect(try await picture(corrected).painted == [Self.name, Self.banner])
  }

  @Test func aCheckThatRacesWithABlockOfItsDeviceDoesNotShare() async throws {
    let first = try await store(1, .clean)
    let model = [DicomTag(0x0008, 0x1090, .lo): "One", .seriesUID: "1.9.2"]
    let late = try await fixture.store(slice(2, model))
    let series = try #require(SeriesID(late.seriesID))
    try await fixture.race(at: MasterCloudMethods.commit) { [fixture] in
      _ = try await fixture.daemon.checker.check([series])
    } with: {
      try await fixture.decide(.block, first.fileID, scope: .device)
    }
    #expect(try await states(late) == [.blocked])
  }

  @Test func anErasureTakesTheDecisionsAboutItsPictures() async throws {
    let erased = try await store(1, .text)
    let kept = try await store(2, .text, series: 1)
    let whole = try await store(3, .text)
    for id in [erased.fileID, kept.fileID, whole.fileID, whole.seriesID] {
      try await fixture.decide(.block, id)
    }
    let order = ErasureOrder(subjectIDs: [erased.fileID, whole.seriesID])
    _ = try await fixture.network.carryOut(order)
    try await fixture.daemon.purge()
    var left: [[UInt8]] = []
    try await fixture.owner.forEach(ReviewDecision.self, .background()) { left.append($0.subject) }
    #expect(left == [kept.fileID])
  }

  @Test func aWithheldPatientIsNotInTheReview() async throws {
    let stored = try await store(1, .head)
    try await fixture.withhold("P-4711")
    #expect(try await fixture.site.review.overview().groups.isEmpty)
    let refusal = await refusalOf { try await fixture.decide(.release, stored.seriesID) }
    #expect(refusal?.message.contains("withheld") == true)
  }

  @Test func aBadChangeIsRefusedAndStoresNothing() async throws {
    let stored = try await store(1, .text)
    var late = Self.name
    late.frameNumber = 2
    let changes = [
      ReviewChange(id: stored.fileID), ReviewChange(id: stored.studyID, resets: true),
      ReviewChange(scope: .file, id: stored.seriesID, resets: true),
      ReviewChange(id: stored.fileID, setsVerdict: true, verdict: ReviewVerdict(rawValue: 9)),
      ReviewChange(id: stored.fileID, add: [Self.box(16, 0, 4, 4)]),
      ReviewChange(id: stored.fileID, add: [Self.box(.max, .max, .max, .max)]),
      ReviewChange(id: stored.fileID, add: [ReviewBox()]),
      ReviewChange(id: stored.fileID, add: [late]),
      ReviewChange(id: [0x90] + stored.fileID.dropFirst(), setsVerdict: true, verdict: .block),
    ]
    for change in changes {
      let refusal = await refusalOf { _ = try await fixture.site.review.decide(change) }
      #expect([.invalidArgument, .notFound, .outOfRange].contains(refusal?.code), "\(change)")
    }
    #expect(try await fixture.site.review.history(limit: 9).isEmpty)
  }

  @Test func aBoxGrowsToCoverTheSamePartOfAFrameOfAnotherSize() {
    let device = ReviewDecision(added: [Self.box(1, 1, 5, 1)], cleared: [Self.box(0, 0, 16, 16)])
    let found = ReviewBox(region: .init(width: 2, height: 2), frameWidth: 24, frameHeight: 8)
    let boxes = Decisions(device: device).boxes(found: [found], width: 24, height: 8)
    #expect(boxes.map(\.region) == [found.region, PictureRegion(x: 1, y: 0, width: 8, height: 1)])
  }
}
