import Base
import Messages
import RPC
import SQLite

/// The table that sums up how many series and files each caller of a site has changed or removed.
/// The sums start again 24 hours after their first change.
struct BudgetTable: StateTable {
  let database: Database
  let site: String

  private static let period = Duration.days(1)

  /// Returns the caller's sums including this commit. Throws `TooManyRemovals` if they exceed the
  /// commit's budget of removals.
  func sums(with commit: RowCommit, at time: Timestamp) throws -> CommitReply {
    guard let effects = commit.effects, effects != ChangeEffects() else { return CommitReply() }
    let earlier: CommitReply? = try database.message(
      "SELECT sums FROM budgets WHERE site = ? AND caller = ? AND since > ? AND since <= ?",
      [.text(site), .blob(commit.caller), Self.periodBefore(time), Self.periodAfter(time)]
    )
    let old = earlier?.sums ?? ChangeEffects()
    let sums = ChangeEffects(
      series: old.series.addingClamped(effects.series),
      files: old.files.addingClamped(effects.files),
      removedFiles: old.removedFiles.addingClamped(effects.removedFiles))
    if commit.hasRemovalBudget, effects.removedFiles > 0, sums.removedFiles > commit.removalBudget {
      throw RPCError(
        .tooManyRemovals,
        "this would remove or replace \(sums.removedFiles) files in 24 hours, and removals_per_day"
          + " is \(commit.removalBudget)")
    }
    return CommitReply(
      sums: sums, sumsSinceMilliseconds: earlier?.sumsSinceMilliseconds ?? time.milliseconds)
  }

  func keep(_ reply: CommitReply, of caller: [UInt8], at time: Timestamp) throws {
    if reply.sums == nil { return }
    try database.query(
      "DELETE FROM budgets WHERE since <= ? OR since > ?",
      [Self.periodBefore(time), Self.periodAfter(time)])
    try database.query(
      "INSERT OR REPLACE INTO budgets VALUES (?, ?, ?, ?)",
      [.text(site), .blob(caller), .number(reply.sumsSinceMilliseconds), .blob(reply.encoded())])
  }

  /// Returns the time 24 hours later. Sums that begin after it come from a wrong date, and must not
  /// block their caller until then.
  private static func periodAfter(_ time: Timestamp) -> DatabaseValue {
    .number((time + period).milliseconds)
  }

  /// Returns the time 24 hours earlier. Unlike a timestamp, it may lie before 1970.
  private static func periodBefore(_ time: Timestamp) -> DatabaseValue {
    .integer(Int64(clamping: time.milliseconds) - period.components.seconds * 1000)
  }
}
