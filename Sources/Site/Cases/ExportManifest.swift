import Base
import Messages
import SiteMessages

/// Chooses the paths of an export's files, patient/study/series/file, and writes its manifest.csv.
package struct ExportManifest {
  package static let fileName = "manifest.csv"
  package static let columns = [
    "path", "id", "sha256", "case", "site", "patient", "study_uid", "series_uid", "date",
    "modality", "body_part", "diagnosis", "labels", "list_label", "list_note", "problem",
    "file_name", labelColumn, "file_patient", "former_patient", "timeline", "patient_id",
  ]
  /// The columns of all manifests that can be imported. Version 1.0.0-rc.1 wrote the first 20.
  package static let layouts = [columns, Array(columns.prefix(20))]
  /// The title of the manifest's column with a file's labels, including their levels, frames and
  /// boxes. An import reads this column.
  package static let labelColumn = "stored_labels"
  /// The size limit of a cell of labels: the labels of four levels, with every byte escaped.
  private static let maximumLabelBytes = 4 * 6 * (64 << 10)

  /// The content of manifest.csv so far.
  package private(set) var bytes = CSVWriter.line(columns)
  private let notes: [[UInt8]: CaseListEntry]
  private var added: Set<[UInt8]> = []
  private var people = ExportedPeople()
  /// The paths in the latest series, in lower case.
  private var taken: (series: [UInt8], paths: Set<String>) = ([], [])

  /// Creates the manifest.csv of an export, with only its line of column titles.
  ///
  /// - Parameter entries: the entries of a list of cases, if one is exported. The manifest adds
  ///   what each entry notes about its file.
  package init(entries: [CaseListEntry] = []) {
    notes = Dictionary(entries.map { ($0.fileID, $0) }) { $1 }
  }

  /// What a person must know about the patients in the manifest so far.
  package var remarks: [String] { people.remarks }

  /// Whether the manifest has a line for the file already. An export can meet a file twice, because
  /// two entries of a list of cases may be slices of one series.
  package func contains(_ file: FileEntry) -> Bool { added.contains(file.fileID) }

  /// Returns the relative path at which the export saves a file; no other file gets the same path.
  /// `row` describes the file's series. Ask for all files of one series before those of the next.
  package mutating func path(of file: FileEntry, in row: CaseSummary) -> String {
    if taken.series != row.file.seriesID { taken = (row.file.seriesID, []) }
    let folder = Self.folder(of: row, patient: people.place(row).name)
    let name = Self.name(of: file.metadata, or: file.fileID.hex)
    let isNew = taken.paths.insert(name.lowercased()).inserted
    return isNew ? "\(folder)/\(name)" : "\(folder)/\(file.fileID.hex)-\(name)"
  }

  /// Adds the line of a file to the manifest.
  ///
  /// - Parameters:
  ///   - file: the exported file.
  ///   - row: the description of the file's series.
  ///   - path: the file's relative path in the export.
  ///   - problem: why the file is missing from the export, or empty if it is there.
  package mutating func add(_ file: FileEntry, in row: CaseSummary, path: String, problem: String) {
    added.insert(file.fileID)
    let cells = cells(of: file, in: row, path: problem.isEmpty ? path : "", problem: problem)
    bytes += CSVWriter.line(cells.map(ExactCell.cell))
  }

  /// Parses the labels in a cell of the column ``labelColumn``. Returns nil if the cell is
  /// malformed.
  package static func storedLabels(in cell: String) -> [Label]? {
    guard cell.utf8.count <= maximumLabelBytes,
      case .array(let items)? = try? JSONValue(parsing: cell),
      items.count <= SubjectLevel.all.count * Label.maximumCount
    else { return nil }
    let labels = items.compactMap(Label.init(stored:))
    return labels.count == items.count ? labels : nil
  }

  /// Returns a name under which the file can be saved safely: its stored name, made harmless, or
  /// `fallback` if it has none. If a double click could run a file of that name, the ending of its
  /// format, such as ".dcm", is appended.
  package static func name(of file: FileMetadata?, or fallback: String) -> String {
    let name = safe(file?.fileName ?? "", or: fallback)
    return hasHarmlessEnding(name) ? name : name + "." + ending(of: file?.format ?? "")
  }

  /// Returns the usual ending of a format's files, without the dot.
  package static func ending(of format: String) -> String { endings[format] ?? "dcm" }

  private static let endings = ["png": "png", "jpeg": "jpg", "tiff": "tif", "nifti": "nii"]

  /// Whether a file name's ending cannot make it run as a program. A missing or numeric ending
  /// counts as harmless, because many DICOM files have no ending or are named after their UID.
  package static func hasHarmlessEnding(_ name: String) -> Bool {
    guard let ending = name.lowercased().split(separator: ".").dropFirst().last else { return true }
    return ending.first?.isNumber == true || endings.values.contains(String(ending))
      || ["dcm", "dicom", "dic", "ima", "jpeg", "tiff", "gz"].contains(ending)
  }

  /// Returns the name with underscores where Windows would take it for a device or drop its last
  /// dot.
  private static func harmlessOnWindows(_ name: String) -> String {
    let stem = name.prefix { $0 != "." }.uppercased()
    let isPort =
      stem.count == 4 && ["COM", "LPT"].contains(stem.prefix(3)) && stem.last?.isNumber == true
    let isDevice = isPort || ["CON", "PRN", "AUX", "NUL"].contains(stem)
    return (isDevice ? "_" : "") + name + (name.last == "." ? "_" : "")
  }

  /// Returns a text for people that names the files that were left out of a pseudonymised export.
  /// It has the abbreviated ids of the first ten, and the number of the others.
  package static func names(ofLeftOut ids: [[UInt8]]) -> String {
    let named = ids.prefix(10).map { String($0.hex.prefix(IDPrefix.shownDigits)) }
    let more = ids.count > named.count ? " and \(ids.count - named.count) more" : ""
    return named.joined(separator: ", ") + more
  }

  /// Converts a text into a file name that is harmless on every system, or returns `fallback` for
  /// an empty text. A text that changes by more than its spaces gets a hash prefix, so that
  /// different texts keep different names.
  package static func safe(_ text: String, or fallback: String) -> String {
    // Programs need the ending, so a long name loses its middle.
    let scalars = Array(text.unicodeScalars)
    let kept = (scalars.prefix(60) + scalars.dropFirst(60).suffix(20)).map { scalar -> Character in
      let character = Character(scalar)
      return scalar.isASCII
        && (character.isLetter || character.isNumber || "-_.".contains(character))
        ? character : "_"
    }
    let name = harmlessOnWindows(String(kept.drop { $0 == "." || $0 == "-" }))
    if name == text || text.isEmpty { return text.isEmpty ? fallback : text }
    // If only spaces were replaced, the name gets no hash prefix.
    if name == text.replacing(" ", with: "_") { return name }
    return Array(sha256(Array(text.utf8)).prefix(4)).hex + "-" + name
  }

  private static func folder(of row: CaseSummary, patient name: String) -> String {
    let dicom = row.dicom
    let id = Array(row.file.seriesID.prefix(6)).hex
    let study =
      dicom.studyUid.isEmpty ? "" : Array(sha256(Array(dicom.studyUid.utf8)).prefix(4)).hex
    // Two patients can have one Patient ID.
    let patient = name.isEmpty ? "" : Array(row.file.patientID.prefix(4)).hex
    let parts = [
      [row.site, safe(name, or: "unknown"), patient],
      [row.date, study.isEmpty ? "no-study" : study],
      [safe(dicom.modality, or: ""), id],
    ]
    return parts.map { $0.filter { !$0.isEmpty }.joined(separator: "-") }.joined(separator: "/")
  }

  private mutating func cells(
    of file: FileEntry, in row: CaseSummary, path: String, problem: String
  )
    -> [String]
  {
    let dicom = row.dicom
    let metadata = file.metadata ?? FileMetadata()
    let given = metadata.labels.filter { $0.key != Label.report }
    // The export of a site also has the labels that a narrower level overrides.
    let labels = ([.unspecified] + SubjectLevel.all).reduce([Label]()) { wider, level in
      wider.overridden(by: given.filter { $0.level == level })
    }
    let stored = JSONValue.array(given.filter { $0.level != .unspecified }.map { .object($0.json) })
    let person = people.place(row)
    let entry = notes[file.fileID] ?? notes[row.file.fileID]
    return [
      path, file.fileID.hex, metadata.fileDigest.hex, row.file.seriesID.hex, row.site, person.name,
      dicom.studyUid, dicom.seriesUid, row.date, dicom.modality, dicom.bodyPart,
      labels.values(of: Label.diagnosis).joined(separator: ", "), labels.json.line,
      entry?.label ?? "", entry?.note ?? "", problem, metadata.fileName, stored.text,
      metadata.dicom?.patientID ?? "", file.namesFormerPatient ? metadata.patient.id : "",
      person.timeline, row.file.patientID.hex,
    ]
  }
}
