import Base
import RPC

/// The table `[web]` of the configuration.
public struct WebSettings: Sendable {
  /// The server's name for browsers, and the PEM files that prove it.
  public struct TLS: Sendable {
    let host: String
    let certificatePath: String
    let keyPath: String

    public init(host: String, certificatePath: String, keyPath: String) {
      (self.host, self.certificatePath, self.keyPath) = (host, certificatePath, keyPath)
    }

    /// Blocks on the disk.
    func credentials(trusting authorityPEM: String) throws -> Credentials {
      let chain = try PrivateFile.read(certificatePath, maximumBytes: 1 << 20, secret: false)
      let key = try PrivateFile.read(keyPath, maximumBytes: 1 << 20)
      return Credentials(
        certificatePEM: String(decoding: chain, as: UTF8.self),
        privateKeyPEM: String(decoding: key, as: UTF8.self), authorityPEM: authorityPEM)
    }
  }

  let listen: Address
  let tls: TLS?
  let ohifFolder: String?

  /// Nil if other machines could reach the address without TLS.
  public init?(listen: Address, tls: TLS?, ohifFolder: String?) {
    guard tls != nil || ["127.0.0.1", "::1"].contains(listen.host) else { return nil }
    (self.listen, self.tls, self.ohifFolder) = (listen, tls, ohifFolder)
  }

  /// The value of the field Host, as browsers write it.
  func host(named name: String? = nil, port: UInt16) -> String {
    let text = "\(Address(host: tls?.host.lowercased() ?? name ?? listen.host, port: port))"
    return port == (tls == nil ? 80 : 443) ? String(text.dropLast(":\(port)".count)) : text
  }
}
