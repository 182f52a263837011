import Base
import Dicom
import ImagePipeline
import Messages

/// The tables of a site's export (docs/formats/export.md).
///
/// They name subjects only by the SHA-256 of files and are sorted, so that equal archives in
/// different clusters have equal tables.
package struct SiteTables {
  package static let labelFile = "labels.csv"
  package static let objectionFile = "objections.csv"
  package static let listFile = "lists.csv"
  static let objectionColumns = ["patient", "sha256"]
  static let listColumns = ["list", "author", "name", "sha256", "frame", "label", "note"]

  /// Sorted by their digests.
  private let files: [(entry: FileEntry, metadata: FileMetadata)]
  private let digests: [[UInt8]: String]
  private let objections: Set<String>
  private let lists: [CaseList]

  /// - Parameters:
  ///   - entries: all files of the site, with their stored labels.
  ///   - objections: the Patient IDs of withheld patients.
  package init(_ entries: [FileEntry], objections: [String], lists: [CaseList]) {
    files = entries.compactMap { entry in entry.metadata.map { (entry, $0) } }
      .sorted { $0.1.fileDigest.lexicographicallyPrecedes($1.1.fileDigest) }
    digests = Dictionary(files.map { ($0.entry.fileID, $0.metadata.fileDigest.hex) }) { $1 }
    self.objections = Set(objections)
    self.lists = lists.sorted { $0.listID.lexicographicallyPrecedes($1.listID) }
  }

  /// The entries of lists whose files are not in the export, such as cases of other sites.
  package var foreignEntries: Int {
    lists.flatMap(\.entries).count { digests[$0.fileID] == nil }
  }

  /// The corrected studies that lack a file from which an import could learn their patient.
  package var uncorrectedStudies: Set<[UInt8]> {
    let placing = files.filter { entry, metadata in
      !entry.namesFormerPatient && metadata.dicom?.modality != "KO"
        && !Patient.id(from: metadata.dicom?.patientID ?? "").isEmpty
    }
    return Set(files.filter(\.entry.namesFormerPatient).map(\.entry.studyID))
      .subtracting(placing.map(\.entry.studyID))
  }

  /// The tables by the names of their files.
  package var texts: [String: [UInt8]] {
    let patients = objections.sorted().map { [$0, ""] }
    return [
      Self.labelFile: [LabelTable.exactColumns] + labelRows,
      Self.objectionFile: [Self.objectionColumns] + patients + withheldFileRows,
      Self.listFile: [Self.listColumns] + listRows,
    ].mapValues(Self.text)
  }

  package static func text(of rows: [[String]]) -> [UInt8] {
    rows.flatMap { CSVWriter.line($0.map(ExactCell.cell)) }
  }

  package func write(to folder: String) throws {
    for (name, bytes) in texts { try Runtime.disk.write(bytes, to: "\(folder)/\(name)") }
  }

  /// The file with the lowest digest names its patient, its study and its series. An uncorrected
  /// study names no patient, because an import could then label the wrong person.
  package var labelRows: [[String]] {
    var written: Set<[UInt8]> = []
    var rows: [[String]] = []
    let uncorrected = uncorrectedStudies
    for (entry, metadata) in files where entry.problem.isEmpty {
      for (level, id) in zip(SubjectLevel.all, entry.subjectIDs) {
        if level == .patient && uncorrected.contains(entry.studyID) { continue }
        guard written.insert(id).inserted else { continue }
        rows += metadata.labels.filter { $0.level == level }.sorted { $0.key < $1.key }.map {
          [metadata.fileDigest.hex, level.name, $0.key, $0.value] + $0.placeCells
        }
      }
    }
    return rows
  }

  /// A file is named only if no Patient ID covers it.
  package var withheldFileRows: [[String]] {
    let unnamed = files.filter {
      $0.entry.withheld && objections.isDisjoint(with: $0.metadata.patientIDs.prefix(1))
    }
    return unnamed.map { ["", $0.metadata.fileDigest.hex] }
  }

  /// An empty list has one row without a file.
  package var listRows: [[String]] {
    lists.flatMap { list -> [[String]] in
      let entries = list.entries.compactMap { entry in
        digests[entry.fileID].map {
          [$0, entry.frameNumber == 0 ? "" : "\(entry.frameNumber)", entry.label, entry.note]
        }
      }
      return (entries.isEmpty ? [["", "", "", ""]] : entries).map {
        [list.listID.hex, list.author, list.name] + $0
      }
    }
  }
}
