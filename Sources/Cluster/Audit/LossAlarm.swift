import Base
import RPC

/// Raises an alarm when a large part of an archive is due for deletion, and again after each
/// further large increase. It watches the total amount, not a rate, so an attacker who deletes
/// slowly is noticed too.
public final class LossAlarm: Sendable {
  private let action: String
  private let audit: (any AuditTrail)?
  private let reported = Locked<UInt64>(0)

  public init(_ action: String, audit: (any AuditTrail)?) {
    self.action = action
    self.audit = audit
  }

  /// Returns how many of `total` items must become due for deletion to raise the alarm: a tenth,
  /// but at least 20 and at most 10,000.
  public static func threshold(of total: UInt64) -> UInt64 { min(max(20, total / 10), 10_000) }

  /// Raises the alarm if `count`, the number of items that are due for deletion, has grown by
  /// ``threshold(of:)``. The growth is measured from the lowest count since the last alarm, or from
  /// 0 before the first.
  ///
  /// - Parameter what: the rest of the alarm's text, which begins with "COUNT of TOTAL".
  public func check(_ count: UInt64, of total: UInt64, _ what: String) async throws {
    let isDue = reported.withLock { reported in
      reported = min(reported, count)
      guard count >= reported + Self.threshold(of: total) else { return false }
      reported = count
      return true
    }
    guard isDue else { return }
    try await audit?.record(
      AuditEvent(
        action: action, detail: "\(count) of \(total) \(what)", isAlarm: true, isLoss: true))
  }
}
