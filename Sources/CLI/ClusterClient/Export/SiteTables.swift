import Base
import Cases
import Dicom
import Messages
import SiteClient
import SiteMessages

/// The CSV tables of a site's export: its labels, its lists of cases, its patients, and those who
/// have objected to sharing and training (docs/formats/export.md).
///
/// The tables refer to stored data by the SHA-256 of files instead of ids, and are sorted. So equal
/// archives in different clusters have equal tables.
package struct SiteTables {
  package static let labelFile = "labels.csv"
  package static let objectionFile = "objections.csv"
  package static let listFile = "lists.csv"
  static let objectionColumns = ["patient", "sha256"]
  static let listColumns = ["list", "author", "name", "sha256", "frame", "label", "note", "view"]

  /// The site's erasures and tombstones.
  package var keptOut: [KeptOut] = []
  /// The site's findings, of which the table has the saved ones; nil if they are not known.
  package var findings: [FindingDefinition]?
  package var retention = RetentionTables()
  package var attachments = AttachmentTable()
  /// The removed and replaced files that a hold or a data set keeps.
  package let removed: [FileEntry]
  /// The exported files, sorted by their digests.
  private let files: [(entry: FileEntry, metadata: FileMetadata)]
  private let digests: [[UInt8]: String]
  private let objections: Set<String>
  private let lists: [CaseList]
  private let patients: PatientTable

  /// Creates the CSV tables of a site's export.
  ///
  /// - Parameters:
  ///   - entries: all files of the site, with their stored labels.
  ///   - removed: the removed files that are exported too.
  ///   - objections: the Patient IDs of the patients whose files must not be given to other sites
  ///     or used for training.
  ///   - lists: the site's lists of cases.
  package init(
    _ entries: [FileEntry], removed: [FileEntry] = [], objections: [String], lists: [CaseList]
  ) {
    self.removed = removed
    files = Self.sorted(entries)
    digests = Dictionary(files.map { ($0.entry.fileID, $0.metadata.fileDigest.hex) }) { $1 }
    patients = PatientTable(entries)
    self.objections = Set(objections)
    self.lists = lists.sorted { $0.listID.lexicographicallyPrecedes($1.listID) }
  }

  private static func sorted(_ entries: [FileEntry]) -> [(entry: FileEntry, metadata: FileMetadata)]
  {
    entries.compactMap { entry in entry.metadata.map { (entry, $0) } }
      .sorted { $0.1.fileDigest.lexicographicallyPrecedes($1.1.fileDigest) }
  }

  /// The number of entries in the site's lists of cases whose files are not in the export, such as
  /// cases of other sites.
  package var foreignEntries: Int {
    lists.flatMap(\.entries).count { digests[$0.fileID] == nil }
  }

  /// The ids of the studies whose patient an import can learn neither from their files nor from the
  /// table of patients.
  package var uncorrectedStudies: Set<StudyID> { movedStudies.subtracting(patients.studies) }

  /// The ids of the studies that were assigned to another patient after their upload, and in which
  /// no file's attributes name that patient.
  private var movedStudies: Set<StudyID> {
    let placing = files.filter { entry, metadata in
      !entry.namesFormerPatient && metadata.dicom?.modality != "KO"
        && !Patient.id(from: metadata.dicom?.patientID ?? "").isEmpty
    }
    return Set(files.filter(\.entry.namesFormerPatient).compactMap { StudyID($0.entry.studyID) })
      .subtracting(placing.compactMap { StudyID($0.entry.studyID) })
  }

  /// The contents of the CSV tables of a site's export, by file name.
  package var texts: [String: [UInt8]] {
    let objectors = objections.sorted().map { [$0, ""] }
    return [
      Self.labelFile: [LabelTable.exactColumns] + labelRows,
      Self.objectionFile: [Self.objectionColumns] + objectors + withheldFileRows,
      Self.listFile: [Self.listColumns] + listRows,
      PatientTable.fileName: [PatientTable.columns] + patients.cells,
    ].mapValues(Self.text)
  }

  package static func text(of rows: [[String]]) -> [UInt8] {
    rows.flatMap { CSVWriter.line($0.map(ExactCell.cell)) }
  }

  package func write(to folder: String) throws {
    for (name, bytes) in texts { try Runtime.disk.write(bytes, to: "\(folder)/\(name)") }
    try KeptOutTable.write(keptOut, to: folder)
    if let findings { try FindingTable.write(findings, to: folder) }
    try retention.write(to: folder)
    try attachments.write(to: folder)
  }

  /// Writes a table that is absent if it has no row.
  static func write(_ rows: [[String]], _ columns: [String], to path: String) throws {
    if !rows.isEmpty {
      try Runtime.disk.write(text(of: [columns] + rows), to: path)
    } else if Runtime.disk.exists(path) {
      try Runtime.disk.remove(path)
    }
  }

  /// The rows of an export's labels.csv, one for each label: the SHA-256 of a file, the label's
  /// level (patient, study, series or file), its key, value, frame and box.
  ///
  /// The SHA-256 identifies what is labelled: it is the lowest among the files of that patient,
  /// study or series. For a patient, files whose study was moved there from another patient and
  /// still names only the former one are not used, because an import could
  /// then label the wrong person. A removed file stands only for what has no other file.
  package var labelRows: [[String]] {
    var written: Set<[UInt8]> = []
    var rows: [[String]] = []
    let uncorrected = movedStudies
    for (entry, metadata) in files + Self.sorted(removed) where entry.problem.isEmpty {
      for (level, id) in zip(SubjectLevel.all, entry.subjectIDs) {
        if level == .patient, entry.removedAtMilliseconds > 0, entry.namesFormerPatient { continue }
        if level == .patient, let study = StudyID(entry.studyID), uncorrected.contains(study) {
          continue
        }
        guard written.insert(id).inserted else { continue }
        rows += metadata.labels.filter { $0.level == level }.sorted { $0.key < $1.key }
          .flatMap(\.exportedCells).map { [metadata.fileDigest.hex, level.name] + $0 }
      }
    }
    return rows
  }

  /// The rows of an export's objections.csv that mark single files, by SHA-256, as withheld from
  /// other sites and from training. Other rows of that table list objecting patients by Patient ID;
  /// a withheld file gets its own row only if its Patient ID is not among those.
  package var withheldFileRows: [[String]] {
    let studies = Set(files.map(\.entry.studyID))
    let others = Self.sorted(removed.filter { !studies.contains($0.studyID) })
    let unnamed = (files + others).filter {
      $0.entry.withheld && objections.isDisjoint(with: $0.metadata.patientIDs.prefix(1))
    }
    return unnamed.map { ["", $0.metadata.fileDigest.hex] }
  }

  /// The rows of an export's lists.csv: one for each entry of a list of cases, if its file is in
  /// the export. A list without such entries has one row without a file.
  package var listRows: [[String]] {
    lists.flatMap { list -> [[String]] in
      let entries = list.entries.compactMap { entry in
        digests[entry.fileID].map {
          [
            $0, entry.frameNumber == 0 ? "" : "\(entry.frameNumber)", entry.label, entry.note,
            entry.view?.json.line ?? "",
          ]
        }
      }
      return (entries.isEmpty ? [["", "", "", "", ""]] : entries).map {
        [list.listID.hex, list.author, list.name] + $0
      }
    }
  }
}
