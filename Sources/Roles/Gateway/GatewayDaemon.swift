import Base
import DaemonSupport
import Messages
import RPC
import SitePolicy

extension NodeDaemon {
  /// Creates the daemon of a DICOM gateway from the configuration file at `path`. Throws if the
  /// file cannot be read or has an invalid setting.
  package static func gateway(_ path: String) throws -> NodeDaemon {
    let file = try ConfigurationFile(path: path)
    let common = try CommonConfiguration.site(file)
    let settings = try GatewaySettings(file)
    let daemons = try SiteDaemonAddresses(file, common)
    try file.finish()
    let summary = try settings.check()
    return NodeDaemon(.gateway, common, summary: summary) { node, router in
      let (owner, user) = daemons.channels(of: node, node.dialer())
      let gateway = try await blocking {
        try GatewayService(
          settings, node: node, owner: owner, user: user,
          readers: Readers(node, daemons, maximumAssociations: settings.maximumAssociations))
      }
      gateway.register(on: &router)
      node.selfCheck.need(.imageOwner, at: owner)
      node.selfCheck.need(.imageUser, at: user)
      node.selfCheck.need("its spool") { try await blocking { try gateway.checkSpool() } }
      node.selfCheck.reportUnsafeFiles { gateway.unsafeFiles }
      node.selfCheck.reportMirrors { gateway.mirrors.statuses }
      node.selfCheck.need("its mirror") { try gateway.mirrors.checkLag() }
      return gateway
    }
  }
}
