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
  static func query(_ text: String, _ reader: WordReader, admitting verdicts: Set<Verdict>)
    -> TermQuery?
  {
    let words = Word.all(in: text).map(\.text)
    guard (1...maximumWords).contains(words.count) else { return nil }
    let names = words.map { prefix($0, of: .named) }
    let described = TermQuery.all(zip(names, words).map { .any([$0, prefix($1, of: .described)]) })
    if words.count == 1 { return .any([described] + unfinished(words[0], verdicts)) }
    // A query may mix names and findings, as in "meier nodule". This alternative needs a name,
    // because otherwise the words of a finding must share a clause.
    let mixed = zip(names, words).map {
      TermQuery.any([$0] + WordQuery($1, reader, admitting: verdicts).required)
    }
    return .any([described, .all(mixed + [.any(names)])])
  }

  /// Returns the condition that one of the words of `text` begins a name, or nil without a word.
  static func anyName(in text: String) -> TermQuery? {
    let names = Word.all(in: text).map { prefix($0.text, of: .named) }
    return names.isEmpty ? nil : .any(names)
  }

  /// Returns the conditions that match the beginning of a word with one of these verdicts. The
  /// typed beginning may be longer than the word's stem.
  private static func unfinished(_ word: String, _ verdicts: Set<Verdict>) -> [TermQuery] {
    guard word.count >= 3 else { return [] }
    let stated: [SearchTerms.Source] =
      verdicts.contains(.suspected) ? [.affirmed, .suspected] : [.affirmed]
    let stems = (1...endingLetters).map { String(word.dropLast($0)) }.filter { $0.count >= 3 }
      .flatMap { stem in
        stated.map { TermQuery.clause([$0.terms([stem])]) }
          + [.phrase(SearchTerms.Source.described.terms([stem]))]
      }
    let longer: [TermQuery] =
      stems.isEmpty ? [] : [.all([prefix(word, of: .literal), .any(stems)])]
    return (stated + (verdicts.contains(.unknown) ? [.unlisted] : [])).map { prefix(word, of: $0) }
      + longer
  }

  private static func prefix(_ word: String, of source: SearchTerms.Source) -> TermQuery {
    .prefix(source.rawValue + word)
  }
}
