import Cases
import Messages
import Similarity
import SiteMessages
import Words

/// A search by words, as the search by meaning continues it
/// (docs/design/search.md#the-search-by-meaning).
package struct MeaningQuery: Sendable {
  /// Something that a related series must affirm, in the searched words or in others.
  package struct Finding: Sendable {
    /// The typed words of each alternative, in lower case.
    package let wordings: [(text: String, sides: Affirmation.Sides)]
    /// The series that affirm the finding in these words.
    package let matches: SeriesSet
  }

  package let findings: [Finding]
  /// The series with a report that meet the rest of the filter, and that the words do not find.
  package let candidates: SeriesSet
}

/// A series with a report.
package struct ReportedSeries: Sendable {
  package let number: UInt32
  package let position: Int64
  /// A name that is equal for the series of a study that have the same reports.
  package let reports: String
}

extension CatalogueIndex {
  package func numbers(meeting condition: Condition) throws -> SeriesSet {
    try committed().engine.numbers(meeting: condition)
  }

  /// A number that changes whenever this daemon changes a series.
  package var revision: Int { get throws { try committed().revision } }

  /// Returns a page of the series that have a report and are not withheld, the latest first.
  package func reportedSeries(after position: Int64, limit: Int) throws -> [ReportedSeries] {
    let engine = try committed().engine
    let (sql, values) = try engine.matching(
      Condition(SeriesFilter()).withOpenReports, in: position + 1 ... .max, limit: limit)
    return try engine.all(
      """
      SELECT number, position, reports FROM (\(sql)) found
      JOIN series ON number = (~found.place) & \(UInt32.max) ORDER BY position
      """, values
    ) {
      ReportedSeries(number: UInt32($0.integer(0)), position: $0.integer(1), reports: $0.text(2))
    }
  }

  /// Returns what some reports affirm. A report that is gone affirms nothing.
  ///
  /// - Parameter name: the value of ``ReportedSeries/reports``.
  package func affirmations(inReports name: String) throws -> [Affirmation] {
    let catalogue = try committed()
    return catalogue.engine.words.affirmations(in: try catalogue.reports.texts(name))
  }

  /// Returns nil if the condition asks for no finding, or may ask for a patient.
  package func meaningQuery(for condition: Condition) throws -> MeaningQuery? {
    let reader = try committed().engine.words
    let findings = condition.asking(.finding(nil)).wholeText(reader).findings
    if findings.isEmpty { return nil }
    if !condition.find.isEmpty, try numbers(meeting: condition.asking(.names)).count > 0 {
      return nil
    }
    var candidates = try numbers(meeting: condition.asking(.finding(nil)).withOpenReports)
    candidates.subtract(
      try numbers(meeting: condition.admitting([.affirmed, .suspected, .unknown])))
    return MeaningQuery(
      findings: try findings.enumerated().map { place, wordings in
        MeaningQuery.Finding(
          wordings: wordings.map { ($0.lowercased(), reader.sides(in: $0)) },
          matches: findings.count == 1
            ? SeriesSet() : try numbers(meeting: condition.asking(.finding(place))))
      }, candidates: candidates)
  }

  /// Returns a series with the quotations for a condition, and what its reports affirm now. Returns
  /// nil if the series is gone, or its reports deny a searched finding.
  package func candidate(_ number: UInt32, for condition: Condition) throws -> (
    row: SeriesRow, affirmations: [Affirmation]
  )? {
    let catalogue = try committed()
    let reader = catalogue.engine.words
    defer { reader.forgetTexts() }
    let found = try catalogue.engine.first(
      "SELECT position, reports FROM series WHERE number = ?", [.integer(Int64(number))]
    ) { (position: $0.integer(0), reports: $0.text(1)) }
    guard let found else { return nil }
    let query = condition.wholeText(reader)
    let reports = try catalogue.reports.texts(found.reports)
    guard !reader.reading(of: reports).denies(partOf: query),
      let row = try catalogue.row(at: found.position, quoting: query)
    else { return nil }
    return (row, reader.affirmations(in: reports))
  }
}

extension Condition {
  /// The part of its words that a condition asks for.
  enum WordPart {
    case all
    /// The quotations, the exclusions, and of the findings at most the one at this position.
    case finding(Int?)
    /// A name or an id that begins with a word of `find`.
    case names
  }

  /// Returns the search by words that series must meet.
  func words(_ reader: WordReader) -> WordQuery {
    switch wordPart {
    case .all: reader.query(text, find: find, verdicts: verdicts)
    case .finding(let place): wholeText(reader).keeping(finding: place)
    case .names: WordQuery(names: find)
    }
  }

  /// Returns the search in which the words of `find` are findings too, and no names.
  fileprivate func wholeText(_ reader: WordReader) -> WordQuery {
    reader.query([text, find].filter { !$0.isEmpty }.joined(separator: ", "))
  }

  /// Returns this condition with other verdicts for its findings.
  package func admitting(_ verdicts: Set<Verdict>) -> Condition {
    var condition = self
    condition.verdicts = verdicts
    return condition
  }

  fileprivate func asking(_ part: WordPart) -> Condition {
    var condition = self
    condition.wordPart = part
    return condition
  }

  fileprivate var withOpenReports: Condition {
    narrowed(toAny: [Facet(.labelKey, Label.report)]).withoutWithheld
  }
}
