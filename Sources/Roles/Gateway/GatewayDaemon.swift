import Base
import DaemonSupport
import Messages
import RPC

extension NodeDaemon {
  /// Reads the configuration file of a gateway.
  package static func gateway(_ path: String) throws -> NodeDaemon {
    let file = try ConfigurationFile(path: path)
    let common = try CommonConfiguration(file)
    let settings = try GatewaySettings(file)
    let daemons = try [("image_owner", Role.imageOwner), ("image_user", .imageUser)].map {
      let name = try file.nodeName($0 + "_node")
      guard Identity.site(of: name) == Identity.site(of: common.node) else {
        throw file.invalid($0 + "_node", "is at another site than this gateway")
      }
      return (
        try file.address($0), PeerExpectation(cluster: common.cluster, role: $1, node: name)
      )
    }
    try file.finish()
    return NodeDaemon(.gateway, common, summary: try settings.check()) { node, router in
      let channels = daemons.map { node.dialer().channel(to: $0, expecting: $1) }
      let gateway = try await offload {
        try GatewayService(settings, node: node, owner: channels[0], user: channels[1])
      }
      gateway.register(on: &router)
      return gateway
    }
  }
}
