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
  /// The size of the digest of an undo's plan.
  private static let planBytes = 32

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
    let body = try await context.body(keys: ["command", "preview", "plan"])
    let digits = try body.text("command", bytes: 12...32)
    let isPreview = try body.flag("preview")
    var confirmed: [UInt8]?
    if body.has("plan") { confirmed = try body.id("plan", bytes: Self.planBytes) }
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
    if isPreview {
      var answer = planned.json(undone: 0)
      answer["preview"] = .object(planned.preview)
      return HTTPResponse(json: answer)
    }
    request.plan = confirmed ?? planned.reply.plan
    let done = try await context.site.stream(
      ImageOwnerMethods.undo, request, seconds: 3600, Self.collect)
    return HTTPResponse(json: done.json(undone: done.count - done.staying))
  }

  /// A number of files, and the series that they belong to.
  private struct Files {
    var count = 0
    var series: Set<SeriesID> = []

    mutating func add(_ files: UInt32, of id: SeriesID?) {
      guard files > 0 else { return }
      count += Int(files)
      if let id { series.insert(id) }
    }

    var json: JSONObject { ["files": JSONValue(count), "series": JSONValue(series.count)] }
  }

  private struct Changes {
    /// The last reply, with the latest entries of all replies.
    var reply = HistoryReply()
    var count = 0
    var staying = 0
    var obstacles: Set<String> = []
    /// The files that an undo removes.
    var leaving = Files()
    /// The files that an undo restores.
    var returning = Files()
    /// The number of changes that an undo takes back without removing or restoring a file.
    var others = 0

    func json(undone: Int) -> JSONObject {
      [
        "command_id": .string(reply.command.hex), "undone": JSONValue(undone),
        "staying": JSONValue(staying), "obstacles": JSONValue(obstacles.sorted()),
      ]
    }

    var preview: JSONObject {
      [
        "plan": .string(reply.plan.hex), "removes": .object(leaving.json),
        "restores": .object(returning.json), "other_changes": JSONValue(others),
      ]
    }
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
      for entry in next.entries where entry.obstacle.isEmpty {
        all.leaving.add(entry.addedFiles, of: SeriesID(entry.series))
        all.returning.add(entry.removedFiles, of: SeriesID(entry.series))
        if entry.addedFiles == 0, entry.removedFiles == 0 { all.others += 1 }
      }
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
