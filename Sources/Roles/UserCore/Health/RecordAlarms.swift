import Base
import Messages
import RPC

/// Raises the alarms about rows that a stolen master or owner has replayed or damaged. Only a
/// user's daemon reads all records of its site, so only it can detect this.
final class RecordAlarms: Sendable {
  private let audit: (any AuditTrail)?
  /// A text about the first replay since the last alarm.
  private let replay = Locked<String?>(nil)
  private let wasSound = Locked(true)
  /// The number of times that the alarm about unopened records has waited for keys.
  private let deferrals = Locked(0)

  /// The most deferrals of an alarm, which take about an hour. Without a limit, a thief could
  /// invent a key version while the KCE is unreachable.
  static let maximumDeferrals = 720

  init(audit: (any AuditTrail)?) { self.audit = audit }

  /// Notes for the next alarm that a master has sent an older version of a row.
  ///
  /// - Parameter isAccepted: the daemon uses the older version from now on.
  func noteReplay(of row: RowName, isAccepted: Bool) {
    let outcome =
      isAccepted
      ? "accepted, as after a restore" : "the catalogue keeps the newer one"
    replay.withLock { $0 = $0 ?? "a master sent an older state of '\(row)'; \(outcome)" }
  }

  /// Records the alarms that are due. After a failure they stay due.
  ///
  /// - Parameter unopened: says how many records do not open, if there are any.
  /// - Parameter awaitsKeys: whether they may open later. Their alarm then waits for a while.
  func raise(unopened: String?, unless awaitsKeys: () async -> Bool) async throws {
    if unopened == nil {
      wasSound.withLock { $0 = true }
      deferrals.withLock { $0 = 0 }
    }
    if let unopened, wasSound.withLock({ $0 }), await !(awaitsKeys() && takeDeferral()) {
      try await audit?.record(
        AuditEvent(action: "records unreadable", detail: unopened, isAlarm: true, isLoss: true))
      wasSound.withLock { $0 = false }
    }
    guard let detail = replay.withLock({ $0 }) else { return }
    try await audit?.record(
      AuditEvent(action: "rows replayed", detail: detail, isAlarm: true, isLoss: true))
    replay.withLock { $0 = nil }
  }

  private func takeDeferral() -> Bool {
    deferrals.withLock { count in
      count += 1
      return count <= Self.maximumDeferrals
    }
  }
}
