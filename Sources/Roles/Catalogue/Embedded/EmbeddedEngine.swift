import Base
import SQLite
import Similarity
import Words

extension Database.Row: SQLRow {}

/// An SQLite database and tables of descriptors, both in memory. After an error it is discarded.
///
/// One FTS5 index has the words and the facets of all series, and its row ids are their positions
/// in a list. So any filter is an intersection of sorted lists, which ends when a page is full.
final class EmbeddedEngine: IndexEngine {
  private let database: Database
  private var table = DescriptorTable()

  let words: WordReader

  /// Keeps the terms of two clauses too far apart for NEAR. No term is an x alone.
  private static let gap = String(repeating: " x", count: Terms.clauseTerms - 1) + " "

  init(_ lists: WordLists) throws {
    words = WordReader(lists)
    database = try Database.inMemory()
    try database.execute(
      IndexSchema.text(
        replacing: ["OBJECT_ROW": "rowid INTEGER PRIMARY KEY", "NO_ROW": "WITHOUT ROWID"])
          + """
          CREATE VIRTUAL TABLE search USING fts5 (
            terms, content = '', columnsize = 0, tokenize = 'ascii');
          """)
    // Changes share one transaction, because a commit in memory visits every page.
    try database.begin()
  }

  /// FTS5 merges its changes at a commit.
  func commit() throws {
    try database.commit()
    try database.begin()
  }

  func query(_ sql: String, _ values: [DatabaseValue], _ row: (any SQLRow) -> Void) throws {
    try database.query(sql, values) { row($0) }
  }

  func hash(_ parts: [String]) -> Int64 { Int64(parts.hashValue) }

  // MARK: Series

  func index(_ position: Int64, _ terms: () throws -> (facets: String, words: Terms)) throws {
    try change(position, terms(), command: "NULL")
  }

  /// An index without content deletes a row by the same texts that have added it.
  func unindex(_ position: Int64, _ terms: () throws -> (facets: String, words: Terms)) throws {
    try change(position, terms(), command: "'delete'")
  }

  private func change(_ position: Int64, _ terms: (facets: String, words: Terms), command: String)
    throws
  {
    let runs = terms.words.runs.joined(separator: "x")
    let clauses = terms.words.clauses.joined(separator: Self.gap)
    try run(
      "INSERT INTO search (search, rowid, terms) VALUES (\(command), ?, ?)",
      [.integer(position), .text("\(terms.facets) \(runs) \(clauses)")])
  }

  func matching(_ condition: Condition, in positions: ClosedRange<Int64>) -> (
    sql: String, values: [DatabaseValue]
  ) {
    let query = words.query(condition.text)
    let hasTerms = !condition.groups.isEmpty || !query.required.isEmpty
    let groups = (hasTerms ? condition.groups : [[Facet(.everything)]]).map { facets in
      TermQuery.any(facets.map { .phrase([token($0)]) })
    }
    let expression = ([.all(groups + query.required)] + query.excluded).map(Self.expression)
      .joined(separator: " NOT ")
    return (
      """
      SELECT rowid AS place FROM search WHERE search MATCH ?1 AND rowid BETWEEN ?2 AND ?3
      AND (?4 = '[]' OR NOT EXISTS (
        SELECT 1 FROM series, json_each(?4)
        WHERE number = ~search.rowid & \(UInt32.max) AND NOT instr(names, value)))
      ORDER BY rowid
      """,
      [
        .text(expression), .integer(positions.lowerBound),
        .integer(positions.upperBound), .text(JSONValue(condition.fragments).text),
      ]
    )
  }

  private static func expression(of query: TermQuery) -> String {
    switch query {
    case .phrase(let terms): return "\"\(terms.joined(separator: " "))\""
    case .clause(let phrases):
      let all = phrases.map { expression(of: .phrase($0)) }.joined(separator: " ")
      return "NEAR(\(all), \(Terms.clauseTerms - 2))"
    case .all(let parts): return "(\(parts.map(expression).joined(separator: " AND ")))"
    case .any(let parts): return "(\(parts.map(expression).joined(separator: " OR ")))"
    }
  }

  func numbers(meeting condition: Condition) throws -> SeriesSet {
    var numbers = SeriesSet()
    guard let all = SeriesPosition.all(meeting: condition, after: 0) else { return numbers }
    let (sql, values) = matching(condition, in: all)
    try database.query(sql, values) {
      numbers.insert(UInt32(SeriesPosition.number(at: $0.integer(0))))
    }
    return numbers
  }

  // MARK: Pictures

  func insert(_ pictures: [DescriptorSet.Entry]) -> Bool {
    let count = table.pictures.count + pictures.count
    guard count <= DescriptorTable.maximumCount else { return false }
    for picture in pictures { table.insert(picture) }
    return true
  }

  func removePictures(of object: ObjectID, isKnown: Bool) {
    if isKnown { table.remove(object) }
  }

  func pictures(of object: ObjectID) -> [DescriptorSet.Entry] {
    table.entries(of: object)
  }

  /// All pictures as they are now, so the search is exact.
  var candidates: CandidateSource { { [pictures = table.pictures] _ in pictures } }
}
