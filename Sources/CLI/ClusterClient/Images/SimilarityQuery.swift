import Base
import Cases
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

/// A search through the image user's daemon.
package struct SimilarityQuery {
  private let user: Site
  /// The request, without the size of the picture.
  private let header: QueryImagesHeader

  /// The examples as the person has named them. They are sent again to a daemon that takes over,
  /// because it lacks their files.
  private let examples: [String]

  package init(_ user: Site, _ header: QueryImagesHeader, examples: [String] = []) {
    self.examples = examples
    self.user = user
    self.header = header
  }

  package typealias Call = Site.SearchCall

  /// Searches for cases that resemble `source`, and passes each result to `handle` in the order of
  /// the ranking. If a result's `fileBytes` is not 0, the bytes of its file follow, and `handle`
  /// must read them from the call.
  ///
  /// - Returns: The summary of the search, with remarks on the query and its results.
  @discardableResult package func run(
    _ source: QuerySource, _ handle: (QueryResult, Call) async throws -> Void
  ) async throws -> QuerySummary {
    var request = header
    var file: Bulk?
    switch source {
    case .stored(let stored): request.stored = stored
    case .file(let path, let sizeBytes):
      request.fileBytes = sizeBytes
      file = .file(path, sizeBytes: sizeBytes)
    }
    return try await during("querying with \(printable(source.name))") {
      try await user.search(request, query: file, beforeRepeating: sendExamplesAgain, handle)
    }
  }

  private func sendExamplesAgain() async throws {
    let complete = IDCompletion(user, at: .imageUser)
    for text in examples { _ = try await Self.example(text, at: user, complete) }
  }

  /// Returns a link that shows the results of this search on the web page. A local file is first
  /// sent to the user's daemon, which keeps it.
  package func link(to source: QuerySource, in cluster: ClusterConnection) async throws -> PageLink
  {
    // Fail before a file is kept, if the configuration has no web server.
    _ = try cluster.remote(.web)
    var search = header
    switch source {
    case .stored(let stored): search.stored = stored
    case .file(let path, let sizeBytes):
      search.stored = .queryID(try await Self.keep(path, sizeBytes: sizeBytes, at: user))
    }
    return try await PageLink(cluster, search: search)
  }

  /// Turns the command-line argument `text` into an example: a further picture that the results of
  /// a search should, or should not, resemble. The argument is an id, a file or a folder,
  /// optionally followed by ":FRAME", a frame number. A local file is sent to the user's daemon,
  /// which keeps it for the search. `complete` looks up an abbreviated id.
  package static func example(_ text: String, at user: Site, _ complete: IDCompletion)
    async throws
    -> QueryExample
  {
    let (name, frame) = Runtime.disk.exists(text) ? (text, 0) : QueryExample.split(text)
    if case .file(let path, let sizeBytes) = try QuerySource(name) {
      return QueryExample(
        id: try await keep(path, sizeBytes: sizeBytes, at: user), frameNumber: frame)
    }
    guard let prefix = IDPrefix(name) else {
      throw CommandFailure(.badInput, "an example is an id, a file or a folder, but no UID")
    }
    do { return QueryExample(id: try await complete(prefix), frameNumber: frame) } catch let failure
      as CommandFailure
      where failure.status == .notFound
    {
      // The daemon will report that it has ignored this example.
      return QueryExample(id: prefix.first)
    }
  }

  private static func keep(_ path: String, sizeBytes: UInt64, at user: Site) async throws
    -> [UInt8]
  {
    try await during("sending \(printable(path))") {
      try await user.keep(query: .file(path, sizeBytes: sizeBytes), sizeBytes: sizeBytes)
    }
  }
}

