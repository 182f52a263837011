/// Finds names, ids and words by their first letters (docs/use/search.md#names-and-beginnings).
enum Beginnings {
  private static let maximumWords = 8
  /// The largest number of letters that a stem is assumed to lack at the end of its word.
  private static let endingLetters = 4

  /// Returns the names and their spelling in plain letters, because people also type "obrien" for
  /// O'Brien, and "mueller" for Müller.
  static func spellings(of names: String) -> [String] {
    guard names.utf8.contains(where: { $0 > 127 || $0 == UInt8(ascii: "'") }) else {
      return [names]
    }
    let letters: [Character: String] = ["ä": "ae", "ö": "oe", "ü": "ue", "'": "", "’": ""]
    return [names, names.lowercased().map { letters[$0] ?? String($0) }.joined()]
  }

  /// Returns the condition that finds the words of `text` as beginnings, or nil if the text has no
  /// word or is too long for a name.
  static func query(_ text: String, _ reader: WordReader) -> TermQuery? {
    let words = Word.all(in: text).map(\.text)
    guard (1...maximumWords).contains(words.count) else { return nil }
    let names = words.map { prefix($0, of: .named) }
    let described = TermQuery.all(zip(names, words).map { .any([$0, prefix($1, of: .described)]) })
    if words.count == 1 { return .any([described] + unfinished(words[0])) }
    // A query may mix names and findings, as in "meier nodule". This alternative needs a name,
    // because otherwise the words of a finding must share a clause.
    let mixed = zip(names, words).map { TermQuery.any([$0] + WordQuery($1, reader).required) }
    return .any([described, .all(mixed + [.any(names)])])
  }

  /// Returns the conditions that match the beginning of a word that a report affirms. The typed
  /// beginning may be longer than the word's stem.
  private static func unfinished(_ word: String) -> [TermQuery] {
    guard word.count >= 3 else { return [] }
    let stems = (1...endingLetters).map { String(word.dropLast($0)) }.filter { $0.count >= 3 }
      .flatMap {
        [
          TermQuery.clause([SearchTerms.Source.affirmed.terms([$0])]),
          .phrase(SearchTerms.Source.described.terms([$0])),
        ]
      }
    let longer: [TermQuery] =
      stems.isEmpty ? [] : [.all([prefix(word, of: .literal), .any(stems)])]
    return [prefix(word, of: .affirmed), prefix(word, of: .unlisted)] + longer
  }

  private static func prefix(_ word: String, of source: SearchTerms.Source) -> TermQuery {
    .prefix(source.rawValue + word)
  }
}
