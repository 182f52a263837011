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

  /// Reads the daemons' addresses and names from the optional settings `KEY` and `KEY_node`.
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

  /// Makes a channel to the configured daemons, or to those of the bulletin if none is configured.
  public func channel(of node: Node, _ dialer: Dialer) -> Channel {
    let own = node.identity
    let bulletin = node.bulletin
    return dialer.channel(
      expecting: PeerExpectation(cluster: own.cluster, role: role, site: own.site)
    ) { named.isEmpty ? bulletin.withLock { $0.daemons(role) } : named }
  }
}
