import Base

/// Reports that a command is still working if it has printed nothing for a while.
///
/// Silent while a progress line is visible.
final class IdleMessages: Sendable {
  private struct State {
    var lastOutputNanoseconds: UInt64
    var hasProgress = false
  }

  private let clock: any Clock
  private let startNanoseconds: UInt64
  private let state: Locked<State>

  static let firstInterval = Duration.seconds(5)
  static let longestInterval = Duration.seconds(60)

  init(clock: any Clock = Runtime.clock) {
    let now = clock.monotonicNanoseconds()
    self.clock = clock
    startNanoseconds = now
    state = Locked(State(lastOutputNanoseconds: now))
  }

  /// Records that the command has printed something. Call this after each output.
  func noteOutput() {
    let now = clock.monotonicNanoseconds()
    state.withLock { $0.lastOutputNanoseconds = now }
  }

  /// Records that a progress line has appeared or disappeared.
  func noteProgress(_ isShown: Bool) {
    let now = clock.monotonicNanoseconds()
    state.withLock { $0 = State(lastOutputNanoseconds: now, hasProgress: isShown) }
  }

  /// Passes "still working" messages to `say` until `sleep` throws, as it does in a cancelled task.
  func run(
    sleep: @Sendable (Duration) async throws -> Void = { try await Runtime.clock.sleep(for: $0) },
    say: @Sendable (String) -> Void
  ) async {
    var interval = Self.firstInterval
    while true {
      // Read the state before the clock, so that `now` is not earlier than `lastOutputNanoseconds`.
      let state = state.withLock { $0 }
      let now = clock.monotonicNanoseconds()
      let quiet = Duration.nanoseconds(Int64(now - state.lastOutputNanoseconds))
      var pause = interval - quiet
      if state.hasProgress {
        pause = interval
      } else if quiet >= interval {
        noteOutput()
        say("still working after \(Units.duration(seconds: Double(now - startNanoseconds) / 1e9))")
        interval = min(interval * 2, Self.longestInterval)
        pause = interval
      }
      do { try await sleep(pause) } catch { return }
    }
  }
}
