import Base
import Messages

/// What the columns of a ``LabelTable`` mean.
struct LabelColumns {
  enum Layout {
    /// A column for each key, as people write it.
    case sheet
    /// labels.csv of an export: a line for each value.
    case exact
    /// manifest.csv of an export: one cell has all labels of a file.
    case manifest
  }

  let layout: Layout
  private let titles: [String]
  /// The indices of the columns that name a target, the most specific first.
  private let naming: [Int]
  private let labelling: [Int]

  /// The cell that removes a key. An empty cell changes nothing, because most sheets have gaps.
  static let removal = "(none)"
  /// The prefix that turns a title with a reserved meaning into the key of a label.
  private static let keyMark = "label:"
  private static let targets = [
    "sha256", "file_id", "id", "instance_uid", "sopinstanceuid", "path", "uid", "series_uid",
    "seriesinstanceuid", "study_uid", "studyinstanceuid", "accession", "accession_number",
    "accessionnumber",
  ]
  private static let reserved = targets + ["level", "frame", "box"]

  static func title(for key: String) -> String {
    reserved.contains(key) || key == "group" || key.hasPrefix(keyMark) ? keyMark + key : key
  }

  init(_ header: CSVReader.Row?) throws(TableError) {
    let titles = header?.fields.map(Label.key(from:)) ?? []
    self.titles = titles
    layout =
      titles == LabelTable.exactColumns
      ? .exact : ExportManifest.layouts.contains(titles) ? .manifest : .sheet
    // An export numbers its patients in "group". Spreadsheets and pandas write nameless columns.
    let ignored =
      Self.reserved + (titles.starts(with: ["file_id", "group"]) ? ["", "group"] : [""])
    naming = Self.targets.compactMap(titles.firstIndex)
    labelling = titles.indices.filter { !ignored.contains(titles[$0]) }
    let line = header?.line ?? 1
    guard !naming.isEmpty else {
      throw TableError(
        line: line,
        "no column names the targets; call one path, id, sha256, uid, study_uid, series_uid or "
          + "accession")
    }
    for title in Self.reserved where titles.firstIndex(of: title) != titles.lastIndex(of: title) {
      throw TableError(line: line, "the column \(title) occurs twice")
    }
  }

  /// Returns the rows of a line: none for a line of empty cells, and for a line of a manifest one
  /// for each level with labels.
  func rows(of line: CSVReader.Row) throws(TableError) -> [LabelTable.Row] {
    guard line.fields.count == titles.count else {
      throw TableError(line: line.line, "the row needs \(titles.count) fields and closed quotes")
    }
    if line.fields.allSatisfy({ $0.allSatisfy(\.isWhitespace) }) { return [] }
    if layout == .manifest { return try rows(ofManifest: line) }
    let target = try target(of: line)
    let level = try value("level", in: line, "patient, study, series or file") {
      SubjectLevel(name: $0)
    }
    let frame = try value("frame", in: line, "a number from 1") {
      // pandas writes "3.0" in a column with gaps.
      UInt32($0.hasSuffix(".0") ? $0.dropLast(2) : $0[...]).flatMap { $0 > 0 ? $0 : nil }
    }
    let box = try value("box", in: line, "x,y,width,height in pixels") { PictureRegion(text: $0) }
    guard frame == nil && box == nil || level ?? .file == .file else {
      throw TableError(line: line.line, "only a label of a file can have a frame or a box")
    }
    // A table that has only boxes marks findings without naming them.
    let unnamed = labelling.isEmpty && box != nil ? [Label(key: "finding", value: "marked")] : []
    let labels = (labels(of: line) + unnamed).map {
      layout == .exact
        ? Label(key: $0.key, value: $0.value, frameNumber: frame ?? 0, box: box)
        : $0.placed(frameNumber: frame ?? 0, box: box)
    }
    return [
      LabelTable.Row(line: line.line, target: target, level: level ?? .unspecified, labels: labels)
    ]
  }

