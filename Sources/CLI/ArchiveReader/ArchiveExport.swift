import Base
import Cases
import ClusterClient
import Enrollment
import ImagePipeline
import KeyControl
import MasterState
import Messages
import SiteClient
import SiteMessages
import SiteRules

/// Exports a site from the slaves' data into a folder: its decrypted files, its labels, its lists
/// of cases, and which patients have objected to sharing and training (docs/formats/export.md).
///
/// It holds the files of one patient in memory. A second run keeps the files that are complete,
/// deletes those that are erased, and moves others that its manifest lacks out of the folder.
package final class ArchiveExport {
  private let walk: FileWalk
  private let site: String
  private let folder: String
  private let naming: SiteNaming?
  private var tables: [String: AtomicFile] = [:]
  private var objections: [String] = []
  private var unnamedObjections: [[UInt8]] = []
  private var lists: [CaseList] = []
  private var listedIDs: Set<FileID> = []
  private var listedFiles: [FileEntry] = []
  private var patients = PatientTable()
  private var retention = RetentionTables()
  private var attachments = AttachmentTable()
  private var leftovers = LeftoverFiles()

  /// Exports each site of the archive to its own subfolder of `folder`.
  package static func write(_ archive: Archive, _ state: StateMachine, to folder: String)
    async throws
  {
    let walk = try FileWalk(archive, state, isCheck: false)
    let sites = try state.sitesWithRows()
    for site in sites {
      try await ArchiveExport(walk, site: site, folder: "\(folder)/\(site)").write()
    }
    let orders = archive.keyStore.erasures.lasting.compactMap(\.order)
    for site in Set(orders.filter(\.wholeSite).map(\.site)).subtracting(sites).sorted() {
      let own = "\(folder)/\(site)"
      for path in [own, LeftoverFiles.folder(beside: own)] where Runtime.disk.exists(path) {
        archive.findings.report("the site \(site) is erased; delete the folder \(path)")
      }
    }
  }

  private init(_ walk: FileWalk, site: String, folder: String) throws {
    self.walk = walk
    self.site = site
    self.folder = folder
    naming = try? SiteNaming(site: site, keys: walk.archive.keys)
    try Self.prepare(folder)
  }

  private static func prepare(_ folder: String) throws {
    try Runtime.disk.createDirectories(folder)
    try AtomicFile.removeTemporaryFiles(in: folder)
  }

  private func write() async throws {
    try walk.forEachRow(.consent, at: site) { row in
      if row.facts.withheld, !row.content.patient.isEmpty { objections.append(row.content.patient) }
      if row.facts.withheld, row.content.patient.isEmpty { unnamedObjections.append(row.name.id) }
    }
    try walk.forEachRow(.list, at: site) { row in
      if let list = try? CaseList(decoding: row.content.value), list.listID == row.name.id {
        lists.append(list)
      }
    }
    retention = try holdsAndRules()
    attachments = try await readAttachments()
    listedIDs = Set(lists.flatMap(\.entries).compactMap { FileID($0.fileID) })
    try append(ExportManifest().bytes, to: ExportManifest.fileName)
    for (name, bytes) in SiteTables([], objections: objections, lists: []).texts {
      try append(bytes, to: name)
    }
    try await walk.forEachPatient(of: site, writePatient)
    try leftovers.sweep(folder, walk.archive.findings) { digest in
      guard let id = naming?.fileID(fileDigest: digest) else { return false }
      return try walk.state.exclusionTable.isErased(id.bytes, at: site)
    }
    try append(
      SiteTables.text(of: SiteTables(listedFiles, objections: [], lists: lists).listRows),
      to: SiteTables.listFile)
    try append(SiteTables.text(of: patients.cells), to: PatientTable.fileName)
    if let key = naming?.idKey { try KeptOutTable.write(keptOut(key: key), to: folder) }
    try FindingTable.write(savedFindings(), to: folder)
    try retention.write(to: folder)
    try attachments.write(to: folder)
    for problem in attachments.omissions { report(problem) }
    // The manifest comes last, and so shows that the export is complete.
    for name in tables.keys.sorted(by: { $1 == ExportManifest.fileName && $0 != $1 }) {
      try tables[name]?.commit()
    }
  }

  private func report(_ problem: String) {
    walk.archive.findings.report("site \(site): \(problem)", ["site": .string(site)])
  }

  private func readAttachments() async throws -> AttachmentTable {
    guard let naming else { return AttachmentTable() }
    var parts: [CarriedPart] = []
    let source = StateRows(walk: walk, site: site, naming: naming)
    try await SiteAttachments(in: source) { parts.append($0) }.read()
    return AttachmentTable(parts)
  }

  /// Returns the ids of the removed files of an object that a hold or a data set keeps.
  private func keptFiles(of object: ObjectEntry) throws -> Set<[UInt8]> {
    guard object.visibleFiles < object.keptFiles else { return [] }
    let isHeld = try !walk.state.holdTable(of: site).ids(under: object.id.bytes).isEmpty
    let ids = try walk.state.fileTable.files(of: object).filter { !$0.isVisible }.map(\.fileID)
    return Set(
      try ids.filter {
        try (isHeld || attachments.filesOfSets.contains($0))
          && !walk.state.fileTable.has($0, at: site)
      })
  }

  private func write(_ file: FileWalk.File, to path: String) async throws {
    if (try? Runtime.disk.digest(of: path).digest) != file.entry.metadata?.fileDigest {
      let target = try AtomicFile(path)
      try await file.read { try target.write($0) }
      try target.commit()
    }
    leftovers.noteWritten(path)
  }

  private func holdsAndRules() throws -> RetentionTables {
    var holds: [LegalHold] = []
    var rules: [RetentionRule] = []
    let cipher = RowCipher(site: site, keys: walk.archive.keys)
    for name in try walk.state.typedRowIndex(of: site).names(.lasting) {
      guard let sealed = try walk.state.rowTable(of: site).present(name) else { continue }
      let row = try? cipher.open(sealed)
      if sealed.facts?.type == LegalHold.rowType.number {
        holds.append(row?.value() ?? LegalHold(unreadable: name.id))
      } else if sealed.facts?.type == RetentionRule.rowType.number {
        rules.append(row?.value() ?? RetentionRule(unreadable: name.id))
      }
    }
    return RetentionTables(holds: holds, rules: rules)
  }

  private func savedFindings() throws -> [FindingDefinition] {
    var findings: [FindingDefinition] = []
    try walk.forEachRow(.setting, at: site) { row in
      guard row.name.id == SavedFindings.rowID else { return }
      findings = try SavedFindings(decoding: row.content.value).findings
    }
    return findings
  }

  private func keptOut(key: [UInt8]) throws -> [KeptOut] {
    var own = KeptOut(key: key)
    let names = walk.state.erasedNames(of: site)
    while case let page = try names.entries(after: own.erased.last?.name ?? []), !page.isEmpty {
      own.erased += page
    }
    own.objections = try unnamedObjections.filter { try names.entry($0).erasure > 0 }
    var parts = [own]
    let types = [Tombstones.rowType.number, KeptOut.rowType.number]
    try walk.forEachRow(.typed, of: types, at: site) { row in
      let part = KeptOut(row: row.name.id, type: row.facts.type, value: row.content.value, key: key)
      if let part { parts.append(part) }
    }
    return parts
  }

  private func append(_ bytes: [UInt8], to name: String) throws {
    let table = try tables[name] ?? AtomicFile("\(folder)/\(name)")
    tables[name] = table
    try table.write(bytes)
  }

  private func writePatient(_ patient: PatientID?) async throws {
    var manifest = ExportManifest()
    let headingBytes = manifest.bytes.count
    var written: [FileEntry] = []
    var row = CaseSummary(SeriesEntry())
    var removed: [FileEntry] = []
    let studies = try walk.studies(of: patient, at: site)
    let lost = try await walk.forEachFile(of: patient, at: site, andRemoved: keptFiles) { file in
      var entry = file.entry
      entry.namesFormerPatient = file.view.namesFormerPatient(by: naming)
      if entry.removedAtMilliseconds > 0, let metadata = entry.metadata {
        try Runtime.disk.createDirectories("\(folder)/\(AttachmentTable.removedFolder)")
        try await write(file, to: "\(folder)/\(AttachmentTable.path(ofRemoved: metadata))")
        return removed.append(entry)
      }
      let isFirst = entry.seriesID != row.file.seriesID
      if isFirst {
        var central = entry
        // The folder must not carry the id of a patient to whom the study does not belong.
        if entry.namesFormerPatient { central.metadata?.dicom?.patientID = file.patient }
        row = studies.summary(of: central)
      }
      let name = manifest.path(of: entry, in: row)
      let path = "\(folder)/\(name)"
      if isFirst { try Self.prepare(path.parentFolder) }
      try await write(file, to: path)
      manifest.add(entry, in: row, path: name, problem: "")
      written.append(entry)
    }
    for file in lost where file.removedAtMilliseconds > 0 {
      report("the removed file \(file.fileID.shortID) of a hold or a data set is lost")
    }
    for file in lost where file.removedAtMilliseconds == 0 {
      manifest.add(
        file, in: CaseSummary(SeriesEntry(central: file)), path: "", problem: file.problem)
    }
    listedFiles += written.filter { FileID($0.fileID).map(listedIDs.contains) == true }
    try await written.completeReports { try walk.text(ofReport: $0, at: site) }
    try await removed.completeReports { try walk.text(ofReport: $0, at: site) }
    patients.add(written)
    let all = written + removed
    attachments.add(all)
    try retention.add(all) { [walk, site] in try walk.state.holdTable(of: site).ids(under: $0) }
    let own = SiteTables(
      written, removed: removed, objections: all.contains(where: \.withheld) ? objections : [],
      lists: [])
    try append(Array(manifest.bytes[headingBytes...]), to: ExportManifest.fileName)
    try append(SiteTables.text(of: own.labelRows), to: SiteTables.labelFile)
    try append(SiteTables.text(of: own.withheldFileRows), to: SiteTables.objectionFile)
  }
}
