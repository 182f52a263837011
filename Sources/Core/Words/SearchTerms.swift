import Glibc

/// The search terms that a full-text index keeps for the reports, descriptions and names of a
/// series.
///
/// A term is a normalized word or its stem, with a one-letter prefix for the kind of text that it
/// comes from, such as "n" for a patient's name. It has only letters, combining marks and digits.
public struct SearchTerms: Sendable {
  /// The kind of text that a term comes from. The raw value is the first letter of the term.
  enum Source: String {
    /// A stem that a report affirms.
    case affirmed = "a"
    /// A stem that a description or a label affirms.
    case described = "d"
    /// A stem of a clause with a suspicion.
    case suspected = "s"
    /// A stem of a description or a label with a suspicion.
    case proposed = "p"
    /// Any word of a description, a label, or a report in a language with lists.
    case literal = "l"
    /// Any word of a report in another language.
    case unlisted = "u"
    /// The only word that keeps a report from having a language. No other word can deny it.
    case lone = "o"
    /// Any word of a clause that affirms such a word.
    case besideLone = "b"
    /// A word of a patient's name, a Patient ID or an accession number.
    case named = "n"
    /// A fact about the reports of a series.
    case fact = "r"

    func line(_ words: some Sequence<String>) -> String {
      SearchTerms.line(words, prefix: rawValue)
    }
    func terms(_ words: some Sequence<String>) -> [String] { words.map { rawValue + $0 } }
  }

  /// The reports, descriptions and names of a series, prepared for the search for phrases. Each
  /// string has the normalized words (search terms) of a passage in their original order, with
  /// spaces around each.
  public internal(set) var runs: [String] = []
  /// The search terms for what the reports affirm or suspect, without denied findings such as "no
  /// fracture". Each string has the terms of one clause, or of a part of a long clause, joined by
  /// ``line(_:)``. Invariant: each string has at most ``clauseTerms`` terms.
  public internal(set) var clauses: [String] = []

  /// The term of a series whose reports were all read to their end, in languages with lists. Only
  /// such a series can lack a finding.
  static let understood = Source.fact.terms(["understood"])

  /// The most normalized words (search terms) that the full-text index keeps together as one clause
  /// of a report. A longer clause is split into several strings of ``clauses``.
  public static let clauseTerms = 24

  /// Joins normalized words (search terms) into one string, with a space before and after each. A
  /// text then contains a phrase if the phrase's string is a substring of the text's string.
  public static func line(_ terms: some Sequence<String>) -> String { line(terms, prefix: "") }

  fileprivate static func line(_ words: some Sequence<String>, prefix: String) -> String {
    var bytes = [UInt8(ascii: " ")]
    bytes.reserveCapacity(10 * words.underestimatedCount)
    let letter = prefix.utf8.first
    for var word in words {
      if let letter { bytes.append(letter) }
      word.withUTF8 { bytes.append(contentsOf: $0) }
      bytes.append(UInt8(ascii: " "))
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}

/// A condition on the ``SearchTerms`` of a series, such as that they contain a phrase. The
/// catalogue translates it to a full-text query of SQLite or PostgreSQL. Invariant: no array in a
/// case is empty.
public indirect enum TermQuery: Hashable, Sendable {
  /// Matches if these terms follow each other in this order.
  case phrase([String])
  /// Matches if any term begins with this text.
  case prefix(String)
  /// Matches if one clause of a report contains all these phrases.
  case clause([[String]])
  case all([TermQuery])
  case any([TermQuery])

  /// Returns where the full-text index must look for a phrase: in the descriptions and names of a
  /// series, in its reports, or in both.
  ///
  /// - Parameter phrase: consecutive search terms. Each has a one-letter prefix for the kind of
  ///   text that it can match (see ``SearchTerms``). The prefix of the first term decides the
  ///   result.
  public static func texts(with phrase: [String]) -> (descriptions: Bool, reports: Bool) {
    let source = phrase.first?.unicodeScalars.first.flatMap {
      SearchTerms.Source(rawValue: String($0))
    }
    if [.named, .described, .proposed].contains(source) { return (true, false) }
    return (source == .literal, true)
  }

  /// A function that tests terms against this condition. It is prepared once, and quick to repeat.
  var matches: (SearchTerms) -> Bool {
    switch self {
    case .phrase(let phrase):
      let part = Array(SearchTerms.line(phrase).utf8CString)
      return { $0.runs.contains { $0.withCString { strstr($0, part) != nil } } }
    case .prefix(let start):
      return { ($0.runs + $0.clauses).contains { strstr($0, " " + start) != nil } }
    case .clause(let phrases):
      let parts = phrases.map { Array(SearchTerms.line($0).utf8CString) }
      return {
        $0.clauses.contains {
          $0.withCString { clause in parts.allSatisfy { strstr(clause, $0) != nil } }
        }
      }
    case .all(let parts):
      let tests = parts.map(\.matches)
      return { terms in tests.allSatisfy { $0(terms) } }
    case .any(let parts):
      let tests = parts.map(\.matches)
      return { terms in tests.contains { $0(terms) } }
    }
  }
}
