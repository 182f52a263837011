import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// The routes for frozen data sets.
struct DatasetRoutes {
  let context: RequestContext

  func list() async throws -> HTTPResponse {
    let ids = try context.parameters(["within"]).all("within").map {
      try JSONFields.id($0, "within", FileID.byteCount)
    }
    let reply = try await context.site.datasets(of: ids)
    return HTTPResponse(json: ["datasets": .list(reply.sets.map(json))])
  }

  func freeze() async throws -> HTTPResponse {
    let filter = try context.parameters(Parameters.filters).filter()
    let body = try await context.body(
      keys: ["name", "target", "split", "seed", "pseudonymised", "cases", "request"],
      maximumBytes: 4 << 20)
    let plan = DatasetPlan(
      request: body.has("request") ? try body.id("request") : [],
      name: try body.text("name", bytes: 1...200),
      target: body.has("target") ? try body.text("target", bytes: 1...Label.maximumKeyBytes) : "",
      shares: body.has("split") ? try Dataset.shares(from: body.text("split", bytes: 1...64)) : [],
      seed: UInt32(try body.number("seed", in: 0...UInt64(UInt32.max))),
      pseudonymised: try body.flag("pseudonymised"))
    // An empty list must not select everything.
    let ids = body.has("cases") ? try body.ids("cases", count: 1...Dataset.maximumIDs) : []
    let (set, card) = try await context.site.freeze(plan, filter: filter, ids: ids)
    return HTTPResponse(status: 201, json: json(set, card))
  }

  func describe() async throws -> HTTPResponse {
    _ = try context.parameters([])
    let (set, card) = try await context.site.dataset(DatasetReading(reference: reference))
    return HTTPResponse(json: json(set, card))
  }

  /// Answers with a line for each case, and a last one for the set. A client that misses that line
  /// has only a part.
  func cases() async throws -> HTTPResponse {
    let numbers = try context.parameters(["number"]).all("number").map { text throws(Problem) in
      guard let number = UInt32(text) else { throw Problem(400, "'number' must be a number.") }
      return number
    }
    let type = "application/x-ndjson"
    @Sendable func lines(_ objects: [JSONObject]) -> [UInt8] {
      Array(objects.map { $0.line + "\n" }.joined().utf8)
    }
    // No case has the number 0. This question gives a wrong name its status before a long answer.
    var reading = DatasetReading(
      reference: reference, withCases: true, numbers: numbers.isEmpty ? [0] : numbers)
    var found: [JSONObject] = []
    let set = try await context.site.dataset(reading) { found += $0.map(\.json) }.set
    if !numbers.isEmpty { return HTTPResponse(type: type, .bytes(lines(found + [json(set)]))) }
    reading = DatasetReading(reference: set.reference, withCases: true)
    return HTTPResponse(
      type: type,
      .stream(sizeBytes: nil) { [reading] write in
        let (set, card) = try await context.site.dataset(reading) {
          try context.requireLogin()
          try await write(lines($0.map(\.json)))
        }
        try await write(lines([json(set, card)]))
      })
  }

  func delete() async throws -> HTTPResponse {
    _ = try context.parameters([])
    _ = try await context.site.deleteDataset(reference)
    return HTTPResponse(status: 204)
  }

  private var reference: String { context.names[0] }

  private func json(_ set: Dataset) -> JSONObject { json(set, nil) }

  private func json(_ set: Dataset, _ card: DatasetCard?) -> JSONObject {
    var json = card.map(set.json(with:)) ?? set.json
    let own = Identity.person(named: context.site.person.node)
    json["own"] = .bool(Identity.person(named: set.author) == own)
    return json
  }
}
