/// A time of a monotonic clock. Only times of the same clock can be compared.
public struct Instant: Sendable, Comparable, Hashable {
  private let sinceStart: Duration

  /// The present time of the runtime's clock. Code that has its own clock reads ``Clock/now``.
  public static var now: Instant { Runtime.clock.now }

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

extension Instant {
  /// Creates the time at which ``Clock/monotonicNanoseconds()`` returns this number.
  public init(nanoseconds: UInt64) { self.init(sinceStart: .nanoseconds(nanoseconds)) }
}

extension Clock {
  /// The present monotonic time of this clock.
  public var now: Instant { Instant(nanoseconds: monotonicNanoseconds()) }
}
