import Base
import Messages

/// The layout of an export, patient/study/series/file, and its manifest.csv.
package struct ExportManifest {
  package static let fileName = "manifest.csv"
  private static let columns = [
    "path", "id", "sha256", "case", "site", "patient", "study_uid", "series_uid", "date",
    "modality",
    "body_part", "diagnosis", "labels", "list_label", "list_note", "problem",
  ]

  /// The text of the manifest.
  package private(set) var bytes = line(columns)
  private let notes: [[UInt8]: CaseListEntry]
  private var added: Set<[UInt8]> = []
  /// The paths in the latest series, in lower case.
  private var taken: (series: [UInt8], paths: Set<String>) = ([], [])

  /// - Parameter entries: of the exported list, if there is one.
  package init(entries: [CaseListEntry] = []) {
    notes = Dictionary(entries.map { ($0.imageID, $0) }) { $1 }
  }

  /// Two entries of a list may be slices of one series.
  package func contains(_ file: OwnImage) -> Bool { added.contains(file.imageID) }

  /// A relative path that no other file has. The files of a series must follow each other.
  package mutating func path(of file: OwnImage, in row: CaseSummary) -> String {
    if taken.series != row.file.imageID { taken = (row.file.imageID, []) }
    let (folder, name) = (
      Self.folder(of: row), Self.safe(file.tags?.fileName ?? "", or: file.imageID.hex)
    )
    let isNew = taken.paths.insert(name.lowercased()).inserted
    return isNew ? "\(folder)/\(name)" : "\(folder)/\(file.imageID.hex)-\(name)"
  }

  /// - Parameter problem: why the file is missing, or empty.
  package mutating func add(_ file: OwnImage, in row: CaseSummary, path: String, problem: String) {
    added.insert(file.imageID)
    bytes += Self.line(cells(of: file, in: row, path: problem.isEmpty ? path : "") + [problem])
  }

  /// A name that is harmless on every system. Texts that differ keep different names.
  package static func safe(_ text: String, or fallback: String) -> String {
    let kept = text.unicodeScalars.prefix(80).map { scalar -> Character in
      let character = Character(scalar)
      return scalar.isASCII
        && (character.isLetter || character.isNumber || "-_.".contains(character))
        ? character : "_"
    }
    let name = String(kept.drop { $0 == "." || $0 == "-" })
    if name == text || text.isEmpty { return text.isEmpty ? fallback : text }
    // If only spaces were replaced, the name gets no hash prefix.
    if name == text.replacing(" ", with: "_") { return name }
    return Array(sha256(Array(text.utf8)).prefix(4)).hex + "-" + name
  }

  private static func folder(of row: CaseSummary) -> String {
    let (dicom, id) = (row.dicom, Array(row.file.imageID.prefix(6)).hex)
    let study =
      dicom.studyUid.isEmpty ? "" : Array(sha256(Array(dicom.studyUid.utf8)).prefix(4)).hex
    let parts = [
      [row.site, safe(row.patient, or: "unknown")], [row.date, study.isEmpty ? "no-study" : study],
      [safe(dicom.modality, or: ""), id],
    ]
    return parts.map { $0.filter { !$0.isEmpty }.joined(separator: "-") }.joined(separator: "/")
  }

  private func cells(of file: OwnImage, in row: CaseSummary, path: String) -> [String] {
    let (dicom, labels, entry) = (
      row.dicom, row.labels, notes[file.imageID] ?? notes[row.file.imageID]
    )
    // Long labels are only in the first row of their series.
    let isRepeated = taken.paths.count > 1 && labels.line.utf8.count > 1000
    return [
      path, file.imageID.hex, file.tags?.fileDigest.hex ?? "", row.file.imageID.hex, row.site,
      row.patient,
      dicom.studyUid, dicom.seriesUid, row.date, dicom.modality, dicom.bodyPart,
      labels.string(Label.diagnosis) ?? "", isRepeated ? "" : labels.line, entry?.label ?? "",
      entry?.note ?? "",
    ]
  }

  /// RFC 4180. An apostrophe keeps spreadsheets from running a cell as a formula.
  package static func line(_ cells: [String]) -> [UInt8] {
    let quoted = cells.map { cell -> [UInt8] in
      let isFormula = cell.utf8.first.map(Array("=+-@\t\r".utf8).contains) == true
      let bytes = (isFormula ? [UInt8(ascii: "'")] : []) + cell.utf8
      guard bytes.contains(where: Array("\",;\r\n".utf8).contains) else { return bytes }
      return [0x22] + bytes.flatMap { $0 == 0x22 ? [$0, $0] : [$0] } + [0x22]
    }
    return Array(quoted.joined(separator: [UInt8(ascii: ",")])) + [13, 10]
  }
}
