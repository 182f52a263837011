import Base
import Messages
import Tables

/// The columns of a table that name its cases (docs/formats/tables.md#name-a-case).
struct CaseColumns {
  /// What a column has, the most specific first.
  enum Kind: CaseIterable {
    case digest, fileID, id, instanceUID, path, uid, seriesUID, studyUID, accession
    case seriesID, studyID, patient, date

    /// Whether the column is a name in every row. The others can be labels beside such a name.
    var isAlwaysName: Bool { ![.seriesID, .studyID, .patient, .date].contains(self) }

    /// Whether the column can name a file without attributes.
    var isOfFile: Bool { [.digest, .fileID, .id, .path].contains(self) }
  }

  struct Name {
    let kind: Kind
    let name: CaseName
  }

  static let wanted =
    "no column names the cases; the titles need path, id, sha256, uid, study_uid, series_uid,"
    + " accession, or patient_id with study_date"
  /// The prefix that turns a title with a reserved meaning into the key of a label.
  static let keyMark = "label:"

  /// The kinds by their titles, of which only letters and digits count.
  private static let kinds: [Substring: Kind] = [
    Kind.digest: "sha256", .fileID: "fileid", .id: "id", .path: "path", .uid: "uid",
    .instanceUID: "instanceuid sopinstanceuid", .seriesUID: "seriesuid seriesinstanceuid",
    .studyUID: "studyuid studyinstanceuid", .seriesID: "seriesid", .studyID: "studyid",
    .accession: "accession accessionnumber accessionno accessionnr accessionnummer accno",
    .patient: "patient patientid patid patnr mrn patientnumber patientno patientenid"
      + " patientennummer",
    .date: "date studydate examdate examinationdate scandate datum untersuchungsdatum studiendatum",
  ].reduce(into: [:]) { all, kind in
    for title in kind.value.split(separator: " ") { all[title] = kind.key }
  }

  private let titles: [String]
  private let line: Int
  /// The columns that can name a case, the most specific first.
  private let columns: [(index: Int, kind: Kind)]
  private let days: DayColumn?

  static func kind(ofTitle title: String) -> Kind? {
    title.hasPrefix(keyMark) ? nil : kinds[bare(title)[...]]
  }

  static func bare(_ title: String) -> String { title.filter { $0.isLetter || $0.isNumber } }

  static func isHeader(_ titles: [String]) -> Bool {
    titles.contains { ![nil, .date].contains(kind(ofTitle: $0)) }
  }

  /// - Parameter readsDates: whether a date narrows a patient to one study.
  init(_ table: InputTable, readsDates: Bool = true) throws(TableError) {
    titles = table.titles
    line = table.line
    let kinds = titles.map(Self.kind)
    columns = Kind.allCases.filter { readsDates || $0 != .date }.flatMap { kind in
      kinds.indices.filter { kinds[$0] == kind }.map { ($0, kind) }
    }
    let hasPatients = kinds.contains(.patient)
    days = columns.first { $0.kind == .date && hasPatients }.map { DayColumn($0.index, of: table) }
    for (index, kind) in columns where kind.isAlwaysName {
      guard titles.lastIndex(of: titles[index]) != index else { continue }
      throw TableError(line: line, "the column \(titles[index]) occurs twice")
    }
  }

  /// Returns the names in a row, the most specific first. Patient and date come last.
  func names(in row: InputTable.Row) throws(TableError) -> [Name] {
    try refuseTitles(in: row)
    var names: [Name] = []
    var firstColumns: [Kind: Int] = [:]
    for (index, kind) in columns where kind != .date {
      // Beside a name, a malformed id of the archive may be a number of the table's own.
      let isSpare = !names.isEmpty && ![.patient, .accession].contains(kind)
      let found: CaseName?
      if isSpare {
        found = try? name(in: index, of: kind, row)
      } else {
        found = try name(in: index, of: kind, row)
      }
      guard let name = found else { continue }
      if let earlier = names.last, earlier.kind == kind, let other = firstColumns[kind] {
        if earlier.name == name { continue }
        // Beside a case, each further name of its patient is compared with that case.
        guard kind == .patient, names[0].kind != .patient else {
          throw ambiguity(of: other, index, line: row.line)
        }
      }
      firstColumns[kind] = index
      names.append(Name(kind: kind, name: name))
    }
    guard let first = names.first else { throw TableError(line: row.line, "the row names no case") }
    return first.kind == .patient ? [try dated(first, in: row)] : names
  }

