/// Reads the rows of a CSV file (RFC 4180) in UTF-8. It skips empty lines.
public struct CSVReader: Sequence, IteratorProtocol {
  public struct Row {
    /// The number of the row's first line, from 1.
    public let line: Int
    /// Empty if a quote is not closed, or if there are more than 1,024 fields.
    public let fields: [String]
  }

  private var rest: ArraySlice<UInt8>
  private let separator: UInt8
  private var line = 1

  public init(_ text: String, separator: Unicode.Scalar = ",") {
    // Spreadsheets write a byte order mark.
    rest = Array(text.utf8).dropFirst(text.unicodeScalars.first == "\u{FEFF}" ? 3 : 0)
    self.separator = UInt8(ascii: separator)
  }

  public mutating func next() -> Row? {
    while rest.first == 10 || rest.first == 13 { _ = take() }
    guard !rest.isEmpty else { return nil }
    let (first, quote) = (line, UInt8(ascii: "\""))
    var (fields, field, isQuoted) = ([String](), [UInt8](), false)
    while let byte = take(), isQuoted || byte != 10 {
      if byte == quote, isQuoted, rest.first == quote {
        field.append(rest.removeFirst())
      } else if byte == quote, isQuoted || field.isEmpty {
        isQuoted.toggle()
      } else if byte == separator, !isQuoted {
        if fields.count < 1024 { fields.append(String(decoding: field, as: UTF8.self)) }
        field = []
      } else {
        field.append(byte)
      }
    }
    fields.append(String(decoding: field, as: UTF8.self))
    return Row(line: first, fields: isQuoted || fields.count > 1024 ? [] : fields)
  }

  /// Returns each kind of line end as one line feed.
  private mutating func take() -> UInt8? {
    guard let byte = rest.popFirst() else { return nil }
    guard byte == 10 || byte == 13 else { return byte }
    if byte == 13, rest.first == 10 { rest.removeFirst() }
    line += 1
    return 10
  }
}
