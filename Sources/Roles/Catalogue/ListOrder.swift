import Base
import Messages
import RPC

/// The sort key of a series in lists: the latest study first, and within one date the series that
/// was stored last.
///
/// Unlike a ``SeriesPosition``, it follows from the records alone. So every index has the same
/// order, and can continue a list that another one has begun.
package struct ListKey: Sendable {
  /// The date, the time of storing, and hashes of the study and the series; compared as bytes.
  package let bytes: [UInt8]

  private static let byteCount = 24

  /// Reads the cursor of a request. Returns nil for the first page.
  package init?(cursor: [UInt8]) throws(RPCError) {
    if cursor.isEmpty { return nil }
    guard cursor.count == Self.byteCount, cursor[0] < 0x80 else {
      throw RPCError(.invalidArgument, "the cursor is not from a page of this list")
    }
    bytes = cursor
  }

  /// Creates the key of a series.
  ///
  /// - Parameters:
  ///   - storedAt: when its first object was stored, in milliseconds. The index for researchers
  ///     has 0, so their cursors do not tell it.
  ///   - object: any object of the series.
  init(at position: Int64, storedAt: Int64, object: CatalogueObject) {
    let entry = object.common
    // A record that does not open is a series of its own.
    let series = entry.seriesID.isEmpty ? object.id.bytes : entry.seriesID
    var bytes = Self.start(ofDateAt: position)
    bytes.append(bigEndian: UInt64(Int64.max - storedAt))
    bytes += sha256(entry.studyID).prefix(4)
    bytes += sha256(series + entry.site.utf8).prefix(8)
    self.bytes = bytes
  }

  init(stored bytes: [UInt8]) { self.bytes = bytes }

  /// The first position on the date of the series.
  var firstPosition: Int64 { Int64(UInt32(bigEndian: bytes, at: 0) ?? 0) << 32 }

  /// Returns the bytes between which the keys of some dates lie, without the keys up to `last`.
  static func bounds(of dates: ClosedRange<Int64>, after last: ListKey?) -> (
    above: [UInt8], below: [UInt8]
  ) {
    let first = start(ofDateAt: dates.lowerBound)
    let above = last.flatMap { first.lexicographicallyPrecedes($0.bytes) ? $0.bytes : nil }
    return (above ?? first, start(ofDateAt: dates.upperBound + 1))
  }

  private static func start(ofDateAt position: Int64) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.append(bigEndian: UInt32(position >> 32))
    return bytes
  }
}

/// The two sort keys of a series.
struct ListedSeries {
  let position: Int64
  let key: ListKey

  /// Reads a row with the columns `position` and `list_key`.
  init(_ row: any SQLRow) {
    position = row.integer(0)
    key = ListKey(stored: row.blob(1))
  }
}

/// A part of a list of series.
package struct SeriesPage: Sendable {
  package var rows: [SeriesRow] = []
  /// The key after which the next page begins, or nil after the last page.
  package var next: ListKey?
}

extension CatalogueIndex {
  /// Returns the series that meet the condition, in the order of their ``ListKey``.
  ///
  /// - Parameter last: the ``SeriesPage/next`` of the previous page, from any index of the site.
  package func page(meeting condition: Condition, after last: ListKey? = nil, limit: Int) throws
    -> SeriesPage
  {
    let start = last.map { $0.firstPosition - 1 } ?? 0
    guard let dates = SeriesPosition.all(meeting: condition, after: start) else {
      return SeriesPage()
    }
    let catalogue = try committed()
    let words = catalogue.engine.words
    defer { words.forgetTexts() }
    // One more series shows whether the list goes on.
    let found = try catalogue.engine.listed(condition, on: dates, after: last, limit: limit + 1)
    let query = condition.hasWords ? condition.words(words) : nil
    return SeriesPage(
      rows: try found.prefix(limit).compactMap {
        try catalogue.row(at: $0.position, quoting: query)
      },
      next: found.count > limit ? found.prefix(limit).last?.key : nil)
  }
}
