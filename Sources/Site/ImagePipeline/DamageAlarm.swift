import Base
import Messages
import RPC

/// Writes an alarm to the audit journal when stored data cannot be restored or decrypted. The alarm
/// says that data may be lost. As a server's interceptor, this class also notices the calls that
/// end with such an error.
public final class DamageAlarm: ServerInterceptor {
  private struct Damage {
    let first: String
    var count = 0
    var files: Set<[UInt8]> = []
  }

  /// The reasons that show damage of stored data. Reasons that an upload with a wrong digest or
  /// seal can cause too are left out.
  private static let reasons: [Reason?] = [
    .sealBroken, .malformedRecord, .foreignRecord, .contradictoryShadows, .thresholdUnreadable,
    .notEnoughShadows,
  ]

  private let audit: (any AuditTrail)?
  private let pending = Locked<Damage?>(nil)

  public init(audit: (any AuditTrail)?) { self.audit = audit }

  /// Remembers an error from reading stored data, so that the next ``raise()`` reports it in an
  /// alarm. Only errors with the code `dataLoss` count, so an outage raises no alarm. `subject`
  /// says what was read, and `files` has the ids of the affected files.
  public func note(_ error: any Error, of subject: String, files: [[UInt8]] = []) {
    let failure = RPCError(answering: error)
    guard failure.code == .dataLoss else { return }
    pending.withLock { pending in
      var damage = pending.take() ?? Damage(first: "\(subject): \(failure.message)")
      damage.count += 1
      if damage.files.count < 1000 { damage.files.formUnion(files.prefix(ObjectLimits.files)) }
      pending = damage
    }
  }

  public func begins(_ context: CallContext) {}

  public func ended(_ context: CallContext, _ record: CallRecord) {
    guard record.status == .dataLoss, let reason = record.reason, Self.reasons.contains(reason)
    else { return }
    note(RPCError(.dataLoss, "\(reason)"), of: "a call of \(context.method)")
  }

  public func start(on workers: Workers) {
    workers.start(Worker("damage", every: .seconds(2), isLight: true)) {
      try await self.raise()
      return .idle
    }
  }

  /// Records one alarm for all read failures that were noted since the last call, if there are any.
  public func raise() async throws {
    guard let damage = pending.withLock({ $0.take() }) else { return }
    let more = damage.count > 1 ? " (and \(damage.count - 1) more failures)" : ""
    try await audit?.record(
      AuditEvent(
        action: "files unreadable", files: Array(damage.files), detail: damage.first + more,
        isAlarm: true, isLoss: true))
  }
}
