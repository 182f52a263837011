import Base
import Messages
import SQLite

/// The total time for which the cluster has had a leader. Removed files and former versions of rows
/// expire by this time, so neither a wrong date nor a downtime shortens `undo_days`. It is 0 in a
/// restored state.
///
/// Arithmetic stops at 0 and at the largest number, because a log entry may supply any number.
package struct RunningTime: Sendable, Comparable {
  /// The step by which the leader advances the cluster's running time (the total time with a
  /// leader), after it has waited that long.
  package static let tick = Duration.seconds(600)
  /// An SQL expression for the present running time in milliseconds.
  static let now = "coalesce((SELECT value FROM meta WHERE key = 'running_time'), 0)"

  package let milliseconds: UInt64

  package init(milliseconds: UInt64) { self.milliseconds = milliseconds }

  /// Returns the cluster's running time (its total time with a leader) up to which changes are
  /// final. A change that was made before that time can no longer be undone.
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

/// The running time and the date that a master's state has reached with its last log entry.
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
