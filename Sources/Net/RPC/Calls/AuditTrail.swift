import Messages

/// Records events that are no calls, such as an erasure.
public protocol AuditTrail: Sendable {
  /// Returns when the event is on stable storage.
  func record(_ event: AuditEvent) async throws
  /// Whether any daemon of the cluster has an open alarm about loss. Nothing may expire then.
  var holdsExpiry: Bool { get }
}

extension AuditTrail {
  public var holdsExpiry: Bool { false }
}

/// An event for the ``AuditTrail``.
public struct AuditEvent: Sendable, Equatable {
  /// A constant name, which auditors read.
  public var action: String
  /// The URI of the responsible person; empty if there is none.
  public var person: String
  public var files: [[UInt8]]
  public var detail: String
  /// An alarm stays open until a person acknowledges it.
  public var isAlarm: Bool
  /// Whether the alarm says that data may be lost.
  public var isLoss: Bool
  public var outcome = StatusCode.ok

  public init(
    action: String, person: String = "", files: [[UInt8]] = [], detail: String = "",
    isAlarm: Bool = false, isLoss: Bool = false
  ) {
    self.action = action
    self.person = person
    self.files = files
    self.detail = detail
    self.isAlarm = isAlarm
    self.isLoss = isLoss
  }
}
