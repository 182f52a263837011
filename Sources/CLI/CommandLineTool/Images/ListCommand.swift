import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import SiteMessages
import Terminal

struct ListCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "ls",
    abstract: "List the stored series, or find some by their data.",
    discussion: """
      The latest studies come first. A file that belongs to no DICOM series is a series of its \
      own. Other commands accept the ids. The first digit of an id names its level: c patient, d \
      study, e series, f file. --uids shows those of patients and studies. Readers see all that \
      their site may open, and uploaders what it has stored.

      --text finds what a report affirms, and quotes that clause. The words of a finding must \
      share a clause. Commas separate findings, 'or' joins alternatives, and 'no X' excludes the \
      series that affirm X. Quotation marks find exactly these words, also if they are denied.

      Below the matches it lists apart what reports only suspect, what they say in a language \
      without word lists, and clauses of a related meaning. --verdict selects the first two.

      EXAMPLE
        sfmedir ls --text 'left effusion, no pneumothorax'
        sfmedir ls --modality CT --text nodule
        sfmedir ls --label diagnosis=glioma --age 40-59
        sfmedir ls --patient 4711 --files
        sfmedir ls ef3a5c81d2e1 --files
        sfmedir ls --patient 4711 --priors

      JSON: all series, each as a line {"type":"series"} with series_id, study_id, patient_id, \
      file_id and central_file_id (both its central file), site, collections, files, slices, \
      bytes, modality, plane, patient, labels, description, body_part, age, sex, study_date, \
      accession, study_uid, series_uid, \(Self.furtherKeys)reports (status, date, language, \
      partial, sections with role and text), with --text clauses, \
      verdicts and searched_literally, with --priors priors (id, study_id, date, \
      differences), no_prior (reason, detail) and open_doubt, for a study in doubt doubts \
      (reason, text), and \
      then a line {"type":"file"} for each of its files \
      with file_id, series_id, study_id, patient_id, site, file_name, format, width, height, \
      frames, file_bytes, file_sha256, modality, plane, patient, labels, sealed_bytes, \
      stored_at_milliseconds, collection, withheld, removed_at_milliseconds, and error if it \
      cannot be decrypted; places (labels with a frame or a box), dicom, pseudonymised, \
      stays_at_site, damage and no_case if they apply; with --text a line {"type":"apart"} with \
      reason and the keys of a series for each one that is listed apart; at last one \
      {"type":"summary"} with patients, studies, series, files, bytes, uncompared_series if a \
      filter could not compare some, with --text apart (suspected, unknown, has_sentence_model, \
      unembedded), and while the masters do not answer as_of_milliseconds and omitted_files. \
      With --from, first a line {"type":"unmatched"} with line and error for each row without a \
      case.

      Exit codes: 0, also if no filter matches; 1 some records cannot be read, or rows have no \
      case; 65 a table is invalid; 66 an id is unknown.
      """)

  @Argument(help: "Show only these patients, studies, series or files.") var ids: [IDPrefix] = []
  @Flag(help: "Show all series, not only the latest \(shownSeries).") var all = false
  @Flag(help: "Show a row for each file.") var files = false
  @Flag(help: "Show the ids of patients and studies, accession numbers and UIDs.") var uids = false
  @Flag(help: "Show all 32 digits of the ids.") var fullIds = false
  @Flag(help: "List your site's removed files, which can still be restored.") var removed = false
  @Flag(help: "Show the earlier series of the same person that fit each series.") var priors = false
  @OptionGroup var table: CaseTableOptions
  @OptionGroup(title: FilterOptions.title) var filters: FilterOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var age: AgeOptions

  private static let furtherKeys = Attribute.all.filter(\.isFreeText).map { "\($0.name), " }
    .joined()
  private static let shownSeries: UInt32 = 100

  func validate() throws {
    guard !removed || filters.isEmpty else { throw ValidationError("--removed takes no filters") }
    guard ids.isEmpty || filters.isEmpty else { throw ValidationError("ids exclude filters") }
    guard table.from == nil || ids.isEmpty && filters.isEmpty && !removed else {
      throw ValidationError("--from excludes ids, filters and --removed")
    }
    guard !priors || !(files || removed) else {
      throw ValidationError("--priors excludes --files and --removed")
    }
    guard !uids || !(files || removed) else {
      throw ValidationError("--uids is for the list of series; --json has the UIDs of files")
    }
  }

  /// The rows of the table, and the sums of all that was listed.
  private struct Listed {
    var series: [SeriesEntry] = []
    var files: [FileEntry] = []
    /// The person of the last series. Its files follow it, and do not repeat that row.
    var person: PatientRecord?
    var unreadable: [FileEntry] = []
    var subjects: Set<[UInt8]> = []
    /// The number of files in the series whose files are not listed one by one.
    var furtherFiles: UInt64 = 0
    var bytes: UInt64 = 0
    var hasMore = false
    /// The time of the listed state if the masters do not answer, as in `ListSeriesReply`;
    /// otherwise nil.
    var asOf: Timestamp?
    var omittedFiles: UInt64 = 0
    var coverage: AttributeCoverage?
    var apart: ApartList?
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    // A site that only stores has no catalogue.
    let asksOwner =
      removed
      || (filters.isEmpty && table.from == nil && !priors
        && cluster.configuration.imageUsers.isEmpty)
    let role: Role = asksOwner ? .imageOwner : .imageUser
    let daemon = try cluster.site(role)
    let complete = IDCompletion(daemon, at: role, maximumAgeMilliseconds: age.milliseconds)
    let cohort = try await table.cohort(at: daemon, output)
    var named = cohort?.ids ?? []
    for id in ids { named.append(try await complete(id)) }
    let listed =
      try await during(asksOwner ? "listing the files" : "listing the series") {
        try await asksOwner
          ? listFiles(of: named, at: daemon, output) : listSeries(of: named, at: daemon, output)
      }
    var counts = SubjectCounts(of: listed.subjects)
    counts.files = counts.files.addingClamped(listed.furtherFiles)
    var summary: JSONObject = [
      "type": "summary", "files": JSONValue(counts.files), "bytes": JSONValue(listed.bytes),
    ]
    counts.add(to: &summary)
    if let time = listed.asOf {
      summary["as_of_milliseconds"] = JSONValue(time.milliseconds)
      summary["omitted_files"] = JSONValue(listed.omittedFiles)
      let omitted =
        "; \(Units.count(listed.omittedFiles, "file")) outside the cache cannot be listed"
      output.remark(
        Outage.warning(asOf: time) + (listed.omittedFiles > 0 ? omitted : "")
      )
    }
    listed.coverage?.add(to: &summary)
    if let warning = listed.coverage?.warning { output.remark(warning) }
    listed.apart?.emit(to: output)
    summary["apart"] = listed.apart.map { .object($0.counts.json) }
    output.emit(summary)
    if !listed.files.isEmpty {
      output.print(Self.table(listed.files, fullIDs: fullIds))
    } else if !listed.series.isEmpty {
      output.print(Self.table(listed.series, withUIDs: uids, fullIDs: fullIds))
      if priors { output.print(Self.table(ofPriorsOf: listed.series, fullIDs: fullIds)) }
      if let warning = QueryRemarks.literalWarning(listed.series) { output.remark(warning) }
    }
    Self.remarkDoubts(of: listed.files + listed.series.compactMap(\.central), output)
    if counts.files == 0, !filters.isEmpty {
      output.print("\(filters.noMatchText), or see 'sfmedir ls --all'")
      let filter = try filters.filter()
      if (filter.patients + filter.names).contains(where: { IDPrefix($0) != nil }) {
        output.remark(Targets.idAdvice)
      }
    } else {
      output.print("\(counts.text), \(Units.bytes(listed.bytes))")
    }
    if listed.hasMore { output.remark("there are more series; add filters, or --all") }
    listed.apart?.print(hasMatches: counts.files > 0, fullIDs: fullIds, to: output)
    let status = Self.reportProblems(of: listed.unreadable, output)
    if !removed, let unknown = named.first(where: { !listed.subjects.contains($0) }) {
      if let time = listed.asOf {
        throw ListSeriesReply(asOfMilliseconds: time.milliseconds).outage
      }
      throw CommandFailure.unknown(unknown.hex)
    }
    output.fail(items: cohort?.unmatched ?? [])
    return cohort?.unmatched.isEmpty == false ? .someFailed : status
  }

  private func listFiles(of ids: [[UInt8]], at owner: Site, _ output: Output) async throws
    -> Listed
  {
    var listed = Listed()
    let targets: [SubjectTarget?] = ids.isEmpty ? [nil] : ids.map { SubjectTarget(name: .id($0)) }
    for target in targets {
      let request = ListEntriesRequest(
        maximumAgeMilliseconds: age.milliseconds, removed: removed, target: target)
      try await owner.listFiles(request) { page in
        for file in page { add(file, to: &listed, output) }
      }
    }
    return listed
  }

  private func listSeries(of ids: [[UInt8]], at user: Site, _ output: Output) async throws
    -> Listed
  {
    var request = ListSeriesRequest(
      filter: try filters.filter(),
      limit: all || outputOptions.json || !ids.isEmpty ? 0 : Self.shownSeries,
      withFiles: files || outputOptions.json
        || !priors && ids.contains { Subject($0)?.level == .file },
      maximumAgeMilliseconds: age.milliseconds, withApart: true)
    var listed = Listed()
    for part in ids.isEmpty ? [[]] : ids.calls() {
      request.ids = part
      let end = try await user.forEach(in: request, with: priors ? .priors : nil, showsGaps: true) {
        [request] item in
        switch item {
        case .file(var file):
          file.patient = listed.person
          add(file, to: &listed, output)
        case .series(let series): add(series, hasFiles: request.withFiles, to: &listed, output)
        }
      }
      listed.hasMore = !end.nextCursor.isEmpty
      listed.coverage = end.coverage
      listed.apart = ApartList(end)
      listed.asOf = Timestamp(nonzero: end.asOfMilliseconds) ?? listed.asOf
      listed.omittedFiles += end.omittedFiles
    }
    return listed
  }

  private func add(_ file: FileEntry, to listed: inout Listed, _ output: Output) {
    if listed.subjects.contains(file.fileID) { return }
    output.emit(Self.line(of: file))
    listed.subjects.formUnion(file.subjectIDs)
    listed.bytes = listed.bytes.addingClamped(file.metadata?.fileBytes ?? 0)
    if !outputOptions.json { listed.files.append(file) }
    if !file.problem.isEmpty { listed.unreadable.append(file) }
  }

  private func add(_ series: SeriesEntry, hasFiles: Bool, to listed: inout Listed, _ output: Output)
  {
    let central = series.central ?? FileEntry()
    listed.person = central.patient
    if !central.seriesID.isEmpty, listed.subjects.contains(central.seriesID) { return }
    output.emit(CaseSummary(series).json(.commandLine, isOwn: true))
    listed.subjects.formUnion(central.subjectIDs.dropLast())
    if hasFiles { return }
    listed.furtherFiles = listed.furtherFiles.addingClamped(series.files)
    listed.bytes = listed.bytes.addingClamped(series.bytes)
    listed.series.append(series)
    if !central.problem.isEmpty { listed.unreadable.append(central) }
  }

  private static func remarkDoubts(of files: [FileEntry], _ output: Output) {
    var seen: Set<[UInt8]> = []
    for file in files where !file.doubts.isEmpty && seen.insert(file.studyID).inserted {
      let clauses = file.doubts.reasons.map(\.clause).joined(separator: "; ")
      output.remark("the study \(file.studyID.shortID) is in doubt: \(clauses)")
    }
  }

  /// Reports the files whose records cannot be read or decrypted.
  static func reportProblems(of files: [FileEntry], _ output: Output) -> ExitStatus {
    var failures = files.filter { !$0.isUnreadable }.map { file in
      CommandFailure(
        .someFailed, "the record of \(file.fileID.hex) cannot be decrypted: \(file.problem)",
        advice: "if 'sfmedir status' reports missing keys, see the runbook restore; "
          + "else 'sfmedir history' shows who has changed it")
    }
    if case let count = files.count(where: \.isUnreadable), count > 0 {
      failures.append(
        CommandFailure(
          .someFailed,
          "the details of \(Units.count(count, "file")) are missing: too few shadows can be read",
          advice: "'sfmedir status' shows which slaves are away"))
    }
    output.fail(items: failures)
    return files.isEmpty ? .success : .someFailed
  }

  private static func table(ofPriorsOf series: [SeriesEntry], fullIDs: Bool) -> Table {
    func shown(_ id: [UInt8]) -> String { fullIDs ? id.hex : id.shortID }
    var table = Table([.init("series"), .init("prior"), .init("date"), .init("remark")])
    for entry in series {
      let id = shown(CaseSummary(entry).id)
      let choice = entry.priors ?? PriorChoice()
      if choice.priors.isEmpty { table.add([id, "-", "", choice.detail]) }
      for prior in choice.priors {
        table.add([
          id, shown(prior.seriesID), prior.date, prior.differences.joined(separator: ", "),
        ])
      }
    }
    return table
  }

  static func line(of file: FileEntry) -> JSONObject {
    var line: JSONObject = ["type": "file"]
    CaseLine.add(ids: file.subjectIDs, to: &line)
    line["site"] = .string(file.site)
    CaseLine.add(file.metadata ?? FileMetadata(), to: &line)
    line["sealed_bytes"] = JSONValue(file.sealedBytes)
    line["stored_at_milliseconds"] = JSONValue(file.storedAtMilliseconds)
    line["collection"] = .string(file.collection)
    line["withheld"] = .bool(file.withheld)
    if !file.doubts.isEmpty { line["doubts"] = file.doubts.json }
    line["removed_at_milliseconds"] = JSONValue(file.removedAtMilliseconds)
    if !file.problem.isEmpty { line["error"] = .string(file.problem) }
    return line
  }

  static func table(
    _ series: [SeriesEntry], withUIDs: Bool, fullIDs: Bool = false, sorts: Bool = true
  ) -> Table {
    func shown(_ id: [UInt8]) -> String { fullIDs ? id.hex : id.shortID }
    // Within a day the catalogue has no useful order.
    func order(_ entry: SeriesEntry) -> (Int, String, String, String) {
      let row = CaseSummary(entry)
      let date = Int(row.dicom.studyDate.prefix(8)) ?? 0
      return (-date, row.file.shownPatient, row.dicom.studyUid, row.metadata.title())
    }
    var table = Table([
      .init("id"), .init("date"), .init("modality"), .init("patient"), .init("series"),
      .init("slices", .right), .init("collection"), .init("patient id"), .init("study id"),
      .init("accession"), .init("study UID"),
      .init("series UID"), .init("labels", isCut: true),
    ])
    for (_, entry) in series.map({ (order($0), $0) }).sorted(by: { sorts && $0.0 < $1.0 }) {
      let file = CaseSummary(entry).file
      let metadata = file.metadata ?? FileMetadata()
      let names = (withUIDs ? metadata.dicom : nil) ?? DicomAttributes()
      table.add([
        shown(file.seriesID.isEmpty ? file.fileID : file.seriesID), CaseLine.date(metadata),
        CaseLine.kind(metadata), CaseLine.patient(metadata, of: file.patient),
        shortened(metadata.title(files: entry.files), to: 32),
        entry.slices > 0 ? "\(entry.slices)" : "-",
        place(of: file, in: entry.collections), withUIDs ? shown(file.patientID) : "",
        withUIDs ? shown(file.studyID) : "", names.accession, names.studyUid, names.seriesUid,
        CaseLine.labels(of: entry),
      ])
    }
    return table.withoutEmptyColumns
  }

  static func table(_ files: [FileEntry], fullIDs: Bool = false) -> Table {
    let areRemoved = files.contains { $0.removedAtMilliseconds > 0 }
    var table = Table([
      .init("id"), .init("file"), .init("modality"), .init("patient"), .init("size", .right),
      .init("collection"), .init(areRemoved ? "removed" : "stored"), .init("labels", isCut: true),
    ])
    for file in files {
      let metadata = file.metadata ?? FileMetadata()
      table.add([
        fullIDs ? file.fileID.hex : file.fileID.shortID, shortened(metadata.fileName, to: 32),
        CaseLine.kind(metadata),
        CaseLine.patient(metadata, of: file.patient), Units.bytes(metadata.fileBytes),
        place(of: file, in: [file.collection]),
        Units.time(
          milliseconds: areRemoved ? file.removedAtMilliseconds : file.storedAtMilliseconds),
        (metadata.noCase.isEmpty ? "" : "(no case: \(metadata.noCase)) ")
          + CaseLine.labels(of: metadata),
      ])
    }
    return table.withoutEmptyColumns
  }

  private static func place(of file: FileEntry, in collections: [String]) -> String {
    if file.withheld { return "(withheld)" }
    return file.doubts.isEmpty ? "\(file.site):\(collections.joined(separator: ","))" : "(in doubt)"
  }
}
