import Base
import Cases
import ImagePipeline
import MasterState
import Messages
import RPC
import SiteMessages
import Terminal

/// Opens the files of an archive, one patient at a time, and names all that is lost or damaged.
struct FileWalk {
  /// A file whose description is verified.
  struct File {
    /// The file's entry, with its stored labels.
    var entry: FileEntry
    /// The Patient ID of the file's study.
    let patient: String
    let view: CaseView
    fileprivate let opened: OpenedFile
    fileprivate let source: SealedSource
    /// The decryption, if it has begun before the file's turn.
    fileprivate var decryption: Task<PlainFile, any Error>?
    fileprivate let wasRead = Locked(false)

    private static let wholeBytes = 16 << 20

    /// Passes the decrypted file to `take` in pieces. The bytes are verified only once this call
    /// has returned.
    func read(_ take: ([UInt8]) async throws -> Void) async throws {
      wasRead.withLock { $0 = true }
      if let decryption { return try await decryption.value.forEachPiece(take) }
      try await opened.content(
        permit: opened.custodyPermit, from: source, wholeFileBytes: Self.wholeBytes
      ).forEachPiece(take)
    }

    /// Reads the encrypted bytes of a small file, and lets another core decrypt them. A failure is
    /// left to ``read(_:)``.
    fileprivate mutating func startDecryption() async {
      guard !opened.isLarge(for: Self.wholeBytes),
        opened.memoryBytes(for: Self.wholeBytes) <= 2 * Self.wholeBytes,
        let sealed = try? await opened.sealedContent(from: source)
      else { return }
      decryption = Task { [opened, source] in
        try await opened.content(
          permit: opened.custodyPermit, sealed: sealed, from: source,
          wholeFileBytes: Self.wholeBytes)
      }
    }
  }

  /// What has happened to the files of one object.
  private struct Outcome {
    var done: Set<UInt32> = []
    var patient = ""
    var failure = ""
    var flaw: PipelineError?
    var shadows: ObjectShadows?
  }

  let archive: Archive
  let state: StateMachine
  /// Whether this is a check, which reads all shadows instead of r, and also removed files.
  private let isCheck: Bool
  private let slaves: [String]
  private let total: UInt64
  private var findings: Findings { archive.findings }

  /// The most files that are being decrypted, or wait for their turn.
  private static let filesAtOnce = 8

  init(_ archive: Archive, _ state: StateMachine, isCheck: Bool) throws {
    self.archive = archive
    self.state = state
    self.isCheck = isCheck
    slaves = try state.slaveTable.roster().slaves.keys.sorted()
    total = try state.counts().files
    try archive.listShadows()
    if total > 0, !archive.index.hasShadows, !archive.index.reportFailedReads() {
      findings.report("the sources have no shadows; files need each slave's whole folder")
    }
  }

  /// Calls `body` for each patient of the site. If the patient of some objects is unknown, the
  /// first call gets nil.
  func forEachPatient(of site: String, _ body: (PatientID?) async throws -> Void) async throws {
    let names = state.nameTable(of: site)
    if try !names.objects(of: nil).isEmpty { try await body(nil) }
    var last: PatientID?
    while let patient = try names.patient(after: last) {
      try Task.checkCancellation()
      try await body(patient)
      last = patient
    }
  }

  /// Returns the values of a patient's studies, as far as their records open.
  func studies(of patient: PatientID?, at site: String) throws -> StudiesOfFiles {
    var studies = StudiesOfFiles()
    for id in try state.nameTable(of: site).objects(of: patient) {
      guard let record = try state.reader(for: .owner(site: site)).record(id, withPictures: false),
        let view = try? CaseView(record, keys: archive.keys), view.visibleFiles > 0
      else { continue }
      studies.add(view.summarisedEntry(of: ObjectFile()))
    }
    return studies
  }

