import Base
import Messages
import SQLite

/// The total time for which the cluster has had a leader. It restarts at 0 when the masters' state
/// is restored.
///
/// Removed files and former versions of rows expire by this clock. So neither a wrong date nor a
/// downtime shortens the period in which a change can be undone (the setting `undo_days`).
/// Arithmetic stops at 0 and at the largest number, because a log entry may supply any number.
package struct RunningTime: Sendable, Comparable {
  /// The step by which the leader advances the cluster's running time (the total time with a
  /// leader), after it has waited that long.
  package static let tick = Duration.seconds(600)
  /// An SQL expression for the present running time in milliseconds.
  static let now = "coalesce((SELECT value FROM meta WHERE key = 'running_time'), 0)"

  package let milliseconds: UInt64

  package init(milliseconds: UInt64) { self.milliseconds = milliseconds }

  /// Returns the running time that lies `undoDays` days before this one. If this one is the
  /// present, changes made before the result can no longer be undone. With 0 days the result is 1
  /// ms later than this time, so that all changes are final.
  package func expiry(undoDays: Int) -> RunningTime {
    undoDays == 0 ? self + Duration.milliseconds(1) : self - Duration.days(undoDays)
  }

  package static func < (left: RunningTime, right: RunningTime) -> Bool {
    left.milliseconds < right.milliseconds
  }

  package static func + (time: RunningTime, duration: Duration) -> RunningTime {
    let offset: Int128 = duration.attoseconds / 1_000_000_000_000_000
    return RunningTime(milliseconds: UInt64(clamping: Int128(time.milliseconds) + offset))
  }

  package static func - (time: RunningTime, duration: Duration) -> RunningTime {
    time + (Duration.zero - duration)
  }
}

/// The clocks of a master's state as of its last applied log entry: the total time for which the
/// cluster has had a leader (``RunningTime``), and the date.
package struct AppliedTime: Sendable {
  package let running: RunningTime
  /// The date of the last applied log command; the start of 1970 before the first one.
  package let date: Timestamp
  /// The index of the last log entry that the state has applied.
  package let index: UInt64

  package init(running: RunningTime, date: Timestamp, index: UInt64 = 0) {
    self.running = running
    self.date = date
    self.index = index
  }
}

extension StateTable {
  package func runningTime() throws(DatabaseError) -> RunningTime {
    RunningTime(milliseconds: UInt64(try database.meta("running_time")))
  }

  package func appliedTime() throws(DatabaseError) -> AppliedTime {
    AppliedTime(
      running: try runningTime(),
      date: Timestamp(milliseconds: UInt64(try database.meta("clock"))),
      index: UInt64(try database.meta("applied_index")))
  }

  func advanceRunningTime(_ tick: Tick) throws(DatabaseError) {
    let time = max(try runningTime().milliseconds, tick.runningMilliseconds)
    try database.setMeta("running_time", Int64(clamping: time))
  }
}
