import Base
import Logging
import RPC

/// Connects servers and channels of one process without sockets, for tests of services.
///
/// Everything above the transport is the same as over a socket: frames, flow control, deadlines,
/// permissions, refusals of peers of another cluster or role. There is no TLS; both sides are given
/// their identities.
public final class InProcessNetwork: Sendable {
  private let listeners = InProcessListeners()

  public init() {}

  /// Makes a server reachable at the address until it is shut down. The server must not be started.
  ///
  /// - Parameter allowsAnonymousClients: whether callers without an identity may connect. They
  ///   reach open methods only.
  /// - Throws: UNAVAILABLE if another server listens there.
  public func listen(
    _ server: Server, as identity: Identity, at address: Address,
    allowsAnonymousClients: Bool = false
  ) throws(RPCError) {
    try listeners.add(
      InProcessListener(
        server: server, identity: identity, allowsAnonymousClients: allowsAnonymousClients),
      at: address)
  }

  /// Creates a channel to the server that listens at the address when the channel connects.
  ///
  /// - Parameter identity: the caller; nil for one without a certificate.
  public func channel(
    to address: Address, as identity: Identity?, expecting expectation: PeerExpectation,
    group: EventLoopGroup, logger: Logger, limits: ConnectionLimits = ConnectionLimits()
  ) -> Channel {
    let connector = InProcessConnector(name: "\(address) in process") { [listeners] loop in
      InProcessLink(
        name: "\(address) in process", clientIdentity: identity, clientLoop: loop,
        toServer: Lane(), toClient: Lane()
      ) { listeners.find(address) }
    }
    return Channel(
      address: address, connector: connector, expecting: expectation, loop: group.nextLoop(),
      logger: logger, limits: limits)
  }

  /// Creates channels of one identity.
  public func dialer(
    as identity: Identity?, group: EventLoopGroup, logger: Logger,
    limits: ConnectionLimits = ConnectionLimits()
  ) -> Dialer {
    Dialer { [self] address, expectation in
      channel(
        to: address, as: identity, expecting: expectation, group: group, logger: logger,
        limits: limits)
    }
  }
}

/// The listeners by address.
final class InProcessListeners: Sendable {
  private let byAddress = Locked<[Address: InProcessListener]>([:])

  func add(_ listener: InProcessListener, at address: Address) throws(RPCError) {
    let isFree = byAddress.withLock { all in
      if let other = all[address]?.server, !other.isShutDown { return false }
      all[address] = listener
      return true
    }
    if !isFree {
      throw RPCError(.unavailable, "cannot listen on \(address): another server does")
    }
  }

  func find(_ address: Address) -> InProcessListener? { byAddress.withLock { $0[address] } }
}

/// Creates links to one address.
struct InProcessConnector: Connector {
  let name: String
  let makeLink: @Sendable (EventLoop) -> InProcessLink

  func endpoints(_ done: @escaping @Sendable (Result<[Endpoint], TransportError>) -> Void) {
    done(.success([.number(0)]))
  }

  func transport(to endpoint: Endpoint, on loop: EventLoop) throws(TransportError) -> ByteTransport
  {
    makeLink(loop).makeClient()
  }
}
