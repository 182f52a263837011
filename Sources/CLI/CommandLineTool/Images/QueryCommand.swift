import ArgumentParser
import Base
import Cases
import ClusterClient
import Imaging
import Messages
import RPC
import SiteMessages
import Terminal

struct QueryCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "query",
    abstract: "Find the cases that are most similar to a picture.",
    discussion: """
      The query is a file, a folder with one DICOM series, an id or the UID of a stored series. A \
      series is compared by its central slice, a study by its largest series, and a patient by the \
      latest study. Each result is a series at its most similar slice, by default of a different \
      patient each. An id or a UID does not find its own patient; a file does, unless you add \
      --other-patients.

      A DICOM query is compared only with its own modality and plane, and with pictures that state \
      none. The filters are those of 'sfmedir ls', and apply before the ranking.

      Four terms describe the similarity in appearance: same picture, very alike, alike, hardly \
      alike. --by-code lets the masters compare hash codes; the distance is then the number of \
      different bits.

      The search learns from the labels of stored pictures. What it has learned from one key is a \
      head. The results are then grouped by the plausible values, each with its nearest cases.

      It also learns the findings of reports (see 'sfmedir findings'). The groups are then the \
      plausible findings and cases without one. A finding that is not shown is not excluded. The \
      head of the label diagnosis comes first; --head findings asks for the findings instead.

      --like and --unlike steer the search by examples, such as earlier results: an id or a file, \
      with :FRAME for another frame than the middle one. --region looks for a part of the picture: \
      first among the boxes of 'sfmedir label --box', then anywhere. Both replace the groups.

      If a query looks manipulated, the command warns and ranks as with --robust: only by the \
      network that was trained against attacks. --by-code, --robust, --head and --no-head exclude \
      each other, and the first three --region.

      --out writes the originals as RANK-sSIMILARITY-ID-NAME (with --by-code as \
      RANK-dDISTANCE-ID-NAME), byte for byte as their owners stored them. It never overwrites \
      other files. --montage draws the query and the first ten results on one sheet.

      --open prints a link instead of the results. It logs one browser in as you, and shows ten \
      cases of other patients with their labels (docs/use/page.md).

      EXAMPLE
        sfmedir query case.dcm -k 5 --out similar/ --montage similar.png
        sfmedir query series/ --text nodule --age 50-
        sfmedir query case.png --region 120,80,40,40
        sfmedir query case.png --like f80c11d7e95a --unlike f3b2a90c41de
        sfmedir query case.dcm --open

      JSON: a line {"type":"result"} for each result with rank, likeness and similarity (0 to 100; \
      with --by-code: distance), file_id, series_id, study_id, patient_id, site, frame (from 1), \
      slice (from 1), slices, modality, plane, patient, labels, file_name, format, width, height, \
      frames, file_bytes, dicom, group, in the group of a finding clause, \
      with --region matched_box and matched_label, with --text clauses, \
      verdicts and searched_literally, with --out path, and error if the original is missing; \
      then one \
      {"type":"summary"} with results, problems, remarks, own_kind, encoder, head, by_descriptors, \
      with groups of findings findings (kind, plausible, used, caution), \
      ranked_files, stored_files, files_to_recode, files_to_embed, unreadable_pictures, \
      not_compared (between_key_slices, mosaic_tiles, edges, mask_series, unindexed_files), \
      with words apart (the series left out as suspected and unknown), \
      uncompared_series if a filter could not compare some, \
      index_problem, montage, seconds, and during an outage as_of_milliseconds. With --open only \
      one line {"type":"page"} with link, valid_seconds.

      Exit codes: 0; 1 some originals are missing; 65 the query is no picture; 69 the index is \
      still empty.
      """)

  @Argument(help: "A \(ImageFormat.list) file, a folder, an id or a series UID.")
  var query: String

  @Option(
    help: ArgumentHelp("The frame of the query, from 1 (default: the middle).", valueName: "n"))
  var frame: Int?

  @Option(name: [.customShort("k"), .long], help: "Number of results.")
  var count = Self.defaultCount
  private static let defaultCount = 5

  @Option(help: ArgumentHelp("Write the originals to this folder.", valueName: "folder"))
  var out: String?

  @Option(help: ArgumentHelp("Draw the query and the results as PNG.", valueName: "file"))
  var montage: String?

  @Option(
    help: ArgumentHelp(
      "Compare only this part of the picture, in pixels.", valueName: "x,y,width,height"))
  var region: String?

  @Option(help: ArgumentHelp("Find more like this one; repeatable.", valueName: "example"))
  var like: [String] = []
  @Option(help: ArgumentHelp("Find fewer like this one; repeatable.", valueName: "example"))
  var unlike: [String] = []
  @Flag(help: "Compare hash codes on the masters, as in the paper.") var byCode = false

  @Flag(help: "Rank without the encoder, which a manipulated query can mislead.") var robust = false

  @Option(
    help: ArgumentHelp(
      "Group by this label, or by findings (default: by the query).", valueName: "key"))
  var head: String?

  @Flag(help: "List the nearest cases, without groups.") var noHead = false

  @Flag(help: "List all series, including several of one patient.") var everySeries = false

  @Flag(help: "Leave out the query's own patient, as the page does.") var otherPatients = false

  @Flag(help: "Also compare other modalities and planes.") var anyKind = false

  @Flag(help: "Print a one-time link to the cases on the web page.") var open = false

  @OptionGroup(title: FilterOptions.title) var filters: FilterOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var age: AgeOptions

  private func chosenRegion() throws -> PictureRegion? {
    guard let region else { return nil }
    guard let numbers = NumberList.numbers(region), numbers.count == 4,
      numbers.allSatisfy({ (0...65_535).contains($0) }), numbers[2] > 0, numbers[3] > 0
    else {
      throw ValidationError(
        "--region must be X,Y,WIDTH,HEIGHT in pixels of the query, not '\(region)'")
    }
    return PictureRegion(
      x: UInt32(numbers[0]), y: UInt32(numbers[1]), width: UInt32(numbers[2]),
      height: UInt32(numbers[3]))
  }

  func validate() throws {
    if byCode, try chosenRegion() != nil {
      throw ValidationError("--by-code and --region exclude each other")
    }
    if [byCode, robust, head != nil, noHead].count(where: { $0 }) > 1 {
      throw ValidationError("--by-code, --robust, --head and --no-head exclude each other")
    }
    if byCode || head != nil, region != nil || !(like + unlike).isEmpty {
      throw ValidationError("--by-code and --head take no --region, --like or --unlike")
    }
    if let both = like.first(where: unlike.contains) {
      throw ValidationError("'\(both)' is given with both --like and --unlike")
    }
    if robust, region != nil {
      throw ValidationError("--region needs the encoder, which --robust omits")
    }
    if byCode, everySeries || otherPatients || !filters.isEmpty {
      throw ValidationError(
        "--by-code compares all pictures; it takes no filter, --every-series or --other-patients")
    }
    if open,
      byCode || everySeries || out != nil || montage != nil || count != Self.defaultCount
        || age.milliseconds > 0
    {
      throw ValidationError(
        "--open shows ten cases; only the region, filters and ranking can change its search")
    }
    _ = try chosenRegion()
    try (1...1000).check(count, of: "-k")
    try (1...1_000_000).check(frame, of: "--frame")
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let start = Instant.now
    // Check all files before the query is sent.
    var source = try QuerySource(query)
    if let out { try OutputPaths.makeImageFolder(out) }
    try OutputPaths.check([montage], inputs: [source.name])
    let cluster = try await connection.connect(output)
    let user = try cluster.site(.imageUser)
    let complete = IDCompletion(user, at: .imageUser, maximumAgeMilliseconds: age.milliseconds)
    if case .stored(.id) = source, let prefix = IDPrefix(query) {
      source = .stored(.id(try await complete(prefix)))
    }
    let apart = try await filters.remarkOnApart(at: user, output)
    var header = QueryImagesHeader(
      count: UInt32(count), withFiles: out != nil, maximumAgeMilliseconds: age.milliseconds,
      byCode: byCode, region: try chosenRegion(), everySeries: everySeries,
      filter: filters.isEmpty ? nil : try filters.filter(), anyKind: anyKind,
      frameNumber: UInt32(frame ?? 0), withPreviews: montage != nil, robust: robust,
      withoutHead: noHead, head: head.map(Label.key) ?? "", otherPatients: otherPatients)
    for text in like {
      header.like.append(try await SimilarityQuery.example(text, at: user, complete))
    }
    for text in unlike {
      header.unlike.append(try await SimilarityQuery.example(text, at: user, complete))
    }
    let search = SimilarityQuery(user, header, examples: like + unlike)
    if open {
      try await search.link(to: source, in: cluster).show(on: output)
      return .success
    }
    var results: [QueryAnswer] = []
    let summary = try await search.run(source) { result, call async throws -> Void in
      var answer = QueryAnswer(result: result, byCode: byCode)
      if result.fileBytes > 0 { try await receive(&answer, over: call) }
      output.emit(answer.line)
      results.append(answer)
    }
    let name = source.name.lastPathPart
    if let montage {
      let title = FileID(hex: name).map { $0.shortID } ?? name
      try Runtime.disk.write(try CaseSheet(title, header, summary, results).pngFile, to: montage)
    }
    return report(results, summary, apart: apart, of: name, seconds: start.secondsAgo, to: output)
  }

  /// Receives the original that follows a result.
  private func receive(
    _ answer: inout QueryAnswer, over call: SimilarityQuery.Call
  ) async throws {
    let result = answer.result
    let path = out.map { "\($0)/\(answer.safeName)" }
    let sink = try OriginalSink(
      path.map { .file($0, replacing: false) } ?? .nowhere,
      metadata: result.metadata ?? FileMetadata(),
      fileID: FileID(received: result.fileID))
    try await call.copy(count: result.fileBytes) { try sink.append($0) }
    do {
      try sink.finish()
      answer.path = path
    } catch {
      answer.failure = CommandFailure(error)
    }
  }

  private func report(
    _ results: [QueryAnswer], _ querySummary: QuerySummary, apart: JSONValue?, of name: String,
    seconds: Double, to output: Output
  ) -> ExitStatus {
    let problems = results.filter { $0.failure != nil }
    if results.isEmpty {
      output.print(
        filters.isEmpty ? "no cases found" : filters.noMatchText)
    } else {
      output.print(QueryAnswer.table(results, groupedBy: querySummary.head?.key))
      output.print(QueryRemarks.note(querySummary))
      if region != nil, !querySummary.remarks.contains(.regionIgnored) {
        output.print(
          "Ordered by the region. Only the column 'comparison' describes the whole pictures."
        )
      }
    }
    if let note = QueryRemarks.ownKind(querySummary) { output.print(note) }
    for warning in QueryRemarks.warnings(querySummary, of: name) { output.remark(warning) }
    if let warning = QueryRemarks.literalWarning(results.compactMap(\.result.series)) {
      output.remark(warning)
    }
    output.fail(items: problems.compactMap(\.failure))
    if let montage { output.print("montage: \(printable(montage))") }
    var summary: JSONObject = [
      "type": "summary", "results": JSONValue(results.count),
      "problems": JSONValue(problems.count), "seconds": JSONValue(seconds),
      "remarks": .array(querySummary.remarks.map { .string($0.key) }),
    ]
    if querySummary.asOfMilliseconds > 0 {
      summary["as_of_milliseconds"] = JSONValue(querySummary.asOfMilliseconds)
    }
    summary["apart"] = apart
    querySummary.coverage?.add(to: &summary)
    summary["files_to_recode"] = JSONValue(querySummary.filesToRecode)
    if !querySummary.byCode {
      summary["own_kind"] = .string(querySummary.ownKind?.kind ?? "")
      summary["encoder"] = .string(querySummary.encoder)
      summary["head"] = .string(querySummary.head?.key ?? "")
      summary["by_descriptors"] = .bool(querySummary.head?.byDescriptors ?? false)
      summary["files_to_embed"] = JSONValue(querySummary.filesToEmbed)
      summary["not_compared"] = querySummary.notComparedJSON
      summary["ranked_files"] = JSONValue(querySummary.rankedFiles)
      summary["stored_files"] = JSONValue(querySummary.storedFiles)
      summary["unreadable_pictures"] = JSONValue(querySummary.unreadablePictures)
      summary["index_problem"] = .string(querySummary.problem)
    }
    if let findings = querySummary.findings { summary["findings"] = .object(findings.json) }
    if let montage { summary["montage"] = .string(montage) }
    output.emit(summary)
    return problems.isEmpty ? .success : .someFailed
  }
}
