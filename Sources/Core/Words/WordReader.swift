/// Turns medical reports and the texts of searches into search terms: the normalized words and
/// stems that the full-text index compares (docs/design/site.md#the-index). Only one thread at a
/// time may use an instance.
public final class WordReader {
  /// The passages of reports that show why a series has matched a query.
  public struct Evidence: Sendable, Equatable {
    /// Quotations from a series' reports with their verdicts: a clause for each thing that the
    /// search asks for, and the denial of each that it excludes. Long clauses are cut.
    public var statements: [Statement] = []
    /// Whether the search may have matched a finding that a report denies, as in "no fracture".
    /// This is so if the query must tell denied findings from present ones, but a report's language
    /// has no list of denying words.
    public var isLiteral = false
  }

  private let lists: WordLists
  /// Arranged at the first text, because that stems each word of each list.
  private lazy var languages: [Language] = WordReader.arrange(lists)
  private let recognition: LanguageRecognition
  /// A cache of the meaning of each word in each language. Stemming takes longer than all else.
  private var meanings: [String: [Language.Meaning]] = [:]
  private var recentReports: [SectionedReport: (terms: SearchTerms, isListed: Bool)] = [:]
  private var recentDescriptions: [[String]: [String]] = [:]
  private var recentEvidence: [SectionedReport: ReportReading] = [:]

  /// The end of a report of which a part is missing.
  public static let cutMark = "[…]"

  private static let maximumRecent = 1000
  private static let maximumMeanings = 50_000
  /// The limit for the different terms of one series. PostgreSQL accepts a megabyte of them.
  private static let maximumTermBytes = 600_000

  public init(_ lists: WordLists) {
    self.lists = lists
    recognition = LanguageRecognition(lists)
  }

  private static func arrange(_ lists: WordLists) -> [Language] {
    var languages: [Language] = []
    for (name, entries) in lists.languages where name != WordLists.other {
      languages.append(Language(name: name, entries: entries, english: languages.first))
    }
    return languages
  }

  /// Parses the text of a search into conditions on search terms.
  ///
  /// - Parameters:
  ///   - find: a second search text that must match too. Its words may also match a patient's name
  ///     or id, or only the beginning of a word.
  ///   - verdicts: what the reports must say about the findings: affirmed, suspected or unknown.
  public func query(_ text: String, find: String = "", verdicts: Set<Verdict> = [.affirmed])
    -> WordQuery
  {
    WordQuery(text, find: find, verdicts: verdicts.isEmpty ? [.affirmed] : verdicts, self)
  }

  /// Returns the search terms (normalized words and stems) under which the full-text index finds
  /// one series.
  ///
  /// If the series has a report, a finding in the examination's description, as in "CT pulmonary
  /// embolism", is only a suspicion, and is not indexed as present.
  ///
  /// - Parameters:
  ///   - descriptions: first the description of the examination, then the values of labels.
  ///   - hasReport: true if the series has a report although `reports` is empty, because the caller
  ///     indexes its reports separately.
  ///   - names: the patient's name and id, and the accession number.
  public func terms(
    descriptions: [String], reports: [any ReadableReport], hasReport: Bool = false,
    names: String = ""
  ) -> SearchTerms {
    var terms = SearchTerms()
    if !names.isEmpty {
      terms.runs = Beginnings.spellings(of: names).map {
        SearchTerms.Source.named.line(Word.all(in: $0).map(\.text))
      }
    }
    if recentReports.count + recentDescriptions.count > Self.maximumRecent { forgetTexts() }
    var isUnderstood = !reports.isEmpty
    for text in reports.map(\.sectioned) {
      let own = recentReports[text] ?? self.terms(ofReport: text)
      recentReports[text] = own
      terms.runs += own.terms.runs
      terms.clauses += own.terms.clauses
      if !own.isListed || text.isPartial { isUnderstood = false }
    }
    terms.runs += runs(of: descriptions, hasReport: hasReport || !reports.isEmpty)
    if let fitting = Self.fitted(terms) { return fitting }
    if isUnderstood { terms.runs.append(SearchTerms.line(SearchTerms.understood)) }
    return terms
  }

