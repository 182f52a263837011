import Base
import Messages
import RPC

/// Raises an alarm about loss when stored data fail to open. As an interceptor it sees the calls
/// that end with such an error.
public final class DamageAlarm: ServerInterceptor {
  private struct Damage {
    let first: String
    var count = 0
    var files: Set<[UInt8]> = []
  }

  /// An upload can have a wrong digest or seal too, so these reasons are left out.
  private static let reasons: [Reason?] = [
    .sealBroken, .malformedRecord, .foreignRecord, .contradictoryShadows, .thresholdUnreadable,
    .notEnoughShadows,
  ]

  private let audit: (any AuditTrail)?
  private let pending = Locked<Damage?>(nil)

  public init(audit: (any AuditTrail)?) { self.audit = audit }

  /// Notes an error from reading stored data, unless it is an outage.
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
    workers.start(Worker("damage", every: .seconds(2))) {
      try await self.raise()
      return .idle
    }
  }

  /// Records one alarm for all failures since the last call.
  public func raise() async throws {
    guard let damage = pending.withLock({ $0.take() }) else { return }
    let more = damage.count > 1 ? " (and \(damage.count - 1) more failures)" : ""
    try await audit?.record(
      AuditEvent(
        action: "files unreadable", files: Array(damage.files), detail: damage.first + more,
        isAlarm: true, isLoss: true))
  }
}
