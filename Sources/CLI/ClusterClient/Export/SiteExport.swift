import Base
import Cases
import Dicom
import Glibc
import Messages
import SiteClient
import SiteMessages
import Tables
import Terminal

/// The folder that `export --all` has written, read and checked for an import.
package struct SiteExport {
  package internal(set) var items: [UploadItem] = []
  /// The exported files whose DICOM attributes still name a wrong patient, because their study was
  /// later assigned to another one. An import uploads them after the ordinary files (`items`),
  /// because a study gets the patient of its first file.
  package internal(set) var uncorrected: [UploadItem] = []
  /// The exported DICOM key object selections, which are documents that refer to other files. An
  /// import must upload them after the ordinary files (`items`), because a rejection note among
  /// them prevents the storing of the files that it rejects.
  package internal(set) var notes: [UploadItem] = []
  /// A failure for each file that the export's list of files (its manifest) names but its folder
  /// lacks, and for each study that cannot be imported.
  package internal(set) var missing: [CommandFailure] = []
  package internal(set) var labels: [LabelAssignment] = []
  package internal(set) var withheldPatients: [String] = []
  package internal(set) var withheldDigests: [[UInt8]] = []
  /// The exported lists of cases. Their entries have the SHA-256 of a file in place of its id.
  package internal(set) var lists: [CaseList] = []
  /// The saved findings, and without words the listed ones that are switched off.
  package private(set) var findings: [FindingDefinition] = []
  /// Which studies are of one person. An export of version 1.0.0-rc.1 does not say.
  package private(set) var patients: [PatientTable.Row] = []
  /// The erasures and tombstones of the exporting site.
  package private(set) var keptOut: [KeptOut] = []
  package private(set) var retention = RetentionTables()
  /// The rows of attachments.csv. Their subjects are the SHA-256 digests of files.
  package internal(set) var attachments: [Carried] = []
  package internal(set) var removed: [RemovedFile] = []
  /// The labels that can be set only while one of `removed` is visible.
  package internal(set) var labelsOfRemovedFiles: [LabelAssignment] = []
  /// For the SHA-256 of each file: a text that all files of its study have. Studies without a UID
  /// may share one. It is empty if the export has no protection that names a file.
  package internal(set) var studyKeys: [[UInt8]: String] = [:]
  /// What the person must know about this export before relying on the import.
  package internal(set) var remarks: [String] = []
  let folder: String
  /// The files that name a former patient, by the UIDs of their studies.
  private var filesOfFormerPatients: [String: [UploadItem]] = [:]
  /// The UIDs of the studies whose present patient a file or the table of patients names.
  private var placedStudies: Set<String> = []
  /// The files that stand for studies in the table of patients.
  private var placedFiles: Set<[UInt8]> = []

  /// The size limit of a table. A manifest has about 600 bytes for each file.
  private static let maximumTableBytes = 4 << 30

  /// Reads the CSV tables of a site's exported folder (docs/formats/export.md). Throws if a table
  /// is missing or invalid, or if a path in the table of files leads out of the folder.
  ///
  /// - Parameter site: the site that imports. An export of format 0 can have files of other sites.
  package init(folder: String, site: String) throws {
    self.folder = try Self.realPath(folder)
    if try isOfFormatZero {
      try readFormatZero(for: site)
      return
    }
    if Runtime.disk.exists("\(self.folder)/\(PatientTable.fileName)") {
      try read(PatientTable.fileName, PatientTable.columns) { try $0.addPatientRow($1) }
    }
    if Runtime.disk.exists("\(self.folder)/\(KeptOutTable.fileName)") {
      try read(KeptOutTable.fileName, KeptOutTable.columns) {
        try KeptOutTable.add($1, to: &$0.keptOut)
      }
    }
    if Runtime.disk.exists("\(self.folder)/\(RetentionTables.holdFile)") {
      try read(RetentionTables.holdFile, RetentionTables.holdColumns) {
        try $0.retention.addHold($1)
      }
    }
    if Runtime.disk.exists("\(self.folder)/\(RetentionTables.ruleFile)") {
      try read(RetentionTables.ruleFile, RetentionTables.ruleColumns) {
        try $0.retention.addRule($1)
      }
    }
    try readAttachments()
    try read(SiteTables.objectionFile, SiteTables.objectionColumns) { export, row in
      if !row["patient"].isEmpty { export.withheldPatients.append(row["patient"]) }
      if !row["sha256"].isEmpty { export.withheldDigests.append(try row.hex("sha256", bytes: 32)) }
    }
    try read(ExportManifest.fileName, ExportManifest.columns, or: ExportManifest.layouts) {
      try $0.addFile($1)
    }
    placeFilesOfFormerPatients()
    let path = "\(folder)/\(SiteTables.labelFile)"
    labels = try LabelFile(bytes(of: SiteTables.labelFile), path: path).rows
    guard labels.allSatisfy(\.isVerbatim) else {
      throw Self.failure(
        path, "its columns must be \(LabelTable.exactColumns.joined(separator: ","))")
    }
    planProtections()
    try read(SiteTables.listFile, SiteTables.listColumns, or: [SiteTables.listColumns.dropLast()]) {
      try $0.addListEntry($1)
    }
    if Runtime.disk.exists("\(self.folder)/\(FindingTable.fileName)") {
      try read(FindingTable.fileName, FindingTable.columns) {
        $0.findings.append(FindingTable.finding(in: $1))
      }
    }
  }

  private mutating func placeFilesOfFormerPatients() {
    for (study, files) in filesOfFormerPatients.sorted(by: { $0.key < $1.key }) {
      if placedStudies.contains(study) {
        uncorrected += files
      } else {
        missing.append(
          CommandFailure(
            .notFound,
            "the study \(printable(study)) is left out: no file has its corrected patient",
            advice: "export again, or empty its cells 'former_patient' to accept the former one"))
      }
    }
  }

  struct Row {
    let origin: String
    let cells: [String: String]

    subscript(column: String) -> String { ExactCell.text(of: cells[column] ?? "") }

    func hex(_ column: String, bytes count: Int) throws -> [UInt8] {
      guard let bytes = [UInt8](hex: self[column]), bytes.count == count else {
        throw failure(origin, "'\(column)' must be \(2 * count) hexadecimal digits")
      }
      return bytes
    }
  }

  private mutating func addFile(_ row: Row) throws {
    let path = row["path"]
    noteStudy(of: row)
    guard !path.isEmpty else {
      return missing.append(
        CommandFailure(
          .notFound, "\(row.origin): the export lacks this file: \(row["problem"])",
          advice: "run the export again, and then the import"))
    }
    do {
      var item = try item(at: path, namedIn: row.origin)
      item.name = row["file_name"]
      item.expectedDigest = try row.hex("sha256", bytes: 32)
      if placedFiles.contains(item.expectedDigest ?? []) { placedStudies.insert(row["study_uid"]) }
      item.labels = try Self.placingLabels(in: row)
      item.namesFormerPatient = !row["former_patient"].isEmpty
      if row["modality"] == "KO" {
        notes.append(item)
      } else if item.namesFormerPatient {
        filesOfFormerPatients[row["study_uid"], default: []].append(item)
      } else {
        items.append(item)
        if !Patient.id(from: row["file_patient"]).isEmpty { placedStudies.insert(row["study_uid"]) }
      }
    } catch let error as DiskError {
      missing.append(CommandFailure(error, during: row.origin))
    }
  }

  /// Returns the file at a path below the folder. Throws a `DiskError` if there is none.
  func item(at path: String, namedIn origin: String) throws -> UploadItem {
    let leaves = Self.failure(origin, "the path '\(path)' leaves the folder")
    if path.hasPrefix("/") || path.pathParts.contains("..") || path.utf8.contains(0) {
      throw leaves
    }
    let real = try Self.realPath("\(folder)/\(path)")
    guard real.pathParts.starts(with: folder.pathParts) else { throw leaves }
    var status = stat()
    guard stat(real.systemPath, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
      throw DiskError(.read, real, code: EINVAL)
    }
    return UploadItem(path: real, sizeBytes: UInt64(status.st_size))
  }

  /// Returns the labels that decide which patient and study a file without DICOM attributes joins.
  /// An upload puts its labels on the series, so labels of higher levels are set later from
  /// labels.csv.
  private static func placingLabels(in row: Row) throws -> [Label] {
    guard let stored = ExportManifest.storedLabels(in: row[ExportManifest.labelColumn]) else {
      throw failure(row.origin, "\(ExportManifest.labelColumn) is no list of labels")
    }
    let all = row["study_uid"].isEmpty ? JSONObject(parsing: Array(row["labels"].utf8)) : nil
    return placingLabels(among: stored, patient: all?.string(Label.patient))
  }

  /// - Parameter patient: for a file without a study's UID, the label `patient` that applies.
  static func placingLabels(among stored: [Label], patient: String?) -> [Label] {
    var labels = stored.filter {
      [Label.patient, Label.study].contains($0.key) && $0.level == .series
    }
    if stored[Label.patient] == nil, let patient {
      labels.append(Label(key: Label.patient, value: patient))
    }
    return labels.map { $0.at(.unspecified) }
  }

  private mutating func addPatientRow(_ row: Row) throws {
    guard let relation = PatientTable.Relation(rawValue: row["relation"]) else {
      let known = PatientTable.Relation.allCases.map(\.rawValue).joined(separator: ", ")
      throw Self.failure(row.origin, "'relation' must be one of \(known)")
    }
    let file = try row.hex("sha256", bytes: 32)
    patients.append(
      .init(patient: try row.hex("patient_sha256", bytes: 32), relation: relation, file: file))
    if relation != .differentPerson { placedFiles.insert(file) }
  }

  private mutating func addListEntry(_ row: Row) throws {
    let id = try row.hex("list", bytes: 16)
    if lists.last?.listID != id {
      lists.append(CaseList(listID: id, name: row["name"], author: row["author"]))
    }
    if row["sha256"].isEmpty { return }
    guard let frame = UInt32(row["frame"].isEmpty ? "0" : row["frame"]) else {
      throw Self.failure(row.origin, "'frame' must be a number")
    }
    let view = try? KeptView(json: JSONValue(parsing: row["view"]))
    guard view != nil || row["view"].isEmpty else {
      throw Self.failure(row.origin, "'view' must be as in an export")
    }
    lists[lists.count - 1].entries.append(
      CaseListEntry(
        fileID: try row.hex("sha256", bytes: 32), frameNumber: frame, label: row["label"],
        note: row["note"], view: view))
  }

  mutating func read(
    _ name: String, _ present: [String], or earlier: [[String]] = [],
    _ take: (inout Self, Row) throws -> Void
  ) throws {
    do {
      let table = try InputTable(
        bytes(of: name), wanted: "the columns must be \(present.joined(separator: ","))",
        isHeader: ([present] + earlier).contains)
      try table.requireWholeRows()
      let columns = table.titles
      for row in table {
        guard row.fields.count == columns.count else {
          throw TableError(line: row.line, "the row needs \(columns.count) cells")
        }
        let cells = Dictionary(uniqueKeysWithValues: zip(columns, row.fields))
        try take(&self, Row(origin: "\(name) line \(row.line)", cells: cells))
      }
    } catch let error as TableError {
      throw Self.failure("\(name) line \(error.line)", error.rule)
    }
  }

  func bytes(of name: String) throws -> [UInt8] {
    guard Runtime.disk.exists("\(folder)/\(name)") else {
      throw CommandFailure(
        .badInput, "\(printable(folder)) has no \(name), so it is no export of a whole site",
        advice:
          "write one with 'sfmedir export FOLDER --all'; for other folders use 'sfmedir upload'")
    }
    return try Runtime.disk.read("\(folder)/\(name)", maximumBytes: Self.maximumTableBytes)
  }

  private static func realPath(_ path: String) throws(DiskError) -> String {
    guard let real = realpath(path.systemPath, nil) else { throw DiskError(.read, path) }
    defer { free(real) }
    return String(systemPath: real)
  }

  static func failure(_ origin: String, _ rule: String) -> CommandFailure {
    CommandFailure(
      .badInput, printable("\(origin): \(rule)"), advice: "nothing was imported; correct the file")
  }
}
