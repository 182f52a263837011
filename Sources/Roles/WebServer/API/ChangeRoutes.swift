import Base
import HTTP
import Messages
import SiteClient
import SiteMessages

/// The routes for removal, history and undo. The owner applies the rules and the budget for
/// removals.
struct ChangeRoutes {
  let context: RequestContext

  /// The most changes that an answer lists. It still counts all.
  private static let maximumEntries = 1000
  /// The size of the digest of an undo's plan.
  private static let planBytes = 32

  func remove() async throws -> HTTPResponse {
    let command = try context.parameters(["command"]).command()
    let ids = try await context.body(keys: ["cases"]).ids("cases", count: 1...RowLimits.targets)
    let outcomes = try await context.site.with(command: command)
      .remove(ids.map { SubjectTarget(name: .id($0)) })
    return HTTPResponse(json: [
      "command_id": .string("\(command)"), "results": .list(try outcomes.map(LabelRoutes.result)),
    ])
  }

  func history() async throws -> HTTPResponse {
    _ = try context.parameters([])
    let selection = ChangeSelection(target: SubjectTarget(name: .id(try context.id())))
    let found = try await context.site.history(selection, keeping: Self.maximumEntries)
    return HTTPResponse(json: ["changes": .list(found.reply.entries.map(Self.json))])
  }

  func undo() async throws -> HTTPResponse {
    _ = try context.parameters([])
    let body = try await context.body(keys: ["command", "preview", "plan"])
    let digits = try body.text("command", bytes: 12...32)
    let isPreview = try body.flag("preview")
    var confirmed: [UInt8]?
    if body.has("plan") { confirmed = try body.id("plan", bytes: Self.planBytes) }
    // A stolen token must not take back the work of others.
    let selection = ChangeSelection(commandDigits: digits, person: context.site.person.node)
    let planned = try await context.site.undo(selection, keeping: 0)
    guard planned.count > 0 else {
      throw Problem(
        404, "This command has nothing that you can undo.",
        advice: "It may be undone already, too old, or that of another person.")
    }
    if isPreview {
      var answer = planned.json(undone: 0)
      answer["preview"] = .object(planned.preview)
      return HTTPResponse(json: answer)
    }
    let done = try await context.site.undo(
      selection, plan: confirmed ?? planned.reply.plan, keeping: 0)
    return HTTPResponse(json: done.json(undone: done.count - done.staying))
  }

  private static func json(_ entry: HistoryEntry) -> JSONObject {
    [
      "command_id": .string(entry.command.hex), "person": .string(entry.person),
      "time": .time(entry.timeMilliseconds),
      "level": .string(Subject(entry.subject)?.level.name ?? ""), "change": .string(entry.change),
    ]
  }
}

extension PastChanges {
  fileprivate func json(undone: Int) -> JSONObject {
    [
      "command_id": .string(reply.command.hex), "undone": JSONValue(undone),
      "staying": JSONValue(staying), "obstacles": JSONValue(obstacles.sorted()),
    ]
  }

  fileprivate var preview: JSONObject {
    func json(_ files: Files) -> JSONValue {
      .object(["files": JSONValue(files.count), "series": JSONValue(files.series.count)])
    }
    return [
      "plan": .string(reply.plan.hex), "removes": json(leaving), "restores": json(returning),
      "other_changes": JSONValue(others),
    ]
  }
}
