import Audit
import MasterState
import RPC

/// Raises an alarm when many files are removed, or far more are replaced.
struct RemovalAlarms: Sendable {
  private let removal: LossAlarm
  private let replacement: LossAlarm
  private let fate: String

  init(undoDays: Int, audit: (any AuditTrail)?) {
    removal = LossAlarm("mass removal", undoDays: undoDays, audit: audit)
    // The correction of one patient replaces thousands of files, however small the archive is.
    replacement = LossAlarm(
      "mass replacement", undoDays: undoDays, audit: audit, bound: { max(10_000, $0 / 10) })
    fate = "and will be erased after \(undoDays) days"
  }

  func check(_ state: ClusterState) async throws {
    let (counts, replaced) = try await state.read {
      (try $0.counts(), try $0.replacedFiles.count())
    }
    let total = counts.files + counts.removedFiles
    let removed = counts.removedFiles - min(replaced, counts.removedFiles)
    try await removal.check(removed, of: total, "files are removed, \(fate)")
    try await replacement.check(replaced, of: total, "files are replaced by others, \(fate)")
  }
}
