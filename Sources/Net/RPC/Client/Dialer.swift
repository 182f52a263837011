import Logging

/// Creates channels under a node's identity.
///
/// Code that connects to many nodes takes a dialer, so that tests can pass one that uses no
/// sockets.
public struct Dialer: Sendable {
  private let make: @Sendable (Address, PeerExpectation) -> Channel

  public init(_ make: @escaping @Sendable (Address, PeerExpectation) -> Channel) {
    self.make = make
  }

  /// Creates channels over TLS.
  public init(
    tls: TLSContext, group: EventLoopGroup, logger: Logger,
    limits: ConnectionLimits = ConnectionLimits()
  ) {
    self.init { address, expectation in
      Channel(
        address: address, tls: tls, expecting: expectation, group: group, logger: logger,
        limits: limits)
    }
  }

  public func channel(to address: Address, expecting expectation: PeerExpectation) -> Channel {
    make(address, expectation)
  }
}
