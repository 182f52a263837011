/// A report, or a sentence of one, as one language reads it.
struct Report {
  let passage: Passage
  /// Whether the text is in the language of the passage. Otherwise it has no clauses.
  let isListed: Bool
  let isBuiltIn: Bool
  /// The sentences that state findings in this language.
  var sentences: [Sentences.Piece] = []
  /// The clauses that affirm the only unknown word of a text without a language, as in "Takotsubo".
  var loneWords: [LoneWord] = []
  /// Whether the text has a history or a technique, and nothing else. It then proves no absence.
  var statesNothing = false

  /// An unknown word that could deny its neighbours, but that none of them denies.
  struct LoneWord {
    /// The word's English stem.
    let stem: String
    let clause: Clause
  }

  /// The most words in one indexed part of a clause. A longer clause is indexed in overlapping
  /// parts. The remaining terms of a line are left for synonyms.
  private static let clauseWords = 16

  /// The clauses of all sentences. The name of a field, such as the organ in "Liver: normal size.
  /// A cyst.", belongs to all clauses of its line.
  var clauses: [Clause] {
    var field = 0..<0
    var end = 0
    return sentences.flatMap { piece in
      let sentence = piece.range
      if piece.verdict == .denied { return [Clause(range: sentence, denied: Array(sentence))] }
      if piece.verdict == .suspected {
        return [Clause(range: sentence, suspected: Array(sentence))]
      }
      if sentence.lowerBound != end || passage.gaps[end].contains(.line) { field = 0..<0 }
      end = sentence.upperBound
      field = passage.field(of: sentence) ?? field
      if passage.meanings[field].contains(where: \.isFinding)
        || passage.gaps[field.upperBound].contains(.colon)
          && passage.meanings[field.upperBound].isIn(.deniesAtTheEnd)
      {
        field = 0..<0
      }
      return Clause.all(in: sentence, of: passage).map { found in
        var clause = found
        // "Pacemaker: not seen. Small effusion."
        if clause.range.overlaps(field), !clause.affirmed.contains(field.lowerBound) {
          field = 0..<0
        }
        if !clause.range.overlaps(field), !(clause.affirmed + clause.suspected).isEmpty {
          clause.affirmed = Array(field) + clause.affirmed
        }
        return clause
      }
    }
  }

  func literal(_ words: some Sequence<Int>) -> String {
    (isListed ? SearchTerms.Source.literal : .unlisted).line(words.map { passage.words[$0].text })
  }

  /// Returns the terms by which a search finds a lone word, alone or with its neighbours. Its
  /// beginning does not, because the word may end with a denial, as "tumorfri" does.
  func terms(of lone: LoneWord) -> SearchTerms {
    let texts = lone.clause.affirmed.map { passage.words[$0].text }
    return SearchTerms(
      runs: [
        SearchTerms.Source.lone.line([lone.stem]),
        SearchTerms.Source.besideLone.line(texts),
      ])
  }

  /// Returns the terms of some words of one clause, as lines of ``SearchTerms/clauses``.
  func lines(of words: [Int], as source: SearchTerms.Source) -> [String] {
    let content = passage.content(of: words)
    if content.isEmpty { return [] }
    let step = Self.clauseWords / 2
    return stride(from: 0, to: max(1, content.count - step), by: step).map {
      let terms = passage.terms(of: content[$0...].prefix(Self.clauseWords))
      return source.line(terms.prefix(SearchTerms.clauseTerms))
    }
  }
}
