import Base
import Consensus
import MasterState
import Raft

/// Polls the slaves. Every master does so.
struct SlavePoller: Sendable {
  let state: ClusterState
  let slaves: SlaveDirectory
  let restores: RestoreGuard

  /// Starts the workers that poll the slaves and send them the mark. A follower places no shadows,
  /// so it polls half as often.
  func start(on workers: Workers, leadership: LeadershipWatch) {
    var rounds = 0
    workers.start(Worker("slaves", every: .seconds(1), after: .seconds(1), isLight: true)) {
      rounds += 1
      if leadership.period != nil || !restores.isSound || rounds % 2 == 0 {
        try await poll(sendsMark: false)
      }
      return .idle
    }
    workers.start(Worker("marks", every: .seconds(1), isLight: true)) {
      await sendMark()
      return .idle
    }
  }

  /// Tells the slaves the position of this master's state, if they have confirmed that state.
  func sendMark() async {
    if let mark = await restores.markForSlaves() { await slaves.send(mark) }
  }

  /// Reads the slaves from the state and requests the status of each.
  func poll(timeout: Duration = SlaveDirectory.statusTimeout, sendsMark: Bool = true) async throws {
    do { slaves.set(try await state.roster()) } catch {
      // The health of the known slaves must stay current.
      await slaves.poll(timeout: timeout)
      throw error
    }
    // Compare the marks of the last poll once more: by now a follower has the entries that were
    // committed then.
    try? await restores.compareIfChanged()
    await slaves.poll(timeout: timeout)
    try? await restores.compareIfChanged()
    if sendsMark { await sendMark() }
  }
}
