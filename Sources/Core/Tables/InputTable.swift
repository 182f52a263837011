import Base

/// A table as people save it: CSV with any usual separator, or an Excel workbook
/// (docs/formats/tables.md).
///
/// Iterating yields the rows below the titles. Each has a field for each title, or else is a note
/// with a single field. Empty rows and repeated titles are left out.
public struct InputTable: Sequence {
  public typealias Row = CSVReader.Row

  /// What a person can say about a file.
  public struct Options: Sendable {
    /// The encoding of a text file; by default UTF-8.
    public var encoding: String?
    /// The name of the sheet of a workbook.
    public var sheet: String?
    /// The most cells with a value in a workbook. It bounds the memory.
    public var maximumCells = 8_000_000
    /// Whether the table orders changes. A workbook with hidden rows is then refused.
    public var isForChange = false

    public init(encoding: String? = nil, sheet: String? = nil) {
      self.encoding = encoding
      self.sheet = sheet
    }
  }

  /// The titles in lower case, with an underscore for each run of blanks.
  public let titles: [String]
  /// The number of the line with the titles, from 1.
  public let line: Int
  /// What a person should know about how the file was read, such as the sheets that are not.
  public private(set) var remarks: [String] = []
  private let rows: AnySequence<Row>
  /// Whether rows omit their empty cells at the end, as those of a workbook do.
  private let isSparse: Bool
  /// The first row of a text file that lacks its last cells.
  private var shortRow: Row?

  /// The separators. In a tie the comma loses, because titles have commas more often.
  private static let separators = Array("\t;|,".utf8)
  /// The number of rows among which the titles must be.
  private static let leadingRows = 50

  /// Reads a file, and finds its titles below any heading.
  ///
  /// - Parameters:
  ///   - wanted: says which titles are missing, if no row has them.
  ///   - maximumCells: returns the most filled cells of a text file with these titles.
  ///   - isHeader: returns whether these may be the titles.
  public init(
    _ file: [UInt8], _ options: Options = Options(), wanted: String,
    maximumCells: ([String]) -> Int, isHeader: ([String]) -> Bool
  ) throws(TableError) {
    if Workbook.isWorkbook(file) {
      let workbook = try Workbook(file, options)
      self = try Self.sheet(of: workbook, options, wanted: wanted, isHeader: isHeader)
      return
    }
    let text = try CSVReader.text(of: file, encoding: options.encoding)
    // Excel understands a first line such as "sep=;".
    let stated = text.starts(with: "sep=".utf8) ? Array(text.dropFirst(4).prefix(1)) : []
    let marks = stated.isEmpty ? Self.separators : stated
    let readers = marks.map { CSVReader(text: text, separator: $0) }
    var readings: [(table: InputTable, separator: UInt8)] = []
    for (reader, mark) in zip(readers, marks) {
      guard let table = InputTable(AnySequence(reader), isSparse: false, isHeader) else { continue }
      readings.append((table, mark))
    }
    guard let widest = readings.max(by: { $0.table.namedColumns < $1.table.namedColumns }) else {
      throw Self.lackOfTitles(in: readers, wanted: wanted)
    }
    var table = widest.table
    try table.checkSize(of: text, separator: widest.separator, limit: maximumCells(table.titles))
    let end = text.last { $0 != 0x20 }
    try table.checkWidths(endsInsideLine: end != 10 && end != 13)
    self = table
  }

  /// Reads a file whose number of cells only its size limits.
  public init(
    _ file: [UInt8], _ options: Options = Options(), wanted: String, isHeader: ([String]) -> Bool
  ) throws(TableError) {
    try self.init(file, options, wanted: wanted, maximumCells: { _ in Int.max }, isHeader: isHeader)
  }

  private init?(_ rows: AnySequence<Row>, isSparse: Bool, _ isHeader: ([String]) -> Bool) {
    var leading: [Row] = []
    for row in rows where !row.isEmpty {
      leading.append(row)
      if leading.count == Self.leadingRows { break }
    }
    let candidates = leading.map { (line: $0.line, titles: $0.fields.map(Self.title)) }
      .filter { isHeader($0.titles) }
    // A heading can have pairs such as "Patient, all".
    let header = candidates.first { $0.titles.count { !$0.isEmpty } > 2 } ?? candidates.first
    guard let header else { return nil }
    titles = header.titles
    line = header.line
    self.rows = rows
    self.isSparse = isSparse
  }

