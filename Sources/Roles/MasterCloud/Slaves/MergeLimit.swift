import Audit
import Base
import MasterState
import Messages

/// Limits the merging of small objects in a cluster with a single master.
///
/// There the slaves raise the alarm "mass deletion" themselves, and they cannot tell a merge from a
/// theft. A merge is optional, so it must not cause that alarm.
struct MergeLimit: Sendable {
  let state: ClusterState
  let slaves: SlaveDirectory
  let bulletin: Locked<Bulletin?>

  /// Returns how many objects may be replaced now. Each one costs a slave at most one shadow.
  ///
  /// The deleted shadows of each slave stay below half of the alarm's threshold. The other half is
  /// for merges that are in progress, and for deletions that have other causes.
  func objects() async throws -> UInt64 {
    guard let voters = bulletin.withLock({ $0?.voters.count }), voters < 3 else { return .max }
    var limit = UInt64.max
    for (node, availability) in slaves.availability() where availability != .lost {
      let garbage = try await state.garbageCount(on: node)
      let status = slaves.status(of: node) ?? SlaveStatusReply()
      let deleted = status.deletedShadows.addingClamped(UInt64(garbage))
      let allowed = LossAlarm.threshold(of: status.shadows) / 2 - 1
      limit = min(limit, allowed - min(allowed, deleted))
    }
    return limit
  }
}
