/// A time of the runtime's monotonic clock.
public struct Instant: Sendable, Comparable {
  private let sinceStart: Duration

  public static var now: Instant {
    Instant(sinceStart: .nanoseconds(Runtime.clock.monotonicNanoseconds()))
  }

  public static func < (left: Instant, right: Instant) -> Bool {
    left.sinceStart < right.sinceStart
  }

  public static func + (time: Instant, duration: Duration) -> Instant {
    Instant(sinceStart: time.sinceStart + duration)
  }

  public static func - (time: Instant, duration: Duration) -> Instant {
    Instant(sinceStart: time.sinceStart - duration)
  }

  public static func - (later: Instant, earlier: Instant) -> Duration {
    later.sinceStart - earlier.sinceStart
  }

  public func duration(to later: Instant) -> Duration { later - self }
}
