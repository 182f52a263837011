import CSyslog
import RPC

/// A server that takes syslog messages over TLS (RFC 5425).
public struct SyslogReceiver: Sendable, Equatable {
  public var address: Address
  /// The name or IP address that the receiver's certificate must contain.
  public var serverName: String
  public var authorityFile: String
  /// Invariant: both are nil, or neither.
  public var certificateFile: String?
  public var keyFile: String?

  private static let timeoutMilliseconds: Int32 = 30_000

  public init(address: Address, serverName: String, authorityFile: String) {
    self.address = address
    self.serverName = serverName
    self.authorityFile = authorityFile
  }

  /// Blocks until the receiver has read all bytes. Reads the files anew, so they can be replaced.
  func send(_ bytes: [UInt8]) throws(RPCError) {
    var reason = [CChar](repeating: 0, count: 256)
    let isSent = sfm_syslog_send(
      address.host, "\(address.port)", serverName, authorityFile, certificateFile, keyFile, bytes,
      bytes.count, Self.timeoutMilliseconds, &reason, reason.count)
    if isSent == 1 { return }
    let text = reason.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
    throw RPCError(.unavailable, "\(address): \(String(decoding: text, as: UTF8.self))")
  }
}
