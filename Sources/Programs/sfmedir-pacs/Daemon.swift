import ArgumentParser
import Base
import DaemonSupport
import Gateway
import Messages
import RPC

@main
struct GatewayCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await main(nil)
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-pacs",
    abstract: "The DICOM gateway: takes studies from a PACS and returns similar cases.",
    discussion: """
      Example:
        sfmedir-pacs --config /etc/sfmedir/pacs.toml --check
        sfmedir-pacs --config /etc/sfmedir/pacs.toml

      The first start needs a join file, which an officer makes with:
        sfmedir admin member add gateway-1 --role gateway --out gateway-1.join

      \(ExitStatus.help)
      """,
    version: Build.version)

  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  @Flag(name: .long, help: "Check the configuration and the DICOM certificates, and exit.")
  var check = false

  func run() async throws {
    let status = await NodeDaemon.main(config, check: check) {
      let file = try ConfigurationFile(path: config)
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
        gateway.register(in: &router)
        return gateway
      }
    }
    throw ExitCode(status.rawValue)
  }
}
