import Base
import TestScheduling
import Testing

/// A clock whose time changes only when a test advances it.
public final class ManualClock: Clock {
  private struct State {
    var monotonicNanoseconds: UInt64 = 1
    var wallMilliseconds: UInt64
    /// Each ends when its stream is finished.
    var sleeps: [(end: UInt64, stream: AsyncStream<Never>.Continuation)] = []
    var event: (readingsLeft: Int, run: @Sendable () -> Void)?
  }
  private let state: Locked<State>

  /// Starts at the machine's time by default, because certificates and TLS use that.
  public init(wallMilliseconds: UInt64 = SystemClock().wallMilliseconds()) {
    state = Locked(State(wallMilliseconds: wallMilliseconds))
  }

  public func monotonicNanoseconds() -> UInt64 {
    let event = state.withLock { state in
      state.event?.readingsLeft -= 1
      return state.event?.readingsLeft == 0 ? state.event?.run : nil
    }
    event?()
    return state.withLock { $0.monotonicNanoseconds }
  }

  /// Runs the event right before that reading of the monotonic time; the next one is 1.
  public func before(reading: Int, _ event: @escaping @Sendable () -> Void) {
    state.withLock { $0.event = (reading, event) }
  }

  public func wallMilliseconds() -> UInt64 { state.withLock { $0.wallMilliseconds } }

  public func sleep(for duration: Duration) async throws {
    let (stream, continuation) = AsyncStream<Never>.makeStream()
    state.withLock {
      $0.sleeps.append(($0.monotonicNanoseconds + duration.wholeNanoseconds, continuation))
    }
    for await _ in stream {}
    try Task.checkCancellation()
  }

  /// Advances the time, because nothing else would end the wait.
  public func block(for duration: Duration) {
    advance(nanoseconds: duration.wholeNanoseconds)
  }

  public func advance(by duration: Duration) { advance(nanoseconds: duration.wholeNanoseconds) }

  public func advance(seconds: UInt64) { advance(nanoseconds: seconds * 1_000_000_000) }

  /// Lets time pass until the condition is true. Time stands still while a worker is busy.
  public func advance(
    _ workers: Workers, at location: SourceLocation = #_sourceLocation,
    isolation: isolated (any Actor)? = #isolation,
    until condition: () async throws -> Bool
  ) async rethrows {
    try await eventually(longestPause: .milliseconds(1), at: location) {
      if try await condition() { return true }
      let wait = state.withLock { state in
        state.sleeps.map { $0.end - min($0.end, state.monotonicNanoseconds) }.min()
      }
      if let wait, !workers.statuses.contains(where: \.isBusy) {
        advance(nanoseconds: (wait / 1_000_000 + 1) * 1_000_000)
      }
      return false
    }
  }

  private func advance(nanoseconds: UInt64) {
    let ended = state.withLock { state in
      state.monotonicNanoseconds += nanoseconds
      state.wallMilliseconds += nanoseconds / 1_000_000
      let now = state.monotonicNanoseconds
      defer { state.sleeps.removeAll { $0.end <= now } }
      return state.sleeps.filter { $0.end <= now }
    }
    for sleep in ended { sleep.stream.finish() }
  }
}