  /// Calls `body` for each file of a patient, series by series. If `body` throws a `DiskError`, the
  /// iteration ends; after any other error, the file counts as lost.
  ///
  /// - Parameter wanted: returns the ids of the removed files of an object that `body` gets too.
  /// - Returns: the lost files.
  @discardableResult
  func forEachFile(
    of patient: PatientID?, at site: String,
    andRemoved wanted: (ObjectEntry) throws -> Set<[UInt8]> = { _ in [] },
    _ body: (File) async throws -> Void
  ) async throws -> [FileEntry] {
    var lost: [FileEntry] = []
    for id in try state.nameTable(of: site).objects(of: patient) {
      guard let entry = try state.objectTable.entry(id) else { continue }
      let removed = try wanted(entry)
      let files = try state.reader(for: .owner(site: site)).requestedFiles(of: entry.id) {
        isCheck || $0.isVisible || removed.contains($0.fileID)
      }
      guard let object = files.first?.object else { continue }
      var outcome = Outcome()
      try await read(files, of: entry, &outcome, body)
      if let shadows = outcome.shadows, !shadows.damaged.withLock({ $0.isEmpty }),
        try archive.index.refresh(shadows.copies)
      {
        try await read(files, of: entry, &outcome, body)
      }
      let failed = files.filter { !outcome.done.contains($0.file.number) }
      report(outcome, failed: failed.map(\.file), of: entry, patient: patient)
      lost += failed.map {
        var file = FileEntry(of: $0.file, in: object.record, problem: outcome.failure)
        file.seriesID = entry.series?.bytes ?? []
        return file
      }
    }
    return lost
  }

  private func read(
    _ files: [RequestedFile], of entry: ObjectEntry, _ outcome: inout Outcome,
    _ body: (File) async throws -> Void
  ) async throws {
    let object = files[0].object
    let record =
      try state.reader(for: .owner(site: entry.site)).record(entry.id, withPictures: false)
      ?? object.record
    let view: CaseView
    let shadows: ObjectShadows
    do {
      view = try CaseView(record, keys: archive.keys)
      outcome.patient = Self.patient(of: view)
      outcome.flaw = view.flaw
      shadows = try ObjectShadows(object, slaves: slaves, in: archive, verifiesAll: isCheck)
      outcome.shadows = shadows
    } catch {
      outcome.failure = Self.text(of: error)
      return
    }
    var rest = files.map(\.file).filter { !outcome.done.contains($0.number) }[...]
    var ahead: [(stated: ObjectFile, file: Result<File, any Error>)] = []
    // An export that continues does not read the files that it has.
    var readsAhead = false
    while !rest.isEmpty || !ahead.isEmpty {
      while ahead.count < (readsAhead ? Self.filesAtOnce : 1), let next = rest.popFirst() {
        do {
          var file = try await open(next, of: object, view, shadows)
          if readsAhead { await file.startDecryption() }
          ahead.append((next, .success(file)))
        } catch { ahead.append((next, .failure(error))) }
      }
      let (stated, file) = ahead.removeFirst()
      findings.progress.show(
        "\(findings.files) of \(total) files, \(Units.bytes(archive.readBytes)) read")
      do {
        try await body(file.get())
        readsAhead = try file.get().wasRead.withLock { $0 }
        outcome.done.insert(stated.number)
        if stated.isVisible { findings.files += 1 }
      } catch let error as DiskError {
        throw error
      } catch {
        outcome.failure = Self.text(of: error)
      }
      try Task.checkCancellation()
    }
  }

  private func open(
    _ stated: ObjectFile, of object: StoredObject, _ view: CaseView, _ shadows: ObjectShadows
  ) async throws -> File {
    var file = stated
    let sizes = object.record.partBytes
    let start = Int(sizes[..<Int(file.number)].reduce(0, +))
    let count = Int(sizes[Int(file.number)])
    file.sealed = try FileDescription(
      decoding: await shadows.reader(of: start..<start + count).next(count))
    let opened = try view.open(file)
    var entry = view.summarisedEntry(of: file)
    entry.patient = view.entryOfPatient.patient
    entry.metadata = opened.metadata
    entry.metadata?.labels = view.exportedLabels(of: opened.id)
    let offset = object.contentOffset(ofFile: file.number)
    return File(entry: entry, patient: Self.patient(of: view), view: view, opened: opened) {
      shadows.reader(of: offset + $0.lowerBound..<offset + $0.upperBound)
    }
  }

