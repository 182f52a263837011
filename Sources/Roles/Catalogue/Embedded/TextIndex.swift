import Base
import SQLite
import Similarity
import Words

/// Two FTS5 indexes: the facets and descriptions of each series, and the reports that several
/// series of one date share (docs/design/site.md#the-index).
///
/// The row id of a series is its ``SeriesPosition``. That of reports has the same upper half, so
/// both indexes can be searched for a span of dates.
final class TextIndex {
  private let database: Database
  private let words: WordReader
  /// The position of each series by its number, or 0 for an unused number.
  private(set) var positions: [Int64] = []
  /// The series that share reports, by the number of these reports.
  private var sharing: [[UInt32]] = []

  /// The filler between two clauses, which keeps their terms too far apart for NEAR. No term is an
  /// x alone.
  private static let gap = String(repeating: " x", count: SearchTerms.clauseTerms - 1) + " "

  private static let columns = "terms, content = '', columnsize = 0, tokenize = 'ascii'"

  /// The attached database with these indexes. It is saved as a file of its own, because FTS5
  /// cannot remove the terms of one series without rewriting everything.
  static let databaseName = "text_index"

  static let schema = """
    CREATE VIRTUAL TABLE \(databaseName).series_terms USING fts5 (\(columns));
    CREATE VIRTUAL TABLE \(databaseName).report_terms USING fts5 (\(columns));
    CREATE TABLE \(databaseName).shared_reports (
      number INTEGER PRIMARY KEY, name TEXT UNIQUE, series INTEGER);
    """

  /// Whether the indexes may have terms of removed series.
  var hasDeletedTerms = false

  /// Opens the indexes of a database, in which either all series are indexed or none.
  init(in database: Database, words: WordReader) throws {
    self.database = database
    self.words = words
    try database.query(
      """
      SELECT position, shared.number FROM series
      LEFT JOIN shared_reports shared ON shared.name = (position >> 32) || ' ' || reports
      """
    ) { (row) throws(DatabaseError) in
      note(row.integer(0), reports: row.integer(1) == 0 ? nil : Int(row.integer(1)))
    }
  }

  // MARK: Changes

  func insert(_ texts: SeriesTexts, at position: Int64) throws {
    note(position, reports: try change(texts, at: position, by: 1))
  }

  private func note(_ position: Int64, reports: Int?) {
    let number = Int(SeriesPosition.number(at: position))
    positions += repeatElement(0, count: max(0, number + 1 - positions.count))
    positions[number] = position
    guard let reports else { return }
    sharing += repeatElement([], count: max(0, reports + 1 - sharing.count))
    sharing[reports].append(UInt32(number))
  }

  /// Merges the segments of both indexes, because FTS5 keeps the terms of deleted rows until then.
  func forgetDeletedTerms() throws {
    for table in ["series_terms", "report_terms"] {
      try database.execute("INSERT INTO \(table) (\(table)) VALUES ('optimize')")
    }
    hasDeletedTerms = false
  }

  /// Removes a series. An FTS5 index without content needs the same texts that have added the row.
  func remove(_ texts: SeriesTexts, at position: Int64) throws {
    hasDeletedTerms = true
    let number = Int(SeriesPosition.number(at: position))
    positions[number] = 0
    if let reports = try change(texts, at: position, by: -1) {
      sharing[reports].removeAll { $0 == number }
    }
  }

