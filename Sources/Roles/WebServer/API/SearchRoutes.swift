import Base
import Cases
import Dicom
import FoundationEssentials
import HTTP
import Messages
import SiteClient
import SiteMessages

/// Searches for similar cases.
struct SearchRoutes: Sendable {
  let context: RequestContext

  private static let maximumBodyBytes = 6 << 20
  private static let maximumQueries = 100
  private static let maximumResults = 2000
  private static let queriesInWork = 4

  func search() async throws -> HTTPResponse {
    var header = try SearchParameters.header(context.parameters(SearchParameters.names))
    guard context.request.fields["content-type"]?.hasPrefix("application/json") == true else {
      header.fileBytes = try context.fileBytes()
      let found = try await answer(header, Bulk(once: context.request.body.next))
      return HTTPResponse(json: ["searches": .list([found])])
    }
    let keys = ["file", "id", "query", "series"]
    let queries = try await context.body(keys: ["queries"], maximumBytes: Self.maximumBodyBytes)
      .objects("queries", count: 1...Self.maximumQueries, keys: keys)
      .map { try Self.request($0, choice: $0.choice(among: keys), header) }
    guard queries.count * Int(header.count) <= Self.maximumResults else {
      throw Problem(
        400, "One request can have \(Self.maximumResults) results.", advice: "Send fewer queries.")
    }
    return HTTPResponse(json: ["searches": .list(try await answers(to: queries))])
  }

  func keep() async throws -> HTTPResponse {
    _ = try context.parameters([])
    let id = try await context.site.keep(
      query: Bulk(once: context.request.body.next), sizeBytes: context.fileBytes())
    return HTTPResponse(status: 201, json: ["id": .string(id.hex)])
  }

  private static func request(_ query: JSONFields, choice: String, _ options: QueryImagesHeader)
    throws
    -> (header: QueryImagesHeader, file: [UInt8])
  {
    var header = options
    switch choice {
    case "id": header.stored = .id(try query.id(choice))
    case "query": header.stored = .queryID(try query.id(choice, bytes: 8))
    case "series":
      let uid = try query.text(choice, bytes: 1...DicomUID.maximumBytes)
      header.stored = .seriesUid(uid.withoutOuterBlanks)
    default:
      guard let file = Data(base64Encoded: try query.text(choice, bytes: 1...maximumBodyBytes))
      else {
        throw Problem(400, "'file' must be Base64.")
      }
      header.fileBytes = UInt64(file.count)
      return (header, Array(file))
    }
    return (header, [])
  }

  /// Runs the queries, and returns the answers in their order. A query that fails alone gets a
  /// problem instead of results.
  private func answers(to queries: [(header: QueryImagesHeader, file: [UInt8])]) async throws
    -> [JSONObject]
  {
    try await withThrowingTaskGroup(of: (Int, JSONObject).self) { group in
      var answers = [JSONObject](repeating: [:], count: queries.count)
      for (index, query) in queries.enumerated() {
        if index >= Self.queriesInWork, let (done, answer) = try await group.next() {
          answers[done] = answer
        }
        group.addTask {
          do {
            return (index, try await answer(query.header, Bulk(bytes: query.file)))
          } catch {
            let problem = Problem(error)
            if problem.endsRequest
              || [.unusableFilter, .unanswerableFilter, .noSuchHead].contains(problem.reason)
            {
              throw problem
            }
            return (index, ["results": .list([]), "problem": .object(problem.json)])
          }
        }
      }
      for try await (done, answer) in group { answers[done] = answer }
      return answers
    }
  }

  private func answer(_ header: QueryImagesHeader, _ file: Bulk) async throws -> JSONObject {
    var results = [JSONObject]()
    let summary = try await context.site.search(header, query: file) { result, _ in
      results.append(json(of: result))
    }
    let metadata = summary.query ?? FileMetadata()
    let kind = summary.ownKind ?? SeriesFilter()
    var remarks = summary.remarks.map(\.key)
    if summary.filesToEmbed > 0 { remarks.append("roughly_compared") }
    if !summary.problem.isEmpty || summary.unreadablePictures > 0 || summary.filesToRecode > 0
      || summary.unindexedFiles > 0
    {
      remarks.append("incomplete")
    }
    let query: JSONObject = [
      "file_id": .string(summary.fileID.hex), "modality": .string(metadata.dicom?.modality ?? ""),
      "plane": .string(metadata.dicom?.plane ?? ""), "age": .string(metadata.dicom?.age ?? ""),
      "sex": .string(metadata.dicom?.sex ?? ""), "width": JSONValue(metadata.width),
      "height": JSONValue(metadata.height),
    ]
    var answer: JSONObject = [
      "results": .list(results), "query": .object(query), "compared_with": .string(kind.kind),
      "head": .string(summary.head?.key ?? ""),
      "remarks": JSONValue(remarks),
      "encoder": .string(summary.encoder), "not_compared": summary.notComparedJSON,
    ]
    if let findings = summary.findings { answer["findings"] = .object(findings.json) }
    summary.coverage?.add(to: &answer)
    return answer
  }

  private func json(of result: QueryResult) -> JSONObject {
    var series = result.series ?? SeriesEntry()
    series.central = FileEntry(
      fileID: result.fileID, site: result.site, metadata: result.metadata,
      seriesID: result.seriesID, studyID: result.studyID, patientID: result.patientID)
    series.central?.attributes = result.series?.central?.attributes ?? []
    series.central?.patient = result.series?.central?.patient
    var json = CaseSummary(series).json(at: context.web, withReport: false)
    json.append(new: "rank", JSONValue(result.rank))
    json.append(new: "likeness", .string(result.likeness.term))
    json.append(new: "similarity", JSONValue(result.similarity))
    json.append(new: "frame", JSONValue(result.frameNumber))
    json.append(new: "slice", JSONValue(result.slice))
    result.addReasons(to: &json)
    return json
  }
}
