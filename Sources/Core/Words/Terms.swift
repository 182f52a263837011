/// What an index keeps of the texts of a series. A term has only letters, marks and digits.
public struct Terms: Sendable {
  /// The first letter of a term says where its word stands.
  enum Source: String {
    /// A stem that a report affirms.
    case affirmed = "a"
    /// A stem that a description or a label affirms.
    case described = "d"
    /// Any word of a description, a label, or a report in a language with lists.
    case literal = "l"
    /// Any word of a report in another language.
    case unlisted = "u"

    func terms(_ words: some Sequence<String>) -> [String] { words.map { rawValue + $0 } }
  }

  /// Terms in the order of their words.
  public internal(set) var runs: [[String]] = []
  /// Invariant: each has at most ``clauseTerms``.
  public internal(set) var clauses: [[String]] = []

  public static let clauseTerms = 24
}

/// A condition on ``Terms``. Each engine translates it. Invariant: no list is empty.
public indirect enum TermQuery: Hashable, Sendable {
  /// These terms in a row.
  case phrase([String])
  /// All these phrases in one clause.
  case clause([[String]])
  case all([TermQuery])
  case any([TermQuery])

  func matches(_ terms: Terms) -> Bool {
    switch self {
    case .phrase(let phrase): terms.runs.contains { Self.has($0, phrase) }
    case .clause(let phrases):
      terms.clauses.contains { clause in phrases.allSatisfy { Self.has(clause, $0) } }
    case .all(let parts): parts.allSatisfy { $0.matches(terms) }
    case .any(let parts): parts.contains { $0.matches(terms) }
    }
  }

  private static func has(_ terms: [String], _ phrase: [String]) -> Bool {
    terms.indices.contains { terms[$0] == phrase[0] && terms[$0...].starts(with: phrase) }
  }
}