/// One result of a search, with the path to which its file was downloaded or the reason why that
/// failed.
package struct QueryAnswer {
  package let result: QueryResult
  package let byCode: Bool
  package var path: String?
  package var failure: CommandFailure?

  package init(result: QueryResult, byCode: Bool) {
    self.result = result
    self.byCode = byCode
    if result.fileStatus != 0 {
      let code = StatusCode(rawValue: result.fileStatus) ?? .unknown
      failure = CommandFailure(
        RPCError(code, result.problem), during: "the original of \(result.fileID.hex)")
    }
  }

  package var metadata: FileMetadata { result.metadata ?? FileMetadata() }
  /// The labels to show for this search result: all that apply to its series, including those of
  /// the patient and the study. If the result has no data on its series, the labels of its file.
  package var labels: [Label] { result.series?.applyingLabels ?? metadata.labels }

  package var description: String {
    metadata.title(files: result.series?.files ?? 1)
  }

  /// The position of the found slice in its series and the series' number of slices, such as
  /// "12/275". It is empty unless the series is known to have several slices.
  package var slice: String {
    guard let slices = result.series?.slices, slices > 1 else { return "" }
    return "\(result.slice)/\(slices)"
  }

  package var safeName: String {
    SafeName.result(
      rank: Int(result.rank), measure: byCode ? "d" : "s",
      Int(byCode ? result.distance : result.similarity), fileID: result.fileID.hex,
      fileName: metadata.fileName)
  }

  /// The result's similarity to the query as text: words such as "very alike", or after a search by
  /// hash codes the number of differing bits, such as "distance 3".
  package var comparison: String {
    byCode ? "distance \(result.distance)" : result.likeness.term
  }

  package var line: JSONObject {
    var line: JSONObject = [
      "type": "result", "rank": JSONValue(result.rank), "file_id": .string(result.fileID.hex),
      "site": .string(result.site), "frame": JSONValue(result.frameNumber),
    ]
    if byCode {
      line["distance"] = JSONValue(result.distance)
    } else {
      line["likeness"] = .string(result.likeness.term)
      line["similarity"] = JSONValue(result.similarity)
    }
    CaseLine.add(ids: [result.patientID, result.studyID, result.seriesID], to: &line)
    CaseLine.add(metadata, to: &line)
    if let series = result.series {
      let file = FileEntry(metadata: metadata, patient: series.central?.patient)
      line["patient"] = .string(file.shownPatient)
      line["slice"] = JSONValue(result.slice)
      line["slices"] = JSONValue(series.slices)
      line["labels"] = .object(labels.json)
      series.addClauses(to: &line)
      result.addReasons(to: &line)
    }
    if let path { line["path"] = .string(path) }
    if let failure {
      failure.add(to: &line)
    } else if !result.problem.isEmpty {
      line["error"] = .string(result.problem)
    }
    return line
  }

  package static func table(_ answers: [QueryAnswer], groupedBy key: String? = nil) -> Table {
    var table = Table([
      .init("rank", .right), .init(printable(key ?? "")), .init("comparison"), .init("file id"),
      .init("modality"),
      .init("patient"),
      .init("series"), .init("slice", .right), .init("matched part"), .init("site"),
      .init("written to"),
      .init("labels", isCut: true),
    ])
    var lastGroup: String?
    for answer in answers {
      let group =
        answer.result.group.isEmpty ? "(by appearance)" : shortened(answer.result.group, to: 32)
      let beginsGroup = exchange(&lastGroup, with: answer.result.group) != answer.result.group
      let part = answer.result.part.map {
        "\($0.box?.text ?? "") " + ($0.key.isEmpty ? "(unmarked)" : shortened($0.value, to: 24))
      }
      let metadata = answer.metadata
      var series = answer.result.series ?? SeriesEntry(labels: answer.labels)
      if !answer.result.clause.isEmpty, !series.clauses.contains(answer.result.clause) {
        series.clauses.insert(answer.result.clause, at: 0)
      }
      table.add([
        "\(answer.result.rank)", key != nil && beginsGroup ? group : "", answer.comparison,
        answer.result.fileID.shortID,
        CaseLine.kind(metadata),
        CaseLine.patient(metadata, of: answer.result.series?.central?.patient),
        shortened(answer.description, to: 32), answer.slice,
        part ?? "", answer.result.site, answer.path ?? "",
        CaseLine.labels(of: series),
      ])
    }
    return table.withoutEmptyColumns
  }
}
