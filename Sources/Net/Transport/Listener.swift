import CSystem
import Glibc

/// Takes the connections of a ``Listener``. All methods are called on the listener's loop.
package protocol ListenerOwner: AnyObject, Sendable {
  func accepted(_ socket: AcceptedSocket)
  /// Tells the owner that the listener accepts no connection for a second, because no descriptors
  /// or memory are left.
  func acceptingPaused()
}

/// A TCP connection that a ``Listener`` has accepted. The receiver must either make a
/// ``ByteTransport`` of it or call ``close()``; otherwise the socket leaks.
package struct AcceptedSocket: Sendable {
  package let descriptor: Int32

  /// The peer's address and port.
  package var peerName: String { SocketTransport.peerName(descriptor) }

  package func close() { sfm_close(descriptor) }

  /// Returns the server's side of a TLS connection over this socket. If there is no memory for it,
  /// closes the socket and returns nil.
  package func transport(tls: TLSContext, on loop: EventLoop) -> ByteTransport? {
    guard let stream = TLSStream(context: tls, descriptor: descriptor) else {
      close()
      return nil
    }
    return SocketTransport(loop: loop, stream: stream, connecting: false)
  }

  /// Returns the server's side of a connection over this socket, without encryption.
  package func plainTransport(on loop: EventLoop) -> ByteTransport {
    SocketTransport(loop: loop, stream: SocketStream(descriptor: descriptor), connecting: false)
  }
}

/// A listening TCP socket. Confined to its loop once it is started.
package final class Listener: DescriptorHandler, @unchecked Sendable {
  /// The TCP port on which the socket listens. If the requested port is 0, the system has chosen
  /// it.
  package let port: UInt16
  private let descriptor: Int32
  private let loop: EventLoop
  private weak var owner: (any ListenerOwner)?
  private var isClosed = false

  private static let backlog: Int32 = 4096
  /// The most connections that are accepted in one round of the loop.
  private static let acceptsPerRound = 64
  private static let pauseMilliseconds: UInt64 = 1000

  package init(address: Address, loop: EventLoop) throws(TransportError) {
    var target = try address.resolve(passive: true)[0]
    let descriptor = sfm_listen(&target, Self.backlog)
    guard descriptor >= 0 else {
      throw TransportError(
        .unreachable, "cannot listen on \(address): \(systemMessage(descriptor))")
    }
    self.descriptor = descriptor
    self.loop = loop
    port = UInt16(clamping: sfm_local_port(descriptor))
  }

  /// Begins to accept connections, and passes each to `owner`. Call it only on the thread of the
  /// listener's event loop.
  ///
  /// - Parameter owner: held weakly. Once it is gone, the next connection closes the listener.
  package func start(owner: any ListenerOwner) {
    self.owner = owner
    let added = loop.add(descriptor, events: EPOLLIN.rawValue, self)
    precondition(added, "epoll refused the listening socket")
  }

  /// Stops listening and closes the socket. Call it only on the loop's thread.
  package func close() {
    guard !isClosed else { return }
    isClosed = true
    loop.remove(descriptor)
    sfm_close(descriptor)
  }

  func descriptorIsReady(_ events: UInt32) {
    guard let owner else {
      close()
      return
    }
    for _ in 0..<Self.acceptsPerRound {
      let accepted = sfm_accept(descriptor)
      if accepted == -EAGAIN { return }
      if [-EMFILE, -ENFILE, -ENOBUFS, -ENOMEM].contains(accepted) {
        pause()
        owner.acceptingPaused()
        return
      }
      // ECONNABORTED and similar errors concern only this connection.
      if accepted >= 0 { owner.accepted(AcceptedSocket(descriptor: accepted)) }
    }
  }

  /// Stops accepting for a second. The connection that cannot be accepted would otherwise wake the
  /// loop again and again.
  private func pause() {
    loop.modify(descriptor, events: 0)
    _ = loop.schedule(afterMilliseconds: Self.pauseMilliseconds) { [self] in
      if !isClosed { loop.modify(descriptor, events: EPOLLIN.rawValue) }
    }
  }

  func loopEnds() { close() }
}
