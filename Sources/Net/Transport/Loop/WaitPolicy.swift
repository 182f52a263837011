/// Decides whether an idle loop polls again at once or lets its thread sleep.
///
/// Waking a thread takes tens of microseconds, more than a whole call. A loop whose last waits were
/// short therefore polls for a while. A loop that is mostly idle sleeps at once and costs nothing.
struct WaitPolicy {
  private let busyPollNanoseconds: UInt64
  private var averageGapNanoseconds: UInt64 = .max >> 8

  init(busyPollNanoseconds: UInt64) { self.busyPollNanoseconds = busyPollNanoseconds }

  func spinsUntil(_ now: UInt64) -> UInt64 {
    averageGapNanoseconds <= busyPollNanoseconds ? now + busyPollNanoseconds : now
  }

  mutating func gapEnded(after nanoseconds: UInt64) {
    guard busyPollNanoseconds > 0 else { return }
    // Limit the effect of a long sleep, so that a burst after it is noticed soon.
    let gap = min(nanoseconds, 8 * busyPollNanoseconds)
    averageGapNanoseconds = min(averageGapNanoseconds, 8 * busyPollNanoseconds)
    averageGapNanoseconds = (7 * averageGapNanoseconds + gap) / 8
  }
}
