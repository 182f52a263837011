import Base
import Cases
import Messages
import SiteClient
import SiteMessages
import Terminal

/// The table of all attachments that have no table of their own, and of the removed files that a
/// hold or a data set keeps (docs/formats/export.md#attachmentscsv).
///
/// It takes the attachments first, and then the exported files that stand for their subjects.
package struct AttachmentTable {
  package static let fileName = "attachments.csv"
  /// The folder of the removed files, below that of the export.
  package static let removedFolder = "removed"
  static let columns = ["kind", "sha256", "value"]

  /// The ids of the files that data sets have.
  package private(set) var filesOfSets: Set<[UInt8]> = []
  private var items: [Carried] = []
  private var stated: [String] = []
  /// The ids that the items name.
  private var named: Set<[UInt8]> = []
  /// The file that stands for each of these ids. The lowest rank wins: visible files come first.
  private var ranks: [[UInt8]: [UInt8]] = [:]

  package init(_ parts: [CarriedPart] = []) {
    items = parts.flatMap(\.items)
    stated = parts.flatMap(\.omissions)
    for item in items {
      named.formUnion(item.subjects)
      if case .datasetCase? = item.value { filesOfSets.formUnion(item.subjects) }
      guard case .doubt(let carried)? = item.value, let doubt = carried.doubt else { continue }
      named.formUnion([doubt.otherStudy, doubt.otherPatient].filter { !$0.isEmpty })
    }
  }

  /// Returns the relative path of a removed file.
  package static func path(ofRemoved file: FileMetadata) -> String {
    "\(removedFolder)/\(file.fileDigest.hex).\(ExportManifest.ending(of: file.format))"
  }

  /// Notes exported files, also removed ones. They must be all that their patients have.
  package mutating func add(_ files: [FileEntry]) {
    var stranded: Set<String> = []
    for unstated in PatientTable.unstatedAliases(of: files) {
      guard let file = unstated.file else {
        stranded.insert(unstated.patientID.shortID)
        continue
      }
      ranks[file.fileID] = [0] + (file.metadata?.fileDigest ?? [])
      items.append(Carried(subjects: [file.fileID], value: .formerAlias(unstated.alias)))
    }
    for patient in stranded.sorted() {
      stated.append(
        "the Patient IDs and names of the patient \(patient) that no file states cannot move;"
          + " decide its proposed split, or else upload or restore a file that states it")
    }
    var announced: Set<[UInt8]> = []
    for file in files {
      guard let carried = file.patient?.announcements(of: file.patientID), !carried.isEmpty,
        announced.insert(file.patientID).inserted
      else { continue }
      named.insert(file.patientID)
      items += carried
    }
    for file in files {
      guard let metadata = file.metadata else { continue }
      let isRemoved = file.removedAtMilliseconds > 0
      let rank: [UInt8] = [isRemoved ? 1 : 0] + metadata.fileDigest
      for id in file.subjectIDs where named.contains(id) {
        if ranks[id].map(rank.lexicographicallyPrecedes) ?? true { ranks[id] = rank }
      }
      guard isRemoved else { continue }
      ranks[file.fileID] = rank
      let dicom = metadata.dicom ?? DicomAttributes()
      let labels = SiteExport.placingLabels(
        among: metadata.labels.filter { $0.level != .unspecified },
        patient: dicom.studyUid.isEmpty ? metadata.labels[Label.patient] : nil)
      let copy = CarriedCopy(
        path: Self.path(ofRemoved: metadata), fileName: metadata.fileName,
        instanceUid: dicom.instanceUid, studyUid: dicom.studyUid, labels: labels)
      items.append(Carried(subjects: [file.fileID], value: .removedFile(copy)))
    }
  }

  private func digest(of id: [UInt8]) -> [UInt8] { Array((ranks[id] ?? []).dropFirst()) }

  /// A sentence for each attachment that cannot move.
  package var omissions: [String] {
    stated
      + items.compactMap { item -> String? in
        guard let lost = item.subjects.first(where: { ranks[$0] == nil }) else { return nil }
        if case .datasetCase(let one)? = item.value {
          return "the data set \(one.name):\(one.version) lacks the file \(lost.shortID)"
        }
        // What is attached to removed files stays behind with them. `stated` has their protections.
        if lost == item.subjects[0] { return nil }
        // A record keeps a doubt although the other patient is merged or gone.
        if case .announcedMerge? = item.value { return nil }
        return "an attachment of \(item.subjects[0].shortID) names \(lost.shortID), which is gone"
      }
  }

  /// Writes the table into a folder. Without attachments, the folder gets no table.
  package func write(to folder: String) throws {
    let rows = Set(items.compactMap(row)).sorted { $0.lexicographicallyPrecedes($1) }
    try SiteTables.write(rows, Self.columns, to: "\(folder)/\(Self.fileName)")
  }

  private func row(of item: Carried) -> [String]? {
    let digests = item.subjects.map(digest(of:))
    var bare = Carried(value: item.value)
    if case .doubt(var carried)? = item.value, var doubt = carried.doubt {
      doubt.otherStudy = digest(of: doubt.otherStudy)
      doubt.otherPatient = digest(of: doubt.otherPatient)
      carried.doubt = doubt
      bare.value = .doubt(carried)
    }
    guard !digests.contains([]),
      let member = JSONObject(of: bare).members.first(where: { $0.key != "subjects" })
    else { return nil }
    return [member.key, digests.map(\.hex).joined(separator: " "), member.value.text]
  }

  /// Parses a row. Its subjects are the SHA-256 digests of files.
  static func item(in row: SiteExport.Row) throws -> Carried {
    var item = Carried()
    do {
      var json = JSONObject()
      json[row["kind"]] = try JSONValue(parsing: row["value"])
      item = try Carried(json: .object(json))
    } catch {
      throw SiteExport.failure(row.origin, "this version cannot read that 'kind' and 'value'")
    }
    let texts = row["sha256"].split(separator: " ")
    item.subjects = texts.compactMap { [UInt8](hex: String($0)) }.filter { $0.count == 32 }
    guard item.value != nil, item.subjects.count == texts.count else {
      throw SiteExport.failure(row.origin, "it needs a 'kind', and digests of 64 digits")
    }
    return item
  }
}

