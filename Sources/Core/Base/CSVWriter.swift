/// Writes the rows of a CSV file (RFC 4180) in UTF-8.
///
/// An apostrophe keeps spreadsheets from running a cell as a formula. ``CSVReader`` removes it.
public enum CSVWriter {
  static let apostrophe = UInt8(ascii: "'")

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

  /// Ignores leading apostrophes, so that a cell's own apostrophe survives the reader.
  static func resemblesFormula(_ cell: [UInt8]) -> Bool {
    cell.first { $0 != apostrophe }.map("=+-@\t\r\n".utf8.contains) == true
  }

  private static func isNumber(_ cell: String) -> Bool {
    cell.utf8.allSatisfy("+-.0123456789eE".utf8.contains) && Double(cell) != nil
  }
}
