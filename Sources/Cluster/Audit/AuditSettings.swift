/// The settings of a daemon's audit journal: which calls it records, how long it keeps entries, and
/// where it exports them. They come from `audit_required` and the table `[audit]` of the
/// configuration file.
public struct AuditSettings: Sendable, Equatable {
  /// Whether calls are recorded in the audit journal. Events are always recorded.
  public var isEnabled = true
  /// Whether calls are refused if the audit journal cannot record them.
  public var isRequired = true
  /// The names of routine methods. Their calls are recorded only if they are refused, or if the
  /// handler adds files or a detail to the audit entry.
  public var exemptMethods = AuditPolicy.exempt
  /// The verb and the DICOM event of each method and event, by its name.
  public var actions = AuditPolicy.actions
  /// The texts that audit entries record as their action in place of an RPC method's name, keyed by
  /// that name. They give readable names to methods that `sfmedir` does not know, such as those of
  /// training.
  public var actionNames: [String: String] = [:]
  /// The number of days for which audit entries are kept. The default is six years (45 CFR
  /// 164.316(b)(2)).
  public var retentionDays = 2192
  /// The sustained rate of calls that one person may make. A daemon may make ten times as many.
  public var callsPerSecond = 100
  /// The path of the stream socket of this machine's syslog daemon, to which audit entries are
  /// exported. Nil turns the export off.
  public var syslogSocket: String?
  /// The room in MiB that is kept for entries while the disk is full. The role chooses it.
  public var reserveMebibytes = 0

  public init() {}
}
