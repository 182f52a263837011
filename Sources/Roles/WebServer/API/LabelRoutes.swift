import Base
import Cases
import Dicom
import Enrollment
import HTTP
import Messages
import SiteMessages

/// The route that changes labels.
struct LabelRoutes {
  let context: RequestContext

  private static let targets = ["id", "case", "digest", "uid", "accession", "patient"]
  private static let maximumChanges = 10_000

  /// Changes labels, with a result for each change. All changes are checked before the first one is
  /// made.
  func change() async throws -> HTTPResponse {
    let parameters = try context.parameters(["command", "verbatim"])
    let command = try parameters.command()
    let isVerbatim = try parameters.flag("verbatim")
    let changes = try await context.body(keys: ["changes"], maximumBytes: 6 << 20)
      .objects("changes", count: 1...Self.maximumChanges, keys: Self.targets + ["level", "labels"])
      .map(Self.change)
    let results = try await context.site.with(command: command).label(changes, verbatim: isVerbatim)
      .map(Self.result)
    return HTTPResponse(json: ["command_id": .string("\(command)"), "results": .list(results)])
  }

  private static func change(_ fields: JSONFields) throws -> LabelChange {
    let key = try fields.choice(among: targets)
    let name: SubjectTarget.Name =
      switch key {
      case "id", "case": .id(try fields.id(key))
      case "digest": .fileDigest(try fields.id(key, bytes: 32))
      case "uid": .uid(try fields.text(key, bytes: 1...DicomUID.maximumBytes).withoutOuterBlanks)
      case "patient":
        .patient(try fields.text(key, bytes: 1...Label.maximumValueBytes).withoutOuterBlanks)
      default: .accession(try fields.text(key, bytes: 1...DicomUID.maximumBytes).withoutOuterBlanks)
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
