import Base
import Monitoring
import Transport

extension HTTPServer {
  package static let maximumMetricsConnections = 16

  /// Creates a server that answers GET /metrics and /ready, without encryption. Resolving the host
  /// name of `address` may block.
  ///
  /// `collect` returns the page for /metrics, which is reused for a second. `obstacle` returns why
  /// the node is not ready, or nil if it is ready; /ready then has the status 503 or 200.
  package static func metrics(
    address: Address, loop: EventLoop, collect: @escaping @Sendable () async -> MetricsPage,
    obstacle: @escaping @Sendable () async -> String?
  ) throws -> HTTPServer {
    let pages = MetricsCache(collect)
    return try HTTPServer(
      address: address, loop: loop, maximumConnections: maximumMetricsConnections
    ) { request in
      guard ["/metrics", "/ready"].contains(request.path) else {
        return HTTPResponse(status: 404, text: "not found\n")
      }
      guard ["GET", "HEAD"].contains(request.method) else {
        var refusal = HTTPResponse(status: 405)
        refusal.fields["Allow"] = "GET, HEAD"
        return refusal
      }
      if request.path == "/ready" {
        let obstacle = await obstacle()
        return HTTPResponse(status: obstacle == nil ? 200 : 503, text: "\(obstacle ?? "ready")\n")
      }
      return HTTPResponse(type: "text/plain; version=0.0.4; charset=utf-8", text: await pages.text)
    }
  }
}

/// Shares a page among the requests of one second, so that frequent requests cost little.
private actor MetricsCache {
  private let collect: @Sendable () async -> MetricsPage
  private var latest: Task<String, Never>?
  /// The time until which `latest` is reused; nil while it runs.
  private var expiry: Instant?

  init(_ collect: @escaping @Sendable () async -> MetricsPage) { self.collect = collect }

  var text: String {
    get async {
      if let latest, expiry.map({ .now < $0 }) ?? true { return await latest.value }
      let task = Task { [collect] in await collect().text }
      latest = task
      expiry = nil
      defer { expiry = .now + .seconds(1) }
      return await task.value
    }
  }
}
