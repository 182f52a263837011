import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Answers `CheckPixels`, and says how far the check has come.
extension PixelChecker {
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
    let draft = try Draft(at: owner, context)
    let subjects = try await TargetResolver(draft).resolve(request.targets, .objects)
      .flatMap { (try? $0.get()) ?? [] }
    let series = Set(subjects.flatMap(draft.found.objects(of:)).map(\.lineage.series)).sorted()
    let whole = try Draft(at: owner, context)
    try await whole.load(series.map(\.bytes), .everything)
    let checked = series.filter { needsCheck($0, in: whole) }
    try await whole.loadPixelChecks(of: checked)
    let open = checked.filter { !uncheckedFiles(of: $0, in: whole).isEmpty }
    // The job waits for the upgrade, and the caller must not wait with it.
    if !open.isEmpty { try await owner.rows.requireLevel(context) }
    return backlog.request(open)
  }

  /// Waits for the checks of requested series, as long as the request allows.
  func awaitChecks(of series: [SeriesID], _ request: CheckPixelsRequest)
    async -> CheckPixelsReply
  {
    let time = Duration.milliseconds(min(request.waitMilliseconds, Self.longestWait))
    let waiting = await backlog.wait(for: series, atMost: time)
    return CheckPixelsReply(
      waitingSeries: UInt64(waiting), status: status, checkedFiles: checkedFiles.withLock { $0 })
  }

  var status: PixelStatus {
    let progress = backlog.progress
    var status = PixelStatus(
      detector: eye.detector, waitingSeries: progress.waiting,
      failedSeries: progress.failing, takesSynthetic: owner.takesSynthetic)
    if eye.detector.isEmpty {
      status.limitation =
        "\(owner.identity.node) has no weights for the text detector; see"
        + " 'sfmedir admin model fetch --text-detector', and the setting text_detector"
    }
    return status
  }
}
