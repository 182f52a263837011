/// How auditors and the export see the entries of one method or event.
public struct AuditAction: Sendable, Equatable {
  let verb: String
  let event: DicomEvent
  /// The verb of a call that has succeeded without any file or detail, or nil if it is `verb`.
  let emptyVerb: String?

  public init(_ verb: String, _ event: DicomEvent, ifEmpty emptyVerb: String? = nil) {
    self.verb = verb
    self.event = event
    self.emptyVerb = emptyVerb
  }
}

/// The kinds of messages of PS3.15 A.5.3.
public enum DicomEvent: Sendable {
  case query, read, updated, deleted, sent, received, auditUsed, security

  var id: (code: String, meaning: String) {
    switch self {
    case .query: ("110112", "Query")
    case .read, .updated, .deleted: ("110103", "DICOM Instances Accessed")
    case .sent, .received: ("110104", "DICOM Instances Transferred")
    case .auditUsed: ("110101", "Audit Log Used")
    case .security: ("110113", "Security Alert")
    }
  }

  var actionCode: String {
    switch self {
    case .query, .security: "E"
    case .read, .sent, .auditUsed: "R"
    case .received: "C"
    case .updated: "U"
    case .deleted: "D"
    }
  }
}
