/// The names, ids and dates in a DICOM file that could identify its patient. Pseudonymisation
/// searches for them, because no file for another site may contain one.
package struct PatientValues: Sendable {
  /// The values in capitals, each of which is compared with whole words and numbers.
  private var words: Set<String> = []
  /// The values that are searched for at any place, also in binary values.
  private var needles: Set<[UInt8]> = []
  /// The true dates. They are searched for only in attributes, because pixels have a text such as
  /// 20220222 by chance.
  private(set) var days = TrueDays([])
  /// The folded words of the names and ids, also those that the vocabulary has.
  private var nameWords: Set<String> = []
  private var initials: Set<String> = []
  /// The digits of each id that has at least three, without leading zeros.
  private var idDigits: Set<String> = []

  private static let ids: [DicomTag] = [
    .patientID, .accession, .birthDate, DicomTag(0x0010, 0x1000, .lo),
    DicomTag(0x0010, 0x1090, .lo), DicomTag(0x0038, 0x0010, .lo),
  ]
  private static let names: [DicomTag] = [
    .patientName, DicomTag(0x0010, 0x1001, .pn), DicomTag(0x0010, 0x1005, .pn),
    DicomTag(0x0010, 0x1060, .pn),
  ]
  private static let otherIDs = DicomTag(0x0010, 0x1002, .sq)
  /// The most values to search for, which bounds the time of a search.
  private static let maximumNeedles = 64

  package init(id: String) { add(id) }

  init(_ set: DataSet) {
    days = TrueDays(set)
    let letters = Phrase(set.string(.patientName) ?? "").tokens.prefix(2).map {
      Lexicon.folded($0.text.prefix(1))
    }
    initials = [letters.joined(), letters.reversed().joined()]
    for owner in [set] + set.items(Self.otherIDs).prefix(8) {
      for tag in Self.ids + Self.names {
        let separators = tag.vr == .pn ? "\\^=, _" : "\\"
        for value in owner.string(tag)?.split(whereSeparator: separators.contains) ?? [] {
          add(String(value))
          if tag != .birthDate { addWords(of: String(value), isName: tag.vr == .pn) }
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

  private mutating func addWords(of value: String, isName: Bool) {
    let tokens = Phrase(isName ? value : Patient.id(from: value)).tokens
    let digits = tokens.filter { $0.number != nil }.map(\.text).joined().drop { $0 == "0" }
    if !isName, digits.count >= 3 { idDigits.insert(String(digits)) }
    // Ids such as CT-0417 begin with the modality.
    guard isName || digits.isEmpty else { return }
    for token in tokens where token.number == nil && token.text.utf8.count > 1 {
      let word = Lexicon.folded(token.text)
      // These titles are also a modality and a unit.
      if word != "MR", word != "MS" { nameWords.insert(word) }
    }
  }

  private mutating func add(needle: [UInt8]) {
    let shortest = needle.allSatisfy(\.isDigit) ? 8 : 5
    guard needle.count >= shortest, Set(needle).count > 3, needles.count < Self.maximumNeedles
    else { return }
    needles.insert(needle)
  }

  func isName(_ folded: String) -> Bool { nameWords.contains(folded) }

  func isInitials(_ folded: String) -> Bool { initials.contains(folded) }

  /// Whether the numbers of a text give a true date or an id, also in parts.
  func occur(inNumbersOf phrase: Phrase) -> Bool {
    let numbers = phrase.tokens.filter { $0.number != nil }.map(\.text)
    let all = ArraySlice(numbers.joined().utf8)
    return days.occur(in: phrase)
      || idDigits.contains { id in
        numbers.contains { $0.drop { $0 == "0" } == id }
          || id.count >= 5 && all.firstOffset(of: Array(id.utf8)) != nil
      }
  }

  /// Whether a value that is copied, such as numbers or a UID, contains one of the patient's
  /// values.
  func occur(in bytes: ArraySlice<UInt8>, as vr: ValueRepresentation, isBigEndian: Bool = false)
    -> Bool
  {
    if occur(in: bytes, shortest: 5) { return true }
    var numbers: [ArraySlice<UInt8>]
    switch vr {
    case .ds, .is, .ui, .sh:
      if bytes.count < 5 { return false }
      if days.plain.contains(where: { bytes.firstOffset(of: $0) != nil }) { return true }
      // The digits after a decimal point are as good as random.
      numbers =
        vr == .ds
        ? bytes.split(separator: 0x5C).map { $0.prefix { $0 != 0x2E }.filter(\.isDigit)[...] }
        : bytes.split { !$0.isDigit }
      if vr == .ds, bytes.count <= 10, days.occur(inNumber: bytes.filter(\.isDigit)[...]),
        bytes.count(where: \.isDigit) == 8
      {
        return true
      }
    case .ul, .sl, .fl, .fd:
      numbers = (bytes.numbers(as: vr, isBigEndian: isBigEndian) ?? []).compactMap {
        abs($0) < 10_000 ? nil : Int(exactly: abs($0)).map { ArraySlice(String($0).utf8) }
      }
    default: return false
    }
    if numbers.count >= 3, numbers.contains(where: { $0.count == 4 }),
      days.occur(inNumbers: numbers.map { Int(String(decoding: $0, as: UTF8.self)) ?? 0 })
    {
      return true
    }
    numbers.removeAll { $0.count < 5 }
    return numbers.contains {
      let text = String(decoding: $0, as: UTF8.self)
      return days.occur(inNumber: $0) || words.contains(text)
        || text.count > 5 && idDigits.contains(text)
    }
  }

  /// Whether the bytes contain one of the patient's identifying values, such as a name or an id.
  /// Values with fewer than `shortest` bytes are ignored, because pixels contain such values by
  /// chance.
  package func occur(in bytes: ArraySlice<UInt8>, shortest: Int = 6) -> Bool {
    needles.contains { $0.count >= shortest && bytes.firstOffset(of: $0) != nil }
  }
}
