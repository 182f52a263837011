import Base
import Glibc

/// A blocking connection to a Unix socket of a system service.
public final class LocalSocket: Sendable {
  /// The type of a Unix socket.
  public enum Kind: Sendable { case stream, datagram }

  private let descriptor: Int32
  private let path: String

  /// Connects to a Unix socket.
  ///
  /// - Parameters:
  ///   - kind: whether the socket carries a stream or datagrams.
  ///   - path: the socket's file, or "@" followed by a name in Linux's abstract socket namespace.
  ///   - timeoutSeconds: how long connecting, and each later send or receive, may block before it
  ///     fails with ETIMEDOUT.
  public init(_ kind: Kind, at path: String, timeoutSeconds: Int) throws(DiskError) {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    let name =
      path.utf8.first == UInt8(ascii: "@")
      ? [0] + Array(path.utf8.dropFirst()) : Array(path.utf8) + [0]
    guard name.count <= MemoryLayout.size(ofValue: address.sun_path) else {
      throw DiskError(.open, path, code: ENAMETOOLONG)
    }
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: name) }
    let type = kind == .stream ? SOCK_STREAM : SOCK_DGRAM
    let descriptor = socket(AF_UNIX, Int32(type.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard descriptor >= 0 else { throw DiskError(.open, path) }
    var limit = timeval(tv_sec: timeoutSeconds, tv_usec: 0)
    for option in [SO_SNDTIMEO, SO_RCVTIMEO] {
      setsockopt(descriptor, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
    }
    let length = socklen_t(MemoryLayout<sa_family_t>.size + name.count)
    let result = withUnsafePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { connect(descriptor, $0, length) }
    }
    guard result == 0 else {
      let error = Self.lastError(.open, path)
      close(descriptor)
      throw error
    }
    self.descriptor = descriptor
    self.path = path
  }

  deinit { close(descriptor) }

  public func send(_ bytes: [UInt8]) throws(DiskError) {
    var rest = bytes[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes {
        Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
      }
      guard count >= 0 || errno == EINTR else { throw Self.lastError(.write, path) }
      rest = rest.dropFirst(max(0, count))
    }
  }

  /// Closes the sending side of a Unix stream socket, and blocks until the service at the other end
  /// closes its side too. Throws if the service has left bytes unread, or if it sends any. After
  /// the error ETIMEDOUT, another call continues the wait.
  public func finish() throws(DiskError) {
    assertMayBlock("waiting for \(path)")
    shutdown(descriptor, Int32(SHUT_WR))
    var byte: UInt8 = 0
    var count: Int
    repeat { count = recv(descriptor, &byte, 1, 0) } while count < 0 && errno == EINTR
    if count < 0 { throw Self.lastError(.write, path) }
    if count > 0 { throw DiskError(.write, path, code: EPROTO) }
  }

  /// Throws if the service has closed the stream. Does not wait.
  public func checkOpen() throws(DiskError) {
    guard Glibc.send(descriptor, "", 0, Int32(MSG_NOSIGNAL)) == 0 else {
      throw Self.lastError(.write, path)
    }
  }

  private static func lastError(_ operation: DiskError.Operation, _ path: String) -> DiskError {
    DiskError(operation, path, code: errno == EAGAIN ? ETIMEDOUT : errno)
  }
}