  private func labels(of line: CSVReader.Row) -> [Label] {
    if layout == .exact {
      let texts = labelling.map { ExactCell.text(of: line.fields[$0]) }
      return [Label(key: texts[0], value: texts[1])]
    }
    return labelling.compactMap { column in
      let text = Self.trimmed(line.fields[column])
      if text.isEmpty { return nil }
      let key = String(titles[column].trimmingPrefix(Self.keyMark))
      return text == Self.removal
        ? Label(key: key) : Label(writtenKey: key, value: ExactCell.text(of: text))
    }
  }

  private func rows(ofManifest line: CSVReader.Row) throws(TableError) -> [LabelTable.Row] {
    let text = cell(ExportManifest.labelColumn, in: line)
    guard let labels = ExportManifest.storedLabels(in: text) else {
      throw TableError(line: line.line, "\(ExportManifest.labelColumn) is no list of labels")
    }
    if labels.isEmpty { return [] }
    let target = try target(of: line)
    return SubjectLevel.all.map { level in
      let own = labels.filter { $0.level == level }.map { $0.at(.unspecified) }
      return LabelTable.Row(line: line.line, target: target, level: level, labels: own)
    }.filter { !$0.labels.isEmpty }
  }

  private func target(of line: CSVReader.Row) throws(TableError) -> LabelTarget {
    for title in naming.map({ titles[$0] }) {
      let form =
        title == "sha256" ? "64 hexadecimal digits" : "32 digits from 'sfmedir ls --full-ids'"
      if let target = try value(title, in: line, form, { Self.target($0, in: title) }) {
        return target
      }
    }
    throw TableError(line: line.line, "the row names no target")
  }

  private static func target(_ text: String, in title: String) -> LabelTarget? {
    if title == "path" { return .path(String(text.trimmingPrefix("./"))) }
    if title.hasSuffix("uid") { return .uid(text) }
    if title.hasPrefix("accession") { return .accession(text) }
    guard let bytes = [UInt8](hex: text) else { return nil }
    if title == "sha256" { return bytes.count == 32 ? .digest(bytes) : nil }
    return Subject(bytes).map(LabelTarget.id)
  }

  /// Parses a cell with `read`. Returns nil if the cell is empty, or if there is no such column.
  private func value<Value>(
    _ title: String, in line: CSVReader.Row, _ form: String, _ read: (String) -> Value?
  ) throws(TableError) -> Value? {
    let text = cell(title, in: line)
    if text.isEmpty { return nil }
    guard let value = read(text) else {
      throw TableError(
        line: line.line,
        "'\(title)' must be \(form); if the column is a label, "
          + "rename it to '\(Self.keyMark)\(title)'"
      )
    }
    return value
  }

  private func cell(_ title: String, in line: CSVReader.Row) -> String {
    titles.firstIndex(of: title).map { Self.trimmed(line.fields[$0]) } ?? ""
  }

  static func trimmed(_ text: String) -> String {
    var rest = text.drop(while: \.isWhitespace)
    while rest.last?.isWhitespace == true { rest.removeLast() }
    return String(rest)
  }
}

extension Label {
  /// Returns a copy of the label that marks a place in a file: a frame, or a rectangle on a frame.
  ///
  /// Two kinds of labels cannot have a place, and are returned unchanged: a label with an empty
  /// value, which asks to remove its key, and a report or a label of `Label.singleValued`.
  ///
  /// - Parameters:
  ///   - frameNumber: the frame, counted from 1, or 0 to name no frame.
  ///   - box: the rectangle in pixels, or nil to mark no rectangle.
  package func placed(frameNumber: UInt32, box: PictureRegion?) -> Label {
    if value.isEmpty || isReport || Self.singleValued.contains(key) { return self }
    return Label(key: key, value: value, frameNumber: frameNumber, box: box)
  }
}
