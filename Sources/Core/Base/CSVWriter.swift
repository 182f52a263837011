/// Writes the rows of a CSV file (RFC 4180) in UTF-8.
///
/// A cell that resembles a formula gets a leading apostrophe, so that spreadsheets do not run it.
/// ``CSVReader`` removes the apostrophe.
public enum CSVWriter {
  static let apostrophe = UInt8(ascii: "'")

  /// Returns one row of a CSV file, with quotes where they are needed, and CR LF at its end.
  public static func line(_ cells: [String]) -> [UInt8] {
    let quote = UInt8(ascii: "\"")
    let written = cells.map { cell -> [UInt8] in
      var bytes = Array(cell.utf8)
      if resemblesFormula(bytes), !isNumber(cell) { bytes.insert(apostrophe, at: 0) }
      guard bytes.contains(where: "\",;\t\r\n".utf8.contains) else { return bytes }
      return [quote] + bytes.flatMap { $0 == quote ? [$0, $0] : [$0] } + [quote]
    }
    return Array(written.joined(separator: [UInt8(ascii: ",")])) + [13, 10]
  }

  /// Whether a spreadsheet might run the cell as a formula. Ignores leading apostrophes, so that
  /// ``CSVReader`` keeps a cell's own apostrophe.
  static func resemblesFormula(_ cell: [UInt8]) -> Bool {
    cell.first { $0 != apostrophe }.map("=+-@\t\r\n".utf8.contains) == true
  }

  private static func isNumber(_ cell: String) -> Bool {
    cell.utf8.allSatisfy("+-.0123456789eE".utf8.contains) && Double(cell) != nil
  }
}
