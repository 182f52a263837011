import Base
import Dicom
import DicomWeb
import HTTP
import SiteClient

/// A search by QIDO-RS (PS3.18, sections 8.3.4 and 10.6).
struct SearchRequest {
  private let context: RequestContext
  private var query: SearchQuery
  private let isFuzzy: Bool

  private static let options = [
    "limit", "offset", "fuzzymatching", "includefield", "accept", "charset", "emptyvaluematching",
    "multiplevaluematching",
  ]
  private static let maximumLimit: UInt64 = 1000
  private static let maximumOpened = 5000
  /// The attributes that each instance in a result has (PS3.18, table 10.6.3-5).
  private static let ofInstances: [DicomTag] = [
    .instanceNumber, .rows, .columns, .bitsAllocated, .numberOfFrames,
  ]

  init(_ context: RequestContext, for level: QueryLevel) throws {
    try context.requireJSON()
    self.context = context
    let pairs = context.request.query
    guard pairs.count <= 200,
      pairs.allSatisfy({ $0.value.utf8.count <= 8192 && !$0.value.utf8.contains(0) })
    else { throw Problem(400, "The query is too long, or has a zero byte.") }
    let parameters = try Parameters(
      pairs.filter { Self.options.contains($0.name) }, known: Self.options)
    for name in ["emptyvaluematching", "multiplevaluematching"] where try parameters.flag(name) {
      throw Problem(400, "'\(name)' is not supported.")
    }
    isFuzzy = try parameters.flag("fuzzymatching")
    let stated = Dictionary(grouping: pairs.filter { !Self.options.contains($0.name) }, by: \.name)
    var keys = try zip([DicomTag.studyUID, .seriesUID], context.names).map {
      try MatchingKey([$0], [$1])
    }
    for (name, values) in stated {
      if let path = Self.path(name) {
        keys.append(try MatchingKey(path, values.map(\.value)))
      } else {
        context.ignoredParameters.withLock { _ = $0.insert(name) }
      }
    }
    query = try SearchQuery(level, keys: keys, joinsTimes: true)
    let limit = Int(min(try parameters.number("limit", in: 0...1 << 32) ?? .max, Self.maximumLimit))
    let offset = Int(try parameters.number("offset", in: 0...1 << 32) ?? 0)
    query.page = offset..<offset + limit
    query.maximumOpened = Self.maximumOpened
    if level == .instance { query.fields = Self.ofInstances }
    for name in parameters.all("includefield").flatMap({ $0.split(separator: ",") }) {
      if name == "all" {
        query.includesAll = true
      } else if let tag = Self.path(String(name))?.first {
        query.fields.append(tag)
      } else {
        throw Problem(
          400, "'\(String(name).shortened(toBytes: 64))' is no attribute.",
          advice: "Name attributes by their keywords or tags, like PatientID or 00100020.")
      }
    }
  }

  /// Returns the tags that lead to an attribute, or nil if the text names none.
  private static func path(_ name: String) -> [DicomTag]? {
    let path = name.split(separator: ".", omittingEmptySubsequences: false).prefix(9).map {
      DataDictionary.tag(named: String($0))
    }
    guard path.count <= 8, !path.contains(nil), path.dropLast().allSatisfy({ $0?.vr == .sq }) else {
      return nil
    }
    return path.compactMap { $0 }
  }

  func run() async throws -> HTTPResponse {
    var results: [JSONObject] = []
    let search = try await Search(query, in: context.library) { results += $0.map(json) }
    var response =
      results.isEmpty
      ? HTTPResponse(status: 204)
      : HTTPResponse(type: RequestContext.json, text: JSONValue.list(results).text)
    let warnings = [
      search.hasMore ? "There are additional results that can be requested." : nil,
      search.unreadable > 0
        ? "Attributes or results are missing. Unreadable objects: \(search.unreadable)." : nil,
      isFuzzy
        ? "The fuzzymatching parameter is not supported. Only literal matching has been performed."
        : nil,
    ].compactMap { $0.map { "299 sfmedir \"\($0)\"" } }
    if !warnings.isEmpty { response.fields["Warning"] = warnings.joined(separator: ", ") }
    return response
  }

  private func json(_ match: Search.Match) -> JSONObject {
    let instance = match.instance
    if query.level == .instance {
      context.web.instances.withLock {
        $0.keep((instance.id, instance.dicom.transferSyntax), of: instance.uids)
      }
    }
    var set = match.attributes
    set.set(.retrieveURL, context.url(of: Array(instance.uids.prefix(query.level.rawValue))))
    return DicomJSON().object(set)
  }
}
