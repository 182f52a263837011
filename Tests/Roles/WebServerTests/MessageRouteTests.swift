import Base
import HTTP
import TestScheduling
import Testing

@testable import WebServer

/// The HL7 messages that wait at a gateway.
@Suite(.calls) struct MessageRouteTests {
  private let message = #"{"gateway":"gateway-1","number":7}"#

  @Test func anUploaderSeesRetriesAndDiscardsAMessageInHerOwnName() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link("uploader"))
    let list = await site.ask("GET /api/messages?gateway=gateway-1", session)
    #expect(list.json.objects("refused")?.map { $0.string("reason") } == ["wrong character set"])
    let retried = await site.ask("POST /api/messages/retry", session, json: message)
    #expect(retried.json.integer("queued") == 1)
    let discarded = await site.ask("POST /api/messages/discard", session, json: message)
    #expect(discarded.json.integer("discarded") == 1)
    #expect(site.calls.withLock { $0 } == ["anna by web-1", "anna by web-1"])

    for (json, status) in [
      (#"{"gateway":"gateway-1"}"#, 400), (#"{"gateway":"gateway-1","number":8}"#, 404),
      (#"{"gateway":"gateway-2","number":7}"#, 404),
    ] {
      #expect(await site.ask("POST /api/messages/discard", session, json: json).status == status)
    }
    await site.stop()
  }

  @Test func aReaderMayNeitherSeeNorChangeMessages() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link("reader"))
    #expect(await site.ask("GET /api/messages?gateway=gateway-1", session).status == 403)
    for verb in ["retry", "discard"] {
      #expect(await site.ask("POST /api/messages/\(verb)", session, json: message).status == 403)
    }
    await site.stop()
  }
}
