import Glibc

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
    /// A word of a patient's name, a Patient ID or an accession number.
    case named = "n"

    func line(_ words: some Sequence<String>) -> String { Terms.line(words, prefix: rawValue) }
    func terms(_ words: some Sequence<String>) -> [String] { words.map { rawValue + $0 } }
  }

  /// Each is a ``line(_:)`` with terms in the order of their words.
  public internal(set) var runs: [String] = []
  /// Invariant: each line has at most ``clauseTerms``.
  public internal(set) var clauses: [String] = []

  public static let clauseTerms = 24

  /// The terms with a space before and after each one, so that a phrase is a part of its line.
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

/// A condition on ``Terms``. Each engine translates it. Invariant: no list is empty.
public indirect enum TermQuery: Hashable, Sendable {
  /// These terms in a row.
  case phrase([String])
  /// A term that begins with this text.
  case prefix(String)
  /// All these phrases in one clause.
  case clause([[String]])
  case all([TermQuery])
  case any([TermQuery])

  /// Which texts of a series can have the terms of a phrase.
  public static func texts(with phrase: [String]) -> (descriptions: Bool, reports: Bool) {
    let source = phrase.first?.unicodeScalars.first.flatMap { Terms.Source(rawValue: String($0)) }
    if source == .named { return (true, false) }
    return (source == .described || source == .literal, source != .described)
  }

  /// A test that is quick to repeat.
  var matches: (Terms) -> Bool {
    switch self {
    case .phrase(let phrase):
      let part = Array(Terms.line(phrase).utf8CString)
      return { $0.runs.contains { $0.withCString { strstr($0, part) != nil } } }
    case .prefix(let start):
      return { ($0.runs + $0.clauses).contains { strstr($0, " " + start) != nil } }
    case .clause(let phrases):
      let parts = phrases.map { Array(Terms.line($0).utf8CString) }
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
