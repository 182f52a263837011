import Messages

/// Records events other than RPC calls, such as an erasure, in a daemon's audit journal.
public protocol AuditTrail: Sendable {
  /// Writes an event to the audit journal, and returns when it is on stable storage.
  func record(_ event: AuditEvent) async throws
  /// Whether this daemon must keep deleted data beyond its normal expiry. This is true while any
  /// daemon of the cluster has an unacknowledged alarm about possible data loss.
  var holdsExpiry: Bool { get }
  /// Returns the explanatory text of this daemon's last alarm with the name `action` (see
  /// ``AuditEvent/action``), also from before a restart. Returns nil if there is no such alarm, or
  /// if a person has acknowledged it more than `days` days ago.
  func detail(ofAlarm action: String, withinDays days: Int) -> String?
}

extension AuditTrail {
  public var holdsExpiry: Bool { false }
  public func detail(ofAlarm action: String, withinDays days: Int) -> String? { nil }
}

/// An event for the ``AuditTrail``.
public struct AuditEvent: Sendable, Equatable {
  /// The name of what has happened: a constant text that auditors read.
  public var action: String
  /// The person who is responsible for the event, as the URI of that person's ``Identity``; empty
  /// if there is none.
  public var person: String
  public var files: [[UInt8]]
  public var detail: String
  /// Whether the event is an alarm, which stays open until a person acknowledges it.
  public var isAlarm: Bool
  /// Whether the event is an alarm that says that data may be lost. Until a person acknowledges
  /// such an alarm, the cluster keeps deleted data beyond its normal expiry.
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
