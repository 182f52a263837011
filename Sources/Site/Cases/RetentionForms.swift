import Base
import Messages
import RPC
import SiteMessages

extension LegalHold {
  /// The most bytes of a reason.
  package static let reasonBytes = 200
  package static let maximumPatientIDs = 32

  /// Stands for a hold whose row does not open.
  package init(unreadable id: [UInt8]) {
    self.init(id: id, reason: "the reason cannot be read", placedBy: "an officer")
  }

  /// The hold in one phrase, such as "legal hold 3f2a9c0d41be of eva (claim 26/114)".
  package var text: String { "legal hold \(id.shortID) of \(placedBy) (\(reason))" }

  package var json: JSONObject {
    [
      "hold_id": .string(id.hex), "reason": .string(reason), "subject_id": .string(subject.hex),
      "placed_by": .string(placedBy),
      "placed_at": .string(timeText(milliseconds: placedAtMilliseconds)),
    ]
  }

  /// Returns a hold of another cluster in its stored form. Throws if it cannot be one.
  package func checked() throws(RPCError) -> LegalHold {
    guard id.count == 16, let person = line(placedBy, bytes: 1...200),
      patientIDs.count <= Self.maximumPatientIDs,
      patientIDs.allSatisfy({ $0.utf8.count <= Self.reasonBytes })
    else {
      throw RPCError(
        .invalidArgument,
        "a hold has an id, an officer, and at most \(Self.maximumPatientIDs) short Patient IDs")
    }
    return LegalHold(
      id: id, reason: try Self.reason(from: reason), placedBy: person,
      placedAtMilliseconds: placedAtMilliseconds, patientIDs: patientIDs)
  }

  /// Returns a typed reason in its stored form. Throws if it cannot be one.
  package static func reason(from typed: String) throws(RPCError) -> String {
    guard let reason = line(typed, bytes: 1...reasonBytes) else {
      throw RPCError(.invalidArgument, "a hold needs a reason of at most \(reasonBytes) bytes")
    }
    return reason
  }
}

extension [LegalHold] {
  /// The error of a change that these holds refuse.
  ///
  /// - Parameter subject: what they cover, such as "this study".
  package func refusal(of subject: String) -> RPCError {
    RPCError(
      .underHold, "\(subject) is under the " + map(\.text).listed(atMost: 3, separator: " and the ")
    )
  }
}

extension RetentionRule {
  /// The most rules of a site.
  package static let maximumCount = 100
  private static let longestYears: UInt32 = 150

  /// Stands for a rule that cannot be read, and keeps everything.
  package init(unreadable id: [UInt8]) { self.init(name: "unreadable \(id.shortID)") }

  /// Returns the rule in its stored form. Throws if it cannot be applied.
  package func checked() throws(RPCError) -> RetentionRule {
    func require(_ holds: Bool, _ rule: String) throws(RPCError) {
      guard holds else { throw RPCError(.invalidArgument, rule) }
    }
    var rule = self
    rule.name = line(name, bytes: 1...64) ?? ""
    rule.modalities = Set(modalities.map { $0.withoutOuterBlanks.uppercased() }).sorted()
    rule.labelKey = labelKey.withoutOuterBlanks.lowercased()
    rule.labelValue = labelValue.withoutOuterBlanks
    try require(!rule.name.isEmpty, "a rule needs a name of at most 64 bytes")
    try require(
      rule.modalities.count <= 32
        && rule.modalities.allSatisfy { code in
          (1...16).contains(code.utf8.count)
            && code.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
        }, "a rule takes at most 32 modalities, as codes such as CT or MG")
    try require(
      rule.labelKey.utf8.count <= Label.maximumKeyBytes && rule.labelValue.utf8.count <= 256
        && !rule.labelKey.contains { $0.isWhitespace || $0 == "=" }
        && (rule.labelValue.isEmpty || !rule.labelKey.isEmpty),
      "the label of a rule is a key without spaces, and a value of at most 256 bytes")
    try require(
      max(years, untilAge) <= Self.longestYears, "years and ages are at most \(Self.longestYears)")
    try require(years > 0 || untilAge == 0, "a rule that keeps for ever needs no age")
    return rule
  }

  /// Whether the rule has this name, in any letter case.
  package func isNamed(_ typed: String) -> Bool {
    name.lowercased() == line(typed, bytes: 1...64)?.lowercased()
  }

  /// What the rule fits, such as "CT, MR with trial=a".
  package var scopeText: String {
    let label = labelValue.isEmpty ? labelKey : "\(labelKey)=\(labelValue)"
    return (modalities.isEmpty ? "all studies" : modalities.joined(separator: ", "))
      + (label.isEmpty ? "" : " with the label \(label)")
  }

  /// How long the rule keeps, such as "10 years, and until the age of 28".
  package var periodText: String {
    if years == 0 { return "for ever" }
    return "\(years) \(years == 1 ? "year" : "years")"
      + (untilAge == 0 ? "" : ", and until the age of \(untilAge)")
  }

  package var text: String {
    "'\(name)' keeps \(scopeText) \(years == 0 ? "" : "for ")\(periodText)"
  }

  package var json: JSONObject {
    [
      "name": .string(name), "modalities": JSONValue(modalities), "label_key": .string(labelKey),
      "label_value": .string(labelValue), "years": JSONValue(years), "forever": .bool(years == 0),
      "until_age": JSONValue(untilAge),
    ]
  }
}

extension RetentionState {
  /// All states, with their names in JSON.
  package static let names: [(state: RetentionState, name: String)] = [
    (.due, "due"), (.kept, "kept"), (.held, "held"), (.noRule, "no_rule"), (.inDoubt, "in_doubt"),
  ]

  package var name: String { Self.names.first { $0.state == self }?.name ?? "unknown" }
}

extension StudyRetention {
  package var json: JSONObject {
    [
      "study_id": .string(studyID.hex), "patient_id": .string(patientID.hex),
      "state": .string(state.name), "date": .string(date), "keep_until": .string(keepUntil),
      "rule": .string(rule), "remark": .string(remark), "modalities": JSONValue(modalities),
      "files": JSONValue(files), "stored_at_milliseconds": JSONValue(storedAtMilliseconds),
      "patient": .string(patient),
    ]
  }
}

extension Decision {
  /// The digest of the list of due studies that the decision erases, or nil if it is another one.
  package var dueDigest: [UInt8]? {
    guard erasure != nil, let start = statement.firstRange(of: " (due, list ") else { return nil }
    return [UInt8](hex: String(statement[start.upperBound...].dropLast()))
  }

  /// The limits of the long list that the decision erases, or nil if it names its studies.
  package var listLimits: ListPart? {
    func word(after start: String) -> String? {
      statement.firstRange(of: start).map {
        String(statement[$0.upperBound...].prefix { $0 != " " })
      }
    }
    guard dueDigest != nil, let kept = word(after: " kept until "),
      let stored = word(after: " stored until ")
    else { return nil }
    return ListPart(keptUntil: kept, storedUntil: stored)
  }
}

/// Returns a text with single spaces between its words, or nil if it has a control character or
/// another size.
private func line(_ text: String, bytes: ClosedRange<Int>) -> String? {
  let words = text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
  let isPlain = words.unicodeScalars.allSatisfy { $0.properties.generalCategory != .control }
  return isPlain && bytes.contains(words.utf8.count) ? words : nil
}
