import ArgumentParser
import Base
import DaemonSupport
import Gateway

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
    let status = await NodeDaemon.main(config, check: check) { try .gateway(config) }
    throw ExitCode(status.rawValue)
  }
}
