import Audit
import Base
import MasterState
import Messages

/// Paces the merging of small objects and the expiry of replaced files under a single master.
///
/// There the slaves raise the alarm "mass deletion" themselves, and they cannot tell such work from
/// a theft. It can wait, so it must not cause that alarm. The rest of the alarm's threshold is for
/// work in progress, and for deletions that have other causes.
struct DeletionLimit: Sendable {
  let state: ClusterState
  let slaves: SlaveDirectory
  let bulletin: Locked<Bulletin?>

  /// Returns how many objects may be merged now.
  func mergingObjects() async throws -> UInt64 { try await objects(belowQuarters: 2) }

  /// Returns how many objects may lose replaced files now. Merges cannot use up this share.
  func expiringObjects() async throws -> UInt64 { try await objects(belowQuarters: 3) }

  /// Returns how many objects may be deleted while each slave stays below that part of the alarm's
  /// threshold. An object costs a slave at most one shadow.
  private func objects(belowQuarters quarters: UInt64) async throws -> UInt64 {
    guard let voters = bulletin.withLock({ $0?.voters.count }), voters < 3 else { return .max }
    var limit = UInt64.max
    for (node, availability) in slaves.availability() where availability != .lost {
      let garbage = try await state.garbageCount(on: node)
      let status = slaves.status(of: node) ?? SlaveStatusReply()
      let deleted = status.deletedShadows.addingClamped(UInt64(garbage))
      let allowed = LossAlarm.threshold(of: status.shadows) * quarters / 4 - 1
      limit = min(limit, allowed - min(allowed, deleted))
    }
    return limit
  }
}
