import Base
import Messages

/// A CSV table of labels, parsed in the same way for all clients (docs/formats/labels.md).
package struct LabelTable {
  /// The labels that a CSV table gives one patient, study, series or file, collected from all lines
  /// that name it. If a later line has a diagnosis with another date or source, that diagnosis gets
  /// a `Row` of its own.
  package struct Row: Sendable {
    /// The number of the first line of the table that contributes to this row.
    package let line: Int
    package let target: LabelTarget
    /// The level (patient, study, series or file) that gets this row's labels. For example, if
    /// `target` is a file and the level is `study`, the file's study gets them. If the level is
    /// unspecified or not wider than `target`, the labels go to `target` itself.
    package let level: SubjectLevel
    /// The labels to set. A label without a value removes its key.
    package var labels: [Label]
  }

  private struct Place: Hashable {
    let target: LabelTarget
    let level: SubjectLevel
    /// The date and the source of a statement. Empty for the target's first row.
    var origin: [String] = []
  }

  /// The column titles of labels.csv, the table with one line for each value of a label that an
  /// export of a site's files contains.
  package static let exactColumns = ["sha256", "level", "key", "value", "frame", "box"]

  package private(set) var rows: [Row] = []
  /// Whether the table comes from an export, and has the labels exactly as they were stored. The
  /// owner's daemon must then store them as they are, and not drop a diagnosis because another one
  /// has a later date or a more reliable source.
  package let isVerbatim: Bool
  private var rowIndices: [Place: Int] = [:]
  /// For each label of each row, the line that has given it.
  private var labelLines: [[Int]] = []

  /// Returns the title of the table's column that has the values of a label key. This is the key
  /// itself, with the prefix "label:" if the key has another meaning as a title, such as "path".
  package static func column(for key: String) -> String { LabelColumns.title(for: key) }

  /// Parses a CSV table of labels. Throws if any row is wrong or contradicts another one.
  ///
  /// - Parameter maximumCells: the limit for the number of labels plus the number of patients,
  ///   studies, series and files that get them. It bounds the memory.
  package init(_ bytes: [UInt8], maximumCells: Int) throws(TableError) {
    var reader = try CSVReader(bytes)
    let columns = try LabelColumns(reader.next())
    isVerbatim = columns.layout != .sheet
    var cells = 0
    var edition: ReportEdition?
    for line in reader {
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
  }

  private mutating func merge(_ row: Row) throws(TableError) {
    let place = Place(target: row.target, level: row.level)
    // Statements with different dates or sources are a history, which the owner ranks.
    var dated = place
    if !isVerbatim { dated.origin = [Label.date, Label.source].map { row.labels[$0] ?? "" } }
    if rowIndices[place] == nil { rowIndices[dated] = index(of: place, line: row.line) }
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

/// The patient, study, series or file to which a person gives labels, as that person has named it.
package enum LabelTarget: Hashable, Sendable {
  case path(String)
  case id(Subject)
  /// The SHA-256 of a file.
  case digest([UInt8])
  case uid(String)
  case accession(String)

  /// The id, SHA-256, path, UID or accession number by which a person has named what is to be
  /// labelled, as a text for messages.
  package var text: String {
    switch self {
    case .id(let subject): subject.bytes.hex
    case .digest(let digest): digest.hex
    case .path(let text), .uid(let text), .accession(let text): text
    }
  }

  /// The labelled patient, study, series or file in the form that a request to the owner's daemon
  /// needs. It is nil if the person has named a local path, because only the client can read the
  /// files there.
  package var name: SubjectTarget.Name? {
    switch self {
    case .path: nil
    case .id(let subject): .id(subject.bytes)
    case .digest(let digest): .fileDigest(digest)
    case .uid(let uid): .uid(uid)
    case .accession(let number): .accession(number)
    }
  }
}
