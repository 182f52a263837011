import Base
import HTTP
import ImagePipeline
import Messages
import RPC

/// The routes for removal, history and undo. The owner applies the rules and the budget for
/// removals.
struct ChangeRoutes {
  let context: RequestContext

  /// The most changes that an answer lists. It still counts all.
  private static let maximumEntries = 1000

  func remove() async throws -> HTTPResponse {
    let command = try context.parameters(["command"]).command()
    let ids = try await context.body(keys: ["cases"]).ids("cases", count: 1...RowLimits.targets)
    let reply = try await context.site.call(
      ImageOwnerMethods.remove,
      RemoveRequest(command: command.bytes, targets: ids.map { SubjectTarget(name: .id($0)) }))
    return HTTPResponse(json: [
      "command_id": .string("\(command)"),
      "results": .list(try reply.outcomes.map(LabelRoutes.result)),
    ])
  }

  func history() async throws -> HTTPResponse {
    _ = try context.parameters([])
    let id = try context.id()
    // Check first that the person may see the case, because the owner also answers for withheld
    // patients.
    _ = try await context.site.mainSeries(of: id)
    let found = try await context.site.stream(
      ImageOwnerMethods.history, ChangeSelection(target: SubjectTarget(name: .id(id))), Self.collect
    )
    return HTTPResponse(json: ["changes": .list(found.reply.entries.map(Self.json))])
  }

  func undo() async throws -> HTTPResponse {
    _ = try context.parameters([])
    let digits = try await context.body(keys: ["command"]).text("command", bytes: 12...32)
    // A stolen token must not take back the work of others.
    var request = UndoRequest(
      selection: ChangeSelection(commandDigits: digits, person: context.site.person.node))
    let planned = try await context.site.stream(
      ImageOwnerMethods.undo, request, seconds: 3600, Self.collect)
    guard planned.count > 0 else {
      throw Problem(
        404, "This command has nothing that you can undo.",
        advice: "It may be undone already, too old, or that of another person.")
    }
    request.plan = planned.reply.plan
    let done = try await context.site.stream(
      ImageOwnerMethods.undo, request, seconds: 3600, Self.collect)
    return HTTPResponse(json: [
      "command_id": .string(done.reply.command.hex), "undone": JSONValue(done.count - done.staying),
      "staying": JSONValue(done.staying),
      "obstacles": JSONValue(done.obstacles.sorted()),
    ])
  }

  private struct Changes {
    /// The last reply, with the latest entries of all replies.
    var reply = HistoryReply()
    var count = 0
    var staying = 0
    var obstacles: Set<String> = []
  }

  private static func collect<Request>(_ call: ClientCall<Request, HistoryReply>) async throws
    -> Changes
  {
    var all = Changes()
    while var next = try await call.receiveMessage() {
      let obstacles = next.entries.map(\.obstacle).filter { !$0.isEmpty }
      all.count += next.entries.count
      all.staying += obstacles.count
      if all.obstacles.count < 10 { all.obstacles.formUnion(obstacles) }
      next.entries = Array((all.reply.entries + next.entries).suffix(maximumEntries))
      all.reply = next
    }
    return all
  }

  private static func json(_ entry: HistoryEntry) -> JSONObject {
    [
      "command_id": .string(entry.command.hex), "person": .string(entry.person),
      "time": .time(entry.timeMilliseconds),
      "level": .string(Subject(entry.subject)?.level.name ?? ""), "change": .string(entry.change),
    ]
  }
}
