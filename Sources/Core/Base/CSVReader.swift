/// Reads the rows of a CSV file (RFC 4180). It skips empty lines.
///
/// Commas, semicolons or tabs separate the cells: whichever the first line has most often.
public struct CSVReader: Sequence, IteratorProtocol {
  /// One row of a CSV file, with its position.
  public struct Row {
    /// The number of the line on which the row begins. The first line of the file is 1.
    public let line: Int
    /// The cells of the row. The list is empty if the row is malformed: a quote is not closed, or
    /// there are more than 1,024 fields.
    public let fields: [String]
  }

  private var rest: ArraySlice<UInt8>
  private let separator: UInt8
  private var line = 1
  /// Whether the last row has ended inside quotes.
  private var hasOpenQuote = false

  private static let maximumFields = 1024

  /// Creates a reader for the bytes of a CSV file.
  ///
  /// Throws unless the file is in UTF-8, or in UTF-16 with a byte order mark. Nothing in a file
  /// says which code page it has, and a wrong guess would change its words. Also throws if the
  /// first row is malformed, because no other row has a meaning without the titles.
  public init(_ file: [UInt8]) throws(TableError) {
    rest = Self.utf8(of: file)[...].trimmingPrefix([0xEF, 0xBB, 0xBF])
    // Excel understands a first line such as "sep=;".
    if rest.starts(with: "sep=".utf8) {
      separator = rest.dropFirst(4).first ?? 0
      rest = rest.dropFirst(5)
    } else {
      separator = Self.separator(of: rest.drop(while: Self.endsLine))
    }
    guard !Self.isText(rest) else {
      try checkTitles()
      return
    }
    while case let text = rest.prefix(while: { !Self.endsLine($0) }), Self.isText(text) {
      rest = rest.dropFirst(text.count)
      if take() == nil { break }
    }
    throw TableError(line: line, "the character set is unknown; save the table as 'CSV UTF-8'")
  }

  private func checkTitles() throws(TableError) {
    var reader = self
    guard let titles = reader.next(), titles.fields.isEmpty else { return }
    throw TableError(
      line: titles.line,
      reader.hasOpenQuote
        ? "a quotation mark in the titles is not closed"
        : "a table may have \(Self.maximumFields) columns, and this one has more")
  }

  public mutating func next() -> Row? {
    while rest.first == 10 || rest.first == 13 { _ = take() }
    guard !rest.isEmpty else { return nil }
    let first = line
    let quote = UInt8(ascii: "\"")
    var fields = [String]()
    var field = [UInt8]()
    var isQuoted = false
    while let byte = take(), isQuoted || byte != 10 {
      if byte == quote, isQuoted, rest.first == quote {
        field.append(rest.removeFirst())
      } else if byte == quote, isQuoted || field.isEmpty {
        isQuoted.toggle()
      } else if byte == separator, !isQuoted {
        if fields.count < Self.maximumFields { fields.append(Self.text(of: field)) }
        field = []
      } else {
        field.append(byte)
      }
    }
    fields.append(Self.text(of: field))
    hasOpenQuote = isQuoted
    return Row(line: first, fields: isQuoted || fields.count > Self.maximumFields ? [] : fields)
  }

  private static func text(of field: [UInt8]) -> String {
    let isGuarded = field.first == CSVWriter.apostrophe && CSVWriter.resemblesFormula(field)
    return String(decoding: field.dropFirst(isGuarded ? 1 : 0), as: UTF8.self)
  }

  private static func endsLine(_ byte: UInt8) -> Bool { byte == 10 || byte == 13 }

  /// Whether the bytes are valid UTF-8 without zero bytes and escape characters, which would
  /// indicate UTF-16 without a byte order mark, or ISO 2022.
  private static func isText(_ bytes: ArraySlice<UInt8>) -> Bool {
    !bytes.contains { $0 == 0 || $0 == 0x1B } && String(validating: bytes, as: UTF8.self) != nil
  }

  /// Converts valid UTF-16 with a byte order mark to UTF-8, and returns anything else as it is.
  private static func utf8(of file: [UInt8]) -> [UInt8] {
    guard file.count % 2 == 0,
      let high = [[0xFE, 0xFF], [0xFF, 0xFE]].firstIndex(of: file.prefix(2))
    else { return file }
    let units = stride(from: 0, to: file.count, by: 2).map {
      UInt16(file[$0 + high]) << 8 | UInt16(file[$0 + 1 - high])
    }
    return String(validating: units, as: UTF16.self).map { Array($0.utf8) } ?? file
  }

  private static func separator(of text: ArraySlice<UInt8>) -> UInt8 {
    var counts = [Int](repeating: 0, count: 256)
    var isQuoted = false
    for byte in text {
      if byte == UInt8(ascii: "\"") { isQuoted.toggle() }
      if isQuoted { continue }
      if endsLine(byte) { break }
      counts[Int(byte)] += 1
    }
    // In a tie the comma loses, because names of columns have commas more often.
    let found = "\t;,".utf8.filter { counts[Int($0)] > 0 }
    return found.max { counts[Int($0)] < counts[Int($1)] } ?? UInt8(ascii: ",")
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
