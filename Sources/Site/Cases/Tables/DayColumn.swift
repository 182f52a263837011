import Base
import Dicom
import Messages
import SiteMessages
import Tables

/// A column of dates. One date such as 14/03/2026 shows how to read 03/04/2026 in the same column.
struct DayColumn {
  private let column: Int
  let title: String
  private var order: TimeRange.Order?

  init(_ column: Int, of table: InputTable) {
    self.column = column
    title = table.titles[column]
    let texts = Set(table.lazy.map { $0[column] }.filter { !Label.isDate($0) })
    let shown = Set(
      texts.compactMap { text in
        let fitting = TimeRange.Order.allCases.filter {
          (try? TimeRange.day(text, of: "", order: $0)) != nil
        }
        return fitting.count == 1 ? fitting[0] : nil
      })
    if shown.count == 1 { order = shown.first }
  }

  /// Returns the date of a row as YYYYMMDD, with hhmmss if it was written so. Returns nil if the
  /// cell is empty.
  func day(in row: InputTable.Row) throws(TableError) -> String? {
    let text = row[column].wholeNumberWithPoint ?? row[column]
    if text.isEmpty || CellWords.isMissing(text) { return nil }
    if Label.isDate(text) { return text }
    do { return try TimeRange.day(text, of: "the date in '\(title)'", order: order).text } catch {
      throw TableError(line: row.line, error.description)
    }
  }

  /// Returns each day or year that the cell of a row may mean, in the form of a `CaseClaim`. An
  /// empty cell has no reading.
  func readings(in row: InputTable.Row) -> [String] {
    let text = row[column].wholeNumberWithPoint ?? row[column]
    if text.isEmpty || CellWords.isMissing(text) { return [] }
    if Label.isDate(text) { return [String(text.prefix(8))] }
    if text.utf8.count == 4, UInt(text) != nil { return [text] }
    let orders = order.map { [$0] } ?? TimeRange.Order.allCases
    func days(_ text: String) -> [String] {
      orders.compactMap { try? TimeRange.day(text, of: "", order: $0).text }
    }
    var all = days(text)
    // A year with two digits comes last, or first.
    let date = text.contains(":") ? text.prefix { $0 != " " } : text[...]
    for century in all.isEmpty ? ["19", "20"] : [] {
      all += days("\(date.dropLast(2))\(century)\(date.suffix(2))") + days("\(century)\(date)")
    }
    return all.isEmpty ? [CaseClaim.unreadableDate] : Set(all).sorted()
  }
}