  private var namedColumns: Int { titles.count { !$0.isEmpty } }

  public func makeIterator() -> AnyIterator<Row> {
    let all = written.makeIterator()
    return AnyIterator {
      guard let row = all.next() else { return nil }
      if row.fields.count == titles.count || row.fields.count == 1 && !isSparse { return row }
      let missing = repeatElement("", count: Swift.max(0, titles.count - row.fields.count))
      return Row(line: row.line, fields: Array(row.fields.prefix(titles.count)) + missing)
    }
  }

  /// The rows below the titles, with as many fields as they were written.
  private var written: AnySequence<Row> {
    let first = titles.firstIndex { !$0.isEmpty } ?? 0
    return AnySequence(
      rows.lazy.filter { [titles, line] row in
        guard row.line > line, !row.isEmpty else { return false }
        return row[first].utf8.count > 64 || Self.title(row[first]) != titles[first]
          || row.fields.map(Self.title) != titles
      })
  }

  /// Returns a title in the form of ``titles``.
  public static func title(_ text: String) -> String {
    text.withoutOuterBlanks.lowercased().split(whereSeparator: \.isWhitespace).joined(
      separator: "_")
  }

  /// Throws if a row lacks its last cells. That is damage in a table that a program has written.
  public func requireWholeRows() throws(TableError) {
    if let shortRow { throw mismatch(in: shortRow) }
  }

  /// Counts the filled cells below the titles without making texts of them, so that a refusal is
  /// cheap.
  private func checkSize(of text: [UInt8], separator: UInt8, limit: Int) throws(TableError) {
    guard text.count > limit else { return }
    var cells = 0
    var present = 1
    var isQuoted = false
    var isFilled = false
    var previous: UInt8 = 0
    for byte in text {
      if byte == 13 || byte == 10 && previous != 13 { present += 1 }
      if byte == 0x22, isQuoted || !isFilled || previous == 0x22 {
        isQuoted.toggle()
      } else if !isQuoted, byte == separator || byte == 10 || byte == 13 {
        isFilled = false
      } else if byte > 0x20, !isFilled {
        isFilled = true
        if present > line { cells += 1 }
        guard cells <= limit else {
          throw TableError(line: present, "a table may have \(limit) cells; split it")
        }
      }
      previous = byte
    }
  }

  /// Throws if a row's cells may belong to other columns, as after a comma without quotes.
  ///
  /// - Parameter endsInsideLine: whether the last line has no line end.
  private mutating func checkWidths(endsInsideLine: Bool) throws(TableError) {
    let named = (titles.lastIndex { !$0.isEmpty } ?? 0) + 1
    var widths: Set<Int> = []
    var ragged: Row?
    var previous: Row?
    for row in written {
      let count = row.fields.count
      guard count > 0 else { throw TableError(line: row.line, CSVReader.malformation) }
      if count < named { try checkShort(row, after: previous, named: named) }
      previous = row
      // A single cell may be a note.
      if count == 1 { continue }
      if count < named { shortRow = shortRow ?? row }
      widths.insert(count)
      if count > titles.count { ragged = ragged ?? row }
      guard row.fields.dropFirst(titles.count).allSatisfy(\.isBlank) else {
        throw mismatch(in: row)
      }
    }
    // Some programs end each row with a separator, except the titles.
    if let ragged, widths.count > 1 { throw mismatch(in: ragged) }
    // If an earlier row is short too, the writer omits empty cells.
    let isCut = endsInsideLine && (shortRow == nil || shortRow?.line == previous?.line)
    if isCut, let last = previous, last.fields.count < named, !last.isNote {
      throw TableError(
        line: last.line,
        "the last row has \(last.cellCount) of \(titles.count) and no line end, so the file may be"
          + " cut off; if it is whole, end that line")
    }
    guard let shortRow else { return }
    remarks.append(
      "the missing last cells of a row count as empty (first in line \(shortRow.line))")
  }

