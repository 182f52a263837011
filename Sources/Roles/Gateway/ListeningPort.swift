import RPC

/// A TCP port at which the gateway takes connections of the hospital's systems.
final class ListeningPort: ListenerOwner {
  private let listener: Listener
  private let context: GatewayContext
  private let accept: @Sendable (AcceptedSocket) -> Void

  /// The most connections of one protocol that are not admitted yet.
  static let maximumUnadmitted = 64

  /// Opens the port. The lookup of host names may block.
  ///
  /// - Parameter accept: takes each connection, on the gateway's event loop.
  init(
    _ protocolName: String, at address: Address, _ context: GatewayContext,
    accept: @escaping @Sendable (AcceptedSocket) -> Void
  ) throws {
    do { listener = try Listener(address: address, loop: context.loop) } catch {
      throw RPCError(.unavailable, "\(protocolName): \(error)")
    }
    self.context = context
    self.accept = accept
  }

  var number: UInt16 { listener.port }

  func start() { context.loop.execute { self.listener.start(owner: self) } }
  func close() { context.loop.execute { self.listener.close() } }

  func accepted(_ socket: AcceptedSocket) { accept(socket) }
  func acceptingPaused() { context.warn("cannot accept: too many open files", [:]) }

  /// Returns the connection that must make room for a new one: the oldest of the host that has the
  /// most. Returns nil if there is room.
  ///
  /// - Parameter unadmitted: the connections that are not admitted, oldest first.
  static func surplus<Connection>(among unadmitted: [Connection], host: (Connection) -> String)
    -> Connection?
  {
    guard unadmitted.count >= maximumUnadmitted else { return nil }
    return Dictionary(grouping: unadmitted, by: host).values.max { $0.count < $1.count }?[0]
  }
}

extension AcceptedSocket {
  /// Returns the server's side of the connection, with TLS if there is a context. Returns nil, and
  /// closes the socket, if there is no memory.
  func transport(on loop: EventLoop, tls: TLSContext?) -> ByteTransport? {
    guard let tls else { return plainTransport(on: loop) }
    return transport(tls: tls, on: loop)
  }
}
