import Base
import FoundationEssentials
import Messages
import RPC

/// An entry as DICOM audit messages (PS3.15 A.5) in syslog frames (A.6, RFC 5424 and RFC 5425).
struct DicomMessage {
  /// The most file ids in one message. The limit keeps usual messages below the 8 KiB that
  /// receivers accept by default.
  private static let filesPerMessage = 10
  private static let privateScheme = "99SFMEDIR"

  private let entry: AuditEntry
  private let hash: [UInt8]
  private let verb: String
  private let event: DicomEvent
  private let node: Identity?
  private let time: String

  init(_ entry: AuditEntry, hash: [UInt8], actions: [String: AuditAction]) {
    self.entry = entry
    self.hash = hash
    verb = entry.verb(in: actions)
    let usual = actions[entry.action]?.event ?? .security
    event = entry.alarm || entry.refused ? .security : usual
    node = Identity(uri: entry.node)
    // The style truncates, so add half a millisecond against rounding errors.
    let seconds = (Double(min(entry.timeMilliseconds, 1 << 47)) + 0.5) / 1000
    time = Date.ISO8601FormatStyle(includingFractionalSeconds: true)
      .format(Date(timeIntervalSince1970: seconds))
  }

  var frames: [UInt8] {
    // Facility 10 (security) with the severity warning or notice.
    let priority = entry.alarm || entry.refused ? 84 : 85
    let host = node.map { "\($0.name).\($0.site).\($0.cluster)" } ?? "-"
    let start =
      "<\(priority)>1 \(time) \(host) sfmedir - DICOM+RFC3881 - "
      + #"<?xml version="1.0" encoding="UTF-8"?>"#
    let common = identification + participants + source + subject
    return stride(from: 0, to: max(1, entry.files.count), by: Self.filesPerMessage).flatMap {
      let files = entry.files[$0...].prefix(Self.filesPerMessage).map(file).joined()
      let message = start + element("AuditMessage", [:], common + files)
      return Array("\(message.utf8.count) \(message)".utf8)
    }
  }

  private var identification: String {
    var content = code("EventID", event.id.code, "DCM", event.id.meaning)
    if entry.refused {
      content += code("EventTypeCode", "110132", "DCM", "Use of Restricted Function")
    } else {
      content += code("EventTypeCode", entry.shortAction, Self.privateScheme, verb)
    }
    content += element("EventOutcomeDescription", [:], escaped(entry.outcome))
    let failed = entry.outcome != "OK" && entry.outcome != AuditEntry.begun
    return element(
      "EventIdentification",
      [
        "EventActionCode": event.actionCode, "EventDateTime": time,
        "EventOutcomeIndicator": failed ? "4" : "0",
      ], content)
  }

  private var participants: String {
    func participant(_ id: String, isRequestor: Bool, _ role: String) -> String {
      if id.isEmpty { return "" }
      return element(
        "ActiveParticipant", ["UserID": id, "UserIsRequestor": "\(isRequestor)"], role)
    }
    let source = code("RoleIDCode", "110153", "DCM", "Source Role ID")
    let destination = code("RoleIDCode", "110152", "DCM", "Destination Role ID")
    let roles: (caller: String, node: String) =
      switch event {
      case .query, .received: (source, destination)
      case .sent: (destination, source)
      default: ("", "")
      }
    let person = entry.person == entry.caller ? "" : entry.person
    return participant(person, isRequestor: true, "")
      + participant(entry.caller, isRequestor: person.isEmpty, roles.caller)
      + participant(entry.node, isRequestor: false, roles.node)
  }

  private var source: String {
    element(
      "AuditSourceIdentification",
      ["AuditEnterpriseSiteID": node?.site ?? "", "AuditSourceID": entry.node],
      element("AuditSourceTypeCode", ["csd-code": "4"]))
  }

  /// The daemon's journal as an object, with the fields for which DICOM has no place.
  private var subject: String {
    let description = entry.detail.isEmpty ? entry.action : "\(entry.action): \(entry.detail)"
    let details = [
      (event == .security ? "Alert Description" : "Description", description),
      ("Purpose", entry.purpose), ("Trace", entry.traceID.hex),
      ("Sequence", "\(entry.sequence)"), ("Hash", hash.hex),
    ].filter { !$1.isEmpty }.map {
      element("ParticipantObjectDetail", ["type": $0, "value": base64($1)])
    }
    let name =
      event == .query
      ? element("ParticipantObjectQuery", [:], base64(entry.action))
      : element("ParticipantObjectName", [:], "Security Audit Log")
    return object(
      entry.node, role: event == .query ? "3" : "13",
      code("ParticipantObjectIDTypeCode", "12", "RFC-3881", "URI") + name + details.joined())
  }

  private func file(_ id: [UInt8]) -> String {
    object(
      id.hex, role: "3",
      code("ParticipantObjectIDTypeCode", "file", Self.privateScheme, "File ID")
        + element("ParticipantObjectName", [:], "file"))
  }

  private func object(_ id: String, role: String, _ content: String) -> String {
    element(
      "ParticipantObjectIdentification",
      [
        "ParticipantObjectID": id, "ParticipantObjectTypeCode": "2",
        "ParticipantObjectTypeCodeRole": role,
      ], content)
  }

  private func code(_ name: String, _ code: String, _ scheme: String, _ meaning: String) -> String {
    element(name, ["csd-code": code, "codeSystemName": scheme, "originalText": meaning])
  }

  private func element(
    _ name: String, _ attributes: KeyValuePairs<String, String>, _ content: String = ""
  ) -> String {
    let start = name + attributes.map { " \($0.key)=\"\(escaped($0.value))\"" }.joined()
    return content.isEmpty ? "<\(start)/>" : "<\(start)>\(content)</\(name)>"
  }

  private func base64(_ text: String) -> String { Data(text.utf8).base64EncodedString() }

  /// Escapes a text for XML. The result is ASCII, so the message needs no byte order mark.
  private func escaped(_ text: String) -> String {
    var result = ""
    for scalar in text.harmless(1000).unicodeScalars {
      switch scalar {
      case "<", ">", "&", "\"", "\u{80}"...: result += "&#\(scalar.value);"
      default: result.unicodeScalars.append(scalar)
      }
    }
    return result
  }
}
