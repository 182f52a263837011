import Base
import Cases
import Messages
import SiteMessages

/// The CSV file that `label --export` writes. Each labelled file has separate rows for the labels
/// of its patient, study, series and itself, and for the labels of each frame or box in it.
package struct LabelSheet {
  private struct Row {
    /// The cells before the labels.
    let start: [String]
    var values: [String: String]
  }

  package private(set) var files = 0
  /// The number of each patient in the column `group` of the exported CSV file, counted from 1. All
  /// files of a patient have the same number. The dictionary's key is a text that identifies the
  /// patient, or a file's id in hexadecimal if the file's patient is unknown.
  package private(set) var groups: [String: Int] = [:]
  private var rows: [Row] = []

  private static let columns = ["file_id", "group", "sha256", "level", "frame", "box"]

  package init() {}

  package mutating func add(_ file: FileEntry) {
    guard !file.withheld, let metadata = file.metadata, metadata.noCase.isEmpty else { return }
    let omitted = [Label.patient, Label.study, Label.report, "group"]
    let labels = metadata.labels.filter {
      !omitted.contains($0.key) && !metadata.namesPatient($0.value)
    }
    if labels.isEmpty { return }
    let names = [metadata.patient.name.joined(separator: " "), metadata.labels["group"] ?? ""]
    let patient = names.first { !$0.isEmpty } ?? file.fileID.hex
    let group = groups[patient] ?? groups.count + 1
    groups[patient] = group
    files += 1
    for level in SubjectLevel.all {
      let start = [file.fileID.hex, "\(group)", metadata.fileDigest.hex, level.name]
      rows += Self.rows(of: labels.filter { $0.level == level }, after: start)
    }
  }

  /// Returns the rows for the labels of one level. Each row repeats date and source, so that
  /// several diagnoses stay one statement.
  private static func rows(of labels: [Label], after cells: [String]) -> [Row] {
    let single = labels.filter { Label.singleValued.contains($0.key) }
    let common = Dictionary(single.map { ($0.key, $0.value) }) { $1 }
    var rows: [Row] = []
    var latest: [String: Int] = [:]
    for label in labels where common[label.key] == nil {
      let start = cells + label.placeCells
      // The values of a key keep their order.
      let free = rows.dropFirst(latest[label.key, default: -1] + 1).firstIndex { $0.start == start }
      if free == nil { rows.append(Row(start: start, values: common)) }
      let index = free ?? rows.count - 1
      rows[index].values[label.key] = label.value
      latest[label.key] = index
    }
    return rows.isEmpty && !common.isEmpty ? [Row(start: cells + ["", ""], values: common)] : rows
  }

  package var keys: [String] { Set(rows.flatMap(\.values.keys)).sorted() }

  package var bytes: [UInt8] {
    let keys = keys
    return CSVWriter.line(Self.columns + keys.map(LabelTable.column))
      + rows.flatMap { row in
        CSVWriter.line(row.start + keys.map { ExactCell.sheetCell(for: row.values[$0] ?? "") })
      }
  }
}

extension Label {
  /// The cells of the columns `frame` and `box`.
  var placeCells: [String] { [frameNumber == 0 ? "" : "\(frameNumber)", box?.text ?? ""] }

  /// The cells `key`, `value`, `frame` and `box` of the label's rows in an export's labels.csv.
  var exportedCells: [[String]] {
    (edition.map { [[ReportEdition.exportKey, $0.text, "", ""]] } ?? [])
      + [[key, value] + placeCells]
  }
}
