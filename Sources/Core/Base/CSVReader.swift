/// Reads the rows of a CSV file (RFC 4180). It skips empty lines.
///
/// `InputTable` reads what people have saved, and finds its separator and titles.
public struct CSVReader: Sequence, IteratorProtocol {
  /// One row of a table, with its position.
  public struct Row {
    /// The number of the line on which the row begins. The first line of the file is 1.
    public let line: Int
    /// The cells of the row. The list is empty if the row is malformed; see ``malformation``.
    public let fields: [String]

    public init(line: Int, fields: [String]) {
      self.line = line
      self.fields = fields
    }
  }

  private var rest: ArraySlice<UInt8>
  private let separator: UInt8
  private var line = 1

  public static let maximumFields = 1024
  /// What is wrong with a row without fields.
  public static let malformation =
    "a quotation mark is not closed, or the row has more than \(maximumFields) columns"

  /// Creates a reader for a file with commas, as ``CSVWriter`` writes it.
  public init(_ file: [UInt8]) throws(TableError) {
    self.init(text: try Self.text(of: file, encoding: nil), separator: UInt8(ascii: ","))
  }

  /// Creates a reader for a text in UTF-8.
  public init(text: [UInt8], separator: UInt8) {
    rest = text[...]
    self.separator = separator
  }

  /// Returns the text of a file in UTF-8. Throws with the remedy if it has another encoding.
  public static func text(of file: [UInt8], encoding: String?) throws(TableError) -> [UInt8] {
    let remedy =
      "save the table as 'CSV UTF-8', or name its encoding, as in --encoding windows-1252"
    let text: [UInt8]
    do { text = Array(try PlainText.decode(file, as: encoding).utf8) } catch {
      guard case .notIn(_, let line) = error else { throw TableError(line: 1, "\(error)") }
      throw TableError(line: line, "\(error); \(remedy)")
    }
    // UTF-16 without its mark, and ISO 2022, are valid UTF-8.
    guard let control = text.firstIndex(where: { $0 == 0 || $0 == 0x1B }) else { return text }
    throw TableError(
      line: 1 + String(decoding: text[..<control], as: UTF8.self).count(where: \.isNewline),
      "the text has the control character \(text[control] == 0 ? "NUL" : "ESC"), so its character"
        + " set may be wrong; \(remedy)")
  }

  public mutating func next() -> Row? {
    while rest.first == 10 || rest.first == 13 { _ = take() }
    guard !rest.isEmpty else { return nil }
    let first = line
    let quote = UInt8(ascii: "\"")
    var fields = [String]()
    var field = [UInt8]()
    var isQuoted = false
    // Whether the field has only spaces so far. People put them after a separator.
    var isBlank = true
    while let byte = take(), isQuoted || byte != 10 {
      if byte == quote, isQuoted, rest.first == quote {
        field.append(rest.removeFirst())
      } else if byte == quote, isQuoted || isBlank {
        if isBlank { field.removeAll(keepingCapacity: true) }
        isQuoted.toggle()
        isBlank = false
      } else if byte == separator, !isQuoted {
        if fields.count < Self.maximumFields { fields.append(Self.cell(field)) }
        field.removeAll(keepingCapacity: true)
        isBlank = true
      } else {
        field.append(byte)
        isBlank = isBlank && byte == 0x20
      }
    }
    fields.append(Self.cell(field))
    return Row(line: first, fields: isQuoted || fields.count > Self.maximumFields ? [] : fields)
  }

  /// Removes the apostrophe with which ``CSVWriter`` keeps a cell from running as a formula.
  public static func unguarded(_ cell: String) -> String {
    guard cell.utf8.first == CSVWriter.apostrophe, CSVWriter.resemblesFormula(Array(cell.utf8))
    else { return cell }
    return String(decoding: cell.utf8.dropFirst(), as: UTF8.self)
  }

  private static func cell(_ field: [UInt8]) -> String {
    unguarded(String(decoding: field, as: UTF8.self))
  }

  /// Consumes the next byte. Returns each kind of line end as one line feed, and counts the line.
  private mutating func take() -> UInt8? {
    guard let byte = rest.popFirst() else { return nil }
    guard byte == 10 || byte == 13 else { return byte }
    if byte == 13, rest.first == 10 { rest.removeFirst() }
    line += 1
    return 10
  }
}

/// The reason why a table, such as a CSV file, is refused, and the line of the mistake.
public struct TableError: Error, Equatable {
  /// The number of the line that breaks the rule. The first line is 1.
  public let line: Int
  public let rule: String

  public init(line: Int, _ rule: String) {
    self.line = line
    self.rule = rule
  }
}
