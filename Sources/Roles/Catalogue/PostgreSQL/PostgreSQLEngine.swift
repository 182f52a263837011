import Base
import FoundationEssentials
import PostgreSQL
import SQLite
import Similarity
import Words

extension Connection.Row: SQLRow {
  func blob(_ column: Int32) -> [UInt8] { bytes(column) }
}

/// The tables of an index in PostgreSQL. Several daemons can fill and read them.
final class PostgreSQLEngine: IndexEngine {
  private let tables: SharedTables
  private let connection: Connection
  private(set) var seed: [UInt8] = []
  /// The revision of the tables that this engine has loaded. Each update sets a new random number.
  private var revision: Int64 = 0
  private var hasShards = false
  /// The numbers of pictures and removals that the running update has added to each part.
  private var changes: [Int: (pictures: Int64, removals: Int64)] = [:]
  private var translated: [String: String] = [:]

  let words: WordReader

  init(_ tables: SharedTables, _ lists: WordLists) {
    self.tables = tables
    connection = tables.connect()
    words = WordReader(lists)
  }

  // MARK: Progress

  /// Reads the progress of the index, and first creates the tables if they do not exist.
  func load() throws -> IndexProgress {
    try translating {
      do { return try read() } catch let error as PostgreSQLError where error.state == "42P01" {
        try tables.create(on: connection)
        return try read()
      }
    }
  }

  private func read() throws -> IndexProgress {
    var stored: [UInt8] = []
    try connection.query("SELECT seed, revision, shards, progress FROM state", isReused: true) {
      seed = $0.bytes(0)
      revision = $0.integer(1)
      hasShards = $0.integer(2) > 0
      stored = $0.bytes(3)
    }
    if stored.isEmpty { return IndexProgress() }
    guard let progress = try? JSONDecoder().decode(IndexProgress.self, from: Data(stored)) else {
      try tables.drop(on: connection)
      throw PostgreSQLError("the index is damaged, and is filled anew")
    }
    return progress
  }

  /// Commits the changes of `body` together with the progress that it returns. Returns nil if
  /// somebody else has changed the tables since they were loaded.
  func update(startsAgain: Bool, _ body: () throws -> IndexProgress) throws -> IndexProgress? {
    let next = Int64.random(in: 1 ... .max, using: &Runtime.random)
    defer { changes = [:] }
    let progress: IndexProgress? = try translating {
      try connection.transaction {
        guard try first("SELECT revision FROM state FOR UPDATE", [], { $0.integer(0) }) == revision
        else { return nil }
        // The rows of an older copy of the database may be those of erased objects.
        if startsAgain, revision != 0 { try run("UPDATE parts SET removals = removals + 1") }
        let progress = try body()
        for (part, change) in changes {
          try run(
            "UPDATE parts SET pictures = pictures + ?, removals = removals + ? WHERE number = ?",
            [.integer(change.pictures), .integer(change.removals), .integer(Int64(part))])
        }
        try run(
          "UPDATE state SET revision = ?, progress = ?",
          [.integer(next), .blob(Array(JSONEncoder().encode(progress)))])
        return progress
      }
    }
    if progress != nil { revision = next }
    return progress
  }

  /// Makes the next purge rewrite the files that may have this object.
  func noteRemoval(of object: ObjectID) {
    changes[PictureRows.part(of: object), default: (0, 0)].removals += 1
  }

  // MARK: Series

  func query(_ sql: String, _ values: [DatabaseValue], _ row: (any SQLRow) -> Void) throws {
    try Task.checkCancellation()
    // The best plan for a filter depends on its values.
    let isReused = !sql.contains(" AS place ")
    let text = translated[sql] ?? Self.numbered(sql)
    if isReused { translated[sql] = text }
    let values: [Connection.Value] = values.map {
      switch $0 {
      case .integer(let number): .integer(number)
      case .text(let text): .text(text)
      case .blob(let bytes): .bytes(bytes)
      }
    }
    try translating { try connection.query(text, values, isReused: isReused) { row($0) } }
  }

  private static func numbered(_ sql: String) -> String {
    sql.split(separator: "?", omittingEmptySubsequences: false).enumerated()
      .map { $0 == 0 ? String($1) : "$\($0)\($1)" }.joined()
  }

