import Messages
import RPC

/// The owners' and the users' daemons of a site, for the daemons that have no keys.
public struct SiteDaemonAddresses: Sendable {
  private let owner: SiteDaemonAddress
  private let user: SiteDaemonAddress

  public init(_ file: ConfigurationFile, _ common: CommonConfiguration) throws(ConfigurationError) {
    owner = try SiteDaemonAddress("image_owner", .imageOwner, file, common)
    user = try SiteDaemonAddress("image_user", .imageUser, file, common)
  }

  public func ownerChannel(_ dialer: Dialer) -> Channel { owner.channel(dialer) }
  public func userChannel(_ dialer: Dialer) -> Channel { user.channel(dialer) }
}

/// The daemons of one role at this node's site, which stand in for each other.
public struct SiteDaemonAddress: Sendable {
  private let peers: [(address: Address, expectation: PeerExpectation)]

  /// Reads the settings `KEY` and `KEY_node`.
  public init(
    _ key: String, _ role: Role, _ file: ConfigurationFile, _ common: CommonConfiguration
  ) throws(ConfigurationError) {
    let daemons = try file.daemons(key)
    guard !daemons.isEmpty else { throw file.invalid(key, "is missing") }
    peers = try daemons.map { daemon throws(ConfigurationError) in
      guard let name = daemon.node else { throw file.invalid(key + "_node", "is missing") }
      guard Identity.site(of: name) == Identity.site(of: common.node) else {
        throw file.invalid(key + "_node", "is at another site than this node")
      }
      return (daemon.address, PeerExpectation(cluster: common.cluster, role: role, node: name))
    }
  }

  public func channel(_ dialer: Dialer) -> Channel {
    Channel(firstOf: peers.map { dialer.channel(to: $0.address, expecting: $0.expectation) })
  }
}
