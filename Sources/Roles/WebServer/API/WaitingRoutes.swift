import Base
import Cases
import HTTP
import SiteClient
import SiteMessages

/// The routes for the results and merges that wait for their pictures, and need a person.
struct WaitingRoutes {
  let context: RequestContext

  func list() async throws -> HTTPResponse {
    _ = try context.parameters([])
    return HTTPResponse(json: [
      "reports": .list(try await context.site.troubledReports().map(\.json))
    ])
  }

  func drop() async throws -> HTTPResponse {
    _ = try context.parameters([])
    let digits = try await context.body(keys: ["id"]).text("id", bytes: 32...32)
    guard try await context.site.dropWaiting([JSONFields.id(digits, "id", 16)]) == [true] else {
      throw Problem(404, "No such report waits any more.")
    }
    return HTTPResponse(json: ["dropped": JSONValue(1)])
  }
}

extension WaitingReport {
  fileprivate var json: JSONObject {
    [
      "id": .string(id.hex), "accession": .string(accession), "patient_ids": JSONValue(patientIDs),
      "is_merge": .bool(isMerge), "reason": .string(reason),
      "received_at_milliseconds": JSONValue(receivedAtMilliseconds),
      "expires_at_milliseconds": JSONValue(expiresAtMilliseconds),
    ]
  }
}
