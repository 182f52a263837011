/// Turns medical reports and the texts of searches into search terms: the normalized words and
/// stems that the full-text index compares (docs/design/catalogue.md#words). Only one thread at a
/// time may use an instance.
public final class WordReader {
  /// The passages of reports that show why a series has matched a query.
  public struct Evidence: Sendable, Equatable {
    /// Quotations from a series' reports that show why it has matched a search: the first matching
    /// clause for each thing that the search asks for. Long clauses are cut.
    public var clauses: [String] = []
    /// Whether the search may have matched a finding that a report denies, as in "no fracture".
    /// This is so if the query must tell denied findings from present ones, but a report's language
    /// has no list of denying words.
    public var isLiteral = false
  }

  private var languages: [Language] = []
  private var foreignWords: Set<String> = []
  /// A cache of the meaning of each word in each language. Stemming takes longer than all else.
  private var meanings: [String: [Language.Meaning]] = [:]
  private var recentReports: [String: (terms: SearchTerms, isListed: Bool)] = [:]
  private var recentDescriptions: [[String]: [String]] = [:]
  private var recentEvidence: [String: [Quotations]] = [:]

  /// The end of a report of which a part is missing.
  public static let cutMark = "[…]"

  private static let maximumRecent = 1000
  private static let maximumMeanings = 50_000
  /// The most words in one indexed part of a clause. A longer clause is indexed in overlapping
  /// parts. The remaining terms of a line are left for synonyms.
  private static let clauseWords = 16
  /// The limit for the different terms of one series. PostgreSQL accepts a megabyte of them.
  private static let maximumTermBytes = 600_000
  private static let quotedCharacters = 300
  /// A report counts as written in a language if the lists know at least one in this many of its
  /// words.
  private static let wordsForEachKnown = 6
  private static let knownForEachForeign = 3

  public init(_ lists: WordLists) {
    for (name, entries) in lists.languages {
      if name == WordLists.other {
        foreignWords = Set(entries.flatMap(\.words))
      } else {
        languages.append(Language(name: name, entries: entries, english: languages.first))
      }
    }
  }

  /// Parses the text of a search into conditions on search terms.
  ///
  /// - Parameter find: a second search text that must match too. Its words may also match a
  ///   patient's name or id, or only the beginning of a word.
  public func query(_ text: String, find: String = "") -> WordQuery {
    var query = WordQuery(text, self)
    if !find.isEmpty { query.add(find: find, self) }
    query.requireReportsForAbsence()
    return query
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
    descriptions: [String], reports: [String], hasReport: Bool = false, names: String = ""
  ) -> SearchTerms {
    var terms = SearchTerms()
    if !names.isEmpty {
      terms.runs = Beginnings.spellings(of: names).map {
        SearchTerms.Source.named.line(Word.all(in: $0).map(\.text))
      }
    }
    if recentReports.count + recentDescriptions.count > Self.maximumRecent { forgetTexts() }
    var isUnderstood = !reports.isEmpty
    for text in reports {
      let own = recentReports[text] ?? self.terms(ofReport: text)
      recentReports[text] = own
      terms.runs += own.terms.runs
      terms.clauses += own.terms.clauses
      if !own.isListed || text.hasSuffix(Self.cutMark) { isUnderstood = false }
    }
    terms.runs += runs(of: descriptions, hasReport: hasReport || !reports.isEmpty)
    if let fitting = Self.fitted(terms) { return fitting }
    if isUnderstood { terms.runs.append(SearchTerms.line(SearchTerms.understood)) }
    return terms
  }

