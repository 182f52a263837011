import Words

extension Attribute {
  /// How a typed value is compared with a stated one. They match if the key of the first is among
  /// the keys of the second, so an index needs only to compare keys.
  package enum Matching: Sendable {
    /// Equal normal forms, without regard to case. Commas separate typed values.
    case code(@Sendable (String) -> String)
    /// A code that must be one of these.
    case choice([String], @Sendable (String) -> String)
    /// The same words in the same order. Case, accents and punctuation do not count, and an umlaut
    /// may be written with an e.
    case words
    /// A family name, alone or with given names, in any order. Titles do not count.
    case personName

    private static let titles: Set = ["dr", "prof", "med", "md", "phd", "mr", "mrs", "ms", "mme"]
    private static let apostrophes = Set("'’‘`´ʼ")
    /// The most words of a name that are combined. Each doubles the number of keys.
    private static let combinedWords = 5

    var name: String {
      switch self {
      case .code, .choice: "code"
      case .words: "words"
      case .personName: "name"
      }
    }

    /// Whether people type free text, which may contain commas.
    package var isText: Bool { name != "code" }

    /// Returns the form in which lists of values and the HTTP API show a value.
    package func normalForm(of text: String) -> String {
      switch self {
      case .code(let normal), .choice(_, let normal): normal(text)
      case .words, .personName: text
      }
    }

    /// Returns the key of a typed value. It is empty if the value names nothing.
    package func key(ofTyped text: String) -> String {
      switch self {
      case .code, .choice: normalForm(of: text).lowercased()
      case .words: Self.words(in: text[...]).joined(separator: " ")
      case .personName: Self.key(Self.names(in: text[...]))
      }
    }

    /// Returns the keys by which a stated value is found. None is empty.
    package func keys(ofStated text: String) -> Set<String> {
      var keys: Set = [key(ofTyped: text)]
      if case .words = self {
        // L'Hôpital is also typed L Hopital.
        keys.insert(key(ofTyped: String(text.map { Self.apostrophes.contains($0) ? " " : $0 })))
      }
      if case .personName = self {
        // A name may be repeated in other scripts (PS3.5, section 6.2.1).
        for spelling in text.split(separator: "=").prefix(3) {
          keys.formUnion(Self.keys(ofName: spelling))
        }
      }
      return keys.subtracting([""])
    }

    private static func keys(ofName name: Substring) -> [String] {
      let parts = name.split(omittingEmptySubsequences: false) { $0 == "^" || $0 == "," }
      let family = names(in: parts[0])
      let given = parts.dropFirst().prefix(2).flatMap(names)
      let words = (family + given).prefix(combinedWords)
      // Many systems write the whole name as the family name, so each of its words counts as one.
      let ofFamily = 1 << min(family.count, combinedWords) - 1
      let choices = (1..<1 << words.count).filter { family.isEmpty || $0 & ofFamily > 0 }
      var initials = given.prefix(1).map { family + [String($0.prefix(1))] }
      if given.isEmpty, family.count > 1, let first = family.first, let last = family.last {
        // The given name may come first or last.
        let initial = String(first.prefix(1))
        initials = [
          [initial] + family.dropFirst(), [initial, last], [first, String(last.prefix(1))],
        ]
      }
      return ([names(in: name), family, family + given] + initials).map(key)
        + choices.map { bits in key(words.indices.filter { bits >> $0 & 1 == 1 }.map { words[$0] })
        }
    }

    private static func names(in text: Substring) -> [String] {
      words(in: text).filter { !titles.contains($0) }
    }

    private static func words(in text: Substring) -> [String] {
      // O'Brien is also written OBrien.
      Word.all(in: String(text.filter { !apostrophes.contains($0) })).map { plain($0.text) }
    }

    /// Drops each e that may stand for an umlaut, as in Mueller, but not in Bauer.
    private static func plain(_ word: String) -> String {
      var result = ""
      var last: Character = " "
      var beforeLast: Character = " "
      for letter in word {
        let isUmlaut = last == "a" || last == "o" || last == "u" && !"aeq".contains(beforeLast)
        if letter == "e", isUmlaut { continue }
        result.append(letter)
        beforeLast = last
        last = letter
      }
      return result
    }

    private static func key(_ words: [String]) -> String { words.sorted().joined(separator: " ") }
  }
}
