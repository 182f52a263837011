/// The key `audit_required` and the table `[audit]` of a daemon's configuration.
public struct AuditSettings: Sendable, Equatable {
  /// Whether calls are recorded. Events are always recorded.
  public var isEnabled = true
  /// Whether calls that cannot be recorded are refused.
  public var isRequired = false
  /// Routine methods. Their calls are recorded only if they are refused or add to the entry.
  public var exemptMethods = AuditPolicy.exempt
  /// The actions to record for methods that the auditors' program does not know.
  public var actionNames: [String: String] = [:]
  /// Six years (45 CFR 164.316(b)(2)).
  public var retentionDays = 2192
  /// The lasting rate of one person's calls. A daemon may make ten times as many.
  public var callsPerSecond = 100
  /// The stream socket of this machine's syslog daemon; nil: no export.
  public var syslogSocket: String?

  public init() {}
}
