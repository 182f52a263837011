import Messages
import RPC

/// The owner's and the user's daemon of a site, for the daemons that have no keys.
public struct SiteDaemonAddresses: Sendable {
  private let owner: (Address, PeerExpectation)
  private let user: (Address, PeerExpectation)

  public init(_ file: ConfigurationFile, _ common: CommonConfiguration) throws(ConfigurationError) {
    func daemon(_ key: String, _ role: Role) throws(ConfigurationError) -> (
      Address, PeerExpectation
    ) {
      let name = try file.nodeName(key + "_node")
      guard Identity.site(of: name) == Identity.site(of: common.node) else {
        throw file.invalid(key + "_node", "is at another site than this node")
      }
      return (
        try file.address(key), PeerExpectation(cluster: common.cluster, role: role, node: name)
      )
    }
    (owner, user) = try (daemon("image_owner", .imageOwner), daemon("image_user", .imageUser))
  }

  public func ownerChannel(_ dialer: Dialer) -> Channel {
    dialer.channel(to: owner.0, expecting: owner.1)
  }

  public func userChannel(_ dialer: Dialer) -> Channel {
    dialer.channel(to: user.0, expecting: user.1)
  }
}
