import Base

/// Keeps any text unchanged in a table of an export (docs/formats/export.md).
///
/// `CSVReader` unifies line ends, and refuses zeros and escapes. Such texts are written as JSON.
package enum ExactCell {
  private static let mark = "json:"

  /// For a sheet of labels, whose reader also trims cells and takes "(none)" for a removal.
  package static func sheetCell(for text: String) -> String {
    let isPlain = text != LabelColumns.removal && LabelColumns.trimmed(text) == text
    return isPlain ? cell(for: text) : mark + JSONValue.string(text).text
  }

  package static func cell(for text: String) -> String {
    let isPlain =
      !text.utf8.starts(with: mark.utf8) && !text.utf8.contains { $0 == 0 || $0 == 13 || $0 == 27 }
    return isPlain ? text : mark + JSONValue.string(text).text
  }

  package static func text(of cell: String) -> String {
    guard cell.utf8.starts(with: mark.utf8),
      case .string(let text)? = try? JSONValue(parsing: Array(cell.utf8.dropFirst(mark.count)))
    else { return cell }
    return text
  }
}
