/// Why a transport ended, or could not be created.
package struct TransportError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The kind of a transport's failure.
  package enum Cause: Sendable {
    /// The address is not known, or nothing accepts connections there.
    case unreachable
    /// The operating system has no room for another socket.
    case noResources
    case peerClosed
    /// The peer closed the connection during the handshake.
    case handshakeAborted
    /// TLS refused the peer, or the peer's certificate cannot be used.
    case handshakeFailed
    /// TLS failed after the handshake.
    case tlsFailed
    case certificateRevoked
    case loopEnded
  }

  package let cause: Cause
  package let message: String

  package init(_ cause: Cause, _ message: String) {
    self.cause = cause
    self.message = message
  }

  package var description: String { message }
}
