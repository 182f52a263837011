import Base
import SQLite
import Similarity
import Words

/// Keeps the tables of an index: in this process, or in PostgreSQL (docs/design/site.md#the-index).
///
/// Calls may block, and one thread makes all of them.
protocol IndexEngine: AnyObject {
  /// Runs a statement that both dialects understand, with `?` for each value.
  func query(_ sql: String, _ values: [DatabaseValue], _ row: (any SQLRow) -> Void) throws
  /// The secret of ``hash(_:)``, so that an owner cannot make two values collide.
  var seed: [UInt8] { get }

  var words: WordReader { get }
  /// Makes a series findable under its position.
  func index(_ position: Int64, _ texts: () throws -> SeriesTexts) throws
  /// Removes the series at a position from the search by filters and words.
  ///
  /// - Parameter texts: the texts that the series was indexed with.
  func unindex(_ position: Int64, _ texts: () throws -> SeriesTexts) throws
  /// Returns an SQL query whose column `place` has the ascending positions of the first matching
  /// series.
  func matching(_ condition: Condition, in positions: ClosedRange<Int64>, limit: Int) throws -> (
    sql: String, values: [DatabaseValue]
  )
  /// Returns the first matching series that follow a key, in the order of their keys.
  ///
  /// - Parameter dates: the positions of whole dates.
  func listed(
    _ condition: Condition, on dates: ClosedRange<Int64>, after last: ListKey?, limit: Int
  )
    throws -> [ListedSeries]
  func numbers(meeting condition: Condition) throws -> SeriesSet

  /// Adds the pictures of one object. Returns false if there is no room.
  func insert(_ pictures: [DescriptorSet.Entry]) throws -> Bool
  /// Removes the pictures of an object.
  ///
  /// - Parameter isKnown: false if the catalogue does not have the object.
  func removePictures(of object: ObjectID, isKnown: Bool) throws
  func pictures(of object: ObjectID) throws -> [DescriptorSet.Entry]
  /// The source of the pictures that a search compares. Any task may call it later.
  var candidates: CandidateSource { get }
}

/// The texts by which filters and words find a series.
struct SeriesTexts {
  /// The tokens of the series' facets, separated by spaces.
  var facets = ""
  /// The Patient ID and the accession number, and at the own site the patient's name.
  var names = ""
  var descriptions: [String] = []
  /// A name that is equal for the series of a study that have the same reports, or empty without a
  /// report.
  var reportsName = ""
  var reports: () throws -> [SectionedReport] = { [] }
}

/// Returns the pictures that a search must compare.
typealias CandidateSource = @Sendable (CandidateQuery) async throws -> DescriptorSet

/// One row of an SQL result. It is valid only inside the function that receives it.
protocol SQLRow {
  func integer(_ column: Int32) -> Int64
  func text(_ column: Int32) -> String
  func blob(_ column: Int32) -> [UInt8]
}

extension IndexEngine {
  func run(_ sql: String, _ values: [DatabaseValue] = []) throws { try query(sql, values) { _ in } }

  func all<Value>(_ sql: String, _ values: [DatabaseValue], _ read: (any SQLRow) -> Value) throws
    -> [Value]
  {
    var found: [Value] = []
    try query(sql, values) { found.append(read($0)) }
    return found
  }

  func first<Value>(_ sql: String, _ values: [DatabaseValue], _ read: (any SQLRow) -> Value) throws
    -> Value?
  {
    try all(sql, values, read).first
  }

  func hash(_ parts: [String]) -> Int64 {
    var bytes = seed
    for part in parts {
      bytes.append(bigEndian: UInt32(part.utf8.count))
      bytes += part.utf8
    }
    return Int64(bigEndian: sha256(bytes), at: 0) ?? 0
  }

  /// Returns the token that stands for a facet in the text index. It begins with a digit, so that a
  /// search for the beginning of a term never finds it.
  func token(_ facet: Facet) -> String {
    String(UInt64(bitPattern: hash([facet.kind.rawValue, facet.value]) | .min), radix: 36)
  }
}

/// The place of a series in one index. Its upper 32 bits fall as the date rises, and its lower 32
/// bits fall as the number of the series rises. Each index gives other numbers, so a position must
/// not leave the daemon; lists use the ``ListKey``.
enum SeriesPosition {
  static func all(on date: UInt32) -> ClosedRange<Int64> {
    let first = Int64(Condition.lastDate + 1 - date) << 32
    return first...first + Int64(UInt32.max)
  }

  static func all(onDateOf position: Int64) -> ClosedRange<Int64> {
    (position & ~Int64(UInt32.max))...(position | Int64(UInt32.max))
  }

  /// Returns the positions after `position` in the condition's range of dates, or nil if there are
  /// none.
  static func all(meeting condition: Condition, after position: Int64) -> ClosedRange<Int64>? {
    let dates = condition.dates ?? 0...Condition.lastDate
    let first = all(on: dates.upperBound).lowerBound
    let last = all(on: dates.lowerBound).upperBound
    return position < last ? max(position + 1, first)...last : nil
  }

  static func number(at position: Int64) -> Int64 { ~position & Int64(UInt32.max) }
}
