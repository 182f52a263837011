import Glibc

/// An IP address, or a network such as "10.1.0.0/16". IPv4 is mapped into IPv6.
struct Network: Sendable {
  private let address: UInt128
  private let hostBits: Int

  init?(_ text: String) {
    let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
    let width = parts[0].utf8.contains(UInt8(ascii: ":")) ? 128 : 32
    var bytes = [UInt8](repeating: 0, count: 16)
    guard width == 128 || parts[0].utf8.contains(UInt8(ascii: ".")),
      inet_pton(AF_INET6, "\(width == 32 ? "::ffff:" : "")\(parts[0])", &bytes) == 1,
      let prefix = parts.count == 2 ? Int(parts[1]) : width, (0...width).contains(prefix)
    else { return nil }
    address = bytes.reduce(0) { $0 << 8 | UInt128($1) }
    hostBits = width - prefix
  }

  func contains(_ host: String) -> Bool {
    Network(host).map { ($0.address ^ address) >> hostBits == 0 } ?? false
  }
}
