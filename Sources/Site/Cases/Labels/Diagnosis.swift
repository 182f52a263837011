import Dicom
import Messages

/// The rule of which diagnoses leave their site (docs/formats/labels.md#who-sees-what).
///
/// A diagnosis is free text, and can hold a name or a date. So it leaves by itself only if all its
/// parts are known.
public enum Diagnosis {
  /// Returns the form that all spellings of a value share: in lower case, with single spaces.
  public static func normalForm(_ value: String) -> String {
    value.lowercased().split(whereSeparator: \.isWhitespace).joined(separator: " ")
  }

  /// Whether a value consists of known codes, known words and small numbers, and has no date.
  public static func isKnown(_ value: String) -> Bool {
    guard value.utf8.count <= Label.maximumValueBytes else { return false }
    let pieces = value.split { $0.isWhitespace || ",;|()".contains($0) }
    let rest = pieces.map { isCodes($0) ? "code" : $0 }
    let phrase = Phrase(rest.joined(separator: " "))
    guard !phrase.tokens.isEmpty, phrase.isPlain, !phrase.hasNumber(longerThan: 3),
      !phrase.hasDate, !phrase.hasPartOfDate, phrase.spelledWords.allSatisfy({ $0.count <= 3 }),
      // "2-3" is a grade, and "17/3" or "3.4" a day.
      phrase.barePairs.allSatisfy({ $0.joint != "." && max($0.one, $0.other) <= 5 })
    else { return false }
    var words: [String] = []
    for (index, token) in phrase.tokens.enumerated() where token.number == nil {
      if let parts = Lexicon.parts(of: token.text, knows: knows) {
        words += parts
      } else if token.text.utf8.count > 2 || !phrase.touchesNumber(at: index) {
        return false
      }
    }
    // "Baker cyst" is a diagnosis, and "Baker" alone a person.
    return zip(words.indices, words).allSatisfy { index, word in
      !Lexicon.namesOfPeople.words.contains(word)
        || words[max(0, index - 2)..<min(words.count, index + 3)].contains(where: isFinding)
    }
  }

  private static func knows(_ word: String) -> Bool {
    Lexicon.qualifiers.knows(word) || Lexicon.namesOfPeople.words.contains(word) || isFinding(word)
  }

  private static func isFinding(_ word: String) -> Bool {
    Lexicon.findings.knows(word) || isCompound(word)
  }

  /// Whether a word joins medical stems with a finding or a medical ending, as "hepatomegaly" and
  /// "Meniskusriss" do.
  private static func isCompound(_ word: String) -> Bool {
    let letters = Array(word)
    guard (6...48).contains(letters.count) else { return false }
    // For each place that prefixes and stems reach: whether a stem is among them.
    var reached = [0: false]
    for start in letters.indices {
      guard let hasStem = reached[start] else { continue }
      let tail = String(letters[start...])
      if hasStem && Lexicon.endings.knows(tail)
        || start > 0 && tail.count >= 4 && Lexicon.findings.knows(tail)
      {
        return true
      }
      for end in start + 1..<letters.count where end - start >= 2 {
        let part = String(letters[start..<end])
        if Lexicon.stems.words.contains(part) {
          reached[end] = true
          if "OISN".contains(letters[end]) { reached[end + 1] = true }
        } else if Lexicon.prefixes.words.contains(part) {
          reached[end] = reached[end] ?? hasStem
        }
      }
    }
    return false
  }

  /// Whether a piece is a code, or several that "+", "&" or "/" joins.
  private static func isCodes(_ piece: Substring) -> Bool {
    let codes = piece.uppercased().split { "+&†*!".contains($0) }
    return !codes.isEmpty
      && codes.allSatisfy {
        isCode($0) || $0.split(separator: "/", omittingEmptySubsequences: false).allSatisfy(isCode)
      }
  }

  private static func isCode(_ code: Substring) -> Bool {
    if let colon = code.firstIndex(of: ":") {
      let rest = code[colon...].dropFirst()
      let digits = rest.allSatisfy { $0.isASCII && $0.isNumber } ? rest.count : 0
      return code[..<colon] == "HP" && digits == 7 && rest.first == "0"
        || code[..<colon] == "ORPHA" && (1...5).contains(digits)
        || Lexicon.systems.words.contains(String(code[..<colon].filter(\.isLetter))) && isCode(rest)
    }
    let shape = PublicCode.shape(of: code)
    if code.hasPrefix("RID") {
      return shape.count <= 8 && shape.dropFirst(3).allSatisfy { $0 == "9" }
    }
    // A morphology of ICD-O, such as 9440/3.
    if ["9999/9", "A9999/9", "A-9999/9"].contains(shape) {
      return "89".contains(code.suffix(6).prefix(1)) && (shape == "9999/9" || code.first == "M")
    }
    let halves = shape.split(separator: ".", omittingEmptySubsequences: false)
    guard halves.count == 2 else {
      return ["A99", "A999", "A9999", "A99A", "A999A", "A99999A", "AA99", "9A99"].contains(shape)
        || PublicCode.isSnomedConcept(code)
    }
    // ICD-9.
    if halves[0] == "999" { return ["9", "99"].contains(halves[1]) }
    // ICD-10 with its national forms, and ICD-11. Letters after the point could spell a name.
    let tail = code.suffix(halves[1].count)
    return ["A99", "A9A", "AA99", "9A99", "AA9A", "9A9A"].contains(halves[0])
      && (1...4).contains(tail.count) && halves[1].allSatisfy("A9-".contains)
      && tail.count { $0.isLetter && $0 != "X" } <= 2
  }
}
