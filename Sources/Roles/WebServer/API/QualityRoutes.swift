import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// The route that ranks series by how likely their labels or files are wrong.
struct QualityRoutes {
  let context: RequestContext

  func review() async throws -> HTTPResponse {
    let parameters = try context.parameters(Parameters.filters + ["key", "all"])
    let key = Label.key(from: try parameters.text("key") ?? Label.diagnosis)
    guard (1...Label.maximumKeyBytes).contains(key.utf8.count), key != Label.report else {
      throw Problem(400, "'key' must be the key of a label, such as diagnosis.")
    }
    let showsAll = try parameters.flag("all")
    let body = try await context.body(keys: ["cases"], maximumBytes: 2 << 20)
    let ids = body.has("cases") ? try body.ids("cases", count: 1...50_000) : []
    guard ids.isEmpty || Parameters.filters.allSatisfy({ parameters.all($0).isEmpty }) else {
      throw Problem(400, "Give either cases or filters.")
    }
    let (rows, summary) = try await context.site.quality(
      QualityRequest(key: key, ids: ids, filter: try parameters.filter()))
    return HTTPResponse(json: [
      "key": .string(key), "series": JSONValue(summary.series),
      "unembedded": JSONValue(summary.unembedded), "compared": JSONValue(summary.compared),
      "agreeing": JSONValue(summary.agreeing), "values": JSONValue(summary.values),
      "keys": JSONValue(summary.keys),
      "cases": .list(rows.filter { showsAll || !$0.issues.isEmpty }.map(\.json)),
    ])
  }
}

extension QualityCase {
  fileprivate var json: JSONObject {
    [
      "id": .string(seriesID.hex), "patient_id": .string(patientID.hex),
      "file_id": .string(fileID.hex), "frame": JSONValue(frameNumber), "values": JSONValue(values),
    ]
  }
}

extension QualityRow {
  fileprivate var json: JSONObject {
    var json = (subject ?? QualityCase()).json
    json["score"] = .number(Double(scoreMillionths) / 1e6)
    json["suggested"] = .string(suggested)
    json["label_target"] = .string(labelTarget.hex)
    json["issues"] = .list(
      issues.map {
        [
          "kind": .string($0.kind), "score": .number(Double($0.scoreMillionths) / 1e6),
          "detail": .string($0.detail), "others": .list($0.others.map(\.json)),
        ]
      })
    return json
  }
}