  func index(_ position: Int64, _ texts: () throws -> SeriesTexts) throws {
    let texts = try texts()
    let words = words.terms(
      descriptions: texts.descriptions, reports: try texts.reports(), names: texts.names)
    let lines = words.runs + words.clauses
    try run(
      """
      UPDATE series
      SET terms = array_to_tsvector(array_remove(string_to_array(?, ' '), '')), lines = ?
      WHERE number = ?
      """,
      [
        .text(lines.joined()),
        .text(lines.joined(separator: "|")),
        .integer(SeriesPosition.number(at: position)),
      ])
  }

  func unindex(_ position: Int64, _ texts: () throws -> SeriesTexts) {}

  func matching(_ condition: Condition, in positions: ClosedRange<Int64>, limit: Int) -> (
    sql: String, values: [DatabaseValue]
  ) {
    let (rules, values) = rules(of: condition, in: positions)
    return (
      "SELECT position AS place FROM series WHERE \(rules) ORDER BY position LIMIT \(limit)", values
    )
  }

  func listed(
    _ condition: Condition, on dates: ClosedRange<Int64>, after last: ListKey?, limit: Int
  )
    throws -> [ListedSeries]
  {
    let (rules, values) = rules(of: condition, in: dates)
    let bounds = ListKey.bounds(of: dates, after: last)
    return try all(
      """
      SELECT position AS place , list_key FROM series
      WHERE \(rules) AND list_key > ? AND list_key < ? ORDER BY list_key LIMIT \(limit)
      """, values + [.blob(bounds.above), .blob(bounds.below)], ListedSeries.init)
  }

  func numbers(meeting condition: Condition) throws -> SeriesSet {
    var numbers = SeriesSet()
    guard let all = SeriesPosition.all(meeting: condition, after: 0) else { return numbers }
    let (rules, values) = rules(of: condition, in: all)
    try query(
      """
      SELECT number / 64 AS place , bit_or(1::bigint << (number % 64)::int) FROM series
      WHERE \(rules) GROUP BY 1
      """, values
    ) { numbers.insert(UInt64(bitPattern: $0.integer(1)), asWord: Int($0.integer(0) & 0x3FF_FFFF)) }
    return numbers
  }

  private func rules(of condition: Condition, in positions: ClosedRange<Int64>) -> (
    String, [DatabaseValue]
  ) {
    let rules: [(String, DatabaseValue)] =
      [
        ("position >= ?", .integer(positions.lowerBound)),
        ("position <= ?", .integer(positions.upperBound)),
      ]
      + condition.groups.map {
        (
          "string_to_array(facets, ' ') && string_to_array(?, ' ')",
          .text($0.map(token).joined(separator: " "))
        )
      }
      + condition.fragments.map { ("strpos(names, ?) > 0", .text($0)) }
    let query = condition.words(words)
    let ofWords = query.required.map(TermRule.init) + query.excluded.map { TermRule($0).negated }
    return (
      (rules.map(\.0) + ofWords.map(\.sql)).joined(separator: " AND "),
      rules.map(\.1) + ofWords.flatMap(\.values).map(DatabaseValue.text)
    )
  }

  // MARK: Pictures

  func insert(_ pictures: [DescriptorSet.Entry]) throws -> Bool {
    let part = PictureRows.part(of: pictures[0].object)
    let (sql, values) = PictureRows.insertion(of: pictures)
    try connection.query(Self.numbered(sql), values, isReused: pictures.count == 1)
    changes[part, default: (0, 0)].pictures += Int64(pictures.count)
    return true
  }

  func removePictures(of object: ObjectID, isKnown: Bool) throws {
    // Shards commit first, so they may have the rows of an update that has failed.
    guard isKnown || hasShards else { return }
    let part = PictureRows.part(of: object)
    try query("DELETE FROM pictures_\(part) WHERE object = ? RETURNING 1", [.blob(object.bytes)]) {
      _ in
      if isKnown { changes[part, default: (0, 0)].pictures -= 1 }
    }
  }

  func pictures(of object: ObjectID) throws -> [DescriptorSet.Entry] {
    try all(
      "SELECT \(PictureRows.columns) FROM pictures_\(PictureRows.part(of: object)) "
        + "WHERE object = ?",
      [.blob(object.bytes)]
    ) { PictureRows.read($0) }.compactMap { $0 }
  }

  var candidates: CandidateSource { { [tables] in try await tables.candidates(for: $0) } }
}
