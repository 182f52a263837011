/// A text table without borders: two spaces between columns, no trailing spaces.
package struct Table: Sendable {
  /// The side of its column at which a cell's text stands.
  package enum Alignment: Sendable { case left, right }

  /// The title and the layout of a table's column.
  package struct Column: Sendable {
    package let title: String
    package let alignment: Alignment
    /// Whether texts are cut at their end if the table is wider than the terminal.
    let isCut: Bool

    package init(_ title: String, _ alignment: Alignment = .left, isCut: Bool = false) {
      self.title = title
      self.alignment = alignment
      self.isCut = isCut
    }
  }

  package let columns: [Column]
  package private(set) var rows: [[String]] = []

  package init(_ columns: [Column]) { self.columns = columns }

  package mutating func add(_ cells: [String]) {
    precondition(cells.count == columns.count, "\(cells.count) cells, \(columns.count) columns")
    rows.append(cells.map(printable))
  }

  package var withoutEmptyColumns: Table {
    let kept = columns.indices.filter { index in rows.contains { !$0[index].isEmpty } }
    var table = Table(kept.map { columns[$0] })
    table.rows = rows.map { row in kept.map { row[$0] } }
    return table
  }

  /// The smallest width of a column that is cut. If the other columns leave less room, lines are
  /// longer than the terminal is wide.
  private static let smallestCut = 20

  /// Returns the table as text: the heading, then one line for each row.
  ///
  /// - Parameter width: The columns of the terminal, or nil if the lines may have any length.
  package func lines(width: Int? = nil) -> [String] {
    var widths = columns.map(\.title.count)
    for row in rows {
      for (index, cell) in row.enumerated() { widths[index] = max(widths[index], cell.count) }
    }
    var shown = rows
    if let width, let cut = columns.firstIndex(where: \.isCut) {
      let others = widths.reduce(2 * (widths.count - 1), +) - widths[cut]
      let room = max(width - others, Self.smallestCut, columns[cut].title.count)
      widths[cut] = min(widths[cut], room)
      for row in shown.indices { shown[row][cut] = cutAtEnd(shown[row][cut], to: room) }
    }
    return ([columns.map(\.title)] + shown).map { row in
      var line = ""
      for (index, cell) in row.enumerated() {
        let padding = String(repeating: " ", count: widths[index] - cell.count)
        if index > 0 { line += "  " }
        line += columns[index].alignment == .left ? cell + padding : padding + cell
      }
      while line.last == " " { line.removeLast() }
      return line
    }
  }
}
