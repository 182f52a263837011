import Base
import Tables

/// Encodes texts for the cells of an export's CSV tables, so that any text is read back unchanged
/// (docs/formats/export.md).
///
/// `CSVReader` changes carriage returns, and refuses the characters NUL and ESC. A text with one of
/// them is therefore written as "json:" and a JSON string.
package enum ExactCell {
  private static let mark = "json:"

  /// Encodes a label's value as a cell of a sheet of labels, so that it is read back unchanged. The
  /// reader trims cells, and gives some words a meaning. Such a text is written as "json:" and a
  /// JSON string; any other as by ``cell(for:)``.
  package static func sheetCell(for text: String) -> String {
    let isPlain =
      text != LabelColumns.removal && !CellWords.isMissing(text) && !CellWords.isError(text)
      && LabelColumns.composed(text.withoutOuterBlanks).utf8.elementsEqual(text.utf8)
    return isPlain ? cell(for: text) : mark + JSONValue.string(text).text
  }

  static func isExact(_ cell: String) -> Bool { cell.utf8.starts(with: mark.utf8) }

  /// Encodes a text as a CSV cell that is read back unchanged. The cell is the text itself, or
  /// "json:" and a JSON string if the text contains NUL, ESC or a carriage return, or begins with
  /// "json:".
  package static func cell(for text: String) -> String {
    let isPlain =
      !isExact(text) && !text.utf8.contains { $0 == 0 || $0 == 13 || $0 == 27 }
    return isPlain ? text : mark + JSONValue.string(text).text
  }

  /// Returns the text that a cell encodes.
  package static func text(of cell: String) -> String {
    guard isExact(cell),
      case .string(let text)? = try? JSONValue(parsing: Array(cell.utf8.dropFirst(mark.count)))
    else { return cell }
    return text
  }
}
