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
    replacement = LossAlarm(
      "mass replacement", undoDays: undoDays, audit: audit, bound: { Self.replacementBound(of: $0) }
    )
    fate = "and will be erased after \(undoDays) days"
  }

  /// Returns the number of replaced files that raises the alarm. The correction of one patient
  /// replaces thousands, but a thief must not get all files of a clinic.
  ///
  /// - Parameter total: includes the replaced files, so a third of it is half of the visible ones.
  static func replacementBound(of total: UInt64) -> UInt64 {
    max(1000, min(10_000, total / 3), total / 10)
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