  /// Throws if a row names a whole patient, although the table may mean one study.
  func refuseWidening(to name: Name, in row: InputTable.Row) throws(TableError) {
    if case .day = name.name { return }
    guard name.kind == .patient else { return }
    let gap = columns.first {
      ![.patient, .date].contains($0.kind)
        && (row[$0.index].isEmpty || CellWords.isMissing(row[$0.index]))
    }
    if let gap {
      throw TableError(
        line: row.line,
        "'\(titles[gap.index])' is empty, so the row may mean one study or the whole patient; fill"
          + " it, or list whole patients in a table of their own")
    }
    let dated = titles.first { title in
      ["date", "datum"].contains { title.contains($0) } && !title.hasPrefix(Self.keyMark)
        && !["diagnos", "birth", "geburt", "update"].contains { title.contains($0) }
    }
    guard let dated else { return }
    throw TableError(
      line: line,
      "the column '\(dated)' may name the study; rename it to 'study_date', or to"
        + " '\(Self.keyMark)\(dated)' if the rows mean whole patients")
  }

  /// Throws if a row has titles: those of another table, or the true ones below those of groups.
  private func refuseTitles(in row: InputTable.Row) throws(TableError) {
    // A label can have a value such as "patient", but an id has digits.
    guard
      !columns.contains(where: { $0.kind == .path || row[$0.index].contains(where: \.isNumber) }),
      Self.isHeader(row.fields.map(InputTable.title))
    else { return }
    throw TableError(
      line: row.line, "this row and line \(line) both look like titles; keep only one of them"
    )
  }

  private func dated(_ patient: Name, in row: InputTable.Row) throws(TableError) -> Name {
    guard let days else { return patient }
    let dates = columns.filter { $0.kind == .date }.map(\.index)
    guard dates.count == 1 else { throw ambiguity(of: dates[0], dates[1], line: line) }
    guard let date = try days.day(in: row) else {
      throw TableError(
        line: row.line, "the row has a patient, but '\(titles[dates[0]])' does not name the study")
    }
    return Name(
      kind: .patient, name: .day(patient: patient.name.text, date: String(date.prefix(8))))
  }

  private func ambiguity(of one: Int, _ other: Int, line: Int) -> TableError {
    TableError(
      line: line,
      "the columns '\(titles[one])' and '\(titles[other])' could both name the case; delete one, or"
        + " rename it to '\(Self.keyMark)\(titles[other])'")
  }

  private func name(in column: Int, of kind: Kind, _ row: InputTable.Row) throws(TableError)
    -> CaseName?
  {
    if row[column].isEmpty || CellWords.isMissing(row[column]) { return nil }
    if kind == .patient, row[column] == LabelColumns.removal { return nil }
    let title = titles[column]
    try row.refuseError(in: column, titled: title)
    if kind == .path {
      let path = ExactCell.text(of: row[column].replacing("\\", with: "/"))
      return .path(String(path.trimmingPrefix("./")))
    }
    let text = Self.unprotected(row[column])
    let bytes = [UInt8](hex: text) ?? []
    switch kind {
    case .digest where bytes.count == 32: return .digest(bytes)
    case .digest, .fileID, .id:
      if kind != .digest, let subject = Subject(bytes) { return .id(subject) }
      throw TableError(
        line: row.line,
        "'\(title)' must be "
          + (kind == .digest ? "64 hexadecimal digits" : "32 digits from 'sfmedir ls --full-ids'")
          + "; if it has Patient IDs, rename it to 'patient_id', and for a label to"
          + " '\(Self.keyMark)\(title)'")
    // Other values are codes of a research study.
    case .seriesID, .studyID: return Subject(bytes).map(CaseName.id)
    case .patient where Subject(bytes)?.level == .patient: return Subject(bytes).map(CaseName.id)
    case .patient: return .patient(try Self.id(text, titled: title, line: row.line))
    case .accession: return .accession(try Self.id(text, titled: title, line: row.line))
    default: return .uid(text)
    }
  }

  /// Removes the marks with which people keep a spreadsheet from taking an id for a number.
  private static func unprotected(_ text: String) -> String {
    if text.hasPrefix("=\""), text.hasSuffix("\""), text.count > 3 {
      return String(text.dropFirst(2).dropLast())
    }
    return text.first == "'" && text.count > 1 ? String(text.dropFirst()) : ExactCell.text(of: text)
  }

  /// Returns an id that a program may have written as a number.
  private static func id(_ text: String, titled title: String, line: Int) throws(TableError)
    -> String
  {
    if let whole = text.wholeNumberWithPoint { return whole }
    guard text.utf8.contains(UInt8(ascii: "+")), text.first?.isNumber == true,
      Double(text.replacing(",", with: ".")) != nil
    else { return text }
    throw TableError(
      line: line,
      "'\(title)' has \(text): a spreadsheet has rounded the id; format the column as text, and"
        + " enter its ids again")
  }
}

extension String {
  /// The digits of a text such as "3.0", which pandas writes in a column with gaps.
  var wholeNumberWithPoint: String? {
    guard hasSuffix(".0"), utf8.count > 2, dropLast(2).allSatisfy(\.isNumber) else { return nil }
    return String(dropLast(2))
  }
}

extension InputTable.Row {
  func refuseError(in column: Int, titled title: String) throws(TableError) {
    guard CellWords.isError(self[column]) else { return }
    throw TableError(
      line: line,
      "'\(title)' has the spreadsheet's error \(self[column]); correct or empty the cell"
    )
  }
}
