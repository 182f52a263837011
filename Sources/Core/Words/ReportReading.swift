/// What a report says about a finding.
public enum Verdict: String, Sendable, CaseIterable {
  /// A clause states the finding as present.
  case affirmed
  /// No clause affirms the finding, and one calls it possible.
  case suspected
  /// A clause denies the finding, and none affirms or suspects it.
  case denied
  /// All reports were understood, and none names the finding.
  case unmentioned
  /// Nothing is known: there is no report, or a part of one is cut or in a language without lists.
  case unknown
}

/// The verdict of a series' reports on a finding, with the words that give it.
public struct Statement: Sendable, Equatable {
  public let verdict: Verdict
  /// The clause as it is written, or an empty string if no clause names the finding.
  public let clause: String
}

/// The reports of one series, divided into clauses. ``WordReader/reading(of:)`` creates it.
public struct ReportReading: Sendable {
  struct Clause {
    let text: String
    let lines: [String]
  }

  let clauses: [Clause]
  /// Whether all reports were read to their end, in languages with lists.
  public let isUnderstood: Bool

  /// Returns what the reports say about a finding.
  ///
  /// - Parameter finding: any search by words, such as "effusion or hydrothorax".
  public func statement(about finding: WordQuery) -> Statement {
    let all = SearchTerms(clauses: clauses.flatMap(\.lines))
    guard let first = finding.tests.first, finding.tests.allSatisfy({ $0(all) }) else {
      return Statement(verdict: isUnderstood ? .unmentioned : .unknown, clause: "")
    }
    let clause = clauses.first { first(SearchTerms(clauses: $0.lines)) }
    return Statement(verdict: .affirmed, clause: clause?.text ?? "")
  }
}