  private func terms(ofReport text: SectionedReport) -> (terms: SearchTerms, isListed: Bool) {
    let parts = parts(of: text)
    var terms = SearchTerms()
    for report in parts {
      terms.runs.append(report.literal(report.passage.words.indices))
      terms.runs += report.loneWords.flatMap { report.terms(of: $0).runs }
      for clause in report.clauses {
        terms.clauses += report.lines(of: clause.affirmed, as: .affirmed)
        terms.clauses += report.lines(of: clause.words(downTo: .suspected) ?? [], as: .suspected)
      }
    }
    return (terms, parts.allSatisfy { $0.isListed && !$0.statesNothing })
  }

  /// Returns the lines that stay within the limit of different terms, or nil if all do. No natural
  /// language comes near that limit.
  private static func fitted(_ terms: SearchTerms) -> SearchTerms? {
    let lines = terms.runs + terms.clauses
    guard lines.reduce(0, { $0 + $1.utf8.count }) > maximumTermBytes else { return nil }
    var seen: Set<Substring> = []
    var size = 0
    func fits(_ line: String) -> Bool {
      for term in line.utf8.split(separator: UInt8(ascii: " "))
      where seen.insert(Substring(term)).inserted {
        size += term.count + 1
      }
      return size <= maximumTermBytes
    }
    let fitting = SearchTerms(runs: terms.runs.filter(fits), clauses: terms.clauses.filter(fits))
    return size > maximumTermBytes ? fitting : nil
  }

  /// Returns the passages of a series' reports that match the required conditions of a query.
  ///
  /// - Parameter descriptions: the description of the examination, then the values of labels. They
  ///   are never quoted, but may supply some of the words that a passage needs to match.
  public func evidence(
    for query: WordQuery, descriptions: [String], reports: [any ReadableReport]
  ) -> Evidence {
    // A quotation stands in one sentence, whatever the clauses and the descriptions say.
    let described = query.dependsOnDenials ? runs(of: descriptions, hasReport: true) : []
    let parts = reports.map(\.sectioned).map { text in
      let read = recentEvidence[text] ?? self.reading(of: [text])
      recentEvidence[text] = read
      return read
    }
    let reading = ReportReading(joining: parts)
    let asked = query.tests.compactMap { matches in
      reading.quotation(in: matches(SearchTerms(runs: described)) ? [] : described, that: matches)
    }
    let absent = query.exclusionTests.compactMap { reading.quotation(in: [], that: $0) }
    let mayBeDenied =
      reading.hasUnlistedPart || !reading.isUnderstood && asked.contains { $0.verdict == .unknown }
    var evidence = Evidence(isLiteral: query.dependsOnDenials && mayBeDenied)
    for statement in asked + absent.filter({ $0.verdict == .denied })
    where !evidence.statements.contains(statement) {
      evidence.statements.append(statement)
    }
    return evidence
  }

  /// Reads the reports of a series once, so that many findings can be looked up in them.
  public func reading(of reports: [any ReadableReport]) -> ReportReading {
    let texts = reports.map(\.sectioned)
    let isWhole = !texts.isEmpty && !texts.contains(where: \.isPartial)
    return ReportReading(texts.flatMap(parts), isWhole: isWhole)
  }

  /// Returns what reports affirm, except that something is normal, for the search by meaning.
  public func affirmations(in reports: [any ReadableReport]) -> [Affirmation] {
    reports.map(\.sectioned).flatMap(parts).flatMap { report in
      report.clauses.compactMap { Affirmation($0, in: report.passage) }
    }
  }

  /// Returns the sides of the body that a text names in any language.
  public func sides(in text: String) -> Affirmation.Sides {
    readings(of: text).reduce(into: []) {
      $0.formUnion(Affirmation.Sides(of: Array($1.words.indices), in: $1))
    }
  }

