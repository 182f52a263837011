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

    public init(encoding: String? = nil, sheet: String? = nil) {
      self.encoding = encoding
      self.sheet = sheet
    }
  }

  /// The titles in lower case, with an underscore for each run of blanks.
  public let titles: [String]
  /// The number of the line with the titles, from 1.
  public let line: Int
  /// A sentence for each sheet that has values, and is not read.
  public private(set) var remarks: [String] = []
  private let rows: AnySequence<Row>
  /// Whether rows omit their empty cells at the end, as those of a workbook do.
  private let isSparse: Bool

  /// The separators. In a tie the comma loses, because titles have commas more often.
  private static let separators = Array("\t;|,".utf8)
  /// The number of rows among which the titles must be.
  private static let leadingRows = 50

  /// Reads a file, and finds its titles below any heading.
  ///
  /// - Parameters:
  ///   - wanted: says which titles are missing, if no row has them.
  ///   - isHeader: returns whether these may be the titles.
  public init(
    _ file: [UInt8], _ options: Options = Options(), wanted: String,
    isHeader: ([String]) -> Bool
  ) throws(TableError) {
    if Workbook.isWorkbook(file) {
      self = try Self.sheet(of: Workbook(file, options), wanted: wanted, isHeader: isHeader)
    } else {
      let text = try CSVReader.text(of: file, encoding: options.encoding)
      // Excel understands a first line such as "sep=;".
      let stated = text.starts(with: "sep=".utf8) ? Array(text.dropFirst(4).prefix(1)) : []
      let readers = (stated.isEmpty ? Self.separators : stated).map {
        CSVReader(text: text, separator: $0)
      }
      let readings = readers.compactMap { InputTable(AnySequence($0), isSparse: false, isHeader) }
      guard let widest = readings.max(by: { $0.namedColumns < $1.namedColumns }) else {
        throw Self.lackOfTitles(in: readers, wanted: wanted)
      }
      self = widest
    }
    try checkWidths()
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

  /// Throws if a row's cells may belong to other columns, as after a comma without quotes.
  private func checkWidths() throws(TableError) {
    if isSparse { return }
    let named = (titles.lastIndex { !$0.isEmpty } ?? 0) + 1
    var widths: Set<Int> = []
    var ragged: Row?
    for row in written {
      let count = row.fields.count
      guard count > 0 else { throw TableError(line: row.line, CSVReader.malformation) }
      let isNote =
        count == 1
        && !Self.separators.contains { mark in row[0].utf8.count { $0 == mark } == named - 1 }
      if isNote || count == 1 && named == 1 { continue }
      widths.insert(count)
      if count > titles.count { ragged = ragged ?? row }
      guard count >= named, row.fields.dropFirst(titles.count).allSatisfy(\.isBlank) else {
        throw mismatch(in: row)
      }
    }
    // Some programs end each row with a separator, except the titles.
    if let ragged, widths.count > 1 { throw mismatch(in: ragged) }
  }

  private func mismatch(in row: Row) -> TableError {
    let count = row.fields.count
    return TableError(
      line: row.line,
      "the row has \(count) \(count == 1 ? "cell" : "cells"), and the titles in line \(line) have"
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
  private static func sheet(of workbook: Workbook, wanted: String, isHeader: ([String]) -> Bool)
    throws(TableError) -> InputTable
  {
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
}

extension String {
  fileprivate var isBlank: Bool { withoutOuterBlanks.isEmpty }
}
