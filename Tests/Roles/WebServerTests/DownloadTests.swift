import Base
import HTTP
import TestScheduling
import TestSupport
import Testing
import Transport

@testable import WebServer

/// Downloads over real connections.
@Suite(.calls) struct DownloadTests {
  /// The unread parts of twelve calls exceed the window of the connection to the user's daemon.
  @Test func closedDownloadsLeaveTheConnectionToTheDaemonFree() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    let ids = (0..<2).map { FileID(marking: sha256([$0])).bytes }
    site.daemons.state.withLock {
      $0.files[ids[0]] = [UInt8](repeating: 1, count: 5 << 20)
      $0.files[ids[1]] = Array("the next file".utf8)
    }
    let downloads = Locked((begun: 0, ended: 0))
    let group = EventLoopGroup(count: 1)
    let server = try HTTPServer(
      address: Address(host: "127.0.0.1", port: 0), loop: group.nextLoop(), maximumConnections: 4
    ) { request in
      var response = await Dispatcher(web: site.web).answer(request)
      guard request.fields["connection"] == nil, case .stream(_, let produce) = response.body
      else { return response }
      // The first piece never ends, so the client closes while the server waits for it.
      response.body = .stream(sizeBytes: nil) { write in
        defer { downloads.withLock { $0.ended += 1 } }
        try await produce { piece in
          downloads.withLock { $0.begun += 1 }
          while true { try await write(piece) }
        }
      }
      return response
    }
    server.start()
    defer { server.close() }
    func head(_ id: [UInt8]) -> String {
      "GET /api/files?id=\(id.hex) HTTP/1.1\r\nHost: cases.example\r\n"
        + session.map { "\($0): \($1)\r\n" }.joined()
    }
    for number in 1...12 {
      do {
        let client = try PlainClient(port: server.port)
        client.send(head(ids[0]) + "\r\n")
        await eventually { downloads.withLock { $0.begun } == number }
        withExtendedLifetime(client) {}
      }
      await eventually { downloads.withLock { $0.ended } == number }
    }
    let answer = try await PlainClient.ask(
      head(ids[1]) + "Connection: close\r\n\r\n", port: server.port)
    #expect(answer.hasPrefix("HTTP/1.1 200") && answer.contains("the next file"))
    await site.stop()
  }
}
