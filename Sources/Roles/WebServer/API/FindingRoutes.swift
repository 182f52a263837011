import Base
import Cases
import HTTP
import Messages
import SiteClient
import SiteMessages

/// The routes for the findings that the search learns from reports.
struct FindingRoutes {
  let context: RequestContext

  func describe() async throws -> HTTPResponse {
    _ = try context.parameters([])
    return try await answer(after: nil)
  }

  func change() async throws -> HTTPResponse {
    _ = try context.parameters([])
    let actions = ["text", "delete", "restore"]
    let body = try await context.body(keys: ["name"] + actions, maximumBytes: 16 << 10)
    let name = try body.text("name", bytes: 1...FindingDefinition.maximumNameBytes)
    let action = try body.choice(among: actions)
    if action == "text" {
      let words = try body.text(action, bytes: 1...FindingDefinition.maximumWordsBytes)
      return try await answer(after: .save(FindingDefinition(name: name, words: words)))
    }
    guard try body.flag(action) else { throw Problem(400, "'\(action)' must be true.") }
    return try await answer(after: action == "delete" ? .remove(name) : .restore(name))
  }

  private func answer(after change: FindingsRequest.Change?) async throws -> HTTPResponse {
    let reply = try await context.site.findings(after: change)
    var json = reply.cardsJSON
    json["findings"] = .list(reply.definitions.map(\.json))
    return HTTPResponse(json: json)
  }
}
