import Base
import MasterState
import Raft

/// Tells whether this master leads.
final class LeadershipWatch: Sendable {
  private struct State {
    var isLeading = false
    var elections = 0
    var isOver = false
    var waiters: [CheckedContinuation<Void, Never>] = []
  }

  private let state = Locked(State())
  let changes = Wakeup()

  /// A number that identifies this master's present leadership, or nil while it does not lead. It
  /// changes each time that this master becomes the leader.
  var period: Int? { state.withLock { $0.isLeading && !$0.isOver ? $0.elections : nil } }

  func set(_ leadership: Leadership) {
    let isLeading = leadership.role == .leader
    let (hasChanged, waiters) = state.withLock { state in
      let hasChanged = state.isLeading != isLeading
      state.isLeading = isLeading
      if hasChanged, isLeading { state.elections += 1 }
      defer { if isLeading { state.waiters = [] } }
      return (hasChanged, isLeading ? state.waiters : [])
    }
    if hasChanged { changes.signal() }
    for waiter in waiters { waiter.resume() }
  }

  func waitUntilLeading() async {
    await withCheckedContinuation { continuation in
      let isDone = state.withLock { state in
        if !state.isLeading && !state.isOver { state.waiters.append(continuation) }
        return state.isLeading || state.isOver
      }
      if isDone { continuation.resume() }
    }
  }

  /// Returns a handler for the halt of the voter, which resumes all waiters and then calls
  /// `onHalt`. This master never leads again after a halt.
  func ending(before onHalt: @escaping @Sendable (String) -> Void) -> @Sendable (String) -> Void {
    { reason in
      self.end()
      onHalt(reason)
    }
  }

  func end() {
    let waiters = state.withLock { state in
      state.isOver = true
      defer { state.waiters = [] }
      return state.waiters
    }
    changes.signal()
    for waiter in waiters { waiter.resume() }
  }
}
