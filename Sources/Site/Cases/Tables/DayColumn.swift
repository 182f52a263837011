import Base
import Messages
import Tables

/// A column of dates. One date such as 14/03/2026 shows how to read 03/04/2026 in the same column.
struct DayColumn {
  private let column: Int
  private let title: String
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
}
