import Base
import Dicom
import ImagePipeline
import Messages
import Terminal

/// What a person has named as the object of labels.
package enum LabelTarget: Equatable, Sendable {
  case path(String)
  case id(ImageID)
  case series(of: ImageID)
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

/// Labels for one target, and where they were written.
package struct LabelRow: Equatable, Sendable {
  /// "labels.csv line 7", or empty on the command line.
  package var origin = ""
  package var target: LabelTarget
  /// A label without a value removes its key.
  package var labels: [Label]
  /// Not empty: the target must belong to a patient with one of these ids.
  package var patientIDs: [String] = []
  /// Not empty: why the row changes nothing.
  package var skipped = ""

  package init(target: LabelTarget, labels: [Label]) {
    (self.target, self.labels) = (target, labels)
  }
}

/// Reads labels from a CSV file or from HL7 v2 results (docs/formats/labels.md).
package struct LabelFile {
  private let path: String

  package static let maximumBytes = 256 << 20
  private static let maximumRows = 1 << 20
  /// An empty cell changes nothing, because most sheets have gaps.
  private static let removal = "(none)"
  /// The columns that name a target, from the most to the least specific.
  private static let targetColumns = [
    "image_id", "id", "instance_uid", "sopinstanceuid", "path", "uid", "series_uid",
    "seriesinstanceuid", "study_uid", "studyinstanceuid", "accession", "accession_number",
    "accessionnumber",
  ]

  /// Throws if any row is wrong, and names its line.
  /// - Parameter path: paths in the file are relative to its folder, or else to the current one.
  package static func rows(of bytes: [UInt8], path: String) throws -> [LabelRow] {
    let file = LabelFile(path: path)
    let content = bytes.dropFirst(bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
    let start = content.drop { $0 <= 0x20 }
    guard ["MSH", "FHS", "BHS"].contains(where: { start.starts(with: $0.utf8) }) else {
      return try file.rows(ofCSV: content)
    }
    do throws(HL7Error) {
      return try HL7Result.read(start).map(file.row)
    } catch {
      throw file.failure(line: error.line, error.rule)
    }
  }

  private func row(of result: HL7Result) -> LabelRow {
    let isCoded = !result.code.isEmpty
    let pairs = [
      (Label.diagnosis, result.code), (Label.system, isCoded ? result.system : ""),
      (Label.source, result.isPathology ? "pathology" : "report"), (Label.date, result.date),
      (Label.words, result.meaning.shortened(toBytes: 200)),
      (Label.withdrawn, result.withdraws ? "yes" : ""),
    ]
    let labels = pairs.map { Label(key: $0, value: $1) } + [Label(report: result.text)]
    // A withdrawal without a new text removes the report.
    var row = LabelRow(
      target: .accession(result.accession),
      labels: labels.filter { !$0.value.isEmpty || $0.key == Label.report && result.withdraws })
    (row.origin, row.patientIDs) = (origin(line: result.line), result.patientIDs)
    row.skipped = result.skipped
    return row
  }

  private func rows(ofCSV bytes: ArraySlice<UInt8>) throws -> [LabelRow] {
    let separator = bytes.first { ",;\t".utf8.contains($0) } ?? UInt8(ascii: ",")
    let text =
      String(validating: bytes, as: UTF8.self)
      ?? String(String.UnicodeScalarView(bytes.map(Unicode.Scalar.init)))
    var reader = CSVReader(text, separator: Unicode.Scalar(separator))
    let columns = reader.next()?.fields.map(Label.key(from:)) ?? []
    let naming = Self.targetColumns.compactMap(columns.firstIndex)
    guard !naming.isEmpty else {
      throw failure(
        line: 1,
        "no column names the images; call one path, id, uid, study_uid, series_uid or accession")
    }
    // An export numbers its patients in the column "group".
    let ignored =
      Self.targetColumns + (columns.starts(with: ["image_id", "group"]) ? ["group"] : [])
    var rows: [LabelRow] = []
    for line in reader {
      guard line.fields.count == columns.count else {
        throw failure(line: line.line, "the row needs \(columns.count) fields and closed quotes")
      }
      let cells = line.fields.map(Self.trimmed)
      if cells.allSatisfy(\.isEmpty) { continue }
      guard rows.count < Self.maximumRows else {
        throw failure(line: line.line, "a file may have \(Self.maximumRows) rows")
      }
      guard let column = naming.first(where: { !cells[$0].isEmpty }) else {
        throw failure(line: line.line, "the row names no image")
      }
      // Spreadsheets and pandas write columns without a name.
      let labels = zip(columns, cells).filter {
        !ignored.contains($0) && !$0.isEmpty && !$1.isEmpty
      }.map(Self.label)
      do throws(PipelineError) { try labels.check() } catch {
        throw failure(line: line.line, "\(error)")
      }
      var row = LabelRow(
        target: try target(cells[column], in: columns[column], line: line.line), labels: labels)
      row.origin = origin(line: line.line)
      rows.append(row)
    }
    return rows
  }

  private static func label(key: String, value: String) -> Label {
    value == removal ? Label(key: key) : Label(writtenKey: key, value: value)
  }

  private func target(_ text: String, in column: String, line: Int) throws -> LabelTarget {
    if column == "path" {
      let beside = "\(path.parentFolder)/\(text)"
      return .path(!text.hasPrefix("/") && Runtime.disk.exists(beside) ? beside : text)
    }
    if column.hasSuffix("uid") { return .uid(text) }
    if column.hasPrefix("accession") { return .accession(text) }
    guard let id = ImageID(hex: text) else {
      throw failure(
        line: line,
        "an id has 32 hexadecimal digits, which 'sfmedir ls --full-ids' shows; if the column "
          + "'\(column)' is a label, rename it")
    }
    return .id(id)
  }

  private static func trimmed(_ text: String) -> String {
    var rest = text.drop(while: \.isWhitespace)
    while rest.last?.isWhitespace == true { rest.removeLast() }
    return String(rest)
  }

  private func origin(line: Int) -> String { "\(printable(path)) line \(line)" }

  private func failure(line: Int, _ rule: String) -> CommandFailure {
    CommandFailure(
      .badInput, "\(origin(line: line)): \(rule)", advice: "nothing was changed; correct the file")
  }
}
