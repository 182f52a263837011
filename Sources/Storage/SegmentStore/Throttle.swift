import Base

/// Limits the rate of background work by sleeping, which is fine because that work has a thread of
/// its own.
final class Throttle {
  private let bytesPerSecond: Int
  private let clock: any Clock
  private var owed = Duration.zero
  private var since: Instant

  /// Creates a limit for the rate of bytes.
  ///
  /// - Parameter bytesPerSecond: 0 for no limit.
  init(bytesPerSecond: Int, clock: any Clock = Runtime.clock) {
    self.bytesPerSecond = bytesPerSecond
    self.clock = clock
    since = clock.now
  }

  /// Counts bytes, and sleeps when the work is more than 10 ms ahead of the rate.
  func spend(bytes: Int) {
    guard bytesPerSecond > 0 else { return }
    let nanoseconds = UInt64(bytes) * 1_000_000_000 / UInt64(bytesPerSecond)
    owed += Duration.nanoseconds(nanoseconds)
    let now = clock.now
    let passed = now - min(now, since)
    since = now
    owed -= min(owed, passed)
    // Sleeps at most one second, so that the store can close.
    if owed > .milliseconds(10) {
      clock.block(for: min(owed, .seconds(1)))
    }
  }
}
