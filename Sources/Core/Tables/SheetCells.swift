import Base
import XML

/// Collects the rows of one sheet of a workbook.
final class SheetCells: XMLVisitor {
  /// How much more a workbook may have. A cell can repeat a long shared text.
  struct Room {
    var cells: Int
    var bytes: Int
  }

  private struct Cell {
    var column = -1
    var type = "n"
    var format = NumberFormat.plain
    var value: String?
    var isFormula = false
  }

  private(set) var rows: [InputTable.Row] = []
  private(set) var uncalculatedLines: [Int] = []
  private(set) var hiddenLines: Set<Int> = []
  private(set) var problem: TableError?
  private(set) var room: Room
  private let texts: [String]
  private let formats: [NumberFormat]
  private let from1904: Bool
  private var line = 0
  private var isHidden = false
  private var fields: [String] = []
  private var cell = Cell()
  private var runs = TextRuns()
  /// The index in `rows` of each line.
  private var indices: [Int: Int] = [:]

  var isDone: Bool { problem != nil }

  init(texts: [String], formats: [NumberFormat], from1904: Bool, room: Room) {
    self.texts = texts
    self.formats = formats
    self.from1904 = from1904
    self.room = room
  }

  func begin(_ name: String, _ attributes: XMLAttributes) {
    switch name {
    case "c":
      let style = attributes["s"].flatMap { Int($0) } ?? 0
      cell = Cell(
        column: attributes["r"].flatMap(Self.place)?.column ?? cell.column + 1,
        type: attributes["t"] ?? "n",
        format: formats.indices.contains(style) ? formats[style] : .plain)
    case "row":
      line = max(line + 1, attributes["r"].flatMap { Int32($0) }.map(Int.init) ?? 0)
      isHidden =
        ["1", "true"].contains(attributes["hidden"] ?? "") || Double(attributes["ht"] ?? "") == 0
      cell = Cell()
    case "mergeCell": spread(attributes["ref"] ?? "")
    default: runs.begin(name)
    }
  }

  func end(_ name: String, text: String) {
    switch name {
    case "v": cell.value = text
    case "f": cell.isFormula = true
    case "is": cell.value = runs.take()
    case "c":
      if cell.isFormula, cell.value == nil || cell.value == "" && cell.type != "str" {
        if uncalculatedLines.last != line { uncalculatedLines.append(line) }
      }
      put(CSVReader.unguarded(shownText), at: cell.column, in: &fields)
    case "row" where !fields.isEmpty:
      indices[line] = rows.count
      if isHidden { hiddenLines.insert(line) }
      rows.append(InputTable.Row(line: line, fields: exchange(&fields, with: [])))
    default: runs.end(name, text: text)
    }
  }

  private var shownText: String {
    guard let value = cell.value, !value.isEmpty else { return "" }
    switch cell.type {
    case "s":
      if let index = Int(value), texts.indices.contains(index) {
        return cell.format.text(of: texts[index])
      }
      refuse("the workbook lacks the text of a cell; save it again")
      return ""
    case "b": return value == "0" ? "FALSE" : "TRUE"
    case "n": return Double(value).map { cell.format.text(of: $0, from1904: from1904) } ?? value
    case "str": return cell.format.text(of: TextRuns.unescaped(value))
    case "inlineStr": return cell.format.text(of: value)
    default: return value
    }
  }

  private func put(_ text: String, at column: Int, in fields: inout [String]) {
    guard !text.isEmpty, column >= 0, problem == nil else { return }
    guard column < CSVReader.maximumFields else { return refuse(CSVReader.malformation) }
    let added = max(0, column + 1 - fields.count)
    room.cells -= max(1, added / 8)
    room.bytes -= text.utf8.count
    guard room.cells >= 0, room.bytes >= 0 else {
      return refuse("the workbook has too many cells or too much text from here on; split it")
    }
    fields += repeatElement("", count: added)
    fields[column] = text
  }

  /// Gives the value of merged cells to each of their rows, as a reader of the sheet would.
  private func spread(_ range: String) {
    let corners = range.split(separator: ":").compactMap { Self.place(String($0)) }
    guard corners.count == 2, let top = indices[corners[0].line] else { return }
    let column = corners[0].column
    let text = column < rows[top].fields.count ? rows[top].fields[column] : ""
    var index = top + 1
    while !text.isEmpty, problem == nil, index < rows.count, rows[index].line <= corners[1].line {
      var fields = rows[index].fields
      put(text, at: column, in: &fields)
      rows[index] = InputTable.Row(line: rows[index].line, fields: fields)
      index += 1
    }
  }

  private func refuse(_ rule: String) { problem = problem ?? TableError(line: line, rule) }

  /// Parses a reference such as "B7". Columns count from 0.
  private static func place(_ reference: String) -> (column: Int, line: Int)? {
    let letters = reference.utf8.prefix { (0x41...0x5A).contains($0) }
    guard (1...3).contains(letters.count), let line = Int(reference.dropFirst(letters.count)) else {
      return nil
    }
    return (letters.reduce(0) { 26 * $0 + Int($1 - 0x40) } - 1, line)
  }
}

/// Joins the differently styled pieces of a text, without its phonetic guides.
struct TextRuns {
  private var text = ""
  private var isPhonetic = false

  mutating func begin(_ name: String) { if name == "rPh" { isPhonetic = true } }

  mutating func end(_ name: String, text piece: String) {
    if name == "rPh" { isPhonetic = false }
    if name == "t", !isPhonetic { text += piece }
  }

  mutating func take() -> String { Self.unescaped(exchange(&text, with: "")) }

  /// Replaces escapes such as `_x000D_`. Each kind of line end becomes a line feed, as in CSV.
  static func unescaped(_ text: String) -> String {
    guard text.utf8.contains(where: { $0 == UInt8(ascii: "_") || $0 == 13 }) else { return text }
    var rest = text.unicodeScalars[...]
    var plain = String.UnicodeScalarView()
    while let first = rest.first {
      let start = first == "_" ? Array(rest.prefix(7)) : []
      let isEscape = start.count == 7 && start[1] == "x" && start[6] == "_"
      let code = isEscape ? UInt16(String(String.UnicodeScalarView(start[2..<6])), radix: 16) : nil
      let escaped = code.flatMap { Unicode.Scalar($0) }
      plain.append(escaped ?? first)
      rest = rest.dropFirst(escaped == nil ? 1 : 7)
    }
    return String(String(plain).map { $0 == "\r\n" || $0 == "\r" ? "\n" : $0 })
  }
}
