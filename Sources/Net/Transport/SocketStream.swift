import Glibc

/// The bytes of a connected, nonblocking socket, without encryption. ``TLSStream`` adds that.
/// Confined to its loop.
class SocketStream {
  enum Outcome: Equatable {
    case done(Int)
    case wantsRead
    case wantsWrite
    case closed
    case failed(TransportError)
  }

  enum Peer: Equatable {
    /// The peer has no certificate of the cluster.
    case anonymous
    case uri(String)
    case unreadable(String)
  }

  let descriptor: Int32
  private var unsent: [UInt8] = []

  init(descriptor: Int32) { self.descriptor = descriptor }

  /// The number of bytes that were written, but that the socket has not accepted.
  var unsentBytes: Int { unsent.count }

  func handshake() -> Outcome { .done(1) }

  /// Returns who the peer is. Call it after the handshake.
  func peer() -> Peer { .anonymous }

  func read(into buffer: UnsafeMutableRawBufferPointer) -> Outcome {
    let count = recv(descriptor, buffer.baseAddress!, buffer.count, 0)
    return count > 0 ? .done(count) : count == 0 ? .closed : Self.failure(or: .wantsRead)
  }

  /// Takes all bytes, and keeps what the socket does not accept.
  ///
  /// - Parameter more: whether others follow at once.
  func write(_ bytes: UnsafeRawBufferPointer, more: Bool) -> Outcome {
    var sent = 0
    if unsent.isEmpty {
      let flags = Int32(MSG_NOSIGNAL | (more ? MSG_MORE : 0))
      sent = Glibc.send(descriptor, bytes.baseAddress, bytes.count, flags)
    }
    if sent < 0, case let failure = Self.failure(or: .wantsWrite), failure != .wantsWrite {
      return failure
    }
    unsent += bytes.dropFirst(max(0, sent))
    return .done(1)
  }

  /// Sends the bytes that were kept.
  func send() -> Outcome {
    if unsent.isEmpty { return .done(1) }
    let sent = Glibc.send(descriptor, unsent, unsent.count, Int32(MSG_NOSIGNAL))
    guard sent >= 0 else { return Self.failure(or: .wantsWrite) }
    unsent = Array(unsent[sent...])
    return unsent.isEmpty ? .done(1) : .wantsWrite
  }

  private static func failure(or waiting: Outcome) -> Outcome {
    switch errno {
    case EAGAIN, EINTR: waiting
    case ECONNRESET, EPIPE: .closed
    case let code: .failed(TransportError(.unreachable, systemMessage(-code)))
    }
  }
}
