import Base
import Cases
import HTTP
import Messages
import SiteClient

/// The routes that show patients and their doubts, and decide who is who.
struct PatientRoutes {
  let context: RequestContext

  private var patients: Patients { context.site.patients }

  func show() async throws -> HTTPResponse {
    guard let name = try context.parameters(["name"]).text("name") else {
      throw Problem(400, "The parameter 'name' is missing.")
    }
    return HTTPResponse(json: ["patients": .list(try await patients.find(name).map(\.json))])
  }

  func doubts() async throws -> HTTPResponse {
    let parameters = try context.parameters(["limit", "studies"])
    let found = try await patients.doubts(
      limit: UInt32(try parameters.number("limit", in: 1...100_000) ?? 0),
      withStudies: try parameters.text("studies") == nil || parameters.flag("studies"))
    return HTTPResponse(json: [
      "doubts": .list(found.doubts.map(\.json)), "more": .bool(found.hasMore),
      "withheld": JSONValue(found.withheld), "studies": .list(found.studies.map(\.json)),
    ])
  }

  func change() async throws -> HTTPResponse {
    let command = try context.parameters(["command"]).command()
    let body = try await context.body(keys: ["act", "subjects", "to", "preview"])
    let names = try body.texts("subjects", count: 1...RowLimits.targets)
    let isPreview = try body.flag("preview")
    let plan: PatientPlan
    let act = try body.text("act", bytes: 1...16)
    switch (act, body.has("to")) {
    case ("merge", false): plan = try await patients.plan(merging: names)
    case ("split", false): plan = try await patients.plan(splitting: names)
    case ("move", true):
      plan = try await patients.plan(moving: names, to: body.text("to", bytes: 1...1024))
    default:
      guard let answer = PatientAct(answer: act), !body.has("to") else {
        throw Problem(
          400,
          "'act' must be merge, split, move, confirm, accept or reject, and only a move has 'to'.")
      }
      plan = try await patients.plan(answering: names, with: answer)
    }
    var json = plan.json
    if !isPreview {
      let done = try await context.site.with(command: command).patients.carryOut(plan)
      for member in done.json.members { json[member.key] = member.value }
    }
    return HTTPResponse(json: json)
  }
}
