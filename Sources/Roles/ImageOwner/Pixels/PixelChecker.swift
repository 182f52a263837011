import Base
import ImagePipeline
import Logging
import Messages
import PictureReading
import RPC
import SiteMessages
import SiteRules

/// What looks at pixels for an owner.
struct PixelEye: Sendable {
  /// The version of the text detector, or empty without one.
  let detector: String
  let look: PixelExaminer.Look
}

extension PixelEye {
  init(_ readers: ReaderPool, _ detector: TextDetector?) {
    self.init(
      detector: detector?.version ?? "", look: PixelExaminer.look(by: readers, with: detector))
  }
}

/// Checks the pixels of each series, and shares or withdraws it then
/// (docs/design/site.md#the-check-of-pixels).
struct PixelChecker: Sendable {
  let owner: ImageOwner
  private var queue: PixelQueue { owner.pixels }

  /// The number of failures in a row after which only a request or another detector checks again.
  static let maximumFailures = 8
  /// The most files of several series that share their lookups and their commit. A caller may have
  /// to wait for all of them.
  private static let filesAtOnce = 16
  /// How long checks that nobody waits for yield to uploads.
  private static let patience = Duration.seconds(30)

  func start(on workers: Workers, if runsJobs: @escaping @Sendable () -> Bool) {
    let requested = Worker("requested pixels", every: .seconds(5), wakeOn: queue.requests)
    workers.start(requested) { try await checkRequested() ? .busy : .idle }
    var quietAt = Instant.now
    workers.start(Worker("pixels", every: .seconds(1), priority: .utility)) {
      if owner.uploads.isQuiet(for: .seconds(1)) {
        quietAt = .now
      } else if .now < quietAt + Self.patience {
        return .idle
      }
      return try await checkNext(fromBacklog: runsJobs()) ? .busy : .idle
    }
    workers.start(Worker("recent files", every: .seconds(10))) {
      owner.recentFiles.removeExpired()
      return .idle
    }
    PixelSurvey(owner: owner).start(on: workers)
  }

  /// Checks the series that a caller has waited for longest. Returns false if there is none.
  func checkRequested() async throws -> Bool {
    guard let series = queue.takeRequested() else { return false }
    return try await run([series], wasRequested: true)
  }

  /// Checks the next queued series, or several small ones, in the background. Returns false if the
  /// queue is empty or the masters fail.
  func checkNext(fromBacklog: Bool = true) async throws -> Bool {
    guard let series = queue.takeNext(fromBacklog: fromBacklog) else { return false }
    let others = await smallSeries(following: series, fromBacklog: fromBacklog)
    return try await run([series] + queue.take(others), wasRequested: false)
  }

  /// Returns the next series of the queue that are small enough to be checked with this one.
  private func smallSeries(following first: SeriesID, fromBacklog: Bool) async -> [SeriesID] {
    let next = queue.upcoming(Self.filesAtOnce - 1, fromBacklog: fromBacklog)
    // The check itself meets and reports a failure.
    guard !next.isEmpty, let draft = try? Draft(at: owner, .background()),
      (try? await draft.load(([first] + next).map(\.bytes), .samples)) != nil
    else { return [] }
    var room = Self.filesAtOnce - Int(clamping: draft.found.counts(first.bytes).files)
    return next.filter { series in
      let files = Int(clamping: draft.found.counts(series.bytes).files)
      guard files <= room else { return false }
      room -= files
      return true
    }
  }

  private func run(_ all: [SeriesID], wasRequested: Bool) async throws -> Bool {
    var complete: Set<SeriesID> = []
    defer {
      for id in all {
        queue.finish(id, isComplete: complete.contains(id), wasRequested: wasRequested)
      }
    }
    var parts = [all]
    while let part = parts.popLast() {
      do { complete.formUnion(try await check(part)) } catch {
        try Task.checkCancellation()
        // This worker need not report that the masters are unreachable.
        if let code = (error as? RPCError)?.code, [.unavailable, .deadlineExceeded].contains(code) {
          return wasRequested
        }
        // One series must not fail the others.
        guard part.count == 1 else {
          parts = part.parts(of: 1)
          continue
        }
        owner.logger.warning(
          "pixels not checked", metadata: ["series": "\(part[0])", "error": "\(error)"])
      }
    }
    return true
  }

