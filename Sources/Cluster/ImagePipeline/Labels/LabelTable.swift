import Base
import Messages

/// Reads a table of labels, for all clients (docs/formats/labels.md).
package struct LabelTable {
  package struct Row: Sendable {
    package let line: Int
    package let target: LabelTarget
    /// A label without a value removes its key.
    package let labels: [Label]
  }

  package private(set) var rows: [Row] = []
  private let columns: [String]
  /// The indices of the columns that name a target, the most specific first.
  private let naming: [Int]
  private let labelling: [Int]

  /// An empty cell changes nothing, because most sheets have gaps.
  private static let removal = "(none)"
  private static let targetColumns = [
    "image_id", "id", "instance_uid", "sopinstanceuid", "path", "series_of", "uid", "series_uid",
    "seriesinstanceuid", "study_uid", "studyinstanceuid", "accession", "accession_number",
    "accessionnumber",
  ]

  /// Throws if any row is wrong or contradicts another one.
  ///
  /// - Parameter maximumCells: bounds the memory. Targets and labels count.
  package init(_ bytes: [UInt8], maximumCells: Int) throws(TableError) {
    var reader = try CSVReader(bytes)
    let header = reader.next()
    let columns = header?.fields.map(Label.key(from:)) ?? []
    // An export numbers its patients in "group". Spreadsheets and pandas write nameless columns.
    let ignored =
      Self.targetColumns + (columns.starts(with: ["image_id", "group"]) ? ["", "group"] : [""])
    self.columns = columns
    naming = Self.targetColumns.compactMap(columns.firstIndex)
    labelling = columns.indices.filter { !ignored.contains(columns[$0]) }
    guard !naming.isEmpty else {
      throw TableError(
        line: header?.line ?? 1,
        "no column names the images; call one path, id, uid, study_uid, series_uid or accession")
    }
    if let twice = naming.first(where: { columns.lastIndex(of: columns[$0]) != $0 }) {
      throw TableError(line: header?.line ?? 1, "the column \(columns[twice]) occurs twice")
    }
    var cells = 0
    for line in reader {
      guard let row = try row(line) else { continue }
      cells += 1 + row.labels.count
      guard cells <= maximumCells else {
        throw TableError(line: line.line, "a table may have \(maximumCells) cells; split it")
      }
      rows.append(row)
    }
    try refuseContradictions()
  }

  /// Returns nil for a row of empty cells.
  private func row(_ line: CSVReader.Row) throws(TableError) -> Row? {
    guard line.fields.count == columns.count else {
      throw TableError(line: line.line, "the row needs \(columns.count) fields and closed quotes")
    }
    let cells = line.fields.map(Self.trimmed)
    if cells.allSatisfy(\.isEmpty) { return nil }
    guard let column = naming.first(where: { !cells[$0].isEmpty }) else {
      throw TableError(line: line.line, "the row names no image")
    }
    let labels = labelling.filter { !cells[$0].isEmpty }.map {
      cells[$0] == Self.removal
        ? Label(key: columns[$0]) : Label(writtenKey: columns[$0], value: cells[$0])
    }
    do throws(PipelineError) { try labels.check() } catch {
      throw TableError(line: line.line, "\(error)")
    }
    guard let target = Self.target(cells[column], in: columns[column]) else {
      throw TableError(
        line: line.line,
        "an id has 32 hexadecimal digits, which 'sfmedir ls --full-ids' shows; if the column "
          + "'\(columns[column])' is a label, rename it")
    }
    return Row(line: line.line, target: target, labels: labels)
  }

  /// A key has one value, so the later of two rows would replace the earlier one.
  private func refuseContradictions() throws(TableError) {
    let groups = Dictionary(grouping: rows, by: \.target).values.filter { $0.count > 1 }
    for group in groups.sorted(by: { $0[1].line < $1[1].line }) {
      var known: [[String]: (value: String, line: Int)] = [:]
      for row in group {
        for label in row.labels {
          // Statements with different dates or sources are a history, which the owner ranks.
          let origin = Statement.keys.contains(label.key) ? [Label.date, Label.source] : []
          let name = [label.key] + origin.map { row.labels[$0] ?? "" }
          let earlier = known.updateValue((label.value, row.line), forKey: name)
          guard let earlier, earlier.value != label.value else { continue }
          throw TableError(
            line: row.line,
            "line \(earlier.line) gives the same target another value of '\(label.key)'; "
              + "write all values into one cell")
        }
      }
    }
  }

  private static func target(_ text: String, in column: String) -> LabelTarget? {
    if column == "path" { return .path(String(text.trimmingPrefix("./"))) }
    if column.hasSuffix("uid") { return .uid(text) }
    if column.hasPrefix("accession") { return .accession(text) }
    return FileID(hex: text).map { column == "series_of" ? .series(of: $0) : .id($0) }
  }

  private static func trimmed(_ text: String) -> String {
    var rest = text.drop(while: \.isWhitespace)
    while rest.last?.isWhitespace == true { rest.removeLast() }
    return String(rest)
  }
}

/// What a person has named as the object of labels.
package enum LabelTarget: Hashable, Sendable {
  case path(String)
  case id(FileID)
  case series(of: FileID)
  case uid(String)
  case accession(String)

  /// For messages.
  package var text: String {
    switch self {
    case .id(let id), .series(let id): id.description
    case .path(let text), .uid(let text), .accession(let text): text
    }
  }
}
