import Base
import DaemonSupport
import HTTP
import RPC

/// The settings of web.toml beside those of every daemon.
struct WebSettings: Sendable {
  var listen: Address
  /// The origin that browsers use, without a last slash.
  var url: String
  /// The root of the site's OHIF, without a last slash.
  var viewerURL: String?
  var tlsFiles: (certificate: String, key: String)?
  var idleTimeout = Duration.hours(2)

  var isSecure: Bool { url.hasPrefix("https://") }

  /// Reads and checks the certificate and its key, or returns nil without TLS. Blocks on the disk.
  func readCertificate() throws -> HTTPServer.TLS? {
    guard let tlsFiles else { return nil }
    var key = try Runtime.disk.readSecret(tlsFiles.key, maximumBytes: 1 << 20)
    defer { zero(&key) }
    let tls = HTTPServer.TLS(
      certificate: try Runtime.disk.read(tlsFiles.certificate, maximumBytes: 1 << 20),
      key: SecretBytes(key))
    do { try HTTPServer.check(tls) } catch {
      throw RPCError(
        .failedPrecondition, "\(tlsFiles.key) is not the key of \(tlsFiles.certificate), as PEM")
    }
    return tls
  }
}

extension WebSettings {
  init(_ file: ConfigurationFile) throws(ConfigurationError) {
    let listen = try file.address("http_listen")
    guard let url = try file.optionalOrigin("url") else {
      throw file.invalid("url", "is missing; name the address that browsers use")
    }
    self.init(listen: listen, url: url)
    let idleMinutes = UInt64(try file.integer("idle_minutes", default: 120, in: 1...600))
    idleTimeout = Duration.seconds(60 * idleMinutes)
    if let viewer = try file.optionalString("viewer_url") {
      guard
        ["https://", "http://127.0.0.1:", "http://localhost:"].contains(where: viewer.hasPrefix),
        !viewer.contains(where: "?# ".contains)
      else { throw file.invalid("viewer_url", "must be like \"https://viewer.example.org/ohif\"") }
      viewerURL = viewer.hasSuffix("/") ? String(viewer.dropLast()) : viewer
    }
    if file.has("certificate_file") || file.has("key_file") {
      tlsFiles = (try file.absolutePath("certificate_file"), try file.absolutePath("key_file"))
      guard isSecure else { throw file.invalid("url", "must begin with https://") }
    } else if !["127.0.0.1", "::1"].contains(listen.host) {
      throw file.invalid(
        "http_listen", "use 127.0.0.1 or [::1], or set certificate_file and key_file for TLS")
    }
  }
}
