import Base
import Logging
import MasterState
import Messages
import RPC

/// Deletes shadows that no object uses: those of failed uploads and moves, old copies of moved
/// shadows, and shadows of deleted objects.
///
/// It deletes only names that the replicated log marks as garbage, never names because a slave
/// lists them. So it cannot delete a shadow that an object needs.
struct Sweeper: Sendable {
  let state: ClusterState
  let log: any ReplicatedLog
  let slaves: SlaveDirectory
  let active: ActiveSet<PendingUpload>
  let activeMoves: ActiveSet<PendingMove>
  let logger: Logger

  private static let batch = 200
  private static let timeLimit = Duration.seconds(30)

  /// Aborts abandoned uploads and moves and deletes garbage. The next sweep retries what fails.
  func sweep() async throws {
    for upload in try await state.pendingUploads() where !active.contains(upload) {
      let abort = AbortUpload(objectID: upload.objectID.bytes, epoch: upload.epoch)
      _ = try await log.propose(.abortUpload(abort))
      logger.info("abandoned upload aborted", metadata: ["epoch": "\(upload.epoch)"])
    }
    for move in try await state.pendingMoves() where !activeMoves.contains(move) {
      let abort = AbortMove(
        objectID: move.objectID.bytes, epoch: move.epoch, index: move.index, name: move.name)
      _ = try await log.propose(.abortMove(abort))
      logger.info("abandoned move aborted", metadata: ["slave": "\(move.slave)"])
    }
    // Work on all slaves concurrently, so that a slow one delays no other.
    try await withThrowingTaskGroup(of: Void.self) { group in
      for node in slaves.slaves.keys where slaves.isReachable(node) {
        group.addTask { try await collect(on: node) }
      }
      try await group.waitForAll()
    }
  }

  private func collect(on node: String) async throws {
    let clock = Runtime.clock
    let end = clock.now + Self.timeLimit
    // The next sweep continues.
    while clock.now < end {
      let names = try await state.garbage(on: node, limit: Self.batch)
      if names.isEmpty { return }
      let request = ShadowNames(names: names)
      // Check that this master still leads and that its state is not a restored copy.
      try await log.readBarrier()
      // A restore must not need these shadows any more.
      try await log.flushJournal()
      do {
        _ = try await slaves.channel(to: node).unary(
          SlaveCloudMethods.deleteShadows, request, CallOptions(timeout: .seconds(30)))
      } catch {
        logger.debug(
          "garbage not deleted yet", metadata: ["slave": "\(node)", "reason": "\(error)"])
        return
      }
      let collected = ShadowsCollected(slave: node, names: names)
      _ = try await log.propose(.shadowsCollected(collected))
    }
  }
}