extension PatientRecord {
  /// Returns what an import needs to repeat the announcements about this patient.
  fileprivate func announcements(of id: [UInt8]) -> [Carried] {
    var carried = doubts.filter { $0.announced != nil }.map { doubt in
      let bare = PatientDoubt(reason: doubt.reason, announced: doubt.announced)
      return Carried(subjects: [id, doubt.otherPatient], value: .announcedMerge(bare))
    }
    guard aliases.contains(where: \.isAnnounced) || doubtedChange != nil || !rejectedChanges.isEmpty
    else { return carried }
    let former = aliases.dropFirst().filter(\.isAnnounced).sorted { $0.text < $1.text }
    let values = PatientRecord(
      aliases: Array(aliases.prefix(1)) + former, doubtedChange: doubtedChange,
      rejectedChanges: rejectedChanges)
    carried.append(Carried(subjects: [id], value: .announcedValues(values)))
    return carried
  }
}

extension StudyAttachment {
  /// The table of a site's export that has this attachment. It is nil if and only if the
  /// attachment does not follow a transfer.
  package var exportTable: String? {
    switch self {
    case .objection: SiteTables.objectionFile
    case .hold: RetentionTables.holdFile
    case .report, .diagnosis, .label, .mark: SiteTables.labelFile
    case .listEntry: SiteTables.listFile
    case .block, .box, .release, .doubt, .placeInSet: AttachmentTable.fileName
    case .features, .pixelFindings, .pseudonymisedForm: nil
    }
  }
}

extension Carried {
  /// Whether nothing of its subject may leave before it is imported.
  package var isProtection: Bool {
    switch value {
    case .decision?, .doubt?: true
    default: false
    }
  }
}
