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
    let isFilling =
      ["0", "X"].contains { filler in letters.allSatisfy { $0 == filler } }
      || letters.count > 4 && letters.allSatisfy { $0 == "9" }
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

/// The names, ids and dates in a DICOM file that could identify its patient. Pseudonymisation
/// searches for them, because no file for another site may contain one.
package struct PatientValues: Sendable {
  /// The values in capitals, each of which is compared with whole words and numbers.
  private var words: Set<String> = []
  /// The values that are searched for at any place, also in binary values.
  private var needles: Set<[UInt8]> = []
  /// The true dates. They are searched for only in attributes, because pixels have a text such as
  /// 20220222 by chance.
  private var days: Set<[UInt8]> = []

  private static let ids: [DicomTag] = [
    .patientID, .accession, .birthDate, DicomTag(0x0010, 0x1000, .lo),
    DicomTag(0x0010, 0x1090, .lo), DicomTag(0x0038, 0x0010, .lo),
  ]
  private static let names: [DicomTag] = [
    .patientName, DicomTag(0x0010, 0x1001, .pn), DicomTag(0x0010, 0x1005, .pn),
    DicomTag(0x0010, 0x1060, .pn),
  ]
  /// The dates of study, series, acquisition and content. A true one would reveal the shift of all.
  private static let dates = (0x0020...0x0023).map { DicomTag(0x0008, $0, .da) }
  private static let otherIDs = DicomTag(0x0010, 0x1002, .sq)
  /// The most values to search for, which bounds the time of a search.
  private static let maximumNeedles = 64

  package init(id: String) { add(id) }

  init(_ set: DataSet) {
    for day in Self.dates.compactMap({ CalendarDay(set.string($0)) }) where day.number > 0 {
      days.insert(Array(day.text.utf8))
    }
    for owner in [set] + set.items(Self.otherIDs).prefix(8) {
      for tag in Self.ids + Self.names {
        let separators = tag.vr == .pn ? "\\^=, _" : "\\"
        for value in owner.string(tag)?.split(whereSeparator: separators.contains) ?? [] {
          add(String(value))
        }
        // The same values in the file's character set.
        for value in owner.bytes(tag)?.prefix(1024).unpadded
          .split(whereSeparator: separators.utf8.contains) ?? []
        where value.contains(where: { $0 >= 0x80 || $0 == 0x1B }) { add(needle: Array(value)) }
      }
    }
  }

  private mutating func add(_ stated: String) {
    let value = Patient.id(from: stated)
    let capitals = value.uppercased()
    // Measurements have such numbers by chance.
    let shortest = value.utf8.allSatisfy(\.isDigit) ? 5 : 2
    guard value.utf8.count >= shortest, !Vocabulary.allowed.contains(capitals) else { return }
    words.insert(Vocabulary.words(in: value).joined(separator: " "))
    for form in [value, capitals] { add(needle: Array(form.utf8)) }
  }

  private mutating func add(needle: [UInt8]) {
    let shortest = needle.allSatisfy(\.isDigit) ? 8 : 5
    guard needle.count >= shortest, Set(needle).count > 3, needles.count < Self.maximumNeedles
    else { return }
    needles.insert(needle)
  }

  /// Whether the value of an attribute contains one of the patient's values.
  func occur(in bytes: ArraySlice<UInt8>, as vr: ValueRepresentation) -> Bool {
    if occur(in: bytes, shortest: 5) { return true }
    guard [.cs, .ds, .is, .ui, .sh].contains(vr) else { return false }
    if days.contains(where: { bytes.firstOffset(of: $0) != nil }) { return true }
    let text = String(decoding: bytes, as: UTF8.self)
    // The digits after a decimal point are as good as random.
    let values =
      vr == .ds ? text.split(separator: "\\").map { $0.prefix { $0 != "." } } : [text[...]]
    let found = values.flatMap { Vocabulary.words(in: String($0)) }
    if !words.isDisjoint(with: found) { return true }
    let phrases = words.filter { $0.utf8.contains(0x20) }
    return phrases.contains { " \(found.joined(separator: " ")) ".contains(" \($0) ") }
  }

  /// Whether the bytes contain one of the patient's identifying values, such as a name or an id.
  /// Values with fewer than `shortest` bytes are ignored, because pixels contain such values by
  /// chance.
  package func occur(in bytes: ArraySlice<UInt8>, shortest: Int = 6) -> Bool {
    needles.contains { $0.count >= shortest && bytes.firstOffset(of: $0) != nil }
  }
}
