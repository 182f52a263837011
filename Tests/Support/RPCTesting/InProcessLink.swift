import RPC

/// Two ends of a connection within this process, and one lane for each direction.
///
/// Each end is confined to the loop of its side, and so are the properties of that side.
final class InProcessLink: @unchecked Sendable {
  let name: String
  let clientIdentity: Identity?
  /// The server's identity. The client knows it once the link is accepted.
  private(set) var serverIdentity: Identity?
  let toServer: Lane
  let toClient: Lane
  private let clientLoop: EventLoop
  /// Confined to the client's loop.
  private var client: InProcessTransport?
  /// The loop that serves the connection. It is set when the first parcel arrives.
  private var serverLoop: EventLoop?
  /// Confined to the server's loop.
  private var server: InProcessTransport?
  private var findListener: (() -> InProcessListener?)?

  /// - Parameter listener: finds the listener. Called once, when the link is opened.
  init(
    name: String, clientIdentity: Identity?, clientLoop: EventLoop, toServer: Lane, toClient: Lane,
    listener: @escaping () -> InProcessListener?
  ) {
    self.name = name
    self.clientIdentity = clientIdentity
    self.clientLoop = clientLoop
    self.toServer = toServer
    self.toClient = toClient
    findListener = listener
    // The ends hold the link, and the link holds the lanes.
    toServer.deliver = { [weak self] in self?.deliverToServer($0) }
    toClient.deliver = { [weak self] in self?.deliverToClient($0) }
  }

  /// Creates the client's end. Called on the client's loop.
  func makeClient() -> InProcessTransport {
    let end = InProcessTransport(loop: clientLoop, link: self, isClient: true)
    client = end
    return end
  }

  /// Whether both ends are closed, or the only one.
  var isOver: Bool { client == nil && server == nil }

  private func deliverToServer(_ parcel: Parcel) {
    if case .open = parcel {
      let listener = findListener?()
      findListener = nil
      do throws(TransportError) {
        guard let listener, let server = listener.server else { throw Server.notListening }
        let loop = try server.loopForConnection()
        serverLoop = loop
        Self.later(on: loop) { [self] in accept(listener, server, loop) }
      } catch {
        toClient.send(.failed(error))
      }
    } else if let serverLoop {
      Self.later(on: serverLoop) { [self] in server?.receive(parcel) }
    }
  }

  private func accept(_ listener: InProcessListener, _ server: Server, _ loop: EventLoop) {
    guard clientIdentity != nil || listener.allowsAnonymousClients else {
      toClient.send(
        .failed(
          TransportError(.handshakeFailed, "the server requires a certificate")))
      return
    }
    serverIdentity = listener.identity
    let end = InProcessTransport(loop: loop, link: self, isClient: false)
    self.server = end
    server.serve(end)
  }

  private func deliverToClient(_ parcel: Parcel) {
    Self.later(on: clientLoop) { [self] in client?.receive(parcel) }
  }

  /// Defers the action, because a socket does not answer either while it is written to.
  private static func later(on loop: EventLoop, _ action: @escaping @Sendable () -> Void) {
    if loop.inLoop { loop.executeAtRoundEnd(action) } else { loop.execute(action) }
  }

  /// Called on that end's loop.
  func endIsClosed(isClient: Bool) {
    if isClient { client = nil } else { server = nil }
  }

  /// Breaks the connection for one end. For simulations, in which all loops share a thread.
  func fail(isClient: Bool, _ error: TransportError) {
    guard let loop = isClient ? clientLoop : serverLoop else { return }
    loop.execute { [self] in (isClient ? client : server)?.receive(.failed(error)) }
  }
}

/// A server and its identity.
struct InProcessListener: Sendable {
  /// Nil if its owner has released it. Connections are then refused.
  weak var server: Server?
  let identity: Identity
  var allowsAnonymousClients = false
}
