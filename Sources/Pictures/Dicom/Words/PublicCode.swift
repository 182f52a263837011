/// The forms of the codes in public coding schemes.
package enum PublicCode {
  /// Returns the text with "A" for each capital and "9" for each digit.
  package static func shape(of text: some StringProtocol) -> String {
    String(decoding: text.utf8.map { $0.isDigit ? 0x39 : $0.isCapital ? 0x41 : $0 }, as: UTF8.self)
  }

  /// Whether a value has the form of the codes of DICOM, SNOMED or LOINC.
  static func fits(_ value: String, scheme: String) -> Bool {
    let halves = value.split(separator: "-", omittingEmptySubsequences: false)
    switch scheme {
    case "DCM": return shape(of: value) == "999999" && value.hasPrefix("1")
    case "SCT": return isSnomedConcept(value[...])
    case "SRT", "SNM3", "99SDM":
      return halves.count == 2 && (1...2).contains(halves[0].count) && value.utf8.count <= 9
        && value.utf8.first?.isCapital == true && halves[1].contains(where: \.isNumber)
        && halves.joined().utf8.allSatisfy { $0.isDigit || $0.isCapital }
    case "LN":
      return halves.count == 2 && halves[0].count <= 6 && halves[1].count == 1
        && halves.joined().utf8.allSatisfy(\.isDigit)
    default: return false
    }
  }

  /// Whether digits are the id of a concept of SNOMED CT: they name that partition, end with the
  /// check digit of Verhoeff, and are no date.
  package static func isSnomedConcept(_ text: Substring) -> Bool {
    guard (6...18).contains(text.utf8.count), text.utf8.allSatisfy(\.isDigit), text.first != "0",
      ["00", "10"].contains(text.dropLast().suffix(2))
    else { return false }
    if text.count == 8, CalendarDay(String(text)) != nil { return false }
    let permutation = [1, 5, 7, 6, 2, 8, 3, 0, 9, 4]
    var check = 0
    for (place, byte) in text.utf8.reversed().enumerated() {
      let digit = (0..<place % 8).reduce(Int(byte) - 0x30) { digit, _ in permutation[digit] }
      // The product in the dihedral group of order 10.
      let turn = (check < 5 ? check + digit : 10 + check - digit) % 5
      check = (check < 5) == (digit < 5) ? turn : turn + 5
    }
    return check == 0
  }
}
