import Base
import SQLite
import Similarity
import Words

/// Brings the matches of the text index, which has the series of a date in the order of their
/// arrival, into the order of their ``ListKey``.
final class EmbeddedListing {
  private let database: Database
  /// The matches on the date in which the last page has ended. The next page needs them again,
  /// and an archive without dates has all its series on one.
  private var lastDate: (search: TextSearch.Question, date: ClosedRange<Int64>, found: SeriesSet)?

  init(in database: Database) { self.database = database }

  /// Must be called when a series enters or leaves the text index.
  func noteChange(at position: Int64) {
    if lastDate?.date.contains(position) == true { lastDate = nil }
  }

  /// Returns the first matches that follow a key.
  ///
  /// - Parameter search: returns a new search for the condition.
  func first(
    _ limit: Int, on dates: ClosedRange<Int64>, after last: ListKey?, search: () -> TextSearch
  ) throws -> [ListedSeries] {
    var found: [ListedSeries] = []
    var start = dates.lowerBound
    while found.count < limit, start < dates.upperBound {
      let positions = try search().first(limit + 1, in: start...dates.upperBound)
      guard positions.count > limit else {
        found += try sorted(positions, on: dates, after: last)
        break
      }
      // The search has stopped within a date, which may have more matches.
      let date = SeriesPosition.all(onDateOf: positions[limit])
      found += try sorted(positions.filter { !date.contains($0) }, on: dates, after: last)
      guard found.count < limit else { break }
      found += try first(limit - found.count, of: matches(of: search(), on: date), date, last)
      start = date.upperBound + 1
    }
    return Array(found.prefix(limit))
  }

  private func sorted(_ positions: [Int64], on dates: ClosedRange<Int64>, after last: ListKey?)
    throws -> [ListedSeries]
  {
    let numbers = positions.map { String(SeriesPosition.number(at: $0)) }.joined(separator: ",")
    var found: [ListedSeries] = []
    try database.query(
      """
      SELECT position, list_key FROM json_each(?) CROSS JOIN series ON number = value
      WHERE list_key > ? ORDER BY list_key
      """, [.text("[\(numbers)]"), .blob(ListKey.bounds(of: dates, after: last).above)]
    ) { found.append(ListedSeries($0)) }
    return found
  }

  private func matches(of search: TextSearch, on date: ClosedRange<Int64>) throws -> SeriesSet {
    if let lastDate, lastDate.search == search.question, lastDate.date == date {
      return lastDate.found
    }
    let found = try search.all(in: date)
    lastDate = (search.question, date, found)
    return found
  }

  private func first(
    _ limit: Int, of matches: SeriesSet, _ date: ClosedRange<Int64>, _ last: ListKey?
  ) throws -> [ListedSeries] {
    let bounds = ListKey.bounds(of: date, after: last)
    var found: [ListedSeries] = []
    // The position follows from the number, so the scan reads only the index of the keys.
    try database.scan(
      """
      SELECT ? - number, list_key, number FROM series WHERE list_key > ? AND list_key < ?
      ORDER BY list_key
      """, [.integer(date.upperBound), .blob(bounds.above), .blob(bounds.below)]
    ) { row in
      if matches.contains(UInt32(row.integer(2))) { found.append(ListedSeries(row)) }
      return found.count < limit
    }
    return found
  }
}
