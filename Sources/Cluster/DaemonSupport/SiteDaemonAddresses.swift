import Messages
import RPC

/// The owner's and the user's daemon of a site, for the daemons that have no keys.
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

/// Another daemon of this node's site.
public struct SiteDaemonAddress: Sendable {
  private let address: Address
  private let peer: PeerExpectation

  /// Reads the settings `KEY` and `KEY_node`.
  public init(
    _ key: String, _ role: Role, _ file: ConfigurationFile, _ common: CommonConfiguration
  ) throws(ConfigurationError) {
    let name = try file.nodeName(key + "_node")
    guard Identity.site(of: name) == Identity.site(of: common.node) else {
      throw file.invalid(key + "_node", "is at another site than this node")
    }
    address = try file.address(key)
    peer = PeerExpectation(cluster: common.cluster, role: role, node: name)
  }

  public func channel(_ dialer: Dialer) -> Channel { dialer.channel(to: address, expecting: peer) }
}
