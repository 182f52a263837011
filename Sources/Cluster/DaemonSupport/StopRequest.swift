import Base

/// A request to shut the daemon down, made by a signal or by the daemon itself.
final class StopRequest: Sendable {
  private enum State {
    case open(waiting: [@Sendable () -> Void])
    case made(because: (any Error)?)
  }
  private let state = Locked(State.open(waiting: []))

  /// Makes the request. Keeps the first error, also if a signal came before it.
  func make(because error: (any Error)? = nil) {
    let waiting = state.withLock { state -> [@Sendable () -> Void] in
      switch state {
      case .open(let waiting):
        state = .made(because: error)
        return waiting
      case .made(let earlier):
        state = .made(because: earlier ?? error)
        return []
      }
    }
    for body in waiting { body() }
  }

  var isMade: Bool {
    state.withLock { if case .made = $0 { true } else { false } }
  }

  /// The error that stops the daemon; nil if only a signal does.
  var error: (any Error)? {
    state.withLock { if case .made(let error) = $0 { error } else { nil } }
  }

  /// Calls `body` once, when the request is made or now if it was made before.
  func whenMade(_ body: @escaping @Sendable () -> Void) {
    let isMade = state.withLock { state in
      guard case .open(let waiting) = state else { return true }
      state = .open(waiting: waiting + [body])
      return false
    }
    if isMade { body() }
  }

  func wait() async {
    await withCheckedContinuation { done in whenMade { done.resume() } }
  }
}
