import Base
import ImagePipeline
import Jobs
import Logging
import Messages
import OwnerCore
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
  let owner: Owner
  /// What looks at pixels. Tests without weights replace it.
  let eyes: Locked<PixelEye>
  /// More files often follow a change, so a series settles first.
  let backlog = JobBacklog<SeriesID>(
    settling: .seconds(2), capacity: 2 * maximumSeries, takesRequests: true)
  let checkedFiles = Locked<UInt64>(0)

  var eye: PixelEye { eyes.withLock { $0 } }

  /// The number of failures in a row after which only a request or another detector checks again.
  static let maximumFailures = 8

  /// Checks the files of these series that have no current check. Returns the series of which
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
      try await draft.loadPixelChecks(of: needed)
      let eye = eye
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
      try await draft.loadPixelChecks(of: all)
      let devices = results.compactMap(\.found.device).map(draft.naming.deviceID)
      let pixels = results.flatMap(\.found.files).compactMap(\.pixelToken)
      try await draft.loadProtections(of: all, pixels: pixels, devices: devices)
      for (series, found) in results {
        let isCorrected = !draft.copies(in: series).allSatisfy(draft.isVisible)
        try await draft.settle(loaded: series) {
          $0.add(found, by: detector, isCorrected: isCorrected)
        }
      }
      try await writer.commit(draft)
    }
  }

  /// Looks at some files of a loaded series. If they disagree with the others about a skull, it
  /// looks at all, because a few slices of a limb can pass for one.
  private func examine(_ files: [FileID], of series: SeriesID, in draft: Draft, with eye: PixelEye)
    async throws -> PixelExaminer.Result
  {
    let examiner = PixelExaminer(
      naming: draft.naming, keys: owner.keys, master: owner.master, recent: owner.recentFiles,
      seesText: !eye.detector.isEmpty, look: eye.look)
    let result = try await examiner.examine(files, progress: countFile)
    let all = draft.pictures(of: series)
    guard files.count < all.count, result.files.contains(where: { !$0.hasFailed }),
      let hadSkull = draft.pixelChecks(of: series)?.isHead,
      hadSkull != result.files.contains(where: \.isHead)
    else { return result }
    return try await examiner.examine(all, progress: countFile)
  }

  @Sendable private func countFile() { checkedFiles.withLock { $0 += 1 } }

  /// Whether a loaded series is checked at all.
  func needsCheck(_ series: SeriesID, in draft: Draft) -> Bool {
    owner.takesSynthetic
      ? draft.needsPixelChecks(series) : !draft.found.objects(of: .series(series)).isEmpty
  }

  /// Returns the files of a loaded series that this owner would check now.
  func uncheckedFiles(of series: SeriesID, in draft: Draft) -> [FileID] {
    let detector = eye.detector
    guard let checks = draft.pixelChecks(of: series), checks.isCurrent(for: detector) else {
      return draft.pictures(of: series)
    }
    return draft.pictures(of: series).filter {
      guard let file = checks.files[$0] else { return true }
      return file.hasFailed || file.lacksDetector && !detector.isEmpty
    }
  }
}

extension CheckedPixels {
  /// Whether an owner with this detector keeps the checks. One without a detector keeps all.
  fileprivate func isCurrent(for detector: String) -> Bool {
    check.method == PixelCheck.method && (detector.isEmpty || check.detector == detector)
  }

  /// - Parameter isCorrected: whether the series has removed files. The new files may then correct
  ///   the name of its device.
  fileprivate mutating func add(
    _ result: PixelExaminer.Result, by detector: String, isCorrected: Bool
  ) {
    if !isCurrent(for: detector) {
      var fresh = SeriesCheck(detector: detector, method: PixelCheck.method, device: check.device)
      fresh.adopted = check.adopted
      self = CheckedPixels(fresh)
    }
    var all = files
    for file in result.files { FileID(file.fileID).map { all[$0] = file } }
    files = all
    if let device = result.device, isCorrected || check.device == nil { check.device = device }
    if result.files.isEmpty { return }
    check.failures = result.files.contains(where: \.hasFailed) ? check.failures + 1 : 0
  }
}
