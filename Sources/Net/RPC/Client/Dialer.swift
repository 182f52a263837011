import Logging

/// A factory of RPC channels (``Channel``) that share their settings, such as the TLS certificate
/// with which this node identifies itself.
///
/// Code that connects to many nodes takes a dialer, so that tests can pass one that uses no
/// sockets.
public struct Dialer: Sendable {
  private let make: @Sendable (Address, PeerExpectation) -> Channel

  public init(_ make: @escaping @Sendable (Address, PeerExpectation) -> Channel) {
    self.make = make
  }

  /// Creates a dialer whose channels use TLS over TCP.
  public init(
    tls: TLSContext, group: EventLoopGroup, logger: Logger,
    limits: ConnectionLimits = ConnectionLimits(), interceptors: [any ClientInterceptor] = []
  ) {
    self.init { address, expectation in
      Channel(
        address: address, tls: tls, expecting: expectation, group: group, logger: logger,
        limits: limits, interceptors: interceptors)
    }
  }

  public func channel(to address: Address, expecting expectation: PeerExpectation) -> Channel {
    make(address, expectation)
  }

  /// Makes a channel that tries several servers in order, and connects to the first that answers.
  ///
  /// - Parameters:
  ///   - expectation: the cluster, role and site that each server must have.
  ///   - returnsToFirst: whether the channel goes back to the first server of the list. If true, it
  ///     gives up a connection to any other server after 3 seconds, and tries the list again.
  ///   - servers: returns the present servers in order of preference. It must not block.
  public func channel(
    expecting expectation: PeerExpectation, returnsToFirst: Bool = false,
    toFirstOf servers: @escaping @Sendable () -> [ServiceClient.Endpoint]
  ) -> Channel {
    let first = servers().first?.address ?? Address(host: expectation.role.rawValue, port: 0)
    return Channel(
      StandIns(
        dialer: self, expectation: expectation, returnsToFirst: returnsToFirst, servers: servers),
      like: make(first, expectation))
  }
}

/// Servers that stand in for each other.
struct StandIns: Sendable {
  let dialer: Dialer
  let expectation: PeerExpectation
  let returnsToFirst: Bool
  let servers: @Sendable () -> [ServiceClient.Endpoint]
  /// The destinations that were used before. They are reused, because a connector keeps its TLS
  /// session, and runs one lookup at a time.
  private(set) var known: [ServiceClient.Endpoint: Destination] = [:]

  var names: [String] { servers().map(\.address.description) }

  mutating func destinations() -> [Destination] {
    let present = servers()
    known = known.filter { present.contains($0.key) }
    for server in present where known[server] == nil {
      var named = PeerExpectation(
        cluster: expectation.cluster, role: expectation.role, node: server.node,
        site: expectation.site)
      named.needsOwnVersion = expectation.needsOwnVersion
      known[server] = dialer.channel(to: server.address, expecting: named).destination
    }
    return present.compactMap { known[$0] }
  }
}
