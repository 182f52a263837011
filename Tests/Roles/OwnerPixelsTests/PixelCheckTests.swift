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

/// The job that checks pixels, with an eye that reads its findings from the shade of a slice.
@Suite(.calls, .teardown) struct PixelCheckTests {
  private enum Shade {
    static let text = 200
    static let skull = 201
    static let crash = 202
  }

  private let fixture: OwnerFixture
  private let seen = Locked(0)
  private let crashes = Locked(true)
  private var job: PixelChecker { fixture.daemon.checker }

  init() throws {
    let rules = [
      CollectionRule(modality: "MR", collection: "research"),
      CollectionRule(modality: "CT", collection: "research", allowsFaces: true),
      CollectionRule(modality: "US", collection: "research", allowsBurntInText: true),
    ]
    fixture = try OwnerFixture(rules: rules, checksPixels: true) { $0.quietTime = .zero }
    install("eye-1")
  }

  private func install(_ version: String) {
    let eye = PixelEye(detector: version) { [seen, crashes] next in
      var findings: [PixelFinding] = []
      while let file = try await next() {
        seen.withLock { $0 += 1 }
        let shade = Int(try DicomObject(file).dataSet.bytes(.pixelData)?.dropFirst().first ?? 0)
        let box = ReviewBox(
          region: PictureRegion(width: 8, height: 4), frameWidth: 16, frameHeight: 16)
        findings.append(
          PixelFinding(
            boxes: shade == Shade.text && !version.isEmpty ? [box] : [],
            isHead: shade == Shade.skull,
            unchecked: shade == Shade.crash && crashes.withLock({ $0 }) ? "crashed" : nil))
      }
      return findings
    }
    fixture.daemon.checker.eyes.withLock { $0 = eye }
  }

  /// Does what a restarted daemon does, which knows only what the masters have. Returns the number
  /// of files that it has looked at.
  @discardableResult private func restart() async throws -> Int {
    let owner = fixture.restarted(with: try TestImages.model())
    owner.checker.eyes.withLock { $0 = fixture.daemon.checker.eye }
    let before = seen.withLock { $0 }
    try await owner.jobs.pass("pixels")
    return seen.withLock { $0 } - before
  }

