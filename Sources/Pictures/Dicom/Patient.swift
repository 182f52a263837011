/// The values from which a patient's usual id and pseudonym are derived: the Patient ID and the
/// birth date (docs/formats/ids.md).
///
/// The issuer of the id does not count, because a PACS adds it to some copies only. The birth date
/// separates people who have the same id.
public struct Patient: Hashable, Sendable {
  /// The Patient ID, by which people name the patient. It is empty if it is missing or a
  /// placeholder.
  public let id: String
  /// The values that identify the patient, and are equal for all that patient's files: the Patient
  /// ID and the birth date. If the file has no Patient ID, the only value is the UID of its study.
  /// If that is missing too, the array is empty.
  public let name: [String]

  /// Creates a patient from the values that a DICOM file states.
  ///
  /// - Parameters:
  ///   - stated: the Patient ID. A placeholder such as ANONYMOUS counts as missing.
  ///   - birthDate: the date as YYYYMMDD, or empty.
  ///   - study: the Study Instance UID, which identifies the patient if the Patient ID is missing.
  public init(id stated: String, birthDate: String = "", study: String = "") {
    id = Self.id(from: stated)
    name = !id.isEmpty ? [id, Self.birthDate(from: birthDate)] : study.isEmpty ? [] : [study]
  }

  /// Returns a birth date as YYYYMMDD, or an empty text if it is a placeholder. Anonymisers write
  /// the first day of a century.
  public static func birthDate(from text: String) -> String { text > "19000101" ? text : "" }

  /// Returns a Patient ID without surrounding spaces, or an empty text if it is a placeholder, such
  /// as ANONYMOUS or 0000.
  public static func id(from text: String) -> String {
    var trimmed = text.drop(while: \.isWhitespace)
    while trimmed.last?.isWhitespace == true { trimmed.removeLast() }
    let letters = Vocabulary.words(in: text).joined()
    func isAll(_ filler: Character) -> Bool { letters.allSatisfy { $0 == filler } }
    let isFilling = isAll("0") || isAll("X") || isAll("9") && letters.count > 4
    return isFilling || placeholders.contains(letters) ? "" : String(trimmed)
  }

  private static let placeholders = Set(
    Vocabulary.words(
      in: """
        ANON ANONYM ANONYME ANONYMOUS ANONYMIZED ANONYMISED ANONYMISIERT ANONIMO ANONID
        ANONYMOUSID ANONYMIZEDID ANONYMOUSPATIENT UNKNOWN UNKNOWNID UNKNOWNPATIENT UNBEKANNT INCONNU
        NONE NULL NIL NA NN NOID NONAME NOTAVAILABLE EMPTY BLANK REMOVED REDACTED DEIDENTIFIED
        PATIENT PATIENTID ID DEFAULT DUMMY EMERGENCY NOTFALL TEMP TEST
        """))
}
