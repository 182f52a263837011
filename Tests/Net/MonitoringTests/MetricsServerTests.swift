import Base
import TestScheduling
import TestSupport
import Testing
import Transport

@testable import Monitoring

@Suite(.calls) struct MetricsServerTests {
  private let group = EventLoopGroup(count: 1)
  private let request = "GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n"

  private func start(_ collect: @escaping MetricsServer.Collect) throws -> MetricsServer {
    let server = try MetricsServer(
      address: Address(host: "127.0.0.1", port: 0), loop: group.nextLoop(), collect: collect)
    server.start()
    return server
  }

  private static func page(_ value: UInt64 = 1) -> MetricsPage {
    var page = MetricsPage()
    page.gauge("a", "", value)
    return page
  }

  @Test func aScrapeGetsThePage() async throws {
    let server = try start { Self.page() }
    defer { server.close() }
    let answer = try await PlainClient.ask(request, port: server.port)
    #expect(
      answer == """
        HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n\
        Content-Length: 19\r\nConnection: close\r\n\r\n# TYPE a gauge\na 1\n
        """)
  }

  @Test func otherRequestsGetTheirStatus() async throws {
    let server = try start { Self.page() }
    defer { server.close() }
    for (request, status) in [
      ("GET / HTTP/1.1\r\n\r\n", "404 Not Found"),
      ("POST /metrics HTTP/1.1\r\n\r\n", "405 Method Not Allowed"),
      ("nonsense\r\n\r\n", "400 Bad Request"),
      (String(repeating: "a", count: 9000), "431 Request Header Fields Too Large"),
    ] {
      let answer = try await PlainClient.ask(request, port: server.port)
      #expect(answer.hasPrefix("HTTP/1.1 \(status)\r\n"))
    }
    for (path, status) in [("/metrics", "200 OK"), ("/", "404 Not Found")] {
      let head = try await PlainClient.ask("HEAD \(path) HTTP/1.1\r\n\r\n", port: server.port)
      #expect(head.hasPrefix("HTTP/1.1 \(status)\r\n") && head.hasSuffix("\r\n\r\n"))
    }
  }

  @Test func aClientThatHasEndedItsSideGetsTheRefusal() async throws {
    let address = Address(host: "127.0.0.1", port: 0)
    let server = try MetricsServer(address: address, loop: group.nextLoop()) { Self.page() }
    defer { server.close() }
    let client = try PlainClient(port: server.port)
    client.send("GET / HTTP/1.0\r\n\r\n")
    client.endSending()
    server.start()
    #expect(await client.readToEnd().hasPrefix("HTTP/1.1 404"))
  }

  /// The page is larger than the buffers of the sockets.
  @Test func aLargePageArrivesWhole() async throws {
    let server = try start {
      var page = MetricsPage()
      let text = String(repeating: "x", count: 1000)
      for number in 0..<16_000 { page.gauge("a", "", UInt64(7), [(text, "\(number)")]) }
      return page
    }
    defer { server.close() }
    let answer = try await PlainClient.ask(request, port: server.port)
    #expect(answer.utf8.count > 16_000_000)
    #expect(answer.hasSuffix("x=\"15999\"} 7\n"))
  }

  @Test func silentClientsMakeRoomForOthers() async throws {
    let server = try start { Self.page() }
    defer { server.close() }
    let silent = try (0..<3 * MetricsServer.maximumConnections).map { _ in
      let client = try PlainClient(port: server.port)
      client.send("GET ")
      return client
    }
    #expect(try await PlainClient.ask(request, port: server.port).hasSuffix("a 1\n"))
    #expect(await silent[0].readToEnd().isEmpty)
  }

  @Test func simultaneousScrapesShareOneCollection() async throws {
    let (gate, collections) = (Gate(), Locked<UInt64>(0))
    let server = try start {
      let number = collections.withLock { count in
        count += 1
        return count
      }
      await gate.wait()
      return Self.page(number)
    }
    defer { server.close() }
    let clients = try (0..<5).map { _ in try PlainClient(port: server.port) }
    for client in clients { client.send(request) }
    await eventually { collections.withLock { $0 } == 1 }
    // The loop reads all requests that have arrived before it turns to the second of these clients.
    for _ in 0..<2 { _ = try await PlainClient.ask("GET / HTTP/1.1\r\n\r\n", port: server.port) }
    await gate.open()
    for client in clients { #expect(await client.readToEnd().hasSuffix("a 1\n")) }
    #expect(collections.withLock { $0 } == 1)
  }

  @Test func frequentRequestsGetTheSamePage() async throws {
    let collections = Locked<UInt64>(0)
    let server = try start {
      collections.withLock { $0 += 1 }
      return Self.page()
    }
    defer { server.close() }
    for _ in 0..<20 { _ = try await PlainClient.ask(request, port: server.port) }
    #expect(collections.withLock { $0 } < 20)
  }
}
