import ArgumentParser
import Base
import ClusterClient
import Imaging
import Messages
import RPC
import Terminal

struct QueryCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "query",
    abstract: "Find the stored images that are most similar to a picture.",
    discussion: """
      Pictures are compared by appearance. By default, each result is from a different patient. \
      Four terms describe the similarity: same picture, very alike, alike, hardly alike. --region \
      compares only a part of the picture, such as a finding. --by-code lets the masters compare \
      hash codes; the distance is then the number of different bits.

      --out writes the originals as RANK-sSIMILARITY-ID-NAME (with --by-code as \
      RANK-dDISTANCE-ID-NAME), byte for byte as their owners stored them. It never overwrites \
      other files. --montage draws the query and the results on one sheet.

      --open prints a link instead of the results. It logs one browser in as you, and shows ten \
      cases of other patients with their outcomes (docs/page.md).

      EXAMPLE
        sfmedir query case.dcm -k 5 --out similar/ --montage similar.png
        sfmedir query case.png --region 120,80,40,40
        sfmedir query case.dcm --open

      JSON: a line {"type":"result"} for each result with rank, likeness and similarity (0 to 100; \
      with --by-code: distance), image_id, owner, frame, file_name, format, width, height, frames, \
      file_bytes, tags, with --out path, and error if the original is missing; then one \
      {"type":"summary"} with results, problems, remarks, kind, diagnosis_by_chance, \
      ranked_images, stored_images, unreadable_pictures, index_problem, montage, seconds. With \
      --open only one line {"type":"page"} with link, valid_seconds, cases.

      Exit codes: 0; 1 some originals are missing; 65 the query is not an image; see \
      docs/command-line.md.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var age: AgeOptions

  @Argument(help: "The query, a \(ImageFormat.list) file.") var image: String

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

  @Flag(help: "Compare hash codes on the masters, as in the paper.") var byCode = false

  @Flag(help: "List all pictures, including several of one patient.") var everyPicture = false

  @Flag(help: "Print a one-time link to the cases on the web page.") var open = false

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
    if byCode && everyPicture {
      throw ValidationError("--by-code and --every-picture exclude each other")
    }
    if open,
      byCode || everyPicture || out != nil || montage != nil || count != Self.defaultCount
        || age.milliseconds > 0
    {
      throw ValidationError("--open shows ten cases; only --region can change its search")
    }
    _ = try chosenRegion()
    try (1...1000).check(count, of: "-k")
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let start = SystemClock().monotonicNanoseconds()
    // Check all files before the query is sent.
    guard try Files.looksLikeImage(image) else {
      throw CommandFailure.notAnImage(image, Files.noImage, advice: PictureFiles.queryAdvice)
    }
    if let out { try OutputPaths.makeImageFolder(out) }
    try OutputPaths.check([montage], inputs: [image])
    let queryImage = try montage.map { _ in try PictureFiles.frame(ofFile: image) }
    let sizeBytes = try FileReader(image).sizeBytes
    let cluster = try await connection.connect(output)
    var results: [QueryAnswer] = []
    let query = SimilarityQuery(
      channel: try cluster.imageUser(), timeouts: connection.timeouts,
      QueryImagesHeader(
        count: UInt32(count), withImages: out != nil || montage != nil,
        maximumAgeMilliseconds: age.milliseconds, byCode: byCode, region: try chosenRegion(),
        everyPicture: everyPicture))
    if open {
      return report(try await query.openPage(path: image, sizeBytes: sizeBytes), to: output)
    }
    let summary = try await query.run(path: image, sizeBytes: sizeBytes) {
      result, call async throws -> Void in
      var answer = QueryAnswer(result: result, byCode: byCode)
      if result.fileBytes > 0 {
        try await receive(&answer, over: call)
      }
      output.emit(answer.line)
      results.append(answer)
    }
    if let montage, let queryImage {
      let bytes = QueryMontage.render(
        query: queryImage, region: try chosenRegion(), title: name, answers: results,
        everyPicture: everyPicture, summary)
      try Files.write(bytes, to: montage)
    }
    let nanoseconds = SystemClock().monotonicNanoseconds() - start
    return report(results, summary, seconds: Double(nanoseconds) / 1e9, to: output)
  }

  /// Starts no browser, because other users of the machine can read a program's arguments.
  private func report(_ page: OpenPageReply, to output: Output) -> ExitStatus {
    output.print(printable(page.link))
    output.remark("open this link within \(page.validSeconds / 60) minutes; it works once")
    output.emit([
      "type": "page", "link": .string(page.link), "valid_seconds": JSONValue(page.validSeconds),
      "cases": JSONValue(page.cases),
    ])
    return .success
  }

  private var name: String { Files.lastComponent(of: image) }

  /// Receives the original that follows a result, for --out, --montage or both.
  private func receive(
    _ answer: inout QueryAnswer, over call: SimilarityQuery.Call
  ) async throws {
    let result = answer.result
    let keeps = montage != nil && result.fileBytes <= PictureFiles.maximumFileBytes
    let path = out.map { "\($0)/\(answer.safeName)" }
    let sink = try OriginalSink(
      path.map { .file($0, replacing: false) } ?? .nowhere, tags: result.tags ?? ImageTags(),
      imageID: result.imageID, keepsBytes: keeps)
    try await call.receiveFile(count: result.fileBytes) { try sink.take($0) }
    do {
      try sink.finish()
      answer.path = path
    } catch {
      answer.failure = CommandFailure(error)
    }
    if keeps { answer.picture = PictureFiles.picture(of: sink.bytes) }
  }

  private func report(
    _ results: [QueryAnswer], _ querySummary: QuerySummary, seconds: Double, to output: Output
  ) -> ExitStatus {
    let problems = results.filter { $0.failure != nil }
    if results.isEmpty {
      output.print("no images found")
    } else {
      output.print(QueryAnswer.table(results, withPaths: out != nil))
      output.print(QueryRemarks.note(querySummary))
    }
    for warning in QueryRemarks.warnings(querySummary, of: name) { output.remark(warning) }
    output.fail(items: problems.compactMap(\.failure))
    if let montage { output.print("montage: \(printable(montage))") }
    var summary: JSONObject = [
      "type": "summary", "results": JSONValue(results.count),
      "problems": JSONValue(problems.count), "seconds": JSONValue(seconds),
      "remarks": .array(querySummary.remarks.map { .string(QueryRemarks.key($0)) }),
      "kind": .string(querySummary.kind),
      "diagnosis_by_chance": .bool(querySummary.diagnosisByChance),
    ]
    if !querySummary.byCode {
      summary["ranked_images"] = JSONValue(querySummary.rankedImages)
      summary["stored_images"] = JSONValue(querySummary.storedImages)
      summary["unreadable_pictures"] = JSONValue(querySummary.unreadablePictures)
      summary["index_problem"] = .string(querySummary.problem)
    }
    if let montage { summary["montage"] = .string(montage) }
    output.emit(summary)
    return problems.isEmpty ? .success : .someFailed
  }
}
