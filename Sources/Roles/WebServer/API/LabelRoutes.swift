import Base
import Cases
import Enrollment
import HTTP
import ImagePipeline
import Messages

/// The route that changes labels.
struct LabelRoutes {
  let context: RequestContext

  private static let targets = ["id", "case", "digest", "uid", "accession", "patient"]
  private static let maximumChanges = 10_000
  /// The size of the changes in one call, which is half of what a message may have.
  private static let callBytes = 512 << 10

  /// Changes labels, with a result for each change. All changes are checked before the first one is
  /// made.
  func change() async throws -> HTTPResponse {
    let parameters = try context.parameters(["command", "verbatim"])
    let command = try parameters.command()
    let isVerbatim = try parameters.flag("verbatim")
    var rest = try await context.body(keys: ["changes"], maximumBytes: 6 << 20)
      .objects("changes", count: 1...Self.maximumChanges, keys: Self.targets + ["level", "labels"])
      .map(Self.change)[...]
    var results: [JSONObject] = []
    while !rest.isEmpty {
      var sizeBytes = 0
      let changes = rest.prefix(RowLimits.targets).prefix { change in
        defer { sizeBytes += change.encodedByteCount }
        return sizeBytes == 0 || sizeBytes + change.encodedByteCount <= Self.callBytes
      }
      rest = rest.dropFirst(changes.count)
      let reply = try await context.site.call(
        ImageOwnerMethods.setLabels,
        LabelRequest(command: command.bytes, changes: Array(changes), verbatim: isVerbatim))
      guard reply.outcomes.count == changes.count else {
        throw Problem(502, "The owner has not answered for each change.")
      }
      results += try reply.outcomes.map(Self.result)
    }
    return HTTPResponse(json: ["command_id": .string("\(command)"), "results": .list(results)])
  }

  private static func change(_ fields: JSONFields) throws -> LabelChange {
    let key = try fields.choice(among: targets)
    let name: SubjectTarget.Name =
      switch key {
      case "id", "case": .id(try fields.id(key))
      case "digest": .fileDigest(try fields.id(key, bytes: 32))
      case "uid": .uid(try fields.text(key, bytes: 1...64))
      case "patient": .patient(try fields.text(key, bytes: 1...Label.maximumValueBytes))
      default: .accession(try fields.text(key, bytes: 1...64))
      }
    var target = SubjectTarget(name: name, widenedTo: key == "case" ? .series : .unspecified)
    if fields.has("level") {
      let word = try fields.text("level", bytes: 1...16)
      guard let level = SubjectLevel(name: word) else {
        throw Problem(400, "'level' must be patient, study, series or file.")
      }
      target.widenedTo = level
    }
    return LabelChange(target: target, labels: try fields.labels())
  }

  static func result(of outcome: TargetOutcome) throws -> JSONObject {
    var result: JSONObject = [
      "counts": .counts(outcome.counts ?? SubjectCounts()), "changed": .bool(outcome.changed),
      "remark": .string(outcome.remark),
    ]
    if let failure = outcome.failure {
      let problem = Problem(failure.error)
      if problem.endsRequest { throw problem }
      result["problem"] = .object(problem.json)
    }
    return result
  }
}
