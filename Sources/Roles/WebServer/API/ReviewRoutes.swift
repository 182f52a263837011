import Base
import Cases
import HTTP
import Messages
import SiteClient
import SiteMessages

/// The routes that show what is painted out or held back, and decide about it.
struct ReviewRoutes {
  let context: RequestContext

  private var review: Review { context.site.review }

  func overview() async throws -> HTTPResponse {
    let samples = try context.parameters(["samples"]).number("samples", in: 0...16) ?? 0
    let found = try await review.overview(samples: UInt32(samples))
    return HTTPResponse(json: [
      "waiting": JSONValue(found.waiting), "groups": .list(found.groups.map(\.json)),
      "diagnoses": .list(found.diagnoses.map(\.json)),
    ])
  }

  func pictures() async throws -> HTTPResponse {
    let parameters = try context.parameters(["reason", "after", "limit"])
    let page = try await review.pictures(
      of: context.id(), reason: Self.term(parameters.text("reason") ?? "none", "reason"),
      after: parameters.text("after").map { try JSONFields.id($0, "after", 32) } ?? [],
      limit: UInt32(parameters.number("limit", in: 1...1000) ?? 0))
    return HTTPResponse(json: [
      "pictures": .list(page.pictures.map(\.json)), "next": .string(page.next.hex),
    ])
  }

  func history() async throws -> HTTPResponse {
    let limit = try context.parameters(["limit"]).number("limit", in: 1...1000) ?? 100
    let events = try await review.history(limit: UInt32(limit))
    return HTTPResponse(json: ["changes": .list(events.map(\.json))])
  }

  func decide() async throws -> HTTPResponse {
    let command = try context.parameters(["command"]).command()
    let body = try await context.body(keys: [
      "id", "diagnosis", "scope", "verdict", "add", "remove", "clear", "reset",
    ])
    var change = ReviewChange()
    if try body.choice(among: ["id", "diagnosis"]) == "id" {
      change.id = try body.id("id")
    } else {
      change.diagnosis = try body.text("diagnosis", bytes: 1...Label.maximumValueBytes)
    }
    if body.has("scope") {
      change.scope = try Self.term(body.text("scope", bytes: 1...32), "scope")
    }
    if body.has("verdict") {
      change.setsVerdict = true
      change.verdict = try Self.term(body.text("verdict", bytes: 1...32), "verdict")
    }
    change.add = try Self.boxes(body, "add")
    change.remove = try Self.boxes(body, "remove")
    change.clear = try Self.boxes(body, "clear")
    change.resets = try body.flag("reset")
    let done = try await context.site.with(command: command).review.decide(change)
    return HTTPResponse(json: done.json(of: command))
  }

  private static func term<Term: ReviewTerm>(_ name: String, _ key: String) throws -> Term {
    guard let term = Term(name: name) else {
      throw Problem(400, "'\(key)' must be one of: \(Term.allNames).")
    }
    return term
  }

  private static func boxes(_ body: JSONFields, _ key: String) throws -> [ReviewBox] {
    try body.objects(key, count: 0...256, keys: ["box", "frame", "frame_width", "frame_height"])
      .map { box in
        try ReviewBox(
          region: box.box(), frameNumber: UInt32(box.number("frame", in: 0...1_000_000)),
          frameWidth: UInt32(box.number("frame_width", in: 0...1_000_000)),
          frameHeight: UInt32(box.number("frame_height", in: 0...1_000_000)))
      }
  }
}
