import Base
import Enrollment
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient
@testable import CommandLineTool
@testable import Terminal

/// An owner in memory that fails on request.
private final class FakeOwner: UploadTarget {
  struct State {
    var stored: [[UInt8]: String] = [:]
    var batches: [Int] = []
    var attempts: [String: Int] = [:]
    var streams: [[String]] = []
  }
  let state = Locked(State())
  /// The errors of the first attempts for each file, in order.
  let failures: [String: [RPCError]]
  /// Files that an earlier attempt or someone else has already stored.
  let alreadyStored: Set<String>

  /// These files break their stream, as often as the number says.
  let breaks: [String: Int]

  init(
    failures: [String: [RPCError]] = [:], alreadyStored: Set<String> = [],
    breaks: [String: Int] = [:]
  ) {
    self.breaks = breaks
    self.failures = failures
    self.alreadyStored = alreadyStored
  }

  func check(_ digests: [[UInt8]]) async throws -> [StoreReply] {
    state.withLock { state in
      state.batches.append(digests.count)
      return digests.map {
        StoreReply(fileID: Array($0.prefix(16)), existed: state.stored[$0] != nil)
      }
    }
  }

  func store(_ stream: UploadStream) async throws {
    state.withLock { $0.streams.append(stream.unanswered.map(\.item.name)) }
    for (index, item) in stream.unanswered where stream.begins(index) {
      stream.sent(Int(item.sizeBytes), of: index)
      guard item.name.hasSuffix(".zip") else {
        stream.answer(index, try reply(to: item.name, digest: item.verifiedDigest()))
        continue
      }
      for name in ["x", "y"] {
        var inner = try reply(to: name, digest: sha256(Array(name.utf8)))
        inner.innerPath = name
        stream.answer(index, inner)
      }
      stream.answer(index, StoreReply(unpacked: true))
    }
  }

  private func reply(to name: String, digest: [UInt8]) throws -> StoreReply {
    let attempt = state.withLock { state in
      state.attempts[name, default: 0] += 1
      return state.attempts[name, default: 0]
    }
    if attempt <= breaks[name] ?? 0 { throw RPCError(.unavailable, "gone") }
    if let errors = failures[name], attempt <= errors.count {
      return StoreReply(failure: ItemFailure(errors[attempt - 1]))
    }
    state.withLock { $0.stored[digest] = name }
    return StoreReply(fileID: Array(digest.prefix(16)), existed: alreadyStored.contains(name))
  }
}

/// An owner during whose call the person presses Ctrl-C.
private struct InterruptedOwner: UploadTarget {
  let answersCheck: Bool
  let interrupt: @Sendable () async -> Void

  func check(_ digests: [[UInt8]]) async throws -> [StoreReply] {
    if answersCheck { return digests.map { _ in StoreReply() } }
    await interrupt()
    throw CancellationError()
  }

  func store(_ stream: UploadStream) async throws {
    for (index, _) in stream.unanswered where stream.begins(index) { stream.sent(1, of: index) }
    await interrupt()
    throw CancellationError()
  }
}

@Suite(.computes) struct UploaderTests {
  private let scratch: TemporaryDirectory

  init() throws { scratch = try TemporaryDirectory() }

  private func items(_ texts: [String: String]) throws -> [UploadItem] {
    for (name, text) in texts { try scratch.write(name, text: text) }
    var collector = FileCollector(recursive: true)
    collector.add(scratch.path)
    return collector.items
  }

  private func uploader(
    _ owner: FakeOwner, concurrency: Int = 1, retryWindow: Duration = .seconds(600)
  ) -> Uploader<FakeOwner> {
    Uploader(
      target: owner, concurrency: concurrency, retryWindow: retryWindow,
      backoff: Backoff(first: .zero, longest: .zero), verdict: { _ in .store })
  }

  private func statuses(_ outcomes: [UploadOutcome]) -> [String] {
    outcomes.map { UploadReport.line(of: $0).string("status") ?? "" }
  }

