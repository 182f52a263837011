/// What a report says about a finding.
public enum Verdict: String, Sendable, CaseIterable {
  /// A clause states the finding as present.
  case affirmed
  /// No clause affirms the finding, and one calls it possible or tells of it in the past.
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

  private static let quotedCharacters = 300

  /// Creates a statement whose clause has single spaces, and is cut if it is long.
  public init(verdict: Verdict, clause: String) {
    let words = clause.utf8.split { $0 <= 0x20 }
    let whole = String(decoding: Array(words.joined(separator: [0x20])), as: UTF8.self)
    self.verdict = verdict
    self.clause = String(whole.unicodeScalars.prefix(Self.quotedCharacters))
  }
}

/// The reports of one series, divided into clauses. ``WordReader/reading(of:)`` creates it.
public struct ReportReading: Sendable {
  /// The words of a clause down to one verdict, or a whole sentence.
  private struct Quotation {
    let text: String
    let terms: SearchTerms
  }

  /// The quotations for each of ``verdicts``.
  private var quotations: [[Quotation]] = verdicts.map { _ in [] }
  /// The terms of all quotations in two lines. One test of them rules most findings out.
  private var everything = SearchTerms()
  /// Whether all reports were read to their end, in languages with lists.
  public let isUnderstood: Bool
  /// Whether a part is in a language without lists, and is more than a lone word among known ones.
  let hasUnlistedPart: Bool

  /// The verdicts that a passage can give, the strongest first.
  private static let verdicts: [Verdict] = [.affirmed, .suspected, .denied, .unknown]

  init(_ parts: [Report], isWhole: Bool) {
    hasUnlistedPart = parts.contains { !$0.isListed && $0.loneWords.isEmpty }
    isUnderstood = isWhole && parts.allSatisfy { $0.isListed && !$0.statesNothing }
    for report in parts {
      quotations[0] += report.loneWords.map {
        Quotation(text: report.passage.text(of: $0.clause.range), terms: report.terms(of: $0))
      }
      for clause in report.clauses {
        for (level, verdict) in Self.verdicts.enumerated() {
          guard let words = clause.words(downTo: verdict) else { continue }
          let terms = SearchTerms(
            runs: [report.literal(words)], clauses: report.lines(of: words, as: .affirmed))
          quotations[level].append(
            Quotation(text: report.passage.text(of: clause.range), terms: terms))
        }
      }
      quotations[Self.verdicts.count - 1] += Sentences(passage: report.passage).all().map {
        Quotation(text: report.passage.text(of: $0), terms: SearchTerms(runs: [report.literal($0)]))
      }
    }
    joinTerms()
  }

  init(joining parts: [ReportReading]) {
    isUnderstood = !parts.isEmpty && parts.allSatisfy(\.isUnderstood)
    hasUnlistedPart = parts.contains(where: \.hasUnlistedPart)
    quotations = Self.verdicts.indices.map { level in parts.flatMap { $0.quotations[level] } }
    joinTerms()
  }

  private mutating func joinTerms() {
    let all = quotations.joined().map(\.terms)
    everything = SearchTerms(
      runs: [all.flatMap(\.runs).joined()], clauses: [all.flatMap(\.clauses).joined()])
  }

  /// Returns what the reports say about a finding.
  ///
  /// - Parameter finding: any search by words, such as "effusion or hydrothorax". If it has several
  ///   parts, the one with the weakest verdict decides.
  public func statement(about finding: WordQuery) -> Statement {
    let silence = Statement(verdict: isUnderstood ? .unmentioned : .unknown, clause: "")
    var parts = finding.tests.map { quotation(in: [], that: $0) ?? silence }
    for matches in finding.exclusionTests {
      let excluded = quotation(in: [], that: matches) ?? silence
      let opposite: Verdict =
        switch excluded.verdict {
        case .affirmed: .denied
        case .denied, .unmentioned: isUnderstood ? .affirmed : .unknown
        case .suspected, .unknown: excluded.verdict
        }
      parts.append(Statement(verdict: opposite, clause: excluded.clause))
    }
    for verdict in [Verdict.denied, .unmentioned, .unknown, .suspected, .affirmed] {
      guard let part = parts.first(where: { $0.verdict == verdict }) else { continue }
      // The part of a report that was not read may affirm what another part denies.
      return verdict == .denied && !isUnderstood ? silence : part
    }
    return silence
  }

  /// Whether the reports deny one of the things that a search asks for.
  public func denies(partOf search: WordQuery) -> Bool {
    search.tests.contains { quotation(in: [], that: $0)?.verdict == .denied }
  }

  /// Returns the first passage that matches, among those with the strongest verdict.
  ///
  /// - Parameter context: the runs of the descriptions.
  func quotation(in context: [String], that matches: (SearchTerms) -> Bool) -> Statement? {
    func holds(for terms: SearchTerms) -> Bool {
      matches(
        context.isEmpty ? terms : SearchTerms(runs: context + terms.runs, clauses: terms.clauses))
    }
    guard holds(for: everything) else { return nil }
    for (verdict, candidates) in zip(Self.verdicts, quotations) {
      let found = candidates.first { holds(for: $0.terms) }
      if let found { return Statement(verdict: verdict, clause: found.text) }
    }
    return nil
  }
}
