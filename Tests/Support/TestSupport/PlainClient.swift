import Base
import Glibc
import TestScheduling
import Testing

/// A TCP connection to this machine without encryption.
public final class PlainClient: Sendable {
  private let descriptor: Int32

  public struct Failure: Error { let code: Int32 }

  public init(port: UInt16) throws {
    descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = port.bigEndian
    address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    let result = withUnsafePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
    guard result == 0 else { throw Failure(code: errno) }
  }

  deinit { close(descriptor) }

  public func send(_ text: String) {
    let bytes = Array(text.utf8)
    _ = Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL))
  }

  public func endSending() { shutdown(descriptor, Int32(SHUT_WR)) }

  /// Reads until the server closes the connection. It waits on a thread that may block.
  public func readToEnd() async -> String {
    let wait = Wait(for: "the server to close the connection")
    defer { wait.end() }
    return await withTaskCancellationHandler {
      await blocking { [self] in
        var all = [UInt8]()
        var buffer = [UInt8](repeating: 0, count: 64 << 10)
        while case let count = recv(descriptor, &buffer, buffer.count, 0), count > 0 {
          all += buffer.prefix(count)
        }
        return String(decoding: all, as: UTF8.self)
      }
    } onCancel: {
      shutdown(descriptor, Int32(SHUT_RDWR))
    }
  }

  /// Sends a request to a new connection and returns the whole answer.
  public static func ask(_ request: String, port: UInt16) async throws -> String {
    let client = try PlainClient(port: port)
    client.send(request)
    return await client.readToEnd()
  }
}
