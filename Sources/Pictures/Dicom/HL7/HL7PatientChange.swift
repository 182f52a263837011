/// A change of a patient that the hospital announces (docs/reference/hl7.md#patients).
public struct HL7PatientChange: Sendable, Equatable {
  public enum Kind: Sendable {
    /// The patient has these values now.
    case update
    /// The former patient is the same person.
    case merge
    /// The patient's former id is replaced.
    case newID

    init?(_ trigger: String) {
      switch trigger {
      case "A08", "A31": self = .update
      case "A40", "A18", "A34", "A36", "A39": self = .merge
      case "A47", "A46": self = .newID
      default: return nil
      }
    }
  }

  public var kind: Kind
  /// The number of the line with PID, from 1.
  public var line: Int
  /// The present values. There is at least one id, and the first corresponds to the first former
  /// one.
  public var patient: HL7Patient
  /// The values in MRG, without the ids that the patient keeps. Nil for an update.
  public var former: HL7Patient?
  /// The time of the event, else that of the message.
  public var time: HL7Time?
}

extension HL7PatientChange {
  /// Returns the changes in a PID and the MRG segments after it.
  static func all(_ kind: Kind, of fields: HL7Fields, former: [HL7Fields], at time: HL7Time?)
    throws(HL7Error) -> [Self]
  {
    var stated = HL7Patient(fields)
    // An external id in MRG-4 corresponds to that in PID-2.
    if kind != .update, former.allSatisfy({ $0[1].isEmpty }) {
      let external = HL7Patient.numbers(in: 2, of: fields)
      if !external.isEmpty { stated.numbers = external }
    }
    let patient = try identified(stated, by: "PID-3", line: fields.line)
    let update = Self(kind: .update, line: fields.line, patient: patient, time: time)
    if kind == .update { return [update] }
    guard !former.isEmpty else {
      throw HL7Error(line: fields.line, rule: "MRG must follow each PID", code: .sequence)
    }
    var changes: [Self] = []
    for segment in former {
      var other = try identified(HL7Patient(former: segment), by: "MRG-1", line: segment.line)
      other.numbers = other.numbers.filter { !patient.numbers.contains($0) }
      var change = update
      // If no id changes, the hospital has merged accounts or visits.
      if let first = other.numbers.first {
        let numbers = patient.numbers
        change.kind = kind
        change.former = other
        change.patient.numbers =
          numbers.filter { $0.issuer == first.issuer }
          + numbers.filter { $0.issuer != first.issuer }
      }
      changes.append(change)
    }
    return changes
  }

  /// Drops the ids that many people share. Throws if none is left.
  private static func identified(_ stated: HL7Patient, by field: String, line: Int)
    throws(HL7Error) -> HL7Patient
  {
    var patient = stated
    patient.numbers = stated.numbers.filter { !Patient.id(from: $0.id).isEmpty }
    guard patient.ids.isEmpty else { return patient }
    let others = "placeholders and numbers of visits, accounts or insurers do not count"
    throw HL7Error(line: line, rule: "\(field) has no Patient ID; \(others)", code: .missingField)
  }
}
