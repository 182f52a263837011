import Base
import Foundation
import Messages
import Tables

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

  private struct Labelling {
    let column: Int
    let key: String
    /// How the column names the case in a row that has no more specific name, if it does.
    let kind: CaseColumns.Kind?
    /// Whether a dash means "negative", because the column has plus signs too.
    var hasSigns = false
    var days: DayColumn?
  }

  let layout: Layout
  private let titles: [String]
  private let cases: CaseColumns
  private let claims: ClaimColumns?
  private var labelling: [Labelling] = []
  /// How often each word for a missing value has occurred, and its first line.
  private var missing: [String: (count: Int, line: Int)] = [:]
  /// The first number in an unusual spelling, such as 4.0 or 4e0, with its key.
  private var number: Label?
  /// The key under which a column of Patient IDs is stored, because the rows name files.
  private var storedPatientKey: String?

  /// The cell that removes a key. An empty cell changes nothing, because most sheets have gaps.
  static let removal = "(none)"
  private static let places = ["level", "frame", "box"]

  static func title(for key: String) -> String {
    let isAboutCase = CaseColumns.kind(ofTitle: key) != nil || ClaimColumns.isCompared(key)
    let isReserved =
      isAboutCase || (places + ["group"]).contains(key) || isNameless(key)
      || self.key(ofTitle: key) != key
    return isReserved ? CaseColumns.keyMark + key : key
  }

  private static func key(ofTitle title: String) -> String {
    if title.hasPrefix(CaseColumns.keyMark) { return String(title.dropFirst(6)) }
    let bare = CaseColumns.bare(title)
    return (Statement.keys + [Label.report]).first { CaseColumns.bare($0) == bare } ?? title
  }

  /// Whether a title is that of row numbers, which spreadsheets, R and pandas add.
  private static func isNameless(_ title: String) -> Bool {
    title.isEmpty || title.hasPrefix("unnamed:_")
  }

  static func layout(of titles: [String]) -> Layout {
    if titles == LabelTable.exactColumns { return .exact }
    return ExportManifest.layouts.contains(titles) ? .manifest : .sheet
  }

  init(_ table: InputTable) throws(TableError) {
    titles = table.titles
    layout = Self.layout(of: table.titles)
    cases = try CaseColumns(table, readsDates: layout == .sheet)
    claims = layout == .sheet ? ClaimColumns(table, readsDates: true) : nil
    if layout != .sheet { try table.requireWholeRows() }
    for title in Self.places where titles.firstIndex(of: title) != titles.lastIndex(of: title) {
      throw TableError(line: table.line, "the column \(title) occurs twice")
    }
    guard layout == .sheet else { return }
    // An export numbers its patients in "group".
    let ignored = Self.places + (titles.starts(with: ["file_id", "group"]) ? ["group"] : [])
    var signed: Set<Int> = []
    for row in table { signed.formUnion(row.fields.indices.filter { row[$0].hasPrefix("+") }) }
    for (column, title) in titles.enumerated() where !ignored.contains(title) {
      let kind = CaseColumns.kind(ofTitle: title)
      if Self.isNameless(title) || kind?.isAlwaysName == true { continue }
      let key = Self.key(ofTitle: title)
      labelling.append(
        Labelling(
          column: column, key: key, kind: kind, hasSigns: signed.contains(column),
          days: key == Label.date ? DayColumn(column, of: table) : nil))
    }
  }

  /// What a person should know about how the cells were read so far.
  var remarks: [String] {
    var remarks = missing.sorted { ($0.value.line, $0.key) < ($1.value.line, $1.key) }.prefix(5).map
    {
      "'\($0)' counts as an empty cell (\($1.count) \($1.count == 1 ? "time" : "times"), first in"
        + " line \($1.line)); to store it, write json:\(JSONValue.string($0).text)"
    }
    if let key = storedPatientKey {
      remarks.append(
        "'\(key)' is compared with each file's Patient ID, and stored as a label; to give a patient"
          + " to files without one, name the column '\(Label.patient)'")
    }
    if let number {
      remarks.append(
        "'\(number.key)' has numbers in the spelling \(number.value); they are stored as written"
          + (number.value.wholeNumberWithPoint == nil
            ? "" : ", and filters find them without .0 too"))
    }
    return remarks
  }

  /// Returns the rows of a line: one, or for a line of a manifest one for each level with labels.
  mutating func rows(of line: InputTable.Row) throws(TableError) -> [LabelTable.Row] {
    guard layout == .sheet || line.fields.count == titles.count else {
      throw TableError(line: line.line, "the row needs \(titles.count) cells")
    }
    if layout == .manifest { return try rows(ofManifest: line) }
    let names = try cases.names(in: line)
    let level = try value("level", in: line, "patient, study, series or file") {
      SubjectLevel(name: $0)
    }
    if level != .patient { try cases.refuseWidening(to: names[0], in: line) }
    let frame = try value("frame", in: line, "a number from 1") {
      UInt32($0.wholeNumberWithPoint ?? $0).flatMap { $0 > 0 ? $0 : nil }
    }
    let box = try value("box", in: line, "x,y,width,height in pixels") { PictureRegion(text: $0) }
    guard frame == nil && box == nil || level ?? .file == .file else {
      throw TableError(line: line.line, "only a label of a file can have a frame or a box")
    }
    var row = LabelTable.Row(line: line.line, target: names[0].name, level: level ?? .unspecified)
    if layout == .exact {
      let texts = line.fields[2...3].map(ExactCell.text(of:))
      row.labels = [Label(key: texts[0], value: texts[1], frameNumber: frame ?? 0, box: box)]
      return [row]
    }
    let naming = names[0].kind.isAlwaysName ? [] : names.map(\.kind) + [.date]
    // A table that has only boxes marks findings without naming them.
    let unnamed = labelling.isEmpty && box != nil ? [Label(key: "finding", value: "marked")] : []
    let stated = try labels(of: line, besides: naming, namesFile: names[0].kind.isOfFile)
    row.labels = (stated + unnamed).map { $0.placed(frameNumber: frame ?? 0, box: box) }
    row.otherNames = names.dropFirst().map(\.name)
    row.claims = claims?.claims(in: line, about: names[0]) ?? []
    return [row]
  }

  private mutating func labels(
    of line: InputTable.Row, besides naming: [CaseColumns.Kind], namesFile: Bool
  ) throws(TableError) -> [Label] {
    var labels: [Label] = []
    for one in labelling where one.kind.map(naming.contains) != true {
      let text = line[one.column]
      if text.isEmpty { continue }
      if one.kind == .patient, one.key != Label.patient, text != Self.removal {
        // The case has this Patient ID already, unless it is a file without attributes.
        guard namesFile else { continue }
        storedPatientKey = one.key
      }
      if text == Self.removal {
        labels.append(Label(key: one.key))
      } else if CellWords.isMissing(text), !(one.hasSigns && text.first?.isDash == true) {
        missing[text, default: (0, line.line)].count += 1
      } else if let day = try one.days?.day(in: line) {
        labels.append(Label(key: one.key, value: day))
      } else {
        try line.refuseError(in: one.column, titled: titles[one.column])
        let value = ExactCell.text(of: Self.composed(text))
        labels.append(Label(writtenKey: one.key, value: value))
        if number == nil, !Statement.keys.contains(one.key), text.isUnusualNumber {
          number = labels.last
        }
      }
    }
    return labels
  }

  /// Joins letters with their accents, which macOS stores apart. Filters compare bytes.
  static func composed(_ text: String) -> String {
    let hasMarks = text.unicodeScalars.contains { (0x300...0x36F).contains($0.value) }
    return hasMarks && !ExactCell.isExact(text) ? text.precomposedStringWithCanonicalMapping : text
  }

  private func rows(ofManifest line: InputTable.Row) throws(TableError) -> [LabelTable.Row] {
    let text = cell(ExportManifest.labelColumn, in: line)
    guard let labels = ExportManifest.storedLabels(in: text) else {
      throw TableError(line: line.line, "\(ExportManifest.labelColumn) is no list of labels")
    }
    if labels.isEmpty { return [] }
    let digest = [UInt8](hex: cell("sha256", in: line)) ?? []
    let id = [UInt8](hex: cell("id", in: line)).flatMap { Subject($0) }
    guard let target = digest.count == 32 ? .digest(digest) : id.map(CaseName.id) else {
      throw TableError(line: line.line, "'sha256' must be 64 hexadecimal digits")
    }
    return SubjectLevel.all.map { level in
      let own = labels.filter { $0.level == level }.map { $0.at(.unspecified) }
      return LabelTable.Row(line: line.line, target: target, level: level, labels: own)
    }.filter { !$0.labels.isEmpty }
  }

  /// Parses a cell with `read`. Returns nil if the cell is empty, or if there is no such column.
  private func value<Value>(
    _ title: String, in line: InputTable.Row, _ form: String, _ read: (String) -> Value?
  ) throws(TableError) -> Value? {
    let text = cell(title, in: line)
    if text.isEmpty || CellWords.isMissing(text) { return nil }
    guard let value = read(text) else {
      throw TableError(
        line: line.line,
        "'\(title)' must be \(form); if the column is a label, "
          + "rename it to '\(CaseColumns.keyMark)\(title)'"
      )
    }
    return value
  }

  private func cell(_ title: String, in line: InputTable.Row) -> String {
    titles.firstIndex(of: title).map { line[$0] } ?? ""
  }
}

extension String {
  /// Whether the text is a number with ".0", with an exponent, or with digits beyond ASCII.
  fileprivate var isUnusualNumber: Bool {
    guard first?.isNumber == true, utf8.count <= 32 else { return false }
    return wholeNumberWithPoint != nil || contains(where: "eE".contains) && Double(self) != nil
      || allSatisfy { $0.isNumber && !$0.isASCII }
  }
}

extension Character {
  fileprivate var isDash: Bool { "-–—".contains(self) }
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
