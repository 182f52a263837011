import Glibc

/// A source of time: the machine's clocks in daemons, a simulated time in tests.
public protocol Clock: Sendable {
  /// Returns the nanoseconds since an arbitrary start. The result never decreases.
  func monotonicNanoseconds() -> UInt64
  /// Returns the date in milliseconds since 1970.
  func wallMilliseconds() -> UInt64
  /// Returns when this much of the clock's time has passed. Throws if the task is cancelled.
  func sleep(for duration: Duration) async throws
  /// Blocks the calling thread for this much of the clock's time. Only blocking jobs may call it.
  func block(for duration: Duration)
}

/// The machine's clocks.
public struct SystemClock: Clock {
  public init() {}

  public func monotonicNanoseconds() -> UInt64 { read(CLOCK_MONOTONIC) }

  public func wallMilliseconds() -> UInt64 { read(CLOCK_REALTIME) / 1_000_000 }

  public func sleep(for duration: Duration) async throws {
    try await Sleep.until(nanoseconds: monotonicNanoseconds() + duration.wholeNanoseconds)
  }

  public func block(for duration: Duration) {
    assertMayBlock("a sleep")
    usleep(UInt32(clamping: duration.wholeNanoseconds / 1000))
  }
}

private func read(_ clock: clockid_t) -> UInt64 {
  var time = timespec()
  clock_gettime(clock, &time)
  return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}

/// The machine's clocks, with a monotonic clock that continues while the machine is suspended.
/// Leases need such a clock.
struct BootClock: Clock {
  func monotonicNanoseconds() -> UInt64 { read(CLOCK_BOOTTIME) }
  func wallMilliseconds() -> UInt64 { SystemClock().wallMilliseconds() }
  func sleep(for duration: Duration) async throws { try await SystemClock().sleep(for: duration) }
  func block(for duration: Duration) { SystemClock().block(for: duration) }
}

extension Duration {
  /// Returns the duration of this many hours.
  public static func hours(_ count: Int) -> Duration { Duration.seconds(3600) * count }

  /// Returns the duration of this many days of 24 hours.
  public static func days(_ count: Int) -> Duration { Duration.seconds(86_400) * count }

  /// The duration in whole nanoseconds, limited to the range from 0 to about a century.
  public var wholeNanoseconds: UInt64 {
    let (seconds, attoseconds) = components
    guard seconds >= 0, attoseconds >= 0 else { return 0 }
    return UInt64(min(seconds, 3_000_000_000)) * 1_000_000_000 + UInt64(attoseconds / 1_000_000_000)
  }

  /// The duration in whole milliseconds, limited to the range from 0 to about a century.
  public var wholeMilliseconds: UInt64 { wholeNanoseconds / 1_000_000 }
}
