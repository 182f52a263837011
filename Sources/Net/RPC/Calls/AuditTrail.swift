/// Records events that are no calls, such as an erasure.
public protocol AuditTrail: Sendable {
  /// Returns when the event is on stable storage.
  func record(_ event: AuditEvent) async throws
}

/// An event for the ``AuditTrail``.
public struct AuditEvent: Sendable, Equatable {
  /// A constant name, which auditors read.
  public var action: String
  /// The URI of the responsible person; empty if there is none.
  public var person: String
  public var files: [[UInt8]]
  public var detail: String
  public var isAlarm: Bool

  public init(
    action: String, person: String = "", files: [[UInt8]] = [], detail: String = "",
    isAlarm: Bool = false
  ) {
    self.action = action
    self.person = person
    self.files = files
    self.detail = detail
    self.isAlarm = isAlarm
  }
}
