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
  package private(set) var bytes = CSVWriter.line(columns)
  private let notes: [[UInt8]: CaseListEntry]
  private var added: Set<[UInt8]> = []
  /// The paths in the latest series, in lower case.
  private var taken: (series: [UInt8], paths: Set<String>) = ([], [])

  /// - Parameter entries: of the exported list, if there is one.
  package init(entries: [CaseListEntry] = []) {
    notes = Dictionary(entries.map { ($0.fileID, $0) }) { $1 }
  }

  /// Two entries of a list may be slices of one series.
  package func contains(_ file: FileEntry) -> Bool { added.contains(file.fileID) }

  /// A relative path that no other file has. The files of a series must follow each other.
  package mutating func path(of file: FileEntry, in row: CaseSummary) -> String {
    if taken.series != row.file.fileID { taken = (row.file.fileID, []) }
    let (folder, name) = (
      Self.folder(of: row), Self.safe(file.metadata?.fileName ?? "", or: file.fileID.hex)
    )
    let isNew = taken.paths.insert(name.lowercased()).inserted
    return isNew ? "\(folder)/\(name)" : "\(folder)/\(file.fileID.hex)-\(name)"
  }

  /// - Parameter problem: why the file is missing, or empty.
  package mutating func add(_ file: FileEntry, in row: CaseSummary, path: String, problem: String) {
    added.insert(file.fileID)
    bytes += CSVWriter.line(cells(of: file, in: row, path: problem.isEmpty ? path : "") + [problem])
  }

  /// A name that is harmless on every system. Texts that differ keep different names.
  package static func safe(_ text: String, or fallback: String) -> String {
    // Programs need the ending, so a long name loses its middle.
    let scalars = Array(text.unicodeScalars)
    let kept = (scalars.prefix(60) + scalars.dropFirst(60).suffix(20)).map { scalar -> Character in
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
    let (dicom, id) = (row.dicom, Array(row.file.fileID.prefix(6)).hex)
    let study =
      dicom.studyUid.isEmpty ? "" : Array(sha256(Array(dicom.studyUid.utf8)).prefix(4)).hex
    let parts = [
      [row.site, safe(row.patient, or: "unknown")], [row.date, study.isEmpty ? "no-study" : study],
      [safe(dicom.modality, or: ""), id],
    ]
    return parts.map { $0.filter { !$0.isEmpty }.joined(separator: "-") }.joined(separator: "/")
  }

  private func cells(of file: FileEntry, in row: CaseSummary, path: String) -> [String] {
    let dicom = row.dicom
    let labels = CaseSummary(SeriesEntry(central: file)).labels
    let entry = notes[file.fileID] ?? notes[row.file.fileID]
    return [
      path, file.fileID.hex, file.metadata?.fileDigest.hex ?? "", row.file.fileID.hex, row.site,
      row.patient,
      dicom.studyUid, dicom.seriesUid, row.date, dicom.modality, dicom.bodyPart,
      labels.string(Label.diagnosis) ?? "", labels.line, entry?.label ?? "",
      entry?.note ?? "",
    ]
  }

}
