import Logging

/// A server that a ``Channel`` may connect to.
struct Destination: Sendable {
  let connector: any Connector
  let expectation: PeerExpectation
}

/// Connects to the first of several servers that answers, in the manner of RFC 8305.
///
/// The next server is tried when one fails, or when its head start has passed. So a machine that
/// is switched off costs no timeout. The object is confined to its loop.
final class ConnectionRace: @unchecked Sendable {
  typealias Outcome = Result<(connection: Connection, place: Int), RPCError>

  static let headStartMilliseconds: UInt64 = 1000

  private let destinations: [Destination]
  private let suspect: String?
  private let loop: EventLoop
  private let limits: ConnectionLimits
  private let logger: Logger
  /// The callback for the outcome; nil once the race is decided.
  private var done: ((Outcome) -> Void)?
  /// Gets the transport of each attempt, or nil if an attempt fails before it has one.
  private let attempted: (ByteTransport?) -> Void
  private var started = 0
  private var timer: TimerID?
  /// The running attempts and, below, the failed ones, by the index of their destination.
  private var running: [Int: Connection] = [:]
  private var failures: [Int: RPCError] = [:]

  /// Prepares a race, which ``startNext()`` begins.
  ///
  /// - Parameter suspect: the address of a server that has just failed. It gets no head start.
  init(
    _ destinations: [Destination], suspect: String?, loop: EventLoop, limits: ConnectionLimits,
    logger: Logger, attempted: @escaping (ByteTransport?) -> Void,
    done: @escaping (Outcome) -> Void
  ) {
    precondition(!destinations.isEmpty, "a race needs a destination")
    self.destinations = destinations
    self.suspect = suspect
    self.loop = loop
    self.limits = limits
    self.logger = logger
    self.attempted = attempted
    self.done = done
  }

  func startNext() {
    loop.cancel(timer.take())
    guard done != nil, started < destinations.count else { return }
    let place = started
    let connector = destinations[place].connector
    started += 1
    if started < destinations.count {
      let headStart = connector.name == suspect ? 0 : Self.headStartMilliseconds
      timer = loop.schedule(afterMilliseconds: headStart) { [self] in startNext() }
    }
    connector.endpoints { [self] found in
      loop.execute { [self] in
        switch found {
        case .success(let endpoints): connect(place, to: endpoints[...])
        case .failure(let error):
          attempted(nil)
          failed(place, RPCError(error), remaining: [])
        }
      }
    }
  }

  private func connect(_ place: Int, to endpoints: ArraySlice<Endpoint>) {
    guard done != nil, let endpoint = endpoints.first else { return }
    let destination = destinations[place]
    let transport: ByteTransport
    do throws(TransportError) {
      transport = try destination.connector.transport(to: endpoint, on: loop)
    } catch {
      attempted(nil)
      return failed(place, RPCError(error), remaining: endpoints.dropFirst())
    }
    attempted(transport)
    let connection = Connection(
      loop: loop, side: .client, transport: transport, limits: limits, logger: logger)
    connection.admit = { destination.expectation.refusal(of: $0) }
    connection.onReady = { [self, unowned connection] peer in
      guard destination.expectation.needsOwnVersion,
        connection.peerHello?.siteVersion != limits.siteVersion
      else { return won(place) }
      let node = peer?.node ?? "the daemon"
      connection.cut(RPCError(.otherVersion, "\(node) has another version than this program"))
    }
    connection.onClosed = { [self] error in
      var error = error
      error.message = "\(destination.connector.name): \(error.message)"
      failed(place, error, remaining: endpoints.dropFirst())
    }
    running[place] = connection
    connection.start()
    guard let timeout = limits.connectMilliseconds else { return }
    _ = loop.schedule(afterMilliseconds: timeout) { [weak connection, weak transport] in
      guard transport?.isConnecting == true else { return }
      connection?.cut(RPCError(.handshakeTimeout, "its machine does not answer"))
    }
  }

  private func won(_ place: Int) {
    guard let connection = running.removeValue(forKey: place), let done = done.take() else {
      return
    }
    loop.cancel(timer.take())
    for other in exchange(&running, with: [:]).values {
      other.cut(RPCError(.cancelled, "another server has answered"))
    }
    done(.success((connection, place)))
  }

  private func failed(_ place: Int, _ failure: RPCError, remaining: ArraySlice<Endpoint>) {
    running[place] = nil
    guard remaining.isEmpty else { return connect(place, to: remaining) }
    failures[place] = failure
    guard failures.count == destinations.count else { return startNext() }
    let all = destinations.indices.compactMap { failures[$0] }
    // A server that is down may return, so callers should retry even if another one refuses them.
    // But a revoked key stays revoked at all servers.
    var error =
      all.first(where: \.isCallerRevoked) ?? all.first { $0.code == .unavailable } ?? failure
    error.message = all.map(\.message).joined(separator: "; ")
    done.take()?(.failure(error))
  }
}
