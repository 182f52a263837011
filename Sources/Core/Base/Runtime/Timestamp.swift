/// A time on the wall clock, in whole milliseconds since 1970 in UTC.
///
/// The wall clock can jump, so timeouts use the monotonic clock instead. Arithmetic stops at
/// ``earliest`` and ``latest``, because a peer or a damaged file may supply any number.
public struct Timestamp: Comparable, Hashable, Sendable, CustomStringConvertible {
  /// The milliseconds since 1970, as messages, databases and files store them.
  public let milliseconds: UInt64

  /// The start of 1970. No timestamp is earlier.
  public static let earliest = Timestamp(milliseconds: 0)
  /// The last time that a timestamp can express.
  public static let latest = Timestamp(milliseconds: .max)

  private static let attosecondsPerMillisecond: Int128 = 1_000_000_000_000_000

  /// Creates the time that is this many milliseconds after the start of 1970.
  public init(milliseconds: UInt64) { self.milliseconds = milliseconds }

  /// Reads a field of milliseconds since 1970 in which 0 means "never" or "unknown". Returns nil
  /// for 0.
  public init?(nonzero milliseconds: UInt64) {
    guard milliseconds > 0 else { return nil }
    self.milliseconds = milliseconds
  }

  /// The milliseconds since 1970 as a decimal number.
  public var description: String { String(milliseconds) }

  /// Returns the time that has passed from `start` to this time, or zero if `start` is later.
  public func duration(since start: Timestamp) -> Duration {
    Duration.milliseconds(milliseconds - min(milliseconds, start.milliseconds))
  }

  /// Returns the time between this time and `other`, whichever of them is earlier.
  public func distance(to other: Timestamp) -> Duration {
    max(self, other).duration(since: min(self, other))
  }

  public static func < (left: Timestamp, right: Timestamp) -> Bool {
    left.milliseconds < right.milliseconds
  }

  /// Returns the time that is later by the whole milliseconds of `duration`.
  public static func + (time: Timestamp, duration: Duration) -> Timestamp {
    time.moved(by: duration.attoseconds / attosecondsPerMillisecond)
  }

  /// Returns the time that is earlier by the whole milliseconds of `duration`.
  public static func - (time: Timestamp, duration: Duration) -> Timestamp {
    time.moved(by: duration.attoseconds / -attosecondsPerMillisecond)
  }

  public static func += (time: inout Timestamp, duration: Duration) { time = time + duration }

  private func moved(by offset: Int128) -> Timestamp {
    Timestamp(milliseconds: UInt64(clamping: Int128(milliseconds) + offset))
  }
}

extension Clock {
  /// Returns the present time on this clock's wall clock.
  public func wallTime() -> Timestamp { Timestamp(milliseconds: wallMilliseconds()) }
}
