import Base

/// Reports that a command is still working if it has printed nothing for a while.
///
/// Silent while a progress line is visible.
final class IdleMessages: Sendable {
  private struct State {
    var lastOutput: Instant
    var hasProgress = false
  }

  private let clock: any Clock
  private let start: Instant
  private let state: Locked<State>

  static let firstInterval = Duration.seconds(5)
  static let longestInterval = Duration.seconds(60)

  init(clock: any Clock = Runtime.clock) {
    let now = clock.now
    self.clock = clock
    start = now
    state = Locked(State(lastOutput: now))
  }

  /// Records that the command has printed something. Call this after each output.
  func noteOutput() {
    let now = clock.now
    state.withLock { $0.lastOutput = now }
  }

  /// Records that a progress line has appeared or disappeared.
  func noteProgress(_ isShown: Bool) {
    let now = clock.now
    state.withLock { $0 = State(lastOutput: now, hasProgress: isShown) }
  }

  /// Passes "still working" messages to `say` until `sleep` throws, as it does in a cancelled task.
  func run(
    sleep: @Sendable (Duration) async throws -> Void = { try await Runtime.clock.sleep(for: $0) },
    say: @Sendable (String) -> Void
  ) async {
    var interval = Self.firstInterval
    while true {
      // Read the state before the clock, so that `now` is not earlier than `lastOutput`.
      let state = state.withLock { $0 }
      let now = clock.now
      let quiet = now - state.lastOutput
      var pause = interval - quiet
      if state.hasProgress {
        pause = interval
      } else if quiet >= interval {
        noteOutput()
        let seconds: Double = start.duration(to: now) / Duration.seconds(1)
        say("still working after \(Units.duration(seconds: seconds))")
        interval = min(interval * 2, Self.longestInterval)
        pause = interval
      }
      do { try await sleep(pause) } catch { return }
    }
  }
}