  /// Adds a series to both indexes if `step` is 1, or removes it if `step` is -1. Returns the
  /// number that identifies its reports, if it has any.
  private func change(_ texts: SeriesTexts, at position: Int64, by step: Int64) throws -> Int? {
    func write(_ terms: SearchTerms, after facets: String = "", to table: String, row: Int64) throws
    {
      let parts = [
        facets, terms.runs.joined(separator: "x"), terms.clauses.joined(separator: Self.gap),
      ]
      try database.query(
        "INSERT INTO \(table) (\(table), rowid, terms) VALUES (nullif(?, ''), ?, ?)",
        [.text(step < 0 ? "delete" : ""), .integer(row), .text(parts.joined(separator: " "))])
    }
    let hasReport = !texts.reportsName.isEmpty
    try write(
      words.terms(
        descriptions: texts.descriptions, reports: [], hasReport: hasReport, names: texts.names),
      after: texts.facets, to: "series_terms", row: position)
    guard hasReport else { return nil }
    let name = DatabaseValue.text("\(position >> 32) \(texts.reportsName)")
    // RETURNING would open a savepoint, at which FTS5 writes a segment.
    try database.query(
      "INSERT INTO shared_reports VALUES (NULL, ?1, 1) ON CONFLICT (name) "
        + "DO UPDATE SET series = series + ?2", [name, .integer(step)])
    let shared = try database.first(
      "SELECT number, series FROM shared_reports WHERE name = ?", [name]
    ) {
      (number: $0.integer(0), series: $0.integer(1))
    }
    guard let shared, let number = UInt32(exactly: shared.number) else {
      throw DatabaseError(code: 0, description: "the numbers of reports are used up")
    }
    if shared.series == max(step, 0) {
      try write(
        words.terms(descriptions: [], reports: texts.reports()), to: "report_terms",
        row: (position >> 32) << 32 + shared.number)
    }
    if shared.series == 0 {
      try database.query("DELETE FROM shared_reports WHERE name = ?", [name])
    }
    return Int(number)
  }

  // MARK: Reads

  /// Returns the series whose reports match, on all dates that the span touches, and the first
  /// position of the next date with a match. FTS5 finds that match in any case.
  func series(reporting query: TermQuery, in span: ClosedRange<Int64>) throws -> (
    found: SeriesSet, next: Int64
  ) {
    var found = SeriesSet()
    var next = Int64.max
    let day = Int64(UInt32.max)
    try database.scan(
      "SELECT rowid FROM report_terms WHERE report_terms MATCH ? AND rowid >= ? ORDER BY rowid",
      [.text(Self.expression(of: query)), .integer(span.lowerBound & ~day)]
    ) { [sharing] row in
      let id = row.integer(0)
      guard id & ~day <= span.upperBound else {
        next = id & ~day
        return false
      }
      for series in sharing[Int(id & day)] { found.insert(series) }
      return true
    }
    return (found, next)
  }

  /// Passes on the ascending positions of the matching series, until `take` returns false.
  ///
  /// - Parameter fragments: each must be a part of the names of a series.
  func scan(
    _ query: TermQuery, fragments: [String] = [], in spans: [ClosedRange<Int64>],
    _ take: (Int64) -> Bool
  ) throws {
    var sql = "SELECT rowid FROM series_terms WHERE rowid BETWEEN ? AND ? AND series_terms MATCH ?"
    var values = [DatabaseValue.text(Self.expression(of: query))]
    if !fragments.isEmpty {
      sql += """
         AND NOT EXISTS (SELECT 1 FROM series, json_each(?)
        WHERE number = ~series_terms.rowid & \(UInt32.max) AND NOT instr(names, value))
        """
      values.append(.text(JSONValue(fragments).text))
    }
    sql += " ORDER BY rowid"
    var continues = true
    for span in spans where continues {
      try database.scan(sql, [.integer(span.lowerBound), .integer(span.upperBound)] + values) {
        continues = take($0.integer(0))
        return continues
      }
    }
  }

  private static func expression(of query: TermQuery) -> String {
    switch query {
    case .phrase(let terms): return "\"\(terms.joined(separator: " "))\""
    case .prefix(let start): return "\"\(start)\"*"
    case .clause(let phrases):
      let all = phrases.map { expression(of: .phrase($0)) }.joined(separator: " ")
      return "NEAR(\(all), \(SearchTerms.clauseTerms - 2))"
    case .all(let parts): return "(\(parts.map(expression).joined(separator: " AND ")))"
    case .any(let parts): return "(\(parts.map(expression).joined(separator: " OR ")))"
    }
  }
}
