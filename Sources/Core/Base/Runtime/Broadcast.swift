/// A signal that wakes any number of waiting tasks.
public final class Broadcast: Sendable {
  private struct State {
    var count: UInt64 = 0
    /// The waiters in the order of their arrival, so that a simulation does not depend on
    /// addresses.
    var waiters: [Wakeup] = []
  }

  private let state = Locked(State())

  public init() {}

  /// The number of signals so far. Read it before you check the condition for which you wait, and
  /// pass it to ``wait(after:atMost:)``, so that no signal is missed.
  public var count: UInt64 { state.withLock { $0.count } }

  public func signal() {
    let waiters = state.withLock { state in
      state.count += 1
      return state.waiters
    }
    for waiter in waiters { waiter.signal() }
  }

  /// Returns when ``count`` is above `seen`, after the duration, or when the task is cancelled.
  public func wait(after seen: UInt64, atMost duration: Duration) async {
    let wakeup = Wakeup()
    state.withLock { $0.waiters.append(wakeup) }
    if count == seen, duration > .zero { await wakeup.wait(atMost: duration, on: Runtime.clock) }
    state.withLock { $0.waiters.removeAll { $0 === wakeup } }
  }
}
