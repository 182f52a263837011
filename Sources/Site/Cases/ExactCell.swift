import Base

/// Encodes texts for the cells of an export's CSV tables, so that any text is read back unchanged
/// (docs/formats/export.md).
///
/// `CSVReader` changes carriage returns, and refuses the characters NUL and ESC. A text with one of
/// them is therefore written as "json:" and a JSON string.
package enum ExactCell {
  private static let mark = "json:"

  /// Encodes a label's value as a cell of a CSV sheet, so that it is read back unchanged. The
  /// reader of such a sheet trims cells and takes "(none)" for the removal of a label. So a text
  /// that it would change is written as "json:" and a JSON string; any other as by ``cell(for:)``.
  package static func sheetCell(for text: String) -> String {
    let isPlain = text != LabelColumns.removal && LabelColumns.trimmed(text) == text
    return isPlain ? cell(for: text) : mark + JSONValue.string(text).text
  }

  /// Encodes a text as a CSV cell that is read back unchanged. The cell is the text itself, or
  /// "json:" and a JSON string if the text contains NUL, ESC or a carriage return, or begins with
  /// "json:".
  package static func cell(for text: String) -> String {
    let isPlain =
      !text.utf8.starts(with: mark.utf8) && !text.utf8.contains { $0 == 0 || $0 == 13 || $0 == 27 }
    return isPlain ? text : mark + JSONValue.string(text).text
  }

  /// Returns the text that a cell encodes.
  package static func text(of cell: String) -> String {
    guard cell.utf8.starts(with: mark.utf8),
      case .string(let text)? = try? JSONValue(parsing: Array(cell.utf8.dropFirst(mark.count)))
    else { return cell }
    return text
  }
}
