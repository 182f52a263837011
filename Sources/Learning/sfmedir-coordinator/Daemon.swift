import ArgumentParser
import Base
import Coordinator
import DaemonSupport

@main
struct CoordinatorCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await main(nil)
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-coordinator",
    abstract: "Run the coordinator of campaigns: it combines updates and has no key.",
    discussion: """
      Example:
        sfmedir-coordinator --config /etc/sfmedir/coordinator.toml

      \(ExitStatus.help)
      """,
    version: Build.version)

  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  @Flag(name: .long, help: "Check the configuration, and exit.")
  var check = false

  func run() async throws {
    let status = await NodeDaemon.main(config, check: check) { try .coordinator(config) }
    throw ExitCode(status.rawValue)
  }
}
