import Messages
import SiteMessages

/// A patient, study, series or file as a person has named it.
package enum CaseName: Hashable, Sendable {
  case path(String)
  case id(Subject)
  /// The SHA-256 of a file.
  case digest([UInt8])
  case uid(String)
  case accession(String)
  /// A Patient ID.
  case patient(String)
  /// The study of a patient on a day, which has the form YYYYMMDD. The patient is a Patient ID, or
  /// the digits of an id.
  case day(patient: String, date: String)

  /// The number of unmatched names of a table for which ``similar`` ones are looked up.
  package static let explainedCount = 50

  /// The name as a text for messages.
  package var text: String {
    switch self {
    case .id(let subject): subject.bytes.hex
    case .digest(let digest): digest.hex
    case .path(let text), .uid(let text), .accession(let text), .patient(let text): text
    case .day(let patient, let date):
      "\(patient) on \(date.prefix(4))-\(date.dropFirst(4).prefix(2))-\(date.suffix(2))"
    }
  }

  /// The word for the kind of name, in JSON.
  package var kind: String {
    switch self {
    case .path: "path"
    case .id: "id"
    case .digest: "digest"
    case .uid: "uid"
    case .accession: "accession"
    case .patient: "patient"
    case .day: "patient_and_date"
    }
  }

  /// The name in a request to the owner's daemon. A path has none, because only the client can read
  /// the files there.
  package var name: SubjectTarget.Name? {
    switch self {
    case .path: nil
    case .id(let subject): .id(subject.bytes)
    case .digest(let digest): .fileDigest(digest)
    case .uid(let uid): .uid(uid)
    case .accession(let number): .accession(number)
    case .patient(let id): .patient(id)
    case .day(let patient, let date): .day(PatientDay(patient: patient, date: date))
    }
  }

  /// Says that nothing stored has this name.
  package var absence: String {
    switch self {
    case .id(let subject): "this site has no \(subject.level.name) \(text)"
    case .digest: "no stored file has the SHA-256 \(text)"
    case .path: "\(text) is not stored"
    case .uid: "no stored study, series or instance has the UID \(text)"
    case .accession: "no stored study has the accession number \(text)"
    case .patient: "no stored patient has the Patient ID \(text)"
    case .day: "no study of the patient \(text) is stored"
    }
  }

  /// The names that a spreadsheet or a typist may have turned into this one. They are only
  /// suggested, because each may be another patient's.
  package var similar: [CaseName] {
    func forms(of id: String) -> [String] {
      guard id.utf8.allSatisfy({ (0x30...0x39).contains($0) }) else {
        return [id.uppercased(), id.lowercased()].filter { $0 != id }
      }
      let digits = id.drop { $0 == "0" }
      return stride(from: 0, through: 16 - digits.count, by: 1)
        .map { String(repeating: "0", count: $0) + digits }.filter { $0 != id && !$0.isEmpty }
    }
    return switch self {
    case .accession(let number): forms(of: number).map(Self.accession)
    case .patient(let id): forms(of: id).map(Self.patient)
    case .day(let patient, let date): forms(of: patient).map { .day(patient: $0, date: date) }
    default: []
    }
  }

  /// Suggests one of ``similar`` that is stored, and names the likely cause.
  package func suggestion(of stored: CaseName) -> String {
    "\(stored.text) is stored: "
      + (stored.text.count == text.count
        ? "ids differ by their letter case"
        : "a spreadsheet may have changed the leading zeros, so format the column as text")
  }
}
