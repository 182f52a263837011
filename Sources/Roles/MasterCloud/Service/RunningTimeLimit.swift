import Base
import MasterState

/// The highest running time that an honest leader can have reached, as a follower estimates it.
///
/// The follower may have been away since its last command, so all time since that command's date
/// counts. Later estimates only tighten the limit, so a thief gains nothing by a false date.
struct RunningTimeLimit: Sendable {
  private struct Estimate {
    let running: RunningTime
    let date: Timestamp
    let instant: Instant
  }

  /// The allowance for clocks that differ or drift.
  private static let slack = Duration.hours(12)

  private var tightest: Estimate?

  var isUnknown: Bool { tightest == nil }

  mutating func limit(after applied: AppliedTime, on clock: any Clock) -> RunningTime {
    let date = clock.wallTime()
    let instant = clock.now
    let present = applied.running + date.distance(to: applied.date)
    // An empty state has nothing to lose, and may join a cluster of any age.
    if tightest == nil, applied.date == .earliest { return present }
    if let estimate = tightest {
      // The monotonic clock stands still while the machine is suspended.
      let passed = max(estimate.instant.duration(to: instant), date.distance(to: estimate.date))
      let drift: Duration = passed / 100
      let earlier = estimate.running + passed + drift
      if earlier < present { return earlier + Self.slack }
    }
    tightest = Estimate(running: present, date: date, instant: instant)
    return present + Self.slack
  }
}