  /// Empties the caches of recently read reports and descriptions, which are kept because the
  /// series of a study often share them.
  public func forgetTexts() {
    recentReports = [:]
    recentDescriptions = [:]
    recentEvidence = [:]
  }

  /// Returns the text as each language reads it.
  func readings(of text: String, sections: [SectionedReport.Section] = []) -> [Passage] {
    var passage = Passage(text, sections: sections)
    if meanings.count > Self.maximumMeanings { meanings = [:] }
    let all = passage.words.map { word in
      if let known = meanings[word.text] { return known }
      let found = languages.map { $0.meaning(of: word.text) }
      meanings[word.text] = found
      return found
    }
    return languages.indices.map { language in
      passage.meanings = all.map { $0[language] }
      passage.grammar = languages[language].grammar
      passage.joinPrefixes(of: languages[language])
      return passage
    }
  }

  /// Returns a report as each language reads it, with the answers of its fields.
  private func readings(ofReport report: SectionedReport) -> [Passage] {
    readings(of: report.text, sections: report.sections).map { Answers($0).passage }
  }

  /// Returns the report, and separately each of its sentences that seems to be in another language.
  private func parts(of text: SectionedReport) -> [Report] {
    let readings = readings(ofReport: text)
    var whole = recognition.report(readings, expecting: recognition.expectation(text.language))
    let others = whole.sentences.filter { $0.verdict == nil }.map(\.range).filter {
      recognition.isForeign($0, in: whole, readings)
    }
    whole.statesNothing = whole.isListed && whole.sentences.isEmpty
    let starts = Set(others.map(\.lowerBound))
    whole.sentences.removeAll { starts.contains($0.range.lowerBound) }
    return [whole]
      + others.map {
        recognition.report(self.readings(ofReport: SectionedReport(whole.passage.text(of: $0))))
      }
  }

  /// Returns the runs of terms of the descriptions. If there is a report, findings in the first
  /// description are not affirmed: a name such as "CT pulmonary embolism" only asks a question.
  private func runs(of descriptions: [String], hasReport: Bool) -> [String] {
    descriptions.enumerated().flatMap { number, text in
      let withFindings = number > 0 || !hasReport
      let key = [text, withFindings.description]
      let found = recentDescriptions[key] ?? runs(of: text, withFindings: withFindings)
      if recentDescriptions.count < Self.maximumRecent { recentDescriptions[key] = found }
      return found
    }
  }

  /// Returns the runs of terms of one description. It is too short to show its language, so the
  /// denials and stems of all languages count.
  private func runs(of text: String, withFindings: Bool) -> [String] {
    let readings = readings(of: text)
    let words = readings[0].words
    var denied: Set<Int> = []
    var suspected: Set<Int> = []
    // The value of "her2=negative" denies nothing.
    let known = readings.map { $0.meanings.count(where: \.isKnown) }
    // A language that knows only one word may take it for a denial by chance.
    for (passage, count) in zip(readings, known)
    where words.count > 1 && count >= min(2, known.max() ?? 0) {
      let clauses = Sentences(passage: passage).all().flatMap { Clause.all(in: $0, of: passage) }
      suspected.formUnion(clauses.flatMap(\.suspected))
      denied.formUnion(
        Set(words.indices).subtracting(clauses.flatMap { $0.affirmed + $0.suspected }))
    }
    let stated = words.indices.filter { at in
      !denied.contains(at) && (withFindings || !readings.contains { $0.meanings[at].isFinding })
    }
    var runs = [SearchTerms.Source.literal.line(words.map(\.text))]
    func add(_ kept: [Int], as source: SearchTerms.Source) {
      for passage in readings {
        let run = source.line(passage.terms(of: passage.content(of: kept)[...]))
        if !runs.contains(run) { runs.append(run) }
      }
    }
    add(stated.filter { !suspected.contains($0) }, as: .described)
    if !suspected.isEmpty { add(stated, as: .proposed) }
    return runs
  }
}
