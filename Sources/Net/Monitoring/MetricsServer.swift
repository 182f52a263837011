import Base
import Transport

/// Answers GET /metrics over HTTP, without encryption.
package final class MetricsServer: @unchecked Sendable {
  package typealias Collect = @Sendable () async -> MetricsPage

  /// The most connections, and the time in which one must have its answer.
  static let maximumConnections = 16
  static let answerMilliseconds: UInt64 = 20_000
  /// How long a page is used again, so that frequent requests cost the daemon little.
  private static let pageMilliseconds: UInt64 = 1000

  /// The port in use. It differs from the configured one if that is 0.
  package var port: UInt16 { server.port }
  private let loop: EventLoop
  private let server: HTTPServer
  private let collect: Collect
  // The properties below are confined to the loop.
  /// Connections whose answer is being collected, once for all of them.
  private var waiting: [HTTPConnection] = []
  private var isCollecting = false
  /// The last answer, while it may be used again.
  private var latest: HTTPResponse?

  /// Listens on the address. The lookup of its host may block.
  package init(
    address: Address, loop: EventLoop, collect: @escaping Collect
  ) throws(TransportError) {
    self.loop = loop
    self.collect = collect
    server = try HTTPServer(
      address: address, loop: loop, maximumConnections: Self.maximumConnections,
      answerMilliseconds: Self.answerMilliseconds)
  }

  package func start() { server.startOnLoop { [weak self] in self?.answer($0, to: $1) } }

  /// Stops listening and closes all connections.
  package func close() { server.close() }

  private func answer(_ connection: HTTPConnection, to request: HTTPRequest) {
    guard request.path == "/metrics" else {
      connection.send(HTTPResponse(.notFound))
      return
    }
    guard ["GET", "HEAD"].contains(request.method) else {
      connection.send(HTTPResponse(.methodNotAllowed))
      return
    }
    if let latest {
      connection.send(latest)
      return
    }
    waiting.append(connection)
    connection.onOver.append { [weak self] in self?.waiting.removeAll { $0 === connection } }
    guard !isCollecting else { return }
    isCollecting = true
    Task(executorPreference: loop) { [self] in
      let page = await collect()
      loop.execute { [self] in sendAll(page) }
    }
  }

  private func sendAll(_ page: MetricsPage) {
    let response = HTTPResponse(
      type: "text/plain; version=0.0.4; charset=utf-8", body: Array(page.text.utf8))
    latest = response
    _ = loop.schedule(afterMilliseconds: Self.pageMilliseconds) { [weak self] in
      self?.latest = nil
    }
    let ready = waiting
    (waiting, isCollecting) = ([], false)
    for connection in ready { connection.send(response) }
  }
}
