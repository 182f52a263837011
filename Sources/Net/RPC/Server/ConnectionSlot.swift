import Messages

/// What one connection takes of its server's limits. Confined to the connection's loop.
final class ConnectionSlot {
  private enum Peer {
    case unknown
    /// The peer has no certificate.
    case anonymous
    case caller(Identity)
  }

  private let configuration: ServerConfiguration
  private let counters: ServerCounters
  private let callers: Callers
  private let anonymous: ServerLoad
  /// The peer's network; nil for a peer in this process.
  private let network: String?
  private var isHandshaking = true
  private var peer = Peer.unknown

  /// Creates the slot of a connection. The server must have counted the connection and its
  /// handshake.
  ///
  /// - Parameter anonymous: the load of all callers without a certificate.
  init(
    _ configuration: ServerConfiguration, _ counters: ServerCounters, _ callers: Callers,
    anonymous: ServerLoad, network: String?
  ) {
    self.configuration = configuration
    self.counters = counters
    self.callers = callers
    self.anonymous = anonymous
    self.network = network
  }

  /// Checks the peer against the limits.
  ///
  /// - Returns: the load that counts the connection's calls.
  func admit(_ identity: Identity?) throws(RPCError) -> ServerLoad {
    guard let identity else { return try admitAnonymous() }
    guard identity.cluster == configuration.cluster else {
      throw RPCError(.refused, "a certificate of cluster '\(identity.cluster)'")
    }
    try checkReservedConnections(identity.role)
    let limit = configuration.maximumConnectionsOfCaller
    guard let load = callers.enter(identity, atMost: limit) else {
      throw RPCError(.tooManyConnectionsOfCaller, "\(identity) has \(limit) connections already")
    }
    peer = .caller(identity)
    return load
  }

  private func admitAnonymous() throws(RPCError) -> ServerLoad {
    let isAdmitted = counters.anonymous.take(
      from: network, atMost: configuration.maximumAnonymousConnections,
      ofNetwork: configuration.maximumAnonymousConnectionsOfNetwork)
    guard isAdmitted else {
      throw RPCError(.tooManyAnonymousConnections, "too many callers without a certificate")
    }
    peer = .anonymous
    return anonymous
  }

  /// Keeps the last connections free for the roles that the configuration names.
  private func checkReservedConnections(_ role: Role) throws(RPCError) {
    let reserved = min(32, configuration.maximumConnections / 8)
    let preferred = configuration.rolesWithReservedConnections
    guard !preferred.isEmpty, !preferred.contains(role),
      counters.open > configuration.maximumConnections - reserved
    else { return }
    throw RPCError(.tooManyConnections, "the server has no connection left for \(role)")
  }

  /// Counts the end of the handshake, when both sides have sent hello.
  func handshakeEnded(resumed: Bool) {
    isHandshaking = false
    if let network { counters.handshakes.giveBack(from: network) }
    counters.ready(resumed: resumed)
  }

  /// Releases all that the connection counts for. Call it once, when the connection has ended and
  /// its last output was sent.
  func giveBack() {
    switch peer {
    case .unknown: break
    case .anonymous: counters.anonymous.giveBack(from: network)
    case .caller(let identity): callers.leave(identity)
    }
    if isHandshaking, let network { counters.handshakes.giveBack(from: network) }
    counters.closed(isHandshaking: isHandshaking)
  }
}
