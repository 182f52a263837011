import Base
import Enrollment
import Messages
import RPC

/// The addresses of a site's image owner and image user daemons. Daemons without keys, such as the
/// gateway and the web server, call them to store and read files.
public struct SiteDaemonAddresses: Sendable {
  private let owner: SiteDaemonAddress
  private let user: SiteDaemonAddress

  public init(_ file: ConfigurationFile, _ common: CommonConfiguration) throws(ConfigurationError) {
    owner = try SiteDaemonAddress("image_owner", .imageOwner, file, common)
    user = try SiteDaemonAddress("image_user", .imageUser, file, common)
  }

  public func channels(of node: Node, _ dialer: Dialer) -> (owner: Channel, user: Channel) {
    (owner.channel(of: node, dialer), user.channel(of: node, dialer))
  }
}

/// The addresses of the interchangeable daemons of one role at this node's site.
public struct SiteDaemonAddress: Sendable {
  private let role: Role
  /// The daemons in the configuration. If it names none, those of the bulletin are used.
  private let named: [ServiceClient.Endpoint]

  /// Reads from a configuration file where the site's daemons of `role` are. The optional setting
  /// named `key` has their addresses, and the one named `key` + "_node" has their node names.
  /// Throws if a name belongs to another site.
  public init(
    _ key: String, _ role: Role, _ file: ConfigurationFile, _ common: CommonConfiguration
  ) throws(ConfigurationError) {
    self.role = role
    named = try file.daemons(key)
    let site = Identity.site(of: common.node)
    guard named.compactMap(\.node).allSatisfy({ Identity.site(of: $0) == site }) else {
      throw file.invalid(key + "_node", "is at another site than this node")
    }
  }

  /// Makes an RPC channel to the site's daemons of one role, such as its image owners. It uses the
  /// configured addresses or, if there are none, those in the KCE's bulletin.
  public func channel(of node: Node, _ dialer: Dialer) -> Channel {
    let own = node.identity
    let bulletin = node.bulletin
    var expectation = PeerExpectation(cluster: own.cluster, role: role, site: own.site)
    expectation.needsOwnVersion = true
    return dialer.channel(expecting: expectation) {
      named.isEmpty ? bulletin.withLock { $0.daemons(role) } : named
    }
  }
}

extension Node {
  /// Makes an RPC channel to the gateway with this name. Returns nil unless the KCE's bulletin
  /// lists it. Gateways are not interchangeable, because each has its own spool.
  public func channel(toGateway name: String, _ dialer: Dialer) -> Channel? {
    let gateways = bulletin.withLock { $0.daemons(.gateway) }
    guard let gateway = gateways.first(where: { $0.node == name }) else { return nil }
    return dialer.channel(
      to: gateway.address,
      expecting: PeerExpectation(
        cluster: identity.cluster, role: .gateway, node: name, site: identity.site))
  }
}
