import Base
import TestScheduling
import TestSupport
import Testing
import Transport

@testable import HTTP

@Suite(.calls) struct HTTPServerTests {
  private let group = EventLoopGroup(count: 1)

  private func start(_ handler: @escaping HTTPServer.Handler) throws -> HTTPServer {
    let server = try HTTPServer(
      address: Address(host: "127.0.0.1", port: 0), loop: group.nextLoop(), maximumConnections: 4,
      handler: handler)
    server.start()
    return server
  }

  private static func echo(_ request: HTTPRequest) async -> HTTPResponse {
    guard let body = try? await request.body.collect(maximumBytes: 1 << 20) else {
      return HTTPResponse(status: 413)
    }
    let query = request.query.map { "\($0.name):\($0.value)" }
    return HTTPResponse(
      text: "<\(request.path) \(query) \(request.cookie("b") ?? "") \(body.count)>")
  }

  @Test func oneConnectionServesSeveralRequests() async throws {
    let server = try start(Self.echo)
    defer { server.close() }
    let answer = try await PlainClient.ask(
      "POST /a%20b?x=1+2&x=%26 HTTP/1.1\r\nHost: a\r\nCookie: ab=1; b=2\r\n"
        + "Content-Length: 300000\r\n\r\n" + String(repeating: "x", count: 300_000)
        + "POST /c HTTP/1.1\r\nHost: a\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
        + "3\r\nabc\r\n0\r\n\r\n", port: server.port)
    #expect(answer.contains(#"</a b ["x:1 2", "x:&"] 2 300000>"#) && answer.hasSuffix("</c []  3>"))
  }

  @Test func aLargeBodyIsRefusedBeforeItIsSent() async throws {
    let server = try start(Self.echo)
    defer { server.close() }
    let head = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9000000000\r\n\r\n"
    #expect(try await PlainClient.ask(head, port: server.port).hasPrefix("HTTP/1.1 413"))
  }

  @Test func aHandlerLearnsThatTheBodyHasBrokenOff() async throws {
    let seen = Locked<[String]>([])
    let server = try start { request in
      do {
        while try await request.body.next() != nil { seen.withLock { $0 = ["piece"] } }
        seen.withLock { $0.append("end") }
      } catch { seen.withLock { $0.append("\(error)") } }
      return HTTPResponse()
    }
    defer { server.close() }
    let client = try PlainClient(port: server.port)
    client.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nabc")
    await eventually { seen.withLock { $0.count } == 1 }
    client.endSending()
    await eventually { seen.withLock { $0.count } == 2 }
    #expect(seen.withLock { $0 } == ["piece", "brokenOff"])
  }

  @Test(arguments: [false, true]) func onlyAWholeStreamHasItsLastChunk(fails: Bool) async throws {
    let server = try start { _ in
      HTTPResponse(
        .stream(sizeBytes: nil) { write in
          try await write([UInt8](repeating: 120, count: 200_000))
          if fails { throw CancellationError() }
        })
    }
    defer { server.close() }
    let answer = try await PlainClient.ask(
      "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n", port: server.port)
    #expect(answer.hasSuffix("x\r\n0\r\n\r\n") != fails)
    #expect(fails || answer.utf8.count { $0 == 120 } >= 200_000)
  }

  @Test func aStreamWaitsForItsReaderAndEndsWithTheServer() async throws {
    let pieces = Locked(0)
    let hasEnded = Locked(false)
    let server = try start { _ in
      HTTPResponse(
        .stream(sizeBytes: nil) { write in
          defer { hasEnded.withLock { $0 = true } }
          for _ in 0..<1000 {
            try await write([UInt8](repeating: 0, count: 1 << 20))
            pieces.withLock { $0 += 1 }
          }
        })
    }
    let client = try PlainClient(port: server.port)
    client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
    await eventually { pieces.withLock { $0 } > 0 }
    server.close()
    await eventually { hasEnded.withLock { $0 } }
    #expect(pieces.withLock { $0 } < 100)
    _ = await client.readToEnd()
  }

  enum Ending: CaseIterable { case complete, failed, closed, head }

  @Test(arguments: Ending.allCases)
  func aStreamThatHoldsItsRequestIsReleased(ending: Ending) async throws {
    final class Source: Sendable {
      let request: HTTPRequest
      let released: @Sendable () -> Void

      init(_ request: HTTPRequest, released: @escaping @Sendable () -> Void) {
        self.request = request
        self.released = released
      }

      deinit { released() }
    }
    let steps = Locked<[String]>([])
    let server = try start { request in
      steps.withLock { $0.append("began") }
      let source = Source(request) { steps.withLock { $0.append("released") } }
      return HTTPResponse(
        .stream(sizeBytes: nil) { write in
          repeat { try await write(Array(source.request.path.utf8)) } while ending == .closed
          if ending == .failed { throw CancellationError() }
        })
    }
    defer { server.close() }
    do {
      let client = try PlainClient(port: server.port)
      client.send("\(ending == .head ? "HEAD" : "GET") / HTTP/1.1\r\nHost: a\r\n\r\n")
      await eventually { steps.withLock { $0.count } >= (ending == .closed ? 1 : 2) }
      withExtendedLifetime(client) {}
    }
    await eventually { steps.withLock { $0 } == ["began", "released"] }
  }

  @Test func silentClientsDoNotPushOutARunningRequest() async throws {
    let gate = Gate()
    let hasBegun = Locked(false)
    let server = try start { request in
      hasBegun.withLock { $0 = true }
      if request.path == "/slow" { await gate.wait() }
      return HTTPResponse(text: "done")
    }
    defer { server.close() }
    let client = try PlainClient(port: server.port)
    client.send("GET /slow HTTP/1.0\r\n\r\n")
    await eventually { hasBegun.withLock { $0 } }
    let silent = try (0..<8).map { _ in try PlainClient(port: server.port) }
    // The server takes this one after the silent ones.
    await eventually {
      (try? await PlainClient.ask("GET / HTTP/1.0\r\n\r\n", port: server.port))?.hasSuffix("done")
        == true
    }
    defer { withExtendedLifetime(silent) {} }
    await gate.open()
    #expect(await client.readToEnd().hasSuffix("done"))
  }

  @Test func aHandlerIsCancelledWhenItsClientIsGone() async throws {
    let isCancelled = Locked(false)
    let clock = ManualClock()
    let server = try start { _ in
      try? await clock.sleep(for: .seconds(1))
      isCancelled.withLock { $0 = Task.isCancelled }
      return HTTPResponse()
    }
    defer { server.close() }
    let client = try PlainClient(port: server.port)
    client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
    client.endSending()
    #expect(await client.readToEnd().isEmpty)
    await eventually { isCancelled.withLock { $0 } }
  }

  @Test func aKeyThatIsNoneIsRefused() {
    #expect(throws: HTTPError.cannotStart) {
      try HTTPServer.check(HTTPServer.TLS(certificate: [65], key: SecretBytes([66])))
    }
  }
}
