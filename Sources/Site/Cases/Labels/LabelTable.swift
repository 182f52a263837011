import Base
import Messages
import SiteMessages
import Tables

/// A table of labels, parsed in the same way for all clients (docs/formats/labels.md).
package struct LabelTable {
  /// The labels that a table gives one patient, study, series or file, collected from all lines
  /// that name it. If a later line has a diagnosis with another date or source, that diagnosis gets
  /// a `Row` of its own.
  package struct Row: Sendable {
    /// The number of the first line of the table that contributes to this row.
    package let line: Int
    package let target: CaseName
    /// The level (patient, study, series or file) that gets this row's labels. For example, if
    /// `target` is a file and the level is `study`, the file's study gets them. If the level is
    /// unspecified or not wider than `target`, the labels go to `target` itself.
    package let level: SubjectLevel
    /// The labels to set. A label without a value removes its key.
    package var labels: [Label] = []
    /// The other names that the lines have for the case.
    var otherNames: [CaseName] = []
    /// What else the lines say about the case.
    var claims: [CaseClaim] = []
  }

  private struct Place: Hashable {
    let target: CaseName
    let level: SubjectLevel
    /// The date and the source of a statement. Empty for the target's first row.
    var origin: [String] = []
  }

  /// The column titles of labels.csv, the table with one line for each value of a label that an
  /// export of a site's files contains.
  package static let exactColumns = ["sha256", "level", "key", "value", "frame", "box"]

  /// The most further names of one case, and the most claims about it.
  package static let maximumOtherNames = 16

  package private(set) var rows: [Row] = []
  /// Whether the table comes from an export, and has the labels exactly as they were stored. The
  /// owner's daemon must then store them as they are, and not drop a diagnosis because another one
  /// has a later date or a more reliable source.
  package let isVerbatim: Bool
  private(set) var remarks: [String] = []
  private var rowIndices: [Place: Int] = [:]
  /// For each label of each row, the line that has given it.
  private var labelLines: [[Int]] = []

  /// Returns the title of the table's column that has the values of a label key. This is the key
  /// itself, with the prefix "label:" if the key has another meaning as a title, such as "path".
  package static func column(for key: String) -> String { LabelColumns.title(for: key) }

  /// Parses a table of labels. Throws if any row is wrong or contradicts another one.
  ///
  /// The options' `maximumCells` limits the filled cells of a sheet. In an export's table it limits
  /// the number of labels plus the number of their subjects.
  init(_ bytes: [UInt8], _ options: InputTable.Options) throws(TableError) {
    let maximumCells = options.maximumCells
    var changing = options
    changing.isForChange = true
    let table = try InputTable(
      bytes, changing, wanted: CaseColumns.wanted,
      maximumCells: { LabelColumns.layout(of: $0) == .sheet ? maximumCells : Int.max },
      isHeader: CaseColumns.isHeader)
    var columns = try LabelColumns(table)
    isVerbatim = columns.layout != .sheet
    var cells = 0
    var edition: ReportEdition?
    for line in table {
      for var row in try columns.rows(of: line) {
        if columns.layout == .exact, row.labels[0].key == ReportEdition.exportKey {
          edition = ReportEdition(text: row.labels[0].value)
          if edition != nil { continue }
        } else if let edition = edition.take() {
          row.labels[0].edition = edition
        }
        cells += 1 + row.labels.count
        guard cells <= maximumCells else {
          throw TableError(line: line.line, "a table may have \(maximumCells) cells; split it")
        }
        try merge(row)
      }
    }
    remarks = table.remarks + columns.remarks
    // The first row of a case has what all its lines say, but without a label it is not checked.
    for (place, index) in rowIndices where !place.origin.isEmpty {
      guard let first = rowIndices[Place(target: place.target, level: place.level)], first != index
      else { continue }
      let whole = rows[first]
      guard whole.labels.isEmpty else { continue }
      rows[index].otherNames = whole.otherNames
      rows[index].claims = whole.claims
    }
  }

  private mutating func merge(_ row: Row) throws(TableError) {
    let place = Place(target: row.target, level: row.level)
    // Statements with different dates or sources are a history, which the owner ranks.
    var dated = place
    if !isVerbatim { dated.origin = [Label.date, Label.source].map { row.labels[$0] ?? "" } }
    if rowIndices[place] == nil { rowIndices[dated] = index(of: place, line: row.line) }
    let first = index(of: place, line: row.line)
    for name in row.otherNames where !rows[first].otherNames.contains(name) {
      guard rows[first].otherNames.count < Self.maximumOtherNames else {
        throw TableError(line: row.line, "the lines of \(row.target.text) name different cases")
      }
      rows[first].otherNames.append(name)
    }
    // A case has few spellings of its values, so the first claims include a wrong one, if any.
    for claim in row.claims where rows[first].claims.count < Self.maximumOtherNames {
      if !rows[first].claims.contains(claim) { rows[first].claims.append(claim) }
    }
    var changed: Set<Int> = []
    for label in row.labels {
      let isStated = Statement.keys.contains(label.key) || label.key == Label.report
      let index = index(of: isStated ? dated : place, line: row.line)
      if rows[index].labels.contains(label) { continue }
      try add(label, line: row.line, toRow: index)
      changed.insert(index)
    }
    for index in changed {
      do throws(UnusableLabels) {
        try isVerbatim ? rows[index].labels.check() : rows[index].labels.checkAsChange()
      } catch {
        throw TableError(line: row.line, "\(error)")
      }
    }
  }

  private mutating func index(of place: Place, line: Int) -> Int {
    if let known = rowIndices[place] { return known }
    rowIndices[place] = rows.count
    rows.append(Row(line: line, target: place.target, level: place.level, labels: []))
    labelLines.append([])
    return rows.count - 1
  }

  private mutating func add(_ label: Label, line: Int, toRow index: Int) throws(TableError) {
    if label.edition == nil,
      let earlier = rows[index].labels.firstIndex(where: {
        $0.key == label.key && $0.edition == nil
      })
    {
      let removes = label.value.isEmpty || rows[index].labels[earlier].value.isEmpty
      guard !removes, !Label.singleValued.contains(label.key) else {
        throw TableError(
          line: line,
          "line \(labelLines[index][earlier]) gives the same target another value of "
            + "'\(label.key)', which \(removes ? "one of them removes" : "can have only one")")
      }
    }
    rows[index].labels.append(label)
    labelLines[index].append(line)
  }
}
