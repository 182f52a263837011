import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// The routes for the HL7 messages that wait in the spool of a gateway.
struct MessageRoutes {
  let context: RequestContext

  private static let numbers: ClosedRange<UInt64> = 1...1 << 53

  func list() async throws -> HTTPResponse {
    let gateway = try context.parameters(["gateway"]).text("gateway") ?? ""
    let status = try await call(PacsGatewayMethods.gatewayStatus, Empty(), at: gateway)
    let messages = status.messages ?? MessageStatus()
    return HTTPResponse(json: [
      "refused": .list(messages.refused.map(\.json)),
      "refused_count": JSONValue(messages.refusedCount),
      "waiting": .list(messages.waiting.map(\.json)),
      "waiting_count": JSONValue(messages.waitingCount),
    ])
  }

  func retry() async throws -> HTTPResponse {
    try await apply(PacsGatewayMethods.retryRefused, needsNumber: false, done: "queued")
  }

  func discard() async throws -> HTTPResponse {
    try await apply(PacsGatewayMethods.discardRefused, needsNumber: true, done: "discarded")
  }

  private func apply(
    _ method: Method<RefusedSelection, RefusedCount>, needsNumber: Bool, done: String
  ) async throws -> HTTPResponse {
    _ = try context.parameters([])
    let body = try await context.body(keys: ["gateway", "number"])
    let gateway = try body.text("gateway", bytes: 1...127)
    let numbers =
      try needsNumber || body.has("number") ? [body.number("number", in: Self.numbers)] : []
    let count = try await call(method, RefusedSelection(numbers: numbers), at: gateway)
    guard count.messages >= numbers.count else {
      throw Problem(404, "No such message waits any more.")
    }
    return HTTPResponse(json: [done: JSONValue(count.messages)])
  }

  private func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, at gateway: String
  ) async throws -> Reply {
    guard let channel = context.web.site.gateway(gateway) else {
      throw Problem(404, "The site has no such gateway.", advice: "Health lists the daemons.")
    }
    defer { channel.close() }
    do {
      return try await context.site.calling(channel).call(method, request, seconds: 15)
    } catch let error as RPCError where [.unavailable, .deadlineExceeded].contains(error.code) {
      // An installation that is older than this route may not allow the connection.
      throw Problem(
        503, "The gateway does not answer the web server.",
        advice: "Use 'sfmedir admin pacs status', or let the web server reach the gateway's port.")
    }
  }
}
