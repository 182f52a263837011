import Base
import Consensus
import MasterState
import Raft

/// Polls the slaves. Every master does so.
struct SlavePoller: Sendable {
  let state: ClusterState
  let slaves: SlaveDirectory
  let restores: RestoreGuard
  let voter: ConsensusNode<ClusterState>

  /// Slaves write the mark to disk, which delays shadows. A mark that is some seconds old is enough
  /// to detect a restored copy.
  private static let pollsForEachMark = 10

  func start(on workers: Workers) {
    var polls = 0
    workers.start(Worker("slaves", every: .seconds(1), after: .seconds(1))) {
      polls += 1
      try await poll(sendsMark: polls % Self.pollsForEachMark == 0)
      return .idle
    }
  }

  /// Reads the slaves from the state and requests the status of each.
  ///
  /// - Parameter sendsMark: Also send the slaves the position of the masters' state and the names
  ///   of replaced masters.
  func poll(timeout: Duration = SlaveDirectory.statusTimeout, sendsMark: Bool = true) async throws {
    do { slaves.set(try await state.roster()) } catch {
      // The health of the known slaves must stay current.
      await slaves.poll(timeout: timeout)
      throw error
    }
    // Compare the marks of the last poll once more: by now a follower has the entries that were
    // committed then.
    try? await restores.compare()
    await slaves.poll(timeout: timeout)
    try? await restores.compare()
    guard sendsMark, let mark = await restores.markForSlaves() else { return }
    let replaced = await voter.driver.status().membership.removed.map(\.name)
    await slaves.send(mark, replaced: replaced, timeout: timeout)
  }
}