  /// Checks as the daemon with the rules does.
  @discardableResult private func check(_ reply: StoreReply) async throws -> Bool {
    try await !job.check([try #require(SeriesID(reply.seriesID))]).isEmpty
  }

  private func waiting() async throws -> Int {
    let owner = fixture.restarted(with: try TestImages.model())
    owner.checker.eyes.withLock { $0 = fixture.daemon.checker.eye }
    return try await owner.checker.unchecked().items.count
  }

  private func shared(_ replies: StoreReply...) async throws -> [Bool] {
    var all: [Bool] = []
    for reply in replies { all.append(try await fixture.isShared(reply.fileID)) }
    return all
  }

  private func store(_ number: Int, shade: Int, _ changes: [DicomTag: String] = [:]) async throws
    -> StoreReply
  {
    try await fixture.store(slice(number, shade: shade, changes))
  }

  @Test func aRuleSharesASeriesOnlyWhenItHasPassed() async throws {
    let clean = try await store(1, shade: 1)
    let named = try await store(2, shade: Shade.text)
    #expect(clean.staysAtSite.contains("wait for their check"))
    #expect(try await shared(clean, named) == [false, false] && seen.withLock { $0 } == 0)
    #expect(try await waiting() == 1)
    #expect(try await restart() == 2)
    #expect(try await shared(clean, named) == [true, false])
    #expect(try await restart() == 0)
    #expect(try await waiting() == 0)
  }

  @Test(arguments: [false, true])
  func smallSeriesShareTheCallsOfTheirCheckButNotAFailure(oneFails: Bool) async throws {
    for number in 1...8 {
      _ = try await store(number, shade: number, [.seriesUID: "1.9.\(number)"])
    }
    let owner = fixture.restarted(with: try TestImages.model())
    let eye = PixelEye(detector: "eye-1") { next in
      let file = try DicomObject(try await next() ?? [])
      if oneFails, file.dataSet.bytes(.pixelData)?.dropFirst().first == 3 {
        throw RPCError(.internalError, "no eye")
      }
      return [PixelFinding()]
    }
    owner.checker.eyes.withLock { $0 = eye }
    try await owner.core.rows.requireLevel(.background())
    let lookups = fixture.master.calls(MasterCloudMethods.lookup)
    #expect(try await owner.jobs.pass("pixels") == (oneFails ? (7, 1) : (8, 0)))
    if !oneFails { #expect(fixture.master.calls(MasterCloudMethods.lookup) - lookups <= 8) }
    // The halves without the failing series have 4, 2 and 1 series.
    #expect(fixture.master.calls(MasterCloudMethods.commit) == (oneFails ? 3 : 1))
    #expect(try await waiting() == (oneFails ? 1 : 0))
  }

  @Test func laterCorrectedAndRewrittenFilesAreFollowed() async throws {
    let first = try await store(1, shade: 1)
    try await restart()
    let later = try await store(2, shade: 2)
    #expect(try await shared(first, later) == [true, false])
    #expect(try await restart() == 1)
    try await fixture.rewrite()
    #expect(try await fixture.views(first.seriesID).count == 1)
    #expect(try await restart() == 0)
    #expect(try await shared(first, later) == [true, true])

    let corrected = try await store(2, shade: 2, [.seriesDescription: "KNEE LEFT"])
    #expect(try await shared(corrected) == [false])
    #expect(try await restart() == 1)
    #expect(try await shared(corrected) == [true])
  }

  @Test func aLaterSliceOfASkullWithdrawsTheWholeSeries() async throws {
    let neck = try await store(1, shade: 1)
    try await restart()
    let skull = try await store(2, shade: Shade.skull)
    try await restart()
    #expect(try await shared(neck, skull) == [false, false])
    let refusal = await refusalOf { try await fixture.move(neck.seriesID, to: "research") }
    #expect(refusal?.reason == .staysAtSite && refusal?.message.contains("allow_faces") == true)
  }

  @Test func aLateSliceThatAloneLooksLikeASkullIsJudgedWithItsSeries() async throws {
    fixture.daemon.checker.eyes.withLock {
      $0 = PixelEye(detector: "eye-1") { next in
        var count = 0
        while try await next() != nil { count += 1 }
        return Array(repeating: PixelFinding(isHead: count == 1), count: count)
      }
    }
    let first = try await fixture.store(all: [slice(1).file(), slice(2).file()])[0]
    try await restart()
    let late = try await store(3, shade: 3)
    try await restart()
    #expect(try await shared(first, late) == [true, true])
  }

  @Test func eachRuleAcceptsOnlyItsOwnRisk() async throws {
    var replies: [StoreReply] = []
    for (number, kind) in [
      ("CT", Shade.skull), ("CT", Shade.text), ("US", Shade.text), ("US", Shade.skull),
    ].enumerated() {
      let reply = try await store(
        number, shade: kind.1, [.modality: kind.0, .seriesUID: "1.2.2.\(number)"])
      try await check(reply)
      replies.append(reply)
    }
    #expect(
      try await shared(replies[0], replies[1], replies[2], replies[3]) == [
        true, false, true, false,
      ])
  }

  @Test func aCrashLeavesTheFileUncheckedUntilItIsTriedAgain() async throws {
    let clean = try await store(1, shade: 1)
    let hard = try await store(2, shade: Shade.crash)
    #expect(try await !check(hard))
    #expect(try await shared(clean, hard) == [true, false])
    crashes.withLock { $0 = false }
    #expect(try await restart() == 1)
    #expect(try await shared(hard) == [true])
  }

  @Test func unreadableShadowsAndALostCommitLeaveFilesUnchecked() async throws {
    let stored = try await store(1, shade: 1)
    fixture.owner.recentFiles.removeAll()
    let unreadable = RPCError(.notEnoughShadows, "two slaves are down")
    fixture.master.fail(MasterCloudMethods.fetchFiles, with: Array(repeating: unreadable, count: 3))
    #expect(try await !check(stored))
    fixture.master.fail(MasterCloudMethods.fetchFiles, with: [])
    fixture.master.fail(MasterCloudMethods.commit, with: [RPCError(.internalError, "killed")])
    await #expect(throws: RPCError.self) { try await check(stored) }
    #expect(try await shared(stored) == [false])
    #expect(try await restart() == 1)
    #expect(try await shared(stored) == [true])
  }

  @Test func aFileThatArrivesDuringTheCheckIsCheckedToo() async throws {
    let first = try await store(1, shade: 1)
    var late = StoreReply()
    try await fixture.race(at: MasterCloudMethods.commit) {
      try await check(first)
    } with: {
      late = try await store(2, shade: 2)
    }
    #expect(try await shared(first, late) == [true, true])
  }

  @Test func whatWasSharedUncheckedStaysUntilItFails() async throws {
    var ids: [[UInt8]] = []
    for (number, shade) in [1, Shade.text].enumerated() {
      let object = try await TestObject(
        [slice(number, shade: shade).file()], into: "research", isSynthetic: false)
      try await fixture.network.site().put(object)
      ids.append(object.fileIDs[0].bytes)
    }
    #expect(try await fixture.isShared(ids[1]))
    try await restart()
    #expect(try await fixture.isShared(ids[0]))
    #expect(try await !fixture.isShared(ids[1]))
    #expect(fixture.network.audit.alarms == [])
  }

  @Test func aRestoredFileThatWasNeverCheckedWaits() async throws {
    let files = [slice(1, shade: 1), slice(2, shade: Shade.text)].map { $0.file() }
    let replies = try await fixture.store(all: files)
    try await fixture.remove(replies[1].fileID)
    try await restart()
    #expect(try await shared(replies[0]) == [true])
    try await fixture.remove(replies[1].fileID, restores: true)
    #expect(try await shared(replies[1]) == [false])
    #expect(try await restart() == 1)
    #expect(try await shared(replies[1]) == [false])
  }

  @Test func withoutADetectorOnlyOriginalSlicesLeaveUntilOneComes() async throws {
    install("")
    let type = DicomTag(0x0008, 0x0008, .cs)
    let original = try await store(1, shade: Shade.text, [type: "ORIGINAL\\PRIMARY"])
    let derived = try await store(2, shade: 2, [type: "DERIVED\\SECONDARY"])
    try await restart()
    #expect(try await shared(original, derived) == [true, false])
    #expect(fixture.daemon.checker.status.limitation.contains("text_detector"))
    install("eye-1")
    #expect(try await restart() == 2)
    #expect(try await shared(original, derived) == [false, true])
    install("")
    #expect(try await restart() == 0)
    install("eye-2")
    #expect(try await restart() == 2)
  }

  @Test func aRequestComesFirstAndOnlyAnUploaderMayNameAPatient() async throws {
    let stored = try await store(1, shade: 1)
    let byPatient = CheckPixelsRequest(targets: [.init(name: .patient("P-4711"))])
    let researcher = try fixture.called(by: .researcher, "rita")
    let refusal = await refusalOf {
      _ = try await researcher.ask(ImageOwnerMethods.checkPixels, byPatient)
    }
    #expect(refusal?.code == .permissionDenied)
    #expect(try await fixture.ask(ImageOwnerMethods.checkPixels, byPatient).waitingSeries == 1)
    #expect(try await fixture.daemon.jobs.pass("pixels", searching: false).done == 1)
    let bySeries = CheckPixelsRequest(targets: [.init(name: .id(stored.seriesID))])
    #expect(try await researcher.ask(ImageOwnerMethods.checkPixels, bySeries).waitingSeries == 0)
    #expect(try await shared(stored) == [true])
  }

  @Test func trainingGetsOnlyStoredFilesThatNeedNoPaint() async throws {
    let files = [slice(1, shade: 1), slice(2, shade: Shade.text), slice(3, shade: 3)]
    for file in files.prefix(2) { try await fixture.store(file) }
    let question = ExclusionQuestion(fileDigests: files.map { sha256($0.file()) })
    let participant = try fixture.called(by: .participant, "site-1")
    func held() async throws -> [Bool] {
      try await participant.ask(ImageOwnerMethods.checkExclusions, question).held
    }
    #expect(try await held() == [true, true, true])
    try await restart()
    #expect(
      try await held() == [false, true, true])
  }
}
