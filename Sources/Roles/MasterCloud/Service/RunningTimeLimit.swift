import Base
import MasterState

/// The highest running time that an honest leader can have reached, as a follower estimates it.
///
/// The follower may have been away since its last command, so all time since that command's date
/// counts. Later estimates only tighten the limit, so a thief gains nothing by a false date.
struct RunningTimeLimit: Sendable {
  private struct Estimate {
    let runningMilliseconds: UInt64
    let dateMilliseconds: UInt64
    let monotonicMilliseconds: UInt64
  }

  /// The allowance for clocks that differ or drift.
  private static let slackMilliseconds: UInt64 = 12 * 3_600_000

  private var tightest: Estimate?

  var isUnknown: Bool { tightest == nil }

  mutating func limit(after applied: RunningTime, on clock: any Clock) -> UInt64 {
    let date = clock.wallMilliseconds()
    let monotonic = clock.monotonicNanoseconds() / 1_000_000
    func distance(from other: UInt64) -> UInt64 { max(date, other) - min(date, other) }
    let present = applied.milliseconds.addingClamped(distance(from: applied.dateMilliseconds))
    // An empty state has nothing to lose, and may join a cluster of any age.
    if tightest == nil, applied.dateMilliseconds == 0 { return present }
    let earlier = tightest.map { estimate in
      // The monotonic clock stands still while the machine is suspended.
      let passed = max(
        monotonic - estimate.monotonicMilliseconds, distance(from: estimate.dateMilliseconds))
      return estimate.runningMilliseconds.addingClamped(passed + passed / 100)
    }
    if let earlier, earlier < present { return earlier.addingClamped(Self.slackMilliseconds) }
    tightest = Estimate(
      runningMilliseconds: present, dateMilliseconds: date, monotonicMilliseconds: monotonic)
    return present.addingClamped(Self.slackMilliseconds)
  }
}
