/// A set of words that name nobody, in several languages and scripts.
package struct Lexicon: Sendable {
  /// The words in the form of ``folded(_:)``.
  package let words: Set<String>

  /// - Parameter lists: words between spaces and line breaks.
  package init(_ lists: [String], adding other: Set<String> = []) {
    words = other.union(lists.flatMap { $0.split(whereSeparator: \.isWhitespace) }.map(Self.folded))
  }

  private static let plainLetters: [Character: Character] = [
    "AÀÁÂÃÄÅĄĂ", "CÇĆČ", "DĎĐ", "EÈÉÊËĘĚ", "GĞ", "IÌÍÎÏİ", "LŁ", "NÑŃŇ", "OÒÓÔÕÖØŐ", "RŘ",
    "SŚŠŞȘ", "TŤȚ", "UÙÚÛÜŮŰ", "YÝ", "ZŹŻŽ", "ЕЁ", "ΑΆ", "ΕΈ", "ΗΉ", "ΙΊ", "ΟΌ", "ΥΎ", "ΩΏ",
  ].reduce(into: [:]) { (all, letters: String) in
    for letter in letters.dropFirst() { all[letter] = letters.first }
  }

  /// Returns a word in capitals and without accents.
  package static func folded(_ word: Substring) -> String {
    let capitals = word.uppercased()
    if capitals.utf8.allSatisfy({ $0 < 0x80 }) { return capitals }
    return String(capitals.map { plainLetters[$0] ?? $0 })
  }

  private static let latinEndings = ["S", "ES", "E", "EN", "ER"]
  private static let cyrillicEndings = "А Я Ы И У Е Ь ОМ ЕМ ОЙ ЫЙ ИЙ АЯ ОЕ ЫЕ ИЕ ЫХ ИХ ОГО ЕГО"
    .split(separator: " ").map(String.init)

  /// Whether a folded word is listed, or is a listed one with the ending of a plural or a case.
  package func knows(_ word: String) -> Bool {
    if words.contains(word) { return true }
    let isLatin = word.first?.isASCII == true
    return (isLatin ? Self.latinEndings : Self.cyrillicEndings).contains { ending in
      // Short words with an ending are often names, such as Lunger or Hipes.
      let shortest = !isLatin ? 3 : ending == "S" ? 4 : 6
      guard word.hasSuffix(ending), word.count - ending.count >= shortest else { return false }
      return words.contains(String(word.dropLast(ending.count)))
    }
  }

  private static let longestWord = 40

  /// Divides a run of letters into known words, and returns them folded. Returns nil if that is
  /// not possible. A word can end where the case changes, as in "SagAP", and anywhere in a script
  /// without cases. A single letter of an alphabet is known.
  package static func parts(of run: Substring, knows: (String) -> Bool) -> [String]? {
    let whole = folded(run)
    if knows(whole) || run.count == 1 && run.first?.isCased == true { return [whole] }
    let letters = Array(run)
    func mayEnd(at end: Int) -> Bool {
      guard end < letters.count, letters[end - 1].isCased, letters[end].isCased else { return true }
      if letters[end].isUppercase {
        return letters[end - 1].isLowercase || letters.dropFirst(end + 1).first?.isLowercase == true
      }
      return end > 1 && letters[end - 1].isUppercase && letters[end - 2].isUppercase
    }
    // For each place that known words reach: where the last of them starts.
    var starts = [0: 0]
    for end in 1...letters.count where mayEnd(at: end) {
      starts[end] = (max(0, end - longestWord)..<end).first { start in
        // As in "tseR" and "AThorax".
        let isLetter = end - start == 1 && (start == 0 || end == letters.count)
        return starts[start] != nil
          && (isLetter && letters[start].isUppercase
            || knows(folded(Substring(letters[start..<end]))))
      }
    }
    var parts: [String] = []
    var end = letters.count
    while end > 0 {
      guard let start = starts[end] else { return nil }
      parts.append(folded(Substring(letters[start..<end])))
      end = start
    }
    return parts.reversed()
  }
}
