import Base
import Messages
import RPC

/// Keeps audit entries in memory.
public final class CapturedAudit: CallAuditor, AuditTrail {
  private let recorded = Locked<[AuditEvent]>([])

  /// Whether an alarm about loss counts as open.
  public let isHolding = Locked(false)

  public init() {}

  public var holdsExpiry: Bool { isHolding.withLock { $0 } }

  public var events: [AuditEvent] { recorded.withLock { $0 } }
  public var alarms: [AuditEvent] { recorded.withLock { $0.filter(\.isAlarm) } }

  /// The caller's name in each entry of the method that names the file.
  public func callers<Request, Reply>(of method: Method<Request, Reply>, file: [UInt8]) -> [String]
  {
    recorded.withLock { $0 }.filter { $0.action == method.name && $0.files.contains(file) }.map(
      \.person)
  }

  public func record(_ event: AuditEvent) { recorded.withLock { $0.append(event) } }

  public func record(_ context: CallContext, files: [[UInt8]], detail: String, error: RPCError?) {
    record(AuditEvent(action: context.method, person: context.identity.node, files: files))
  }

  public func admit(_ context: CallContext) {}
  public func recordRefusal(_ context: CallContext, _ error: RPCError) {}
}
