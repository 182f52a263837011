import ArgumentParser
import Base
import Cases
import ClusterClient
import ImagePipeline
import Messages
import Terminal

struct ExportCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "export",
    abstract: "Download cases with labels, or your whole site.",
    discussion: """
      Writes the originals as PATIENT/STUDY/SERIES/FILE, and manifest.csv with a row for each. \
      Withheld patients are left out. After an interruption, run it again: files with the same \
      content stay. An export deletes nothing; it names the files that are left from earlier ones.

      --pseudonymised writes files, paths and manifest as other sites and researchers get them. \
      Reports, free labels, and pictures that may show text or a face are left out.

      --all is for a site that leaves or moves. It writes all files of your site, also those of \
      withheld patients, and labels.csv, objections.csv and lists.csv. 'sfmedir import' reads such \
      a folder. It requires the roles uploader, reader and admin.

      EXAMPLE
        sfmedir export cohort/ --modality CT --text nodule --pseudonymised
        sfmedir export teaching/ --list teaching
        sfmedir export archive/ --all

      JSON: a line {"type":"file"} for each file with file_id, series_id, study_id, patient_id, \
      path, and for a missing one error, advice, code, reason; a line {"type":"leftover"} with \
      path for each other file; a line {"type":"uncorrected"} with study_id for each study whose \
      corrected files are gone; a line {"type":"not_pseudonymised"} with the four ids and cause \
      for each file that --pseudonymised leaves out; then one {"type":"summary"} with exported, \
      series, studies, patients, failed, withheld and not_pseudonymised (files left out), and with \
      --all omitted_list_entries.

      Exit codes: 0; 1 some files, labels or corrections are missing; 66 nothing matches.
      """)

  @Argument(help: "The folder to write.") var folder: String
  @Argument(help: "Export these patients, studies, series or files.") var ids: [IDPrefix] = []
  @Option(help: ArgumentHelp("The cases of the list with this name or id.", valueName: "name"))
  var list: String?
  @Flag(help: "All files, labels, objections and lists of your site.") var all = false
  @Flag(help: "Without names, true ids and true dates.") var pseudonymised = false

  @OptionGroup(title: FilterOptions.title) var filters: FilterOptions
  @OptionGroup var connection: ConnectionOptions

  private struct Plan {
    /// The files to export, ordered by series.
    var files: [(row: CaseSummary, file: FileEntry)] = []
    var listEntries: [CaseListEntry] = []
    var withheld = 0
    var notPseudonymised = 0
    var tables: SiteTables?
  }

  func validate() throws {
    guard [all, list != nil, !filters.isEmpty, !ids.isEmpty].count(where: { $0 }) == 1 else {
      throw ValidationError("give either ids, filters, --list or --all")
    }
    if all, pseudonymised {
      throw ValidationError("--all has names; with --pseudonymised use --site NAME instead")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let user = try await connection.remote(.imageUser, output)
    var plan = try await all ? planSite(user) : planCases(user, output)
    if pseudonymised { plan = try await withoutNames(plan, user, output) }
    try OutputPaths.makeImageFolder(folder)
    var manifest = ExportManifest(entries: plan.listEntries)
    let names = plan.files.map { manifest.path(of: $0.file, in: $0.row) }
    for parent in Set(names.map { "\(folder)/\($0)".parentFolder }) {
      try Runtime.disk.createDirectories(parent, mode: 0o700)
    }
    let ids = plan.files.map { FileID($0.file.fileID) }
    var downloads = Downloads(zip(ids, names).map { ($0, "\(folder)/\($1)") }, from: user)
    downloads.isPseudonymised = pseudonymised
    var failures: [CommandFailure] = []
    var written: [FileEntry] = []
    try await downloads.run(on: output) { index, failure in
      let (row, file) = plan.files[index]
      var line: JSONObject = ["type": "file", "path": .string(names[index])]
      CaseLine.add(ids: file.subjectIDs, to: &line)
      if !file.problem.isEmpty { line["error"] = .string(file.problem) }
      // Without its metadata, the manifest cannot state the digest that an import needs.
      let problem = failure?.message ?? (file.metadata == nil ? file.problem : "")
      manifest.add(file, in: row, path: names[index], problem: problem)
      failure?.add(to: &line)
      if let failure { failures.append(failure) } else { written.append(file) }
      output.emit(line)
    }
    try plan.tables?.write(to: folder)
    try Runtime.disk.write(manifest.bytes, to: "\(folder)/\(ExportManifest.fileName)")
    let uncorrected = (plan.tables?.uncorrectedStudies ?? []).map { study in
      output.emit(["type": "uncorrected", "study_id": .string(study.description)])
      return CommandFailure(
        .someFailed, "no file of the study \(study.shortID) has its corrected patient",
        advice: "upload or restore a corrected file of it, then export again")
    }
    output.fail(items: failures + uncorrected)
    reportLeftovers(besides: Set(names), output)
    let status = ListCommand.reportProblems(of: written.filter { !$0.problem.isEmpty }, output)
    report(plan, SubjectCounts(of: written.flatMap(\.subjectIDs)), failed: failures.count, output)
    return failures.isEmpty && uncorrected.isEmpty ? status : .someFailed
  }

  private func planSite(_ user: Remote) async throws -> Plan {
    for role in [Role.uploader, .reader, .admin] { try user.cluster.require(role) }
    let owner = try user.cluster.remote(.imageOwner)
    var files: [FileEntry] = []
    try await owner.listFiles(ListEntriesRequest(withStoredLabels: true)) { files += $0 }
    try await files.completeReports {
      let request = ListEntriesRequest(longReport: $0)
      return try await owner.call(
        ImageOwnerMethods.listEntries, request, during: "reading a report"
      ).reportText
    }
    let objections = try await owner.stream(
      ImageOwnerMethods.listObjections, Empty(), during: "listing the objections",
      timeout: owner.timeouts.transfer(sizeBytes: 0)
    ) { call in
      var patients: [String] = []
      while let next = try await call.receiveMessage() { patients += next.patients }
      return patients
    }
    let lists = try await CaseLists.lists(GetListsRequest(ofSite: true), at: user)
    var plan = Plan(tables: SiteTables(files, objections: objections, lists: lists))
    for (_, series) in Dictionary(grouping: files, by: \.seriesID.hex).sorted(by: {
      $0.key < $1.key
    }) {
      let opened = series.filter { $0.metadata != nil }
      let central = opened.first { !$0.namesFormerPatient } ?? opened.first ?? series[0]
      let row = CaseSummary(SeriesEntry(central: central))
      plan.files += series.map { (row, $0) }
    }
    return plan
  }

  private func planCases(_ user: Remote, _ output: Output) async throws -> Plan {
    var plan = Plan()
    var request = ListSeriesRequest(filter: try filters.filter(), withFiles: true)
    for id in ids { request.ids.append(try await IDCompletion(user)(id)) }
    if let list {
      plan.listEntries = try await CaseLists(at: user, for: list).only().entries
      request.ids = plan.listEntries.map(\.fileID)
    }
    var unknown = Set(request.ids)
    var layout = ExportManifest()
    var withheld: Set<String> = []
    var row = CaseSummary(SeriesEntry())
    var seen: Set<[UInt8]> = []
    if list == nil || !request.ids.isEmpty {
      try await user.listSeries(request, wholeSeries: list != nil) { item in
        if case .series(let series) = item { row = CaseSummary(series) }
        guard case .file(let file) = item, seen.insert(file.fileID).inserted else { return }
        unknown.subtract(file.subjectIDs)
        if file.withheld {
          withheld.insert(Self.ending(of: layout.path(of: file, in: row)))
          plan.withheld += 1
        } else {
          plan.files.append((row, file))
        }
      }
    }
    if let id = unknown.first { throw CommandFailure.unknown(id.hex) }
    if !withheld.isEmpty,
      let path = presentPaths.first(where: { withheld.contains(Self.ending(of: $0)) })
    {
      throw CommandFailure(
        .someFailed,
        "\(printable(folder + "/" + path)) from an earlier export belongs to a withheld patient",
        advice: "delete the folder of this study, then run the command again")
    }
    if plan.withheld > 0 {
      output.remark("left out: \(Units.count(plan.withheld, "file")) of withheld patients")
    }
    guard !plan.files.isEmpty else {
      throw CommandFailure(
        .notFound, "there is no such case that you may export",
        advice: "withheld patients are left out, and researchers see only what can be "
          + "pseudonymised; a reader's 'sfmedir ls --all' shows all series", code: "NOT_FOUND")
    }
    return plan
  }

  /// Returns the plan for a pseudonymised export. Takes only the ids from `named`, because its
  /// order would reveal the order of the true dates.
  private func withoutNames(_ named: Plan, _ user: Remote, _ output: Output) async throws -> Plan {
    if let path = presentPaths.first(where: {
      FileID(hex: String($0.lastPathPart.prefix(32))) == nil
    }) {
      throw CommandFailure(
        .inputOutput, "\(printable(folder + "/" + path)) is not pseudonymised",
        advice: "use an empty folder")
    }
    var wanted = Set(named.files.map(\.file.fileID))
    var plan = Plan(withheld: named.withheld)
    var row = CaseSummary(SeriesEntry())
    for ids in Set(named.files.compactMap { SeriesID($0.file.seriesID) }).sorted().map(\.bytes)
      .calls()
    {
      try await user.listSeries(ListSeriesRequest(ids: ids, pseudonymised: true)) { item in
        if case .series(let series) = item { row = CaseSummary(series) }
        if case .file(let file) = item, wanted.remove(file.fileID) != nil {
          plan.files.append((row, file))
        }
      }
    }
    plan.notPseudonymised = wanted.count
    var leftOut: [LeftOutFile] = []
    for (_, file) in named.files where wanted.contains(file.fileID) {
      let omitted = LeftOutFile(file)
      leftOut.append(omitted)
      var line: JSONObject = ["type": "not_pseudonymised", "cause": .string(omitted.cause)]
      CaseLine.add(ids: file.subjectIDs, to: &line)
      output.emit(line)
    }
    for line in LeftOutFile.lines(for: leftOut) { output.remark("left out: \(printable(line))") }
    guard !plan.files.isEmpty else {
      throw CommandFailure(
        .notFound, "all files are left out, because they cannot be pseudonymised",
        advice: "an owner's rule with allow_faces or allow_burnt_in_text can admit some pictures",
        code: "NOT_FOUND")
    }
    return plan
  }

  /// The paths of the files that are already in the export's series folders, relative to the
  /// export.
  private var presentPaths: [String] {
    func children(of path: String) -> [String] {
      ((try? Runtime.disk.names(in: "\(folder)/\(path)")) ?? []).map { "\(path)/\($0)" }
    }
    return ((try? Runtime.disk.names(in: folder)) ?? []).flatMap(children)
      .filter { $0.hasSuffix("no-study") || $0.suffix(8).allSatisfy(\.isHexDigit) }.flatMap(
        children
      )
      .filter { $0.suffix(12).allSatisfy(\.isHexDigit) }.flatMap(children)
  }

  /// Returns the end SERIES/FILE of a path, which stays the same when a patient is corrected.
  private static func ending(of path: String) -> String {
    path.split(separator: "/").suffix(2).joined(separator: "/")
  }

  /// Names the files that the manifest lacks, such as removed ones.
  private func reportLeftovers(besides paths: Set<String>, _ output: Output) {
    let leftovers = presentPaths.filter { !paths.contains($0) }
    guard let first = leftovers.first else { return }
    for path in leftovers { output.emit(["type": "leftover", "path": .string(path)]) }
    output.remark(
      "the folder has \(Units.count(leftovers.count, "file")) besides this export, such as "
        + "\(printable(first)); use an empty folder for an export that you pass on")
  }

  private func report(_ plan: Plan, _ counts: SubjectCounts, failed: Int, _ output: Output) {
    var summary: JSONObject = [
      "type": "summary", "exported": JSONValue(counts.files), "failed": JSONValue(failed),
      "withheld": JSONValue(plan.withheld), "not_pseudonymised": JSONValue(plan.notPseudonymised),
    ]
    counts.add(to: &summary)
    if let omitted = plan.tables?.foreignEntries {
      summary["omitted_list_entries"] = JSONValue(omitted)
      if omitted > 0 {
        output.remark(
          "lists.csv omits \(Units.count(omitted, "case")) of other sites or of removed files; "
            + "'sfmedir export --list' writes shared cases with their notes")
      }
    }
    output.emit(summary)
    let tables = all ? "tables of files, labels, objections and lists" : ExportManifest.fileName
    output.print("\(printable(folder)): \(counts.text); \(tables)")
    if case let count = plan.files.count(where: \.file.withheld), count > 0 {
      output.remark(
        "the folder has \(Units.count(count, "file")) of withheld patients; do not pass it on")
    }
  }
}
