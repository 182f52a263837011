import Base
import Transport

/// The part of a daemon that takes HTTP requests. The simulator has one without threads.
package protocol HTTPListener: Sendable {
  func start()
  func reload(_ tls: HTTPServer.TLS) throws(HTTPError)
  func drain(for gracePeriod: Duration) async
}

/// An HTTP/1.1 server on libmicrohttpd. Each request is answered in a task, which is cancelled
/// when its connection ends.
package final class HTTPServer: HTTPListener, ListenerOwner {
  /// A function that answers one HTTP request.
  package typealias Handler = @Sendable (HTTPRequest) async -> HTTPResponse

  /// A certificate chain and its key, as PEM.
  package struct TLS: Sendable, Equatable {
    let certificate: [UInt8]
    let key: SecretBytes

    package init(certificate: [UInt8], key: SecretBytes) {
      self.certificate = certificate
      self.key = key
    }
  }

  private struct State {
    /// The running engines. The last one takes new connections, and earlier ones have older
    /// certificates.
    var engines: [HTTPEngine] = []
    var tls: TLS?
  }

  /// The TCP port on which the server listens. If the configured port is 0, the system has chosen
  /// it.
  package let port: UInt16
  private let loop: EventLoop
  private let listener: Listener
  private let connections: HTTPConnections
  private let makeEngine: @Sendable (TLS?) throws(HTTPError) -> HTTPEngine
  private let state: Locked<State>

  /// Creates an HTTP server that listens on `address` and answers requests with `handler`.
  /// Resolving the address's host name may block.
  ///
  /// If `tls` is nil, the server speaks unencrypted HTTP. If a new connection exceeds
  /// `maximumConnections`, the server closes the one that has been idle longest.
  package init(
    address: Address, loop: EventLoop, tls: TLS? = nil, maximumConnections: Int,
    handler: @escaping Handler
  ) throws {
    let connections = HTTPConnections(maximum: maximumConnections)
    makeEngine = { tls throws(HTTPError) in
      // Dropped connections take a moment to end.
      try HTTPEngine(tls: tls, connections, limit: 4 * maximumConnections, handler)
    }
    let engine = try makeEngine(tls)
    do { listener = try Listener(address: address, loop: loop) } catch {
      engine.stop()
      throw error
    }
    self.loop = loop
    self.connections = connections
    port = listener.port
    state = Locked(State(engines: [engine], tls: tls))
  }

  /// Throws if the certificate and its key cannot be used.
  package static func check(_ tls: TLS) throws(HTTPError) {
    try HTTPEngine(tls: tls, HTTPConnections(maximum: 1), limit: 1) { _ in HTTPResponse() }.stop()
  }

  package func start() { loop.execute { [self] in listener.start(owner: self) } }

  /// Uses another certificate for new connections. If this throws, the old one stays in use.
  package func reload(_ tls: TLS) throws(HTTPError) {
    if state.withLock({ $0.tls == tls }) { return }
    let engine = try makeEngine(tls)
    state.withLock { state in
      if state.engines.isEmpty { return engine.stop() }
      state.engines.append(engine)
      state.tls = tls
    }
  }

  /// Stops listening, waits at most `gracePeriod` for running handlers, and then closes all
  /// connections.
  package func drain(for gracePeriod: Duration) async {
    loop.execute { [self] in listener.close() }
    let deadline = Instant.now + gracePeriod
    repeat {
      // The last answer needs a moment to reach its socket.
      do { try await Runtime.clock.sleep(for: .milliseconds(20)) } catch { break }
    } while !connections.areIdle && Instant.now < deadline
    close()
  }

  /// Stops listening and closes all connections.
  package func close() {
    loop.execute { [self] in listener.close() }
    connections.endAll()
    for engine in state.withLock({ exchange(&$0.engines, with: []) }) { engine.stop() }
  }

  package func acceptingPaused() {}

  package func accepted(_ socket: AcceptedSocket) {
    // The lock keeps the engine from stopping meanwhile.
    state.withLock { state in
      if let engine = state.engines.last { engine.add(socket.descriptor) } else { socket.close() }
    }
  }
}
