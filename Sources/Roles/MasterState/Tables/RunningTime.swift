import Messages
import SQLite

/// The total time for which the cluster has had a leader. Removed files and former versions of rows
/// expire by this time, so neither a wrong date nor a downtime shortens `undo_days`. It is 0 in a
/// restored state.
package struct RunningTime: Sendable, Equatable {
  /// The step by which the leader advances the cluster's running time (the total time with a
  /// leader), after it has waited that long.
  package static let tickMilliseconds: UInt64 = 600_000
  /// An SQL expression for the present running time in milliseconds.
  static let now = "coalesce((SELECT value FROM meta WHERE key = 'running_time'), 0)"

  package let milliseconds: UInt64
  /// The date of the last applied log command, in milliseconds since 1970; 0 before the first one.
  package let dateMilliseconds: UInt64
  /// The index of the last log entry that the state has applied.
  package let index: UInt64

  package init(milliseconds: UInt64, dateMilliseconds: UInt64, index: UInt64 = 0) {
    self.index = index
    self.milliseconds = milliseconds
    self.dateMilliseconds = dateMilliseconds
  }

  /// Returns the cluster's running time (its total time with a leader, in milliseconds) up to which
  /// changes are final. A change that was made before that time can no longer be undone.
  package func expiry(undoDays: Int) -> UInt64 {
    undoDays == 0
      ? milliseconds + 1 : milliseconds - min(milliseconds, UInt64(undoDays) * 86_400_000)
  }
}

extension StateTable {
  package func runningTime() throws(DatabaseError) -> RunningTime {
    RunningTime(
      milliseconds: UInt64(try database.meta("running_time")),
      dateMilliseconds: UInt64(try database.meta("clock")),
      index: UInt64(try database.meta("applied_index")))
  }

  func advanceRunningTime(_ tick: Tick) throws(DatabaseError) {
    let time = max(try runningTime().milliseconds, tick.runningMilliseconds)
    try database.setMeta("running_time", Int64(clamping: time))
  }
}
