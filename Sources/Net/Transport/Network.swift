/// How the nodes of a cluster reach each other: sockets in daemons, links in simulations. Channels
/// and servers take it from their ``EventLoopGroup``.
package protocol Network: Sendable {
  func connector(to address: Address, tls: TLSContext) -> any Connector
  /// Takes the address for a server with these credentials. May block to look up the host.
  func listener(
    at address: Address, tls: TLSContext, on loop: EventLoop
  ) throws(TransportError) -> any NetworkListener
}

/// An address at which a server takes connections. Its methods are called on its loop.
package protocol NetworkListener: Sendable {
  var port: UInt16 { get }
  func start(owner: any ListenerOwner)
  func close()
}

/// TLS over the machine's TCP.
package struct SocketNetwork: Network {
  package init() {}

  package func connector(to address: Address, tls: TLSContext) -> any Connector {
    SocketConnector(address: address, tls: tls)
  }

  package func listener(
    at address: Address, tls: TLSContext, on loop: EventLoop
  ) throws(TransportError) -> any NetworkListener {
    try Listener(address: address, loop: loop)
  }
}
