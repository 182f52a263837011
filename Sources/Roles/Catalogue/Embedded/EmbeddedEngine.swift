import Base
import SQLite
import Similarity
import Words

extension Database.Row: SQLRow {}

/// An SQLite database and tables of descriptors, both in memory. After an error it is discarded.
final class EmbeddedEngine: IndexEngine {
  private let database: Database
  private let texts: TextIndex
  private var table = DescriptorTable()

  let words: WordReader

  init(_ lists: WordLists) throws {
    words = WordReader(lists)
    database = try Database.inMemory()
    try database.execute(
      IndexSchema.text(
        replacing: ["OBJECT_ROW": "rowid INTEGER PRIMARY KEY", "NO_ROW": "WITHOUT ROWID"])
    )
    texts = try TextIndex(in: database, words: words)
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

  func index(_ position: Int64, _ texts: () throws -> SeriesTexts) throws {
    try self.texts.insert(texts(), at: position)
  }

  func unindex(_ position: Int64, _ texts: () throws -> SeriesTexts) throws {
    try self.texts.remove(texts(), at: position)
  }

  func matching(_ condition: Condition, in positions: ClosedRange<Int64>, limit: Int) throws -> (
    sql: String, values: [DatabaseValue]
  ) {
    let found = try search(for: condition).first(limit, in: positions)
    return (
      "SELECT value AS place FROM json_each(?)",
      [.text("[\(found.map(String.init).joined(separator: ","))]")]
    )
  }

  func numbers(meeting condition: Condition) throws -> SeriesSet {
    try SeriesPosition.all(meeting: condition, after: 0).map(search(for: condition).all)
      ?? SeriesSet()
  }

  private func search(for condition: Condition) -> TextSearch {
    TextSearch(
      in: texts, facets: condition.groups.map { $0.map(token) },
      everything: token(Facet(.everything)),
      fragments: condition.fragments, words: words.query(condition.text))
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