  @Test func storedFilesAreNotSentAgain() async throws {
    let items = try items(["a": "1", "b": "2", "c": "1", "d": "4"])
    let owner = FakeOwner()
    let uploader = uploader(owner, concurrency: 2)
    let first = await uploader.run(items)
    #expect(statuses(first) == ["stored", "stored", "duplicate", "stored"])
    #expect(first.map(\.item) == items)
    let second = await uploader.run(items)
    #expect(
      statuses(second) == ["already_stored", "already_stored", "duplicate", "already_stored"])
    #expect(owner.state.withLock { $0.attempts } == ["a": 1, "b": 1, "d": 1])
    #expect(owner.state.withLock { $0.streams } == [["a", "b", "d"]])
    #expect(owner.state.withLock { $0.batches } == [3, 3])
  }

  @Test func onlyTemporaryFailuresAreRetried() async throws {
    let items = try items(["a": "1", "b": "22", "c": "333", "d": "4444"])
    let owner = FakeOwner(failures: [
      "a": [
        RPCError(.unavailable, "starting"),
        RPCError(.queueFull, "busy"),
      ],
      "b": [RPCError(.undecodablePicture, "not a picture")],
      "d": [RPCError(.fileTooLarge, "too large")],
    ])
    let progress = Locked(ProgressState())
    let uploader = Uploader(
      target: owner, concurrency: 4, retryWindow: .seconds(600),
      backoff: Backoff(first: .zero, longest: .zero),
      verdict: { _ in .store },
      progress: { change in progress.withLock { change(&$0) } })
    let outcomes = await uploader.run(items)
    #expect(statuses(outcomes) == ["stored", "failed", "stored", "failed"])
    #expect(owner.state.withLock { $0.attempts } == ["a": 3, "b": 1, "c": 1, "d": 1])
    guard case .failed(let failure) = outcomes[1].result else {
      Issue.record("the second file did not fail")
      return
    }
    #expect(failure.status == .badInput)
    #expect(failure.advice.contains("it was not stored"))
    #expect(failure.message == "storing \(items[1].path): not a picture")
    let state = progress.withLock { $0 }
    #expect(state.filesDone == 4)
    #expect(state.filesFailed == 2)
    #expect(state.bytesDone == state.bytesTotal)
    #expect(state.bytesTotal == 10)
  }

  @Test func unreachableOwnersStopTheUpload() async throws {
    let items = try items(Dictionary(uniqueKeysWithValues: (10..<20).map { ("f\($0)", "\($0)") }))
    let owner = FakeOwner(breaks: ["f12": .max])
    let outcomes = await uploader(owner, retryWindow: .zero).run(items)
    #expect(
      statuses(outcomes)
        == ["stored", "stored", "failed"] + Array(repeating: "not_tried", count: 7))
    let report = UploadReport(outcomes: outcomes, unreadable: [], seconds: 2)
    #expect(!report.allStored)
    #expect(report.summary == "10 files: 2 stored, 1 failed, 7 not tried; 4 B in 2.0 s (2 B/s)")
  }

  @Test(arguments: [false, true])
  func filesInTransitDoNotFailAfterACancellation(answersCheck: Bool) async throws {
    let items = try items(["a": "1", "b": "2"])
    let (tasks, started) = AsyncStream<Task<[UploadOutcome], Never>>.makeStream()
    let owner = InterruptedOwner(answersCheck: answersCheck) {
      for await task in tasks { return task.cancel() }
    }
    let uploader = Uploader(target: owner, concurrency: 1, verdict: { _ in .store })
    let upload = Task { await uploader.run(items) }
    started.yield(upload)
    let outcomes = await upload.value
    #expect(statuses(outcomes) == ["not_tried", "not_tried"])
  }

  @Test func filesThatFailAlikeGetOneLine() async throws {
    let items = try items(["a": "1", "b": "2", "c": "3"])
    let failures = ["a": "first", "b": "second", "c": "first"].mapValues {
      [RPCError(.unusableLabels, $0)]
    }
    let outcomes = await uploader(FakeOwner(failures: failures)).run(items)
    let causes = UploadReport(outcomes: outcomes, unreadable: [], seconds: 1).causes
    #expect(causes.map { $0.message.contains("and 1 more file") } == [true, false])
  }

  /// The first name may be refused, but the second may be valid.
  @Test func copiesOfRefusedFilesAreSent() async throws {
    let items = try items(["a": "1", "b": "1", "c": "1", "d": "2"])
    let refusal = RPCError(.unusableLabels, "a name with a line break")
    let outcomes = await uploader(FakeOwner(failures: ["a": [refusal]]), concurrency: 2).run(items)
    #expect(statuses(outcomes) == ["failed", "stored", "duplicate", "stored"])
    guard case .duplicate(let path) = outcomes[2].result else { return }
    #expect(path == items[1].path)
  }

  @Test func filesThatAreNotImagesAreNotSent() async throws {
    try scratch.write("a.jpg", [0xFF, 0xD8, 0xFF, 0xE0, 1])
    let items = try items(["setup.exe": "MZ a program"])
    let owner = FakeOwner()
    let uploader = Uploader(target: owner, concurrency: 1)
    let outcomes = await uploader.run(items)
    #expect(statuses(outcomes) == ["stored", "no_picture"])
    #expect(owner.state.withLock { $0.attempts } == ["a.jpg": 1])
    #expect(UploadReport(outcomes: outcomes, unreadable: [], seconds: 1).allStored)
    // A file that the user named must be an image.
    let named = await uploader.run([UploadItem(path: items[1].path, sizeBytes: 1)])
    let failure = UploadReport(outcomes: named, unreadable: [], seconds: 1).onlyFailure
    #expect(failure?.status == .badInput && failure?.reason == .noPicture)
  }

  /// Studies contain reports and presentation states, which must not make a nightly upload fail.
  @Test func dicomFilesWithoutAPictureAreNotFailures() async throws {
    let items = try items(["image.dcm": "1", "report.dcm": "2"])
    let refusal = RPCError(.noPicture, "the file holds no picture")
    let uploader = uploader(FakeOwner(failures: ["report.dcm": [refusal, refusal]]))
    let outcomes = await uploader.run(items)
    #expect(statuses(outcomes) == ["stored", "no_picture"])
    #expect(UploadReport(outcomes: outcomes, unreadable: [], seconds: 1).allStored)
    // If the user named the file, it should have been stored.
    let named = await uploader.run([UploadItem(path: items[1].path, sizeBytes: 1)])
    let failure = UploadReport(outcomes: named, unreadable: [], seconds: 1).onlyFailure
    #expect(failure?.status == .badInput && failure?.reason == .noPicture)
  }

  @Test func invalidNamesAreNotSent() async throws {
    let items = try items(["a\nb.png": "1", "c.png": "2"])
    let owner = FakeOwner()
    let outcomes = await uploader(owner).run(items)
    #expect(statuses(outcomes) == ["failed", "stored"])
    #expect(UploadReport.line(of: outcomes[0]).string("reason") == "UnusableLabels")
    #expect(owner.state.withLock { $0.attempts } == ["c.png": 1])
  }

  /// The totals must match the lines.
  @Test func repliesOfEarlierAttemptsAreCountedAsStored() async throws {
    let items = try items(["a": "1", "b": "22", "c": "333"])
    let outcomes = await uploader(FakeOwner(alreadyStored: ["b"])).run(items)
    #expect(statuses(outcomes) == ["stored", "already_stored", "stored"])
    let report = UploadReport(outcomes: outcomes, unreadable: [], seconds: 1)
    #expect((report.stored, report.alreadyStored) == (2, 1))
    #expect(report.bytes == 4)
    #expect(report.allStored)
  }

  @Test func missingFilesFailIndividually() async throws {
    let items = try items(["a": "1", "b": "2"])
    try Runtime.disk.removeTree("\(scratch.path)/a")
    let reported = Locked<[String]>([])
    let outcomes = await uploader(FakeOwner(), concurrency: 4).run(items) { outcome in
      reported.withLock { $0.append(UploadReport.line(of: outcome).string("status")!) }
    }
    #expect(statuses(outcomes) == ["failed", "stored"])
    #expect(reported.withLock { $0.sorted() } == ["failed", "stored"])
    let report = UploadReport(outcomes: outcomes, unreadable: [], seconds: 1)
    #expect(report.failures.map(\.failure.status) == [.notFound])
    #expect(report.onlyFailure == nil)
  }

  @Test func onlyUnansweredFilesAreSentAgain() async throws {
    let owner = FakeOwner(breaks: ["b": 2])
    let outcomes = await uploader(owner).run(try items(["a": "1", "b": "2", "c": "3"]))
    #expect(statuses(outcomes) == ["stored", "stored", "stored"])
    #expect(owner.state.withLock { $0.streams } == [["a", "b", "c"], ["b", "c"], ["b", "c"]])
  }

  @Test func theFilesOfAFolderShareAStream() async throws {
    let owner = FakeOwner()
    _ = await uploader(owner, concurrency: 2).run(
      try items(["1/a": "1", "1/b": "2", "2/c": "3", "3/d": "4"]))
    #expect(Set(owner.state.withLock { $0.streams }) == [["a", "b"], ["c", "d"]])
  }

  @Test func eachFileOfAnArchiveIsReportedOnce() async throws {
    let errors = [RPCError(.unavailable, "no leader"), RPCError(.undecodablePicture, "cut off")]
    let outcomes = await uploader(FakeOwner(failures: ["y": errors])).run(try items(["a.zip": "1"]))
    #expect(outcomes.map(\.item.path) == [scratch.path("a.zip/x"), scratch.path("a.zip/y")])
    #expect(statuses(outcomes) == ["stored", "failed"])
    #expect(!UploadReport(outcomes: outcomes, unreadable: [], seconds: 1).allStored)
  }

  @Test func aFileOfAnArchiveWithoutAPictureIsSkippedAsOnThePage() async throws {
    let owner = FakeOwner(failures: ["y": [RPCError(.noPicture, "it is a waveform")]])
    let outcomes = await uploader(owner).run(try items(["a.zip": "1"]))
    let report = UploadReport(outcomes: outcomes, unreadable: [], seconds: 1)
    #expect(report.allStored && report.stored == 1 && report.notImages == 1)
  }

  @Test func batchesAreLimitedAndEndWithAFolder() {
    func items(_ count: Int, in folder: String, bytes: UInt64 = 1) -> [UploadItem] {
      Array(repeating: UploadItem(path: "\(folder)/p", sizeBytes: bytes), count: count)
    }
    func sizes(_ items: [UploadItem]) -> [Int] { Uploader<FakeOwner>.batches(items).map(\.count) }
    #expect(sizes(items(2100, in: "a") + items(4100, in: "b")) == [2100, 4096, 4])
    #expect(sizes(items(4, in: "a", bytes: 800 << 20)) == [3, 1])
    #expect(sizes([]).isEmpty)
  }
}