  private func terms(ofReport text: String) -> (terms: SearchTerms, isListed: Bool) {
    let parts = parts(of: text)
    var terms = SearchTerms()
    for report in parts {
      terms.runs.append(report.literal(report.passage.words.indices))
      terms.clauses += report.clauses.flatMap { Self.terms(of: $0, in: report.passage) }
    }
    return (terms, parts.allSatisfy(\.isListed))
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
  public func evidence(for query: WordQuery, descriptions: [String], reports: [String]) -> Evidence
  {
    // A quotation stands in one sentence, whatever the clauses and the descriptions say.
    let described = query.dependsOnDenials ? runs(of: descriptions, hasReport: true) : []
    let parts = reports.flatMap { text in
      let read = recentEvidence[text] ?? self.parts(of: text).map(Quotations.init)
      recentEvidence[text] = read
      return read
    }
    var evidence = Evidence(
      isLiteral: query.dependsOnDenials && parts.contains { !$0.report.isListed })
    for matches in query.tests {
      let context = matches(SearchTerms(runs: described)) ? [] : described
      let piece = parts.reduce(String?.none) {
        $0 ?? $1.first(in: context, triesClauses: query.dependsOnDenials, that: matches)
      }
      guard let words = piece?.utf8.split(whereSeparator: { $0 <= 0x20 }) else { continue }
      let whole = String(decoding: Array(words.joined(separator: [0x20])), as: UTF8.self)
      let text = String(whole.unicodeScalars.prefix(Self.quotedCharacters))
      if !evidence.clauses.contains(text) { evidence.clauses.append(text) }
    }
    return evidence
  }

  /// Reads the reports of a series once, so that many findings can be looked up in them.
  public func reading(of reports: [String]) -> ReportReading {
    let parts = reports.flatMap(parts)
    let clauses = parts.flatMap { report in
      report.clauses.map {
        ReportReading.Clause(
          text: report.passage.text(of: $0.range), lines: Self.terms(of: $0, in: report.passage))
      }
    }
    let isWhole = !reports.isEmpty && !reports.contains { $0.hasSuffix(Self.cutMark) }
    return ReportReading(clauses: clauses, isUnderstood: isWhole && parts.allSatisfy(\.isListed))
  }

  /// Empties the caches of recently read reports and descriptions, which are kept because the
  /// series of a study often share them.
  public func forgetTexts() {
    recentReports = [:]
    recentDescriptions = [:]
    recentEvidence = [:]
  }

  /// The parts of a report that can be quoted as evidence: its clauses, and then its sentences as
  /// they are written.
  private final class Quotations {
    let report: Report
    private lazy var clauses = report.clauses.map {
      (range: $0.range, lines: WordReader.terms(of: $0, in: report.passage))
    }
    private lazy var sentences = Sentences(passage: report.passage).all().map {
      (range: $0, line: report.literal($0))
    }

    init(_ report: Report) { self.report = report }

    /// Returns the text of the first clause or sentence that matches.
    ///
    /// - Parameter context: the runs of the descriptions.
    func first(in context: [String], triesClauses: Bool, that matches: (SearchTerms) -> Bool)
      -> String?
    {
      let range =
        (triesClauses ? clauses : []).first {
          matches(SearchTerms(runs: context, clauses: $0.lines))
        }?
        .range
        ?? sentences.first { matches(SearchTerms(runs: context + [$0.line])) }?.range
      return range.map(report.passage.text)
    }
  }

  /// Returns the text as each language reads it.
  func readings(of text: String) -> [Passage] {
    var passage = Passage(text)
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

  /// A text in one language.
  private struct Report {
    let passage: Passage
    let isListed: Bool
    let isBuiltIn: Bool

    /// The sentences that state findings in this language.
    var sentences: [Range<Int>] = []

    /// The clauses of all sentences. The name of a field, such as the organ in "Liver: normal size.
    /// A cyst.", belongs to all clauses of its line.
    var clauses: [Clause] {
      var field = 0..<0
      var end = 0
      return sentences.flatMap { sentence in
        if sentence.lowerBound != end || passage.gaps[end].contains(.line) { field = 0..<0 }
        end = sentence.upperBound
        field = passage.field(of: sentence) ?? field
        if passage.meanings[field].contains(where: \.isFinding)
          || passage.gaps[field.upperBound].contains(.colon)
            && passage.meanings[field.upperBound].isIn(.deniesAtTheEnd)
        {
          field = 0..<0
        }
        return Clause.all(in: sentence, of: passage).map { clause in
          clause.range.overlaps(field)
            ? clause : Clause(range: clause.range, affirmed: Array(field) + clause.affirmed)
        }
      }
    }

    func literal(_ range: Range<Int>) -> String {
      (isListed ? SearchTerms.Source.literal : .unlisted).line(
        passage.words[range].lazy.map(\.text))
    }
  }

  /// Returns the report, and separately each of its sentences that seems to be in another language.
  private func parts(of text: String) -> [Report] {
    let readings = readings(of: text)
    var whole = report(readings)
    let passage = whole.passage
    func isForeign(_ sentence: Range<Int>) -> Bool {
      sentence.contains { at in
        !passage.meanings[at].isKnown
          && (passage.words[at].isCharacter != passage.words[0].isCharacter
            || whole.isBuiltIn && foreignWords.contains(passage.words[at].text)
            || readings.contains { $0.meanings[at].isIn(.excludes) })
      } && !passage.meanings[sentence].contains { $0.isIn(.excludes) }
    }
    let others = whole.sentences.filter(isForeign)
    if !others.isEmpty { whole.sentences = whole.sentences.filter { !isForeign($0) } }
    return [whole] + others.map { report(self.readings(of: passage.text(of: $0))) }
  }

  /// Chooses the language that knows the most words.
  private func report(_ readings: [Passage]) -> Report {
    let scores = readings.map { $0.meanings.count(where: \.isKnown) }
    let best = scores.indices.first { scores[$0] == scores.max() } ?? 0
    let unknown = zip(readings[best].words, readings[best].meanings)
      .filter { !$1.isKnown && !$0.hasDigit }.map(\.0.text)
    // The language of a site's list may be one of the others.
    let isBuiltIn = best < WordLists.builtIn.languages.count - 1
    let foreign = isBuiltIn ? unknown.count { foreignWords.contains($0) } : 0
    // Lists of Latin letters know nothing about the words of another script.
    let isLatin = zip(readings[best].words, readings[best].meanings)
      .allSatisfy { !$1.isKnown || $0.text.utf8.first ?? 0 < 0x80 }
    let otherScript = isLatin ? unknown.count { $0.utf8.first ?? 0 >= 0x80 } : 0
    let isListed =
      scores[best] > Self.knownForEachForeign * (foreign + otherScript)
      && scores[best] * Self.wordsForEachKnown >= scores[best] + unknown.count
    return Report(
      passage: readings[best], isListed: isListed, isBuiltIn: isBuiltIn,
      sentences: isListed ? Sentences(passage: readings[best]).stating() : [])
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
    var votes = words.map { _ in 0 }
    for passage in readings {
      for sentence in Sentences(passage: passage).all() {
        for at in Clause.all(in: sentence, of: passage).flatMap(\.affirmed) { votes[at] += 1 }
      }
    }
    // The value of "her2=negative" denies nothing.
    let affirmed = words.indices.filter { votes[$0] == readings.count || words.count == 1 }
      .filter { at in withFindings || !readings.contains { $0.meanings[at].isFinding } }
    return readings.reduce(into: [SearchTerms.Source.literal.line(words.map(\.text))]) {
      runs, passage in
      let run = SearchTerms.Source.described.line(
        passage.terms(of: passage.content(of: affirmed)[...]))
      if !runs.contains(run) { runs.append(run) }
    }
  }

  private static func terms(of clause: Clause, in passage: Passage) -> [String] {
    let content = passage.content(of: clause.affirmed)
    if content.isEmpty { return [] }
    return stride(from: 0, to: max(1, content.count - clauseWords / 2), by: clauseWords / 2).map {
      let terms = passage.terms(of: content[$0...].prefix(clauseWords))
      return SearchTerms.Source.affirmed.line(terms.prefix(SearchTerms.clauseTerms))
    }
  }
}
