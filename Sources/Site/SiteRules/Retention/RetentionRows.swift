import Base
import Cases
import Messages
import SiteMessages

extension LegalHold: TypedValue {
  public static let rowType = RowType(
    61, of: LegalHold.self, effect: .hold,
    history: .final(because: "only an officer places or releases a hold"))

  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    guard action == .retain, before != after else { return nil }
    return after.map { "placed the \($0.text)" } ?? "released the \(before?.text ?? "legal hold")"
  }
}

extension RetentionRule: TypedValue {
  /// A rule never changes; a new row takes its place. So a restore to an earlier time has both, and
  /// the longer period wins.
  public static let rowType = RowType(
    62, of: RetentionRule.self, effect: .hold,
    history: .final(because: "only an officer changes the rules of retention"))

  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    guard action == .retain, before != after else { return nil }
    return after.map { "retention: the rule \($0.text)" }
      ?? "retention: removed " + (before.map { "the rule '\($0.name)'" } ?? "a rule")
  }
}

extension DateAnchor: TypedValue {
  public static let rowType = RowType(63, of: DateAnchor.self, history: .none)
  /// The name of a site's only row of this type.
  public static let row = rowType.name(for: [])

  /// Returns the latest time that has surely come.
  ///
  /// A clock can jump, and the masters' running time cannot. It lags after a downtime and after a
  /// restore, which only makes studies due later.
  ///
  /// - Parameters:
  ///   - anchor: nil counts from the site's oldest object.
  ///   - leader: the times of the leading master.
  ///   - now: the date of this machine.
  public static func sureTime(from anchor: DateAnchor?, by leader: LeaderClock, now: Timestamp)
    -> Timestamp
  {
    let clocks = min(now.milliseconds, leader.dateMilliseconds)
    let first = leader.firstStoredMilliseconds
    let start = anchor ?? DateAnchor(dateMilliseconds: first == 0 ? clocks : first)
    let elapsed =
      leader.runningMilliseconds - min(leader.runningMilliseconds, start.runningMilliseconds)
    return Timestamp(milliseconds: min(clocks, start.dateMilliseconds.addingClamped(elapsed)))
  }
}
