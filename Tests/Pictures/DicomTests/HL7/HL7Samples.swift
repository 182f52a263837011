import Testing

@testable import Dicom

/// Returns a message of a type, such as "ADT^A08".
///
/// - Parameter rest: the fields from MSH-10 on.
func hl7Message(
  _ type: String, _ segments: [String], at time: String = "20260302120000", rest: String = "1|P|2.5"
) -> [UInt8] {
  let header = "MSH|^~\\&|RIS|NORTH|ARCHIVE|SOUTH|\(time)||\(type)|\(rest)"
  return Array(([header] + segments).joined(separator: "\r").utf8)
}

/// Returns a segment with values under the numbers of their fields.
func hl7Segment(_ name: String, _ values: [Int: String]) -> String {
  ([name] + (1...(values.keys.max() ?? 1)).map { values[$0] ?? "" }).joined(separator: "|")
}

/// Returns an ORU message for the accession number A1.
func hl7Result(_ segments: [String], status: String = "F", set: String = "") -> [UInt8] {
  let order = hl7Segment("OBR", [3: "A1", 4: "PE^Suspected pulmonary embolism", 25: status])
  return hl7Message("ORU^R01", [order] + segments, rest: "1|P|2.5||||||\(set)")
}

/// Reads the only result of an ORU message with these segments.
func readResult(_ segments: [String], status: String = "F") throws -> HL7Result {
  let message = HL7Message(hl7Result(segments, status: status))
  return try #require(message.results.first, "\(message.content)")
}

extension HL7Message {
  var results: [HL7Result] { if case .results(let all) = content { all } else { [] } }
  var changes: [HL7PatientChange] { if case .changes(let all) = content { all } else { [] } }
  /// The reason why the message is malformed, or empty.
  var rule: String { if case .malformed(let error) = content { error.rule } else { "" } }
}

extension HL7Result {
  var texts: [String] { reports.map(\.record.text) }
  var statuses: [ReportRecord.Status?] { reports.map(\.record.status) }
}