  /// Throws if a row may be short for another reason than empty cells at its end.
  private func checkShort(_ row: Row, after previous: Row?, named: Int) throws(TableError) {
    for mark in Self.separators where row.fields[0].utf8.contains(mark) {
      let marks = row.fields.joined().utf8.count { $0 == mark }
      if marks == named - 1 { throw mismatch(in: row) }
    }
    // Ids have digits, unlike the rest of a text that has a line break without quotes.
    guard let previous, previous.fields.count + row.fields.count == named + 1,
      previous.fields.count > 1, previous.beginsWithDigits, !row.beginsWithDigits
    else { return }
    throw TableError(
      line: previous.line,
      "the row seems to go on in line \(row.line); put quotes around a text with a line break")
  }

  private func mismatch(in row: Row) -> TableError {
    TableError(
      line: row.line,
      "the row has \(row.cellCount), and the titles in line \(line) have"
        + " \(titles.count); use one separator throughout, and put quotes around a text that has it"
    )
  }

  private static func lackOfTitles(in readers: [CSVReader], wanted: String) -> TableError {
    let first = readers.compactMap { $0.first { !$0.isEmpty } }
    guard let line = first.first?.line else { return TableError(line: 1, "the file is empty") }
    let isMalformed = first.contains(where: \.fields.isEmpty)
    return TableError(line: line, isMalformed ? CSVReader.malformation : wanted)
  }

  /// Returns the only sheet that has the wanted titles.
  private static func sheet(
    of workbook: Workbook, _ options: Options, wanted: String, isHeader: ([String]) -> Bool
  ) throws(TableError) -> InputTable {
    let found = workbook.sheets.compactMap { sheet in
      InputTable(AnySequence(sheet.rows), isSparse: true, isHeader).map {
        (sheet: sheet, table: $0)
      }
    }
    guard let first = found.first else { throw TableError(line: 1, wanted) }
    guard found.count == 1 else {
      let names = found.prefix(8).map { "'\($0.sheet.name)'" }.joined(separator: ", ")
      throw TableError(
        line: first.table.line, "the sheets \(names) all have a table; choose one with --sheet")
    }
    if let line = first.sheet.uncalculatedLines.first(where: { $0 > first.table.line }) {
      throw TableError(
        line: line, "a formula has no stored result; open the workbook in Excel, and save it")
    }
    var table = first.table
    let others = workbook.sheets.filter { !$0.rows.isEmpty && $0.name != first.sheet.name }
    table.remarks = others.prefix(8).map {
      "the sheet '\($0.name)' lacks the titles, and is not read"
    }
    let hidden = table.written.filter { first.sheet.hiddenLines.contains($0.line) }.map(\.line)
    guard let line = hidden.first else { return table }
    let rows = hidden.count == 1 ? "1 row" : "\(hidden.count) rows"
    let cause = "the sheet '\(first.sheet.name)' hides \(rows), by a filter or by hand"
    guard !options.isForChange else {
      throw TableError(
        line: line, "\(cause); show all rows, or copy the visible ones to a new workbook")
    }
    table.remarks.append("\(cause); hidden rows count too (first in line \(line))")
    return table
  }
}

extension CSVReader.Row {
  /// Returns a cell without the blanks around it. A note has only its first cell.
  public subscript(column: Int) -> String {
    column < fields.count ? fields[column].withoutOuterBlanks : ""
  }

  /// Whether the row is well-formed, and has nothing but blanks.
  var isEmpty: Bool { !fields.isEmpty && fields.allSatisfy(\.isBlank) }

  fileprivate var cellCount: String { fields.count == 1 ? "1 cell" : "\(fields.count) cells" }

  /// Whether the first cell has a digit.
  fileprivate var beginsWithDigits: Bool { self[0].contains(where: \.isNumber) }

  /// Whether the row is a single cell that is no id, such as a footnote.
  fileprivate var isNote: Bool {
    fields.count == 1 && (!beginsWithDigits || self[0].contains(" "))
  }
}

extension String {
  fileprivate var isBlank: Bool { withoutOuterBlanks.isEmpty }
}
