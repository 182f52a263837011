import Base
import Monitoring
import TestScheduling
import TestSupport
import Testing
import Transport

@testable import HTTP

@Suite(.calls) struct MetricsServerTests {
  private let group = EventLoopGroup(count: 1)
  private let request = "GET /metrics HTTP/1.0\r\n\r\n"

  private func start(
    obstacle: String? = nil, _ collect: @escaping @Sendable () async -> MetricsPage
  ) throws -> HTTPServer {
    let server = try HTTPServer.metrics(
      address: Address(host: "127.0.0.1", port: 0), loop: group.nextLoop(), collect: collect
    ) { obstacle }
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
      answer.hasPrefix("HTTP/1.1 200 OK") && answer.hasSuffix("\r\n\r\n# TYPE a gauge\na 1\n"))
    #expect(answer.contains("Content-Type: text/plain; version=0.0.4; charset=utf-8\r\n"))
    for (line, status) in [("GET /", 404), ("POST /metrics", 405), ("HEAD /metrics", 200)] {
      let answer = try await PlainClient.ask("\(line) HTTP/1.0\r\n\r\n", port: server.port)
      #expect(answer.hasPrefix("HTTP/1.1 \(status) ") && !answer.contains("gauge"))
    }
  }

  @Test(arguments: [(nil, 200), ("behind", 503)] as [(String?, Int)])
  func readinessNamesItsObstacle(obstacle: String?, status: Int) async throws {
    let server = try start(obstacle: obstacle) { Self.page() }
    defer { server.close() }
    let answer = try await PlainClient.ask("GET /ready HTTP/1.0\r\n\r\n", port: server.port)
    #expect(answer.hasPrefix("HTTP/1.1 \(status)") && answer.hasSuffix("\(obstacle ?? "ready")\n"))
  }

  @Test func silentClientsMakeRoomForOthers() async throws {
    let server = try start { Self.page() }
    defer { server.close() }
    let silent = try (0..<3 * HTTPServer.maximumMetricsConnections).map { _ in
      let client = try PlainClient(port: server.port)
      client.send("GET ")
      return client
    }
    defer { withExtendedLifetime(silent) {} }
    // Connections that arrive together are counted in any order, so one attempt may be dropped.
    await eventually {
      (try? await PlainClient.ask(request, port: server.port))?.hasSuffix("a 1\n") == true
    }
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
