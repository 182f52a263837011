import Foundation
import TestSupport
import Testing

/// A node that `sfmedir dev up` does not know. Call ``kill()`` after ``start()``.
final class NewNode {
  let address: String
  private let role: String
  private let file: String
  private let cluster: TestCluster
  private var daemon: Process?

  /// Writes the token, and a configuration that lists no slaves and only the given masters.
  init(_ node: String, knowing masters: String..., in cluster: TestCluster) async throws {
    self.cluster = cluster
    let name = String(node.split(separator: "/").last ?? "")
    role = String(name.prefix { $0 != "-" })
    address = "127.0.0.1:\(try Self.freePort())"
    file = cluster.directory.path("dev/config/\(name).toml")
    let token = cluster.directory.path("dev/join/\(name).join")
    let model = "model = \"\(TestCluster.modelPath)\""
    let settings = [
      "scs": "reserve_free_mib = 64", "mo": model + "\nsynthetic_pictures = true", "mu": model,
    ]
    var text = """
      cluster = "dev"
      node = "\(node)"
      listen = "\(address)"
      state_directory = "\(cluster.state(name))"
      key_control = "\(try cluster.address("kce-1"))"
      join_file = "\(token)"
      \(settings[role] ?? "spare_slaves = 0")

      """
    if ["mcs", "witness"].contains(role) { text += TestCluster.electionTimeout }
    for master in masters {
      text += "[[masters]]\nnode = \"\(master)\"\naddress = \"\(try cluster.address(master))\"\n"
    }
    try cluster.directory.write("dev/config/\(name).toml", text: text)
    try await cluster.require([
      "sfmedir-kce token --config /etc/sfmedir/kce.toml --role \(role) --node \(node)"
        + " --out '\(token)'"
    ])
  }

  func start() throws {
    daemon = try cluster.start(
      program: role == "witness" ? "sfmedir-mcs" : "sfmedir-\(role)",
      ["--config", file] + (role == "witness" ? ["--witness"] : []))
  }

  func kill() {
    daemon?.killIfRunning()
  }

  /// A port that is currently free.
  private static func freePort() throws -> UInt16 {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(descriptor) }
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = inet_addr("127.0.0.1")
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let failure = withUnsafeMutablePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(descriptor, $0, length) != 0 || getsockname(descriptor, $0, &length) != 0
      }
    }
    try #require(!failure)
    return UInt16(bigEndian: address.sin_port)
  }
}
