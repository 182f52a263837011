import Words

/// A ``TermQuery`` in SQL. The index of the column `terms` finds the series that have the terms,
/// and the column `lines` shows whether they stand together.
struct TermRule {
  let sql: String
  let values: [String]

  var negated: TermRule { TermRule(sql: "NOT \(sql)", values: values) }

  private static func tsquery(_ query: TermQuery) -> String {
    switch query {
    case .phrase(let terms): "(\(terms.map { "'\($0)'" }.joined(separator: " & ")))"
    case .prefix(let start): "'\(start)':*"
    case .clause(let phrases): tsquery(.phrase(Array(phrases.joined())))
    case .all(let parts): "(\(parts.map(tsquery).joined(separator: " & ")))"
    case .any(let parts): "(\(parts.map(tsquery).joined(separator: " | ")))"
    }
  }

  private static func exact(_ query: TermQuery) -> TermRule {
    switch query {
    case .phrase(let terms):
      return TermRule(sql: "strpos(lines, ?) > 0", values: [SearchTerms.line(terms)])
    case .prefix(let start): return TermRule(sql: "strpos(lines, ?) > 0", values: [" " + start])
    case .clause(let phrases) where phrases.count == 1: return exact(.phrase(phrases[0]))
    case .clause(let phrases):
      let rules = phrases.map { _ in "strpos(line, ?) > 0" }.joined(separator: " AND ")
      return TermRule(
        sql: "EXISTS (SELECT FROM unnest(string_to_array(lines, '|')) line WHERE \(rules))",
        values: phrases.map { SearchTerms.line($0) })
    case .all(let parts): return joined(parts.map(exact), by: " AND ")
    case .any(let parts): return joined(parts.map(exact), by: " OR ")
    }
  }

  private static func joined(_ rules: [TermRule], by word: String) -> TermRule {
    TermRule(sql: "(\(rules.map(\.sql).joined(separator: word)))", values: rules.flatMap(\.values))
  }
}

extension TermRule {
  init(_ query: TermQuery) {
    // The subquery lets the server parse the text once, and not for each row.
    let indexed = TermRule(sql: "terms @@ (SELECT ?::tsquery)", values: [Self.tsquery(query)])
    self = Self.joined([indexed, Self.exact(query)], by: " AND ")
  }
}
