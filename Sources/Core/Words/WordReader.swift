/// Turns reports and queries into terms (docs/design/catalogue.md#words). For one thread at a time.
public final class WordReader {
  /// Why a series has matched a query.
  public struct Evidence: Sendable, Equatable {
    /// A clause of its reports for each required finding, as far as the reports have one.
    public var clauses: [String] = []
    /// Whether denials count for the query, but a report is in a language without lists.
    public var isLiteral = false
  }

  private var languages: [Language] = []
  private var foreignWords: Set<String> = []
  /// The meaning of a word in each language. Stemming takes longer than all else.
  private var meanings: [String: [Language.Meaning]] = [:]

  private static let maximumMeanings = 50_000
  /// A longer clause is indexed in overlapping parts. The other terms are left for synonyms.
  private static let clauseWords = 16
  /// PostgreSQL accepts a megabyte of terms.
  private static let maximumTermBytes = 600_000
  private static let quotedCharacters = 300
  /// The lists of a language know at least one of this many words of its reports.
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

  public func query(_ text: String) -> WordQuery { WordQuery(text, self) }

  /// - Parameter descriptions: first that of the examination, then the values of labels.
  public func terms(descriptions: [String], reports: [String]) -> Terms {
    var terms = Terms()
    for report in reports.flatMap(parts) {
      terms.runs.append(report.literal(report.passage.words.indices))
      terms.clauses += report.clauses.flatMap { Self.terms(of: $0, in: report.passage) }
    }
    terms.runs += runs(of: descriptions, hasReport: !reports.isEmpty)
    var size = 0
    func fits(_ terms: [String]) -> Bool {
      size += terms.reduce(0) { $0 + $1.utf8.count + 1 }
      return size <= Self.maximumTermBytes
    }
    return Terms(runs: terms.runs.filter(fits), clauses: terms.clauses.filter(fits))
  }

  public func evidence(for query: WordQuery, descriptions: [String], reports: [String]) -> Evidence
  {
    let reports = reports.flatMap(parts)
    var pieces: [(report: Report, range: Range<Int>, terms: Terms)] = []
    for report in reports {
      pieces += report.clauses.map {
        (report, $0.range, Terms(clauses: Self.terms(of: $0, in: report.passage)))
      }
      pieces += Sentences(passage: report.passage).all().map {
        (report, $0, Terms(runs: [report.literal($0)]))
      }
    }
    let described = runs(of: descriptions, hasReport: true)
    var evidence = Evidence(isLiteral: query.dependsOnDenials && reports.contains { !$0.isListed })
    for finding in query.required {
      let context = finding.matches(Terms(runs: described)) ? [] : described
      let piece = pieces.first {
        finding.matches(Terms(runs: $0.terms.runs + context, clauses: $0.terms.clauses))
      }
      guard let piece else { continue }
      let whole = piece.report.passage.text(of: piece.range).split(whereSeparator: \.isWhitespace)
        .joined(separator: " ")
      let text = String(whole.unicodeScalars.prefix(Self.quotedCharacters))
      if !evidence.clauses.contains(text) { evidence.clauses.append(text) }
    }
    return evidence
  }

  /// A text as each language reads it.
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

    /// The sentences that state findings in this language.
    var sentences: [Range<Int>] = []

    /// The organ of "Liver: normal size. A cyst." belongs to all clauses of its line.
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

    func literal(_ range: Range<Int>) -> [String] {
      (isListed ? Terms.Source.literal : .unlisted).terms(passage.words[range].lazy.map(\.text))
    }
  }

  /// The report, and each of its sentences that seems to be in another language.
  private func parts(of text: String) -> [Report] {
    let readings = readings(of: text)
    var whole = report(readings)
    let passage = whole.passage
    func isForeign(_ sentence: Range<Int>) -> Bool {
      sentence.contains { at in
        !passage.meanings[at].isKnown
          && (passage.words[at].isCharacter != passage.words[0].isCharacter
            || foreignWords.contains(passage.words[at].text)
            || readings.contains { $0.meanings[at].isIn(.excludes) })
      } && !passage.meanings[sentence].contains { $0.isIn(.excludes) }
    }
    let others = whole.sentences.filter(isForeign)
    if !others.isEmpty { whole.sentences.removeAll(where: isForeign) }
    return [whole] + others.map { report(self.readings(of: passage.text(of: $0))) }
  }

  /// Chooses the language that knows the most words.
  private func report(_ readings: [Passage]) -> Report {
    let scores = readings.map { $0.meanings.count(where: \.isKnown) }
    let best = scores.indices.first { scores[$0] == scores.max() } ?? 0
    let unknown = zip(readings[best].words, readings[best].meanings)
      .filter { !$1.isKnown && !$0.hasDigit }.map(\.0.text)
    let foreign = unknown.count { foreignWords.contains($0) }
    // Lists of Latin letters know nothing about the words of another script.
    let isLatin = zip(readings[best].words, readings[best].meanings)
      .allSatisfy { !$1.isKnown || $0.text.utf8.first ?? 0 < 0x80 }
    let otherScript = isLatin ? unknown.count { $0.utf8.first ?? 0 >= 0x80 } : 0
    let isListed =
      scores[best] > Self.knownForEachForeign * (foreign + otherScript)
      && scores[best] * Self.wordsForEachKnown >= scores[best] + unknown.count
    return Report(
      passage: readings[best], isListed: isListed,
      sentences: isListed ? Sentences(passage: readings[best]).stating() : [])
  }

  /// The name of an examination, such as "CT pulmonary embolism", asks what its report answers.
  private func runs(of descriptions: [String], hasReport: Bool) -> [[String]] {
    descriptions.enumerated().flatMap { runs(of: $1, withFindings: $0 > 0 || !hasReport) }
  }

  /// A description is too short to show its language, so the denials and stems of all count.
  private func runs(of text: String, withFindings: Bool) -> [[String]] {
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
    return readings.reduce(into: [Terms.Source.literal.terms(words.map(\.text))]) { runs, passage in
      let run = Terms.Source.described.terms(passage.terms(of: passage.content(of: affirmed)[...]))
      if !runs.contains(run) { runs.append(run) }
    }
  }

  private static func terms(of clause: Clause, in passage: Passage) -> [[String]] {
    let content = passage.content(of: clause.affirmed)
    if content.isEmpty { return [] }
    return stride(from: 0, to: max(1, content.count - clauseWords / 2), by: clauseWords / 2).map {
      let terms = passage.terms(of: content[$0...].prefix(clauseWords))
      return Terms.Source.affirmed.terms(terms.prefix(Terms.clauseTerms))
    }
  }
}
