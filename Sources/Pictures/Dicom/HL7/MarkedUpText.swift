/// The words of a text that may be HTML or RTF. Other text stays as it is.
///
/// The readers are written in Swift, because they run outside the confined reader. Their work is
/// linear in the size of the text.
struct MarkedUpText {
  var text: String
  /// Whether nothing can be missing because the markup is damaged.
  var isWhole = true
}

extension MarkedUpText {
  init(_ written: String) {
    let bytes = Array(written.utf8)
    let start = bytes.indices.first {
      bytes[$0] == UInt8(ascii: "{") && bytes[$0...].starts(with: "{\\rtf".utf8)
    }
    if let start {
      var reader = RichText(bytes[start...])
      self = reader.read()
      text = String(decoding: bytes[..<start], as: UTF8.self) + text
    } else if HTMLText.isHTML(bytes[...]) {
      var reader = HTMLText(bytes[...])
      self = reader.read()
    } else {
      self.init(text: written)
    }
  }
}

/// Collects the lines and the rows of tables that a reader of markup finds.
struct TextLines {
  private var finished: [UInt8] = []
  /// The cells of the open row, without the last one.
  private var cells: [String] = []
  /// The text since the last cell or row, in UTF-8.
  private var open: [UInt8] = []
  /// The offset in ``open`` of the last line.
  private var lineStart = 0
  /// The cells of the last row, and the offset of its line in ``finished``.
  private var lastRow: (cells: [String], start: Int) = ([], 0)

  mutating func add(_ bytes: some Sequence<UInt8>) { open += bytes }

  mutating func endLine() {
    open.append(10)
    lineStart = open.count
  }

  /// Divides columns, unless the tab only indents, or follows a colon or the number of an item.
  mutating func addTab() {
    let before = open[lineStart...].suffix(64)
    let last = before.last { $0 > 0x20 }
    let hasName = before.count(where: { $0.isLetter || $0 >= 0x80 }) > 3
    let divides = hasName && last.map { !":|.".utf8.contains($0) } == true
    add((divides ? " | " : " ").utf8)
  }

  mutating func endCell() {
    cells.append(String(decoding: open, as: UTF8.self).printable(limit: open.count * 3))
    open = []
    lineStart = 0
  }

  /// Ends a row, or the text before a table.
  mutating func endRow() {
    endCell()
    while cells.last == "" { cells.removeLast() }
    let line: String
    if let fields = ReportRecord.lines(names: lastRow.cells, above: cells) {
      finished.removeSubrange(lastRow.start...)
      line = fields
    } else if cells.dropLast().contains(where: { $0.contains("\n") }) {
      // The table only arranges the page.
      line = cells.joined(separator: "\n")
    } else if cells.drop(while: \.isEmpty).contains("") {
      // The column of a mark is its meaning.
      line = cells.joined(separator: " | ")
    } else {
      line = ReportRecord.line(cells: cells)
    }
    if !cells.isEmpty { lastRow = (cells, finished.count) }
    finished += line.utf8
    finished.append(10)
    cells = []
  }

  mutating func finish() -> String {
    endRow()
    return String(decoding: finished, as: UTF8.self)
  }
}
