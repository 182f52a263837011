import ArgumentParser
import Base
import Cases
import ClusterClient
import Enrollment
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct ImportCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "import",
    abstract: "Take in a folder that 'export --all' has written.",
    discussion: """
      Records the objections, then stores the files under their original names, with their \
      patients, labels, lists, saved findings, legal holds, rules of retention, decisions of the \
      review, doubts, data sets and waiting results. A protected study is in doubt until its \
      protections are in force. What the other cluster has erased, replaced or removed stays out \
      here too. Each file must have the SHA-256 that the manifest states. \
      Nothing is shared: new series go to the collection 'default'. After an interruption, run it \
      again. It requires the role uploader, and for lists, erasures, holds, rules and \
      attachments.csv also admin. Findings need reader and admin.

      It also takes an export of archive format 0: see docs/operate/upgrade-from-format-0.md.

      EXAMPLE
        sfmedir import archive/

      JSON: the lines of 'sfmedir upload'; a line {"type":"problem"} with error, advice, code, \
      reason for each missing file and each row that has failed; then one {"type":"import"} with \
      labels, objections, lists, findings, holds, rules, attachments, problems, command_id.

      Exit codes: 0; 1 some files or rows failed; 65 a table is invalid, and nothing was imported.
      """)

  @Argument(help: "The folder of the export.") var folder: String
  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    let export = try SiteExport(folder: folder, site: cluster.person.site)
    for remark in export.remarks { output.remark(remark) }
    try cluster.require(.uploader)
    if !export.lists.isEmpty || !export.keptOut.isEmpty || !export.retention.isEmpty
      || !export.attachments.isEmpty
    {
      try cluster.require(.admin)
    }
    for role in export.findings.isEmpty ? [] : [Role.reader, .admin] { try cluster.require(role) }
    let owner = try cluster.site(.imageOwner)
    var attachments = AttachmentImport(export, at: owner)
    let files = try await store(export, &attachments, at: owner, output)
    let outcomes = files.outcomes
    let report = files.report
    report.print(as: cluster.command, to: output)
    var problems = files.problems
    problems += try await attach(export, &attachments, to: outcomes, at: owner)
    guard report.notTried == 0 else { return .someFailed }
    let isWhole = problems.isEmpty && report.allStored
    problems += try await setRules(of: export.retention, isWhole: isWhole, at: owner)
    problems += try await add(export.lists, of: outcomes, to: cluster)
    problems += try await save(export.findings, at: cluster)
    self.report(export, problems, as: cluster.command, output)
    if report.stored > 0 { output.printUndo(of: cluster.command) }
    return report.allStored && report.dropped == 0 && problems.isEmpty ? .success : .someFailed
  }

  /// Stores the files, after the protections that need none.
  func store(
    _ export: SiteExport, _ attachments: inout AttachmentImport, at owner: Site, _ output: Output
  ) async throws -> (outcomes: [UploadOutcome], report: UploadReport, problems: [CommandFailure]) {
    // No file of a patient who has objected may be stored without the objection.
    let objectors = export.withheldPatients.map { SubjectTarget(name: .patient($0)) }
    if let failure = try await owner.withhold(objectors).compactMap(\.failure).first {
      throw CommandFailure(failure.error, during: "recording an objection")
    }
    try await attachments.prepare()
    let progress = ProgressReporter(output: output)
    progress.start()
    let uploader = Uploader(
      target: ImageOwnerTarget(owner, collection: "default"),
      concurrency: UploadCommand.defaultStreams,
      verdict: { _ in .store }, progress: { progress.update($0) })
    var outcomes = await uploader.run(export.items) { output.emit(UploadReport.line(of: $0)) }
    await progress.finish()
    var problems = export.missing
    // Stored too early, the further files could make a repeated import refuse one that has failed.
    func mayStore(_ count: Int, _ kind: String) -> Bool {
      let isReady = UploadReport(outcomes: outcomes, unreadable: [], seconds: 0).failures.isEmpty
      if count > 0, !isReady {
        problems.append(
          CommandFailure(.someFailed, "files \(kind) wait until all others are stored"))
      }
      return count > 0 && isReady
    }
    if mayStore(export.uncorrected.count, "that name a former patient") {
      outcomes += await uploader.run(export.uncorrected) { output.emit(UploadReport.line(of: $0)) }
    }
    if mayStore(export.removed.count, "that are removed") {
      try await attachments.storeRemovedFiles()
    }
    if mayStore(export.notes.count, "of the modality KO") {
      outcomes += await uploader.run(export.notes) { output.emit(UploadReport.line(of: $0)) }
    }
    // After the files, because a stranger's study can resemble those of an erased patient.
    do { try await owner.keepOut(export.keptOut) } catch {
      problems.append(CommandFailure(error, during: "importing \(KeptOutTable.fileName)"))
    }
    problems += try await restoreRejected(among: outcomes.compactMap(\.stored), at: owner)
    let report = UploadReport(
      outcomes: outcomes, unreadable: [], seconds: progress.current.elapsedSeconds)
    return (outcomes, report, problems)
  }

  /// Gives the stored files their patients, protections, labels and further attachments.
  func attach(
    _ export: SiteExport, _ attachments: inout AttachmentImport, to outcomes: [UploadOutcome],
    at owner: Site
  ) async throws -> [CommandFailure] {
    // A hold may be for the patient of a file, so the studies must have theirs first.
    var problems = try await place(export.patients, of: outcomes, at: owner)
    for hold in export.retention.holdImports { problems += try await send(hold, to: owner) }
    try await attachments.withhold()
    if UploadReport(outcomes: outcomes, unreadable: [], seconds: 0).notTried == 0 {
      problems += try await Labeller(owner).applyExported(export.labels)
      try await attachments.protect(outcomes)
      try await attachments.finish()
    }
    return problems + attachments.failures
  }

  /// Restores the imported files that a rejection note has just removed. They were visible at the
  /// time of the export in spite of the note, so they must stay visible.
  private func restoreRejected(among stored: [StoreReply], at owner: Site) async throws
    -> [CommandFailure]
  {
    let ids = Set(stored.flatMap(\.removedIDs)).intersection(stored.map(\.fileID))
    let failures = try await owner.remove(ids.map { SubjectTarget(name: .id($0)) }, restoring: true)
      .compactMap(\.failure)
    return failures.map { CommandFailure($0.error, during: "restoring a rejected file") }
  }

  /// Repeats the merges, splits and moves of the exporting site.
  private func place(_ rows: [PatientTable.Row], of outcomes: [UploadOutcome], at owner: Site)
    async throws -> [CommandFailure]
  {
    var stored: [[UInt8]: StoreReply] = [:]
    for outcome in outcomes {
      if let digest = outcome.item.expectedDigest, let reply = outcome.stored {
        stored[digest] = reply
      }
    }
    var placing = PatientImport(rows, stored: stored, as: owner.command) {
      try await owner.change($0.method, $1, count: 1)[0]
    } hasAlias: { patient in
      let request = GetPatientsRequest(selection: .target(SubjectTarget(name: .id(patient))))
      let reports = try await owner.replies(to: ImageOwnerMethods.getPatients, request)
      return reports.contains { $0.record?.aliases.allSatisfy(\.isUnconfirmed) == false }
    }
    var failures: [any Error] = []
    do { try await placing.run() } catch { failures.append(error) }
    return (placing.failures + failures).map {
      CommandFailure($0, during: "giving studies the patients of \(PatientTable.fileName)")
    }
  }

  /// Sets the rules, and stops at the first one that fails.
  ///
  /// - Parameter isWhole: whether all files, patients, labels and holds are imported. Without one
  ///   of them a study may be due too early.
  private func setRules(of tables: RetentionTables, isWhole: Bool, at owner: Site) async throws
    -> [CommandFailure]
  {
    guard isWhole || tables.rules.isEmpty else {
      return [
        CommandFailure(
          .someFailed, "the rules of retention are not set, because something else is missing",
          advice: "repeat the import, or let officers set those of \(RetentionTables.ruleFile)")
      ]
    }
    for rule in tables.ruleImports {
      if case let failures = try await send(rule, to: owner), !failures.isEmpty { return failures }
    }
    return []
  }

  private func send(_ request: RetentionTables.Import, to owner: Site) async throws
    -> [CommandFailure]
  {
    let action = printable("importing \(request.name)")
    do {
      return try await owner.retention(request.act).outcomes.compactMap(\.failure)
        .map { CommandFailure($0.error, during: action) }
    } catch {
      let failure = CommandFailure(error, during: action)
      if failure.isUnanswered { throw failure }
      return [failure]
    }
  }

  private func add(_ lists: [CaseList], of outcomes: [UploadOutcome], to cluster: ClusterConnection)
    async throws -> [CommandFailure]
  {
    var idsByDigest: [[UInt8]: FileID] = [:]
    for outcome in outcomes {
      if let digest = outcome.item.expectedDigest, let reply = outcome.stored {
        idsByDigest[digest] = FileID(reply.fileID)
      }
    }
    var failures: [CommandFailure] = []
    for list in lists {
      let name = printable("the list '\(list.name)' of \(list.author)")
      let entries = list.entries.compactMap { entry in
        idsByDigest[entry.fileID].map {
          var imported = entry
          imported.fileID = $0.bytes
          return imported
        }
      }
      if entries.count < list.entries.count {
        failures.append(CommandFailure(.notFound, "\(name) lacks the files that are not stored"))
      }
      let request = ChangeListRequest(
        listID: list.listID, create: true, name: list.name, put: entries, author: list.author)
      do {
        try await cluster.site(.imageUser).importList(request)
      } catch {
        let failure = CommandFailure(error, during: "making \(name)")
        if failure.isUnanswered { throw failure }
        failures.append(failure)
      }
    }
    return failures
  }

  /// Saves findings, and switches listed ones off. It changes none that this site has saved.
  private func save(_ findings: [FindingDefinition], at cluster: ClusterConnection) async throws
    -> [CommandFailure]
  {
    if findings.isEmpty { return [] }
    let user = try cluster.site(.imageUser)
    let present = try await during("asking for the findings") {
      try await user.findings(after: nil).definitions
    }
    var failures: [CommandFailure] = []
    for finding in findings {
      let same = present.first { $0.name == FindingDefinition.name(from: finding.name) }
      // This cluster may lack the campaign whose finding was switched off.
      if (same?.words ?? "") == finding.words, finding.isOff || same?.source == "" { continue }
      guard same?.source != "" else {
        failures.append(
          CommandFailure(
            .someFailed, printable("this site has saved the finding '\(finding.name)' differently"),
            advice: "change it with 'sfmedir findings', or delete its row of the table"))
        continue
      }
      do {
        _ = try await user.findings(after: finding.isOff ? .remove(finding.name) : .save(finding))
      } catch {
        let failure = CommandFailure(error, during: printable("saving '\(finding.name)'"))
        if failure.isUnanswered { throw failure }
        failures.append(failure)
      }
    }
    return failures
  }

  private func report(
    _ export: SiteExport, _ problems: [CommandFailure], as command: CommandID, _ output: Output
  ) {
    for problem in problems {
      var line: JSONObject = ["type": "problem"]
      problem.add(to: &line)
      output.emit(line)
    }
    output.fail(items: problems)
    let labels = export.labels.reduce(0) { $0 + $1.labels.count }
    let objections = export.withheldPatients.count + export.withheldDigests.count
    let holds = export.retention.holds.count
    let rules = export.retention.rules.count
    output.emit([
      "type": "import", "labels": JSONValue(labels), "objections": JSONValue(objections),
      "lists": JSONValue(export.lists.count), "problems": JSONValue(problems.count),
      "holds": JSONValue(holds), "rules": JSONValue(rules),
      "attachments": JSONValue(export.attachments.count),
      "findings": JSONValue(export.findings.count), "command_id": .string(command.description),
    ])
    var parts = [
      Units.count(labels, "label"), Units.count(objections, "objection"),
      Units.count(export.lists.count, "list"),
    ]
    if !export.findings.isEmpty { parts.append(Units.count(export.findings.count, "finding")) }
    if holds + rules > 0 {
      parts += [Units.count(holds, "legal hold"), Units.count(rules, "rule")]
    }
    if case let count = export.attachments.count, count > 0 {
      parts.append(Units.count(count, "further attachment"))
    }
    output.print(
      parts.joined(separator: ", ")
        + (problems.isEmpty ? " imported" : " read; \(problems.count) failed"))
  }
}
