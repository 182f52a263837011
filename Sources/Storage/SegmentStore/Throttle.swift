import Base

/// Limits the rate of background work by sleeping, which is fine because that work has a thread of
/// its own.
final class Throttle {
  private let bytesPerSecond: Int
  private let clock: any Clock
  private var owedNanoseconds: UInt64 = 0
  private var since: UInt64

  /// Creates a limit for the rate of bytes.
  ///
  /// - Parameter bytesPerSecond: 0 for no limit.
  init(bytesPerSecond: Int, clock: any Clock = Runtime.clock) {
    self.bytesPerSecond = bytesPerSecond
    self.clock = clock
    since = clock.monotonicNanoseconds()
  }

  /// Counts bytes, and sleeps when the work is more than 10 ms ahead of the rate.
  func spend(bytes: Int) {
    guard bytesPerSecond > 0 else { return }
    owedNanoseconds += UInt64(bytes) * 1_000_000_000 / UInt64(bytesPerSecond)
    let now = clock.monotonicNanoseconds()
    let passed = now - min(now, since)
    since = now
    owedNanoseconds -= min(owedNanoseconds, passed)
    // Sleeps at most one second, so that the store can close.
    if owedNanoseconds > 10_000_000 {
      clock.block(for: .nanoseconds(min(owedNanoseconds, 1_000_000_000)))
    }
  }
}