  private static func patient(of view: CaseView) -> String {
    view.rows[RowName(.study, view.lineage.study.bytes)]?.content.patient ?? view.common.patientIDs
      .first ?? ""
  }

  private static func text(of error: any Error) -> String {
    (error as? RPCError)?.message ?? "\(error)"
  }

  private func report(
    _ outcome: Outcome, failed: [ObjectFile], of entry: ObjectEntry, patient: PatientID?
  ) {
    let name = outcome.patient.isEmpty ? patient?.shortID ?? "unknown" : outcome.patient
    let title = "site \(entry.site), patient \(name), series \(entry.series?.shortID ?? "unknown")"
    // A copy that is removed or replaced is no loss.
    let ids = failed.filter(\.isVisible).map(\.fileID)
    let lost = ids.count
    if lost < failed.count {
      let count = Units.count(failed.count - lost, "removed or replaced file")
      findings.remark("\(title): \(count) cannot be opened")
    }
    let names = lost < entry.visibleFiles ? " (\(ids.map(\.shortID).joined(separator: " ")))" : ""
    let isUnproven = archive.index.reportFailedReads()
    let fate = (isUnproven ? "cannot be read now" : "lost") + names
    var faults = lost > 0 ? ["\(Units.count(lost, "file")) \(fate): \(outcome.failure)"] : []
    if let flaw = outcome.flaw { faults.append("its labels are lost: \(flaw)") }
    let sources = lost > 0 ? outcome.shadows?.damaged : outcome.shadows?.mendable
    if let damaged = sources?.withLock({ $0.sorted() }), !damaged.isEmpty {
      faults.append("damaged in " + damaged.joined(separator: ", "))
    }
    if lost > 0 || isCheck && archive.hasAllSlaves, let absent = outcome.shadows?.absent,
      !absent.isEmpty, !isUnproven
    {
      faults.append("no source has the shadows of " + absent.sorted().joined(separator: ", "))
    }
    if faults.isEmpty { return }
    if isUnproven { findings.unreadFiles += lost } else { findings.lostFiles += lost }
    findings.report(
      "\(title): "
        + (faults + (lost == 0 ? ["all its files open"] : [])).joined(separator: "; "),
      [
        "site": .string(entry.site), "patient": .string(outcome.patient),
        "patient_id": .string(patient?.description ?? ""),
        "series_id": .string(entry.series?.description ?? ""),
        "lost_files": JSONValue(isUnproven ? 0 : lost),
        "lost_file_ids": .array(isUnproven ? [] : ids.map { .string($0.hex) }),
      ])
  }

  /// Returns the whole text of a long report. If its rows are lost, reports that, and returns the
  /// beginning that its label has.
  func text(ofReport label: Label, at site: String) throws -> String {
    let rows = try LongReport.rowNames(of: label).compactMap(state.rowTable(of: site).present)
    let text = LongReport.text(of: label, in: rows, RowCipher(site: site, keys: archive.keys))
    if text == nil {
      findings.report("site \(site): the end of a long report is lost", ["site": .string(site)])
    }
    return text ?? label.value
  }

  /// Decrypts the current version of each row of one kind, and passes it to `body`. Serves the
  /// kinds of rows that are not read with the files.
  func forEachRow(
    _ kind: RowKind, of types: [UInt32]? = nil, at site: String, _ body: (PlainRow) throws -> Void
  ) throws {
    let rows = state.rowTable(of: site)
    var last = RowName(kind, [])
    while let name = try rows.names(after: last, limit: 1).first, name.kind == kind,
      let sealed = try rows.present(name)
    {
      last = name
      if types?.contains(sealed.facts?.type ?? 0) == false { continue }
      if let row = try? RowCipher(site: site, keys: archive.keys).open(sealed) {
        try body(row)
      } else {
        findings.report("site \(site): the row '\(name)' cannot be opened", ["site": .string(site)])
      }
    }
  }
}
