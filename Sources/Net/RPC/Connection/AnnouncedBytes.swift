/// Measures how long a handler has waited for bytes that the caller announced.
///
/// Only the time in which the handler waits is counted, because the caller does not control the
/// rest.
struct AnnouncedBytes {
  private var waitedNanoseconds: UInt64 = 0
  /// The start of the present wait; `.max` if no handler waits.
  private var sinceNanoseconds = UInt64.max

  mutating func beginWaiting(at loop: EventLoop) { sinceNanoseconds = loop.nowNanoseconds() }

  mutating func endWaiting(at loop: EventLoop) {
    guard sinceNanoseconds < .max else { return }
    waitedNanoseconds += loop.nowNanoseconds() - sinceNanoseconds
    sinceNanoseconds = .max
  }

  /// The time by which more than `received` bytes must have arrived; `.max` if no handler waits.
  func dueNanoseconds(received: Int, _ limits: ConnectionLimits) -> UInt64 {
    guard sinceNanoseconds < .max else { return .max }
    let allowed =
      limits.slowSenderMilliseconds * 1_000_000
      + UInt64(received) / limits.minimumBodyBytesPerSecond * 1_000_000_000
    return sinceNanoseconds + (allowed > waitedNanoseconds ? allowed - waitedNanoseconds : 0)
  }
}
