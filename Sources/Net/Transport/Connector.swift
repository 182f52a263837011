import Base
import CSystem

/// One address at which a ``Connector`` can try to reach its server.
package enum Endpoint: Sendable {
  case socket(sfm_address)
  /// An address without a socket, such as one in a simulated network. Only the ``Connector`` that
  /// has returned the number knows its meaning.
  case number(Int)
}

/// Finds the addresses of one server, and creates connections (``ByteTransport``) to them.
package protocol Connector: Sendable {
  /// The server's address, for messages.
  var name: String { get }
  /// Finds the addresses to try, in order. Calls `done` once, on any thread.
  func endpoints(_ done: @escaping @Sendable (Result<[Endpoint], TransportError>) -> Void)
  /// Creates a connection to one address of the server, which connects when it is started. Call it
  /// on the thread of `loop`.
  func transport(to endpoint: Endpoint, on loop: EventLoop) throws(TransportError) -> ByteTransport
}

/// Creates TCP connections to one server, with or without TLS. All of them must be created on the
/// same event loop, because they share a TLS session that is not thread-safe.
package final class SocketConnector: Connector, @unchecked Sendable {
  private let address: Address
  private let tls: TLSContext?
  private let session = TLSSession()
  private let lookups = BlockingQueue()

  /// Creates a connector to the server at `address`.
  ///
  /// - Parameter tls: nil connects without encryption.
  package init(address: Address, tls: TLSContext?) {
    self.address = address
    self.tls = tls
  }

  package var name: String { address.description }

  package func endpoints(_ done: @escaping @Sendable (Result<[Endpoint], TransportError>) -> Void) {
    if let addresses = address.numeric() {
      done(.success(addresses.map { .socket($0) }))
      return
    }
    // A silent name server blocks the lookup for long, so neither the loop nor the pool may run it.
    lookups.submit { [address] in
      done(
        Result { () throws(TransportError) in
          try address.resolve(passive: false).map { .socket($0) }
        })
    }
  }

  package func transport(to endpoint: Endpoint, on loop: EventLoop) throws(TransportError)
    -> ByteTransport
  {
    guard case .socket(var target) = endpoint else {
      preconditionFailure("an endpoint of another connector")
    }
    let descriptor = sfm_connect(&target)
    guard descriptor >= 0 else {
      throw TransportError(
        .unreachable, "cannot connect to \(address): \(systemMessage(descriptor))")
    }
    let stream: SocketStream? =
      if let tls { TLSStream(context: tls, descriptor: descriptor, session: session) } else {
        SocketStream(descriptor: descriptor)
      }
    guard let stream else {
      sfm_close(descriptor)
      throw TransportError(.unreachable, "cannot connect to \(address): no memory")
    }
    return SocketTransport(loop: loop, stream: stream, connecting: true)
  }
}
