import Base
import SQLite
import Similarity
import Words

/// Keeps the tables of an index: in this process, or in PostgreSQL (docs/design/catalogue.md).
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
  /// - Parameter texts: those that the series was indexed with.
  func unindex(_ position: Int64, _ texts: () throws -> SeriesTexts) throws
  /// A query for the column `place`: the positions of the first matching series, ascending.
  func matching(_ condition: Condition, in positions: ClosedRange<Int64>, limit: Int) throws -> (
    sql: String, values: [DatabaseValue]
  )
  func numbers(meeting condition: Condition) throws -> SeriesSet

  /// Returns false if there is no room.
  func insert(_ pictures: [DescriptorSet.Entry]) throws -> Bool
  /// - Parameter isKnown: false if the catalogue does not have the object.
  func removePictures(of object: ObjectID, isKnown: Bool) throws
  func pictures(of object: ObjectID) throws -> [DescriptorSet.Entry]
  /// Any task may call it later.
  var candidates: CandidateSource { get }
}

/// What filters and words can find of a series.
struct SeriesTexts {
  /// Tokens, separated by spaces.
  var facets = ""
  /// The Patient ID and the accession number, and at the own site the patient's name.
  var names = ""
  var descriptions: [String] = []
  /// Equal for the series of a study that have the same reports. Empty without a report.
  var reportsName = ""
  var reports: () throws -> [String] = { [] }
}

/// Returns the pictures that a search must compare.
typealias CandidateSource = @Sendable (CandidateQuery) async throws -> DescriptorSet

/// It is valid only inside the function that receives it.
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

  /// A token begins with a digit, so that the beginning of a term never finds it.
  func token(_ facet: Facet) -> String {
    String(UInt64(bitPattern: hash([facet.kind.rawValue, facet.value]) | .min), radix: 36)
  }
}

/// The place of a series in all lists. Its upper 32 bits fall with the date, and the lower ones
/// with the number.
enum SeriesPosition {
  static func all(on date: UInt32) -> ClosedRange<Int64> {
    let first = Int64(Condition.lastDate + 1 - date) << 32
    return first...first + Int64(UInt32.max)
  }

  /// Nil if there are none.
  static func all(meeting condition: Condition, after position: Int64) -> ClosedRange<Int64>? {
    let dates = condition.dates ?? 0...Condition.lastDate
    let (first, last) = (all(on: dates.upperBound).lowerBound, all(on: dates.lowerBound).upperBound)
    return position < last ? max(position + 1, first)...last : nil
  }

  static func number(at position: Int64) -> Int64 { ~position & Int64(UInt32.max) }
}
