import Base
import RPC

/// Raises an alarm when a large part of an archive is due for deletion, and again after each
/// further large increase. It watches the total amount, not a rate, so an attacker who deletes
/// slowly is noticed too.
public final class LossAlarm: Sendable {
  private let action: String
  private let audit: (any AuditTrail)?
  private let undoDays: Int
  private let bound: @Sendable (UInt64) -> UInt64
  /// The lowest count since the last alarm, or nil before the first check.
  private let reported = Locked<UInt64?>(nil)

  /// Creates an alarm that warns when a large part of an archive is due for deletion.
  ///
  /// - Parameters:
  ///   - action: the alarm's name in the audit journal.
  ///   - undoDays: the number of days for which deleted items are kept before they are destroyed.
  ///   - audit: the audit journal in which the alarm is raised. If nil, no alarm is raised.
  ///   - bound: returns how many of a total number of items raise the alarm.
  public init(
    _ action: String, undoDays: Int, audit: (any AuditTrail)?,
    bound: @escaping @Sendable (UInt64) -> UInt64 = { LossAlarm.threshold(of: $0) }
  ) {
    self.bound = bound
    self.action = action
    self.undoDays = undoDays
    self.audit = audit
  }

  /// Returns the usual bound: a tenth of `total`, but at least 20 and at most 10,000.
  public static func threshold(of total: UInt64) -> UInt64 { min(max(20, total / 10), 10_000) }

  /// Raises the alarm if `count`, the number of items that are due for deletion among `total`
  /// items, has grown by at least the alarm's bound. The growth is measured from the lowest count
  /// since the last alarm, or from 0 before the first alarm.
  ///
  /// The alarm's text is the two numbers followed by `what`, as in "30 of 200 " + `what`.
  public func check(_ count: UInt64, of total: UInt64, _ what: String) async throws {
    let isDue = reported.withLock { reported in
      let lowest = min(reported ?? baselineAtStart(count: count), count)
      let hasGrown = count >= lowest + bound(total)
      reported = hasGrown ? count : lowest
      return hasGrown
    }
    guard isDue else { return }
    try await audit?.record(
      AuditEvent(
        action: action, detail: "\(count) of \(total) \(what)", isAlarm: true, isLoss: true))
  }

  /// Returns the count at the start of the last alarm's text, or 0 if its items have expired by
  /// now. Nothing expires while the alarm is open, so its age counts from the acknowledgement.
  ///
  /// Also returns 0 if `count` has fallen below that alarm's count. The lowest count since then is
  /// not stored, and starting from `count` would let each restart hide new losses.
  private func baselineAtStart(count: UInt64) -> UInt64 {
    let detail = audit?.detail(ofAlarm: action, withinDays: undoDays) ?? ""
    let alarmed = UInt64(detail.prefix(while: \.isNumber)) ?? 0
    return count >= alarmed ? alarmed : 0
  }
}
