import Base
import RPC

/// Raises an alarm when a large part of an archive waits for its destruction, and again whenever
/// that part has grown by as much. It watches a level, not a rate, so a slow thief is noticed too.
public final class LossAlarm: Sendable {
  private let action: String
  private let audit: (any AuditTrail)?
  private let reported = Locked<UInt64>(0)

  public init(_ action: String, audit: (any AuditTrail)?) {
    (self.action, self.audit) = (action, audit)
  }

  /// The limit is a tenth of the total, but at least 20 and at most 10,000.
  ///
  /// - Parameter what: completes "COUNT of TOTAL ...".
  public func check(_ count: UInt64, of total: UInt64, _ what: String) async throws {
    let isDue = reported.withLock { reported in
      reported = min(reported, count)
      guard count >= reported + min(max(20, total / 10), 10_000) else { return false }
      reported = count
      return true
    }
    guard isDue else { return }
    try await audit?.record(
      AuditEvent(
        action: action, detail: "\(count) of \(total) \(what)", isAlarm: true, isLoss: true))
  }
}
