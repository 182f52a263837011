import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct ExportCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "export",
    abstract: "Download cases with labels, or your whole site.",
    discussion: """
      Writes the originals as PATIENT/STUDY/SERIES/FILE, and manifest.csv with a row for each. \
      Withheld patients are left out. After an interruption, run it again: files with the same \
      content stay. An export deletes nothing. It refuses a folder in which files or tables of an \
      earlier export would be left over.

      --pseudonymised writes files, paths and manifest as other sites and researchers get them. \
      It waits for the check of their pixels. Text in pixels is painted out; reports, free labels \
      and heads are left out. omissions.csv says which files are left out or painted, and why.

      --media writes one ZIP file for a patient or a colleague: the DICOM files of one person with \
      a DICOMDIR, and index.html, which shows pictures and reports in any browser. It includes a \
      withheld patient. --pages writes a list as a ZIP file of teaching pages, always without \
      names. Titles and notes with words that no diagnosis has need --notes. Both write the whole \
      file or none.

      --all is for a site that leaves or moves. It writes all files of your site, also those of \
      withheld patients, and the tables of labels, patients, objections, lists, saved findings, \
      erasures, legal holds, rules of retention, the review's decisions, doubts, data sets and \
      waiting results, with the removed files that holds and sets keep. 'sfmedir import' reads \
      such a folder. It requires the roles uploader, reader and admin.

      EXAMPLE
        sfmedir export cohort/ --modality CT --text nodule --pseudonymised
        sfmedir export cohort/ --from cohort.xlsx
        sfmedir export teaching/ --list teaching
        sfmedir export study.zip d41c07be52a9 --media
        sfmedir export course.zip --list teaching --pages
        sfmedir export archive/ --all

      JSON: a line {"type":"file"} for each file with file_id, series_id, study_id, patient_id, \
      path, painted, and for a missing one error, advice, code, reason; a line {"type":"leftover"} \
      with path for each other file; a line {"type":"uncorrected"} with study_id for each study \
      whose corrected files are gone; a line {"type":"not_pseudonymised"} with the four ids, \
      reason and cause for each file that --pseudonymised leaves out; then one {"type":"summary"} \
      with exported, series, studies, patients, failed, painted, withheld and not_pseudonymised \
      (files left out), with words apart (the series left out as suspected and unknown; without a \
      match it is in a line {"type":"left_out"}), and with --all omitted_list_entries and \
      removed_files. With --all, a line {"type":"not_exported"} with error, advice, code names \
      each further thing that is missing; held_files is 1 if that is a removed file. \
      With --media or --pages there are no lines for files, and the summary has path, \
      exported, series, studies, patients, pictures, undrawn, damaged, withheld and \
      not_pseudonymised; with --pages also left_out_cases and left_out_notes.

      Exit codes: 0; 1 some files, attachments or corrections are missing, or pixels still wait \
      for their check; 65 a Patient ID may mean several people; 66 nothing matches; 74 the folder \
      has another export, or the ZIP file exists.
      """)

  @Argument(help: "The folder to write, or with --media and --pages the ZIP file.") var folder:
    String
  @Argument(help: "Export these patients, studies, series or files.") var ids: [IDPrefix] = []
  @Option(help: ArgumentHelp("The cases of the list with this name or id.", valueName: "name"))
  var list: String?
  @OptionGroup var table: CaseTableOptions
  @Flag(help: "All files, labels, objections and lists of your site.") var all = false
  @Flag(help: "Without names, true ids and true dates.") var pseudonymised = false
  @Flag(help: "A ZIP file with DICOMDIR and index page, to hand over.") var media = false
  @Flag(help: "A ZIP file with the list as teaching pages.") var pages = false
  @Flag(help: "With --pages: you confirm that no note has a name or a date.") var notes = false

  @OptionGroup(title: FilterOptions.title) var filters: FilterOptions
  @OptionGroup var connection: ConnectionOptions

  func validate() throws {
    let choices = [all, list != nil, !filters.isEmpty, !ids.isEmpty, table.from != nil]
    guard choices.count(where: { $0 }) == 1 else {
      throw ValidationError("give either ids, filters, --from, --list or --all")
    }
    if all, media { throw ValidationError("--media is for one person, and excludes --all") }
    if pages, list == nil || media {
      throw ValidationError("--pages requires --list, and excludes --media")
    }
    if notes, !pages { throw ValidationError("--notes requires --pages") }
    if all, pseudonymised {
      throw ValidationError("--all has names; with --pseudonymised use --site NAME instead")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    let site = try cluster.site(.imageUser)
    var tables: SiteTables?
    let cohort = try await table.cohort(at: site, output)
    if media || pages { return try await writeZip(of: cohort, at: site, output) }
    let export: Export
    var apart: JSONValue?
    if all {
      for role in [Role.uploader, .reader, .admin] { try cluster.require(role) }
      let files = try await site.allFiles()
      tables = try await SiteTables(at: site, of: files, lists: site.allLists())
      let findings = try await site.findings(after: nil).definitions
      tables?.findings = findings
      export = Export(ofSite: files)
    } else {
      apart = try await filters.remarkOnApart(at: site, output)
      export = try await plan(cohort?.ids, at: site, output)
      if export.fileCount == 0, let apart { output.emit(["type": "left_out", "apart": apart]) }
      try check(export, output)
    }
    let removed = tables?.removedPaths ?? []
    try await prepareFolder(for: export, and: removed, at: site, output)
    var lacking: [CommandFailure] = []
    if let tables { lacking = try await complete(tables, at: site, output) }
    var sink = FolderSink(folder, files: export.fileCount, tables: tables, output)
    let gone = try await export.write(to: &sink, from: site)
    var failures = sink.failures + gone.map(Self.failure(ofGone:))
    let failed = failures.count
    failures += export.withheld.filter { $0.reason == .unreadable }.lines.map {
      CommandFailure(.someFailed, "left out: \(printable($0))", advice: "'sfmedir ls' says more")
    }
    failures += Self.failures(ofUnchecked: export) + (cohort?.unmatched ?? [])
    for study in tables?.uncorrectedStudies ?? [] {
      output.emit(["type": "uncorrected", "study_id": .string(study.description)])
      failures.append(
        CommandFailure(
          .someFailed, "no file of the study \(study.shortID) has its corrected patient",
          advice: "upload or restore a corrected file of it, then export again"))
    }
    failures += lacking + reportLeftovers(besides: sink.paths.union(removed), output)
    output.fail(items: failures)
    let status = ListCommand.reportProblems(of: sink.flawed, output)
    report(export, sink, failed: failed, apart: apart, output)
    return failures.isEmpty ? status : .someFailed
  }

  /// Writes the removed files of a site, and names all that its export lacks.
  private func complete(_ tables: SiteTables, at site: Site, _ output: Output) async throws
    -> [CommandFailure]
  {
    let lost = try await tables.writeRemovedFiles(to: folder, from: site)
    var others = tables.attachments.omissions.map { CommandFailure(.someFailed, printable($0)) }
    if case let count = tables.foreignEntries, count > 0 {
      others.append(
        CommandFailure(
          .someFailed, "lists.csv omits \(Units.count(count, "case")) of other sites",
          advice: "'sfmedir export --list' writes shared cases with their notes"))
    }
    for (index, failure) in (lost + others).enumerated() {
      var line: JSONObject = ["type": "not_exported"]
      line["held_files"] = JSONValue(index < lost.count ? 1 : 0)
      failure.add(to: &line)
      output.emit(line)
    }
    return lost + others
  }

  private static func failure(ofGone id: [UInt8]) -> CommandFailure {
    CommandFailure(
      .notFound, "\(id.shortID) was removed or withheld during the export",
      advice: "run the command again", code: "NOT_FOUND")
  }

  static func failures(ofUnchecked export: Export) -> [CommandFailure] {
    let files = export.notPseudonymised.filter { $0.reason == .unchecked }.files
    guard files > 0 else { return [] }
    return [
      CommandFailure(
        .someFailed, "the owner has not finished with \(Units.count(files, "file")) yet",
        advice: "'sfmedir status' shows the backlog; run the command again later")
    ]
  }

  private func plan(_ cohort: [[UInt8]]?, at site: Site, _ output: Output) async throws -> Export {
    try await planning(cohort, at: site, output) {
      try await Export($0, pseudonymised: pseudonymised, at: site, waiting: $1)
    }
  }

  /// Returns what `make` plans for the chosen cases, and shows the wait for the check of pixels.
  func planning<Plan>(
    _ cohort: [[UInt8]]?, at site: Site, _ output: Output,
    _ make: (Export.Selection, _ waiting: (UInt64) -> Void) async throws -> Plan
  ) async throws -> Plan {
    var selection = try cohort.map(Export.Selection.ids) ?? .filter(filters.filter())
    if let list {
      selection = .list(try await CaseLists(at: site, for: list).only())
    } else if !ids.isEmpty {
      var whole: [[UInt8]] = []
      for id in ids { whole.append(try await IDCompletion(site, at: .imageUser)(id)) }
      selection = .ids(whole)
    }
    let progress = ProgressLine(output)
    defer { progress.end() }
    do {
      return try await during("listing the series") {
        let plan = try await make(selection) {
          progress.show("checking the pixels of \($0) series")
        }
        try site.requireCurrent()
        return plan
      }
    } catch let unknown as Export.UnknownID { throw CommandFailure.unknown(unknown.id.hex) }
  }

  /// Says what the export leaves out. Throws if nothing is left, or if the folder has files that
  /// must not be passed on with it.
  private func check(_ export: Export, _ output: Output) throws {
    let present = ExportFolder(path: folder).exportedFiles
    let withheld = export.withheld.filter { $0.reason == .withheld }
    // The folder of a series ends with its short id, which stays when a patient is corrected.
    let series = Set(withheld.map(\.seriesID.shortID))
    if let path = present.first(where: { series.contains(String($0.parentFolder.suffix(12))) }) {
      throw CommandFailure(
        .someFailed,
        "\(printable(folder + "/" + path)) from an earlier export belongs to a withheld patient",
        advice: "delete the folder of this study, then run the command again")
    }
    try reportOmissions(of: export, output)
  }

  /// Says what the export leaves out. Throws if nothing is left.
  func reportOmissions(of export: Export, _ output: Output) throws {
    let withheld = export.withheld.filter { $0.reason == .withheld }
    if !withheld.isEmpty {
      output.remark("left out: \(Units.count(withheld.files, "file")) of withheld patients")
    }
    guard export.fileCount > 0 || !export.notPseudonymised.isEmpty else {
      throw CommandFailure(
        .notFound, "there is no such case that you may export",
        advice: "withheld patients are left out, and researchers see only what can be "
          + "pseudonymised; a reader's 'sfmedir ls --all' shows all series", code: "NOT_FOUND")
    }
    for omission in export.notPseudonymised {
      var line: JSONObject = ["type": "not_pseudonymised", "cause": .string(omission.cause)]
      line["reason"] = .string(omission.reason.wording.name)
      CaseLine.add(ids: omission.subjectIDs, to: &line)
      output.emit(line)
    }
    for line in export.notPseudonymised.lines { output.remark("left out: \(printable(line))") }
    guard export.fileCount > 0 else {
      if let failure = Self.failures(ofUnchecked: export).first { throw failure }
      throw CommandFailure(
        .notFound, "all files are left out, because they cannot be pseudonymised",
        advice: export.notPseudonymised.areAboutPeople
          ? "staff must decide the doubts, or have the PACS correct the files"
          : "the review, or an owner's rule with allow_faces or allow_burnt_in_text, can admit "
            + "some pictures",
        code: "NOT_FOUND")
    }
  }

  /// Creates the folder. Throws if it has something that the new tables would not describe.
  ///
  /// - Parameter removed: the relative paths of the export's removed files.
  private func prepareFolder(
    for export: Export, and removed: Set<String>, at site: Site, _ output: Output
  ) async throws {
    try ExportTables.requireRoom(in: folder, forSite: all)
    let present = ExportFolder(path: folder)
    func leftovers(besides planned: Set<String>) -> [String] {
      present.leftovers(
        besides: planned.union(removed), isOfSite: all, isPseudonymised: export.isPseudonymised)
    }
    // The paths cost another listing, which a new folder does not need.
    let found =
      leftovers(besides: []).isEmpty ? [] : leftovers(besides: try await export.paths(at: site))
    for path in found { output.emit(["type": "leftover", "path": .string(path)]) }
    if let first = found.first {
      throw CommandFailure(
        .inputOutput,
        "\(printable(folder)) has \(Units.count(found.count, "file")) besides this export, such as "
          + printable(first),
        advice: "nothing was written; use an empty folder, or delete what --json lists as leftover")
    }
    try OutputPaths.makeImageFolder(folder)
    try present.removeTemporaryFiles()
  }

  /// Names the files that were removed from the archive during the export, but are in the folder.
  private func reportLeftovers(besides paths: Set<String>, _ output: Output) -> [CommandFailure] {
    ExportFolder(path: folder).exportedFiles.filter { !paths.contains($0) }.map { path in
      output.emit(["type": "leftover", "path": .string(path)])
      return CommandFailure(
        .someFailed, "the manifest lacks \(printable(path)) of an earlier export",
        advice: "delete the file")
    }
  }

  private func report(
    _ export: Export, _ sink: FolderSink, failed: Int, apart: JSONValue?, _ output: Output
  ) {
    let counts = SubjectCounts(of: sink.written)
    var summary: JSONObject = [
      "type": "summary", "exported": JSONValue(counts.files), "failed": JSONValue(failed),
      "withheld": JSONValue(export.withheld.files), "painted": JSONValue(sink.paintedFiles),
      "not_pseudonymised": JSONValue(export.notPseudonymised.files),
    ]
    counts.add(to: &summary)
    summary["apart"] = apart
    if let tables = sink.tables {
      summary["omitted_list_entries"] = JSONValue(tables.foreignEntries)
      summary["removed_files"] = JSONValue(tables.removed.count)
    }
    output.emit(summary)
    let tables = all ? "tables of files, labels, objections and lists" : ExportManifest.fileName
    output.print("\(printable(folder)): \(counts.text); \(tables)")
    if let count = sink.tables?.removed.count, count > 0 {
      output.remark(
        "\(AttachmentTable.removedFolder)/ has \(Units.count(count, "removed or replaced file"))"
          + " for legal holds and data sets")
    }
    if sink.paintedFiles > 0 {
      output.remark(
        "text is painted out in \(Units.count(sink.paintedFiles, "file")); see "
          + OmissionTable.fileName)
    }
    if case let count = sink.withheldFiles, count > 0 {
      output.remark(
        "the folder has \(Units.count(count, "file")) of withheld patients; do not pass it on")
    }
  }
}