  /// Checks the files of these series that have no current finding. Returns the series of which
  /// all files have one then.
  func check(_ all: [SeriesID]) async throws -> Set<SeriesID> {
    var tried: Set<FileID> = []
    var complete: Set<SeriesID> = []
    var rest = all
    // A commit does not notice the files that have come since its lookup, so a last one follows.
    for round in 0..<8 where !rest.isEmpty {
      let draft = try Draft(at: owner, .background())
      try await draft.load(rest.map(\.bytes), .everything)
      let needed = rest.filter { needsCheck($0, in: draft) }
      complete.formUnion(Set(rest).subtracting(needed))
      try await draft.loadFindings(of: needed)
      let eye = owner.eye
      var results: [(series: SeriesID, found: PixelExaminer.Result)] = []
      for series in needed {
        let open = uncheckedFiles(of: series, in: draft)
        let wanted = open.filter { tried.insert($0).inserted }
        if !wanted.isEmpty || round == 0 {
          results.append((series, try await examine(wanted, of: series, in: draft, with: eye)))
        } else if open.isEmpty {
          complete.insert(series)
        }
      }
      if !results.isEmpty { try await commit(results, by: eye.detector) }
      rest = results.map(\.series)
    }
    return complete
  }

  private func commit(
    _ results: [(series: SeriesID, found: PixelExaminer.Result)], by detector: String
  ) async throws {
    let all = results.map(\.series)
    let writer = Committer(.derive, at: owner, .background())
    try await writer.attempting { draft in
      try await draft.load(all.map(\.bytes), .everything)
      try await draft.loadFindings(of: all)
      let devices = results.compactMap(\.found.device).map(draft.naming.deviceID)
      try await draft.loadDecisions(of: all, devices: devices)
      for (series, found) in results {
        try await draft.settle(loaded: series) { $0.add(found, by: detector) }
      }
      try await writer.commit(draft)
    }
  }

  /// Looks at some files of a loaded series. If they disagree with the others about a head, it
  /// looks at all, because a few slices of a limb can pass for one.
  private func examine(_ files: [FileID], of series: SeriesID, in draft: Draft, with eye: PixelEye)
    async throws -> PixelExaminer.Result
  {
    let examiner = PixelExaminer(
      keys: owner.keys, master: owner.master, recent: owner.recentFiles,
      seesText: !eye.detector.isEmpty, look: eye.look)
    let result = try await examiner.examine(files, progress: queue.countFile)
    let all = draft.pictures(of: series)
    guard files.count < all.count, result.files.contains(where: { !$0.hasFailed }),
      let wasHead = draft.findings(of: series)?.isHead,
      wasHead != result.files.contains(where: \.isHead)
    else { return result }
    return try await examiner.examine(all, progress: queue.countFile)
  }

  /// Whether a loaded series is checked at all.
  func needsCheck(_ series: SeriesID, in draft: Draft) -> Bool {
    owner.takesSynthetic
      ? draft.needsFindings(series) : !draft.found.objects(of: .series(series)).isEmpty
  }

  /// Returns the files of a loaded series that this owner would check now.
  func uncheckedFiles(of series: SeriesID, in draft: Draft) -> [FileID] {
    let detector = owner.eye.detector
    guard let findings = draft.findings(of: series), findings.isCurrent(for: detector) else {
      return draft.pictures(of: series)
    }
    return draft.pictures(of: series).filter {
      guard let file = findings.files[$0] else { return true }
      return file.hasFailed || file.lacksDetector && !detector.isEmpty
    }
  }
}

extension SeriesFindings {
  /// Whether an owner with this detector keeps the findings. One without a detector keeps all.
  fileprivate func isCurrent(for detector: String) -> Bool {
    check.method == PixelCheck.method && (detector.isEmpty || check.detector == detector)
  }

  fileprivate mutating func add(_ result: PixelExaminer.Result, by detector: String) {
    if !isCurrent(for: detector) {
      self = SeriesFindings(
        SeriesCheck(detector: detector, method: PixelCheck.method, device: check.device))
    }
    var all = files
    for file in result.files { FileID(file.fileID).map { all[$0] = file } }
    files = all
    check.device = check.device ?? result.device
    if result.files.isEmpty { return }
    check.failures = result.files.contains(where: \.hasFailed) ? check.failures + 1 : 0
  }
}
