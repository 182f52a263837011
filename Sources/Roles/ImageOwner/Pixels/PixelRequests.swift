import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Answers `CheckPixels`, and says how far the check has come.
extension ImageOwner {
  private static let longestWait: UInt64 = 10_000

  /// Puts the unchecked series of the targets first in the queue, and returns them.
  func requestChecks(_ request: CheckPixelsRequest, _ context: CallContext) async throws
    -> [SeriesID]
  {
    let namesSeries = request.targets.allSatisfy {
      guard case .id(let id) = $0.name else { return false }
      return $0 == SubjectTarget(name: .id(id)) && Subject(id)?.level == .series
    }
    // The answer must not confirm a guessed Patient ID or UID.
    guard namesSeries || context.identity.roles.contains(.uploader) else {
      throw RPCError(.permissionDenied, "only an uploader may name more than the ids of series")
    }
    let draft = try Draft(at: self, context)
    let subjects = try await TargetResolver(draft).resolve(request.targets, .objects)
      .flatMap { (try? $0.get()) ?? [] }
    let job = PixelChecker(owner: self)
    let series = Set(subjects.flatMap(draft.found.objects(of:)).map(\.lineage.series)).sorted()
    let whole = try Draft(at: self, context)
    try await whole.load(series.map(\.bytes), .everything)
    let checked = series.filter { job.needsCheck($0, in: whole) }
    try await whole.loadFindings(of: checked)
    return pixels.request(checked.filter { !job.uncheckedFiles(of: $0, in: whole).isEmpty })
  }

  /// Waits for the checks of requested series, as long as the request allows.
  func awaitChecks(of series: [SeriesID], _ request: CheckPixelsRequest)
    async -> CheckPixelsReply
  {
    let end = Instant.now + .milliseconds(min(request.waitMilliseconds, Self.longestWait))
    while case let seen = pixels.progress.count, pixels.waiting(among: series) > 0, .now < end,
      !Task.isCancelled
    {
      await pixels.progress.wait(after: seen, atMost: end - .now)
    }
    return CheckPixelsReply(
      waitingSeries: UInt64(pixels.waiting(among: series)), status: pixelStatus,
      checkedFiles: pixels.checkedFiles)
  }

  var pixelStatus: PixelStatus {
    let counts = pixels.counts
    var status = PixelStatus(
      detector: eye.detector, waitingSeries: UInt64(counts.waiting),
      failedSeries: UInt64(counts.failed), takesSynthetic: takesSynthetic)
    if eye.detector.isEmpty {
      status.limitation =
        "\(identity.node) has no weights for the text detector; see 'sfmedir admin model fetch"
        + " --text-detector', and the setting text_detector"
    }
    return status
  }

  /// Returns for each digest whether the gate keeps the file from training. A file that is not
  /// stored was never checked.
  func heldFromTraining(_ digests: [[UInt8]], _ context: CallContext) async throws -> [Bool] {
    if takesSynthetic { return digests.map { _ in false } }
    let draft = try Draft(at: self, context)
    let ids = digests.map { draft.naming.fileID(fileDigest: $0) }
    // Sorted, so that masters do not see the order of the participant's files.
    try await draft.load(ids.sorted().map(\.bytes), .samples)
    var held: [Bool] = []
    for id in ids {
      guard let view = draft.visibleFiles(of: .file(id)).first?.object.view else {
        held.append(true)
        continue
      }
      held.append(try await findings.refusalForCampaigns(of: [id], in: view, context) != nil)
    }
    return held
  }

  /// The part of the exclusions' version that follows the gate. It also changes every ten minutes,
  /// because other owners decide too.
  var gateVersion: [UInt8] {
    if takesSynthetic { return [] }
    return Array(" \(pixels.revision) \(Runtime.clock.wallMilliseconds() / 600_000)".utf8)
  }
}
