import ArgumentParser
import Base
import DaemonSupport
import Participant

@main
struct ParticipantCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await main(nil)
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-participant",
    abstract: "Run a site's participant in campaigns: it trains and has no image key.",
    discussion: """
      Example:
        sfmedir-participant --config /etc/sfmedir/participant.toml

      \(ExitStatus.help)
      """,
    version: Build.version)

  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  @Flag(name: .long, help: "Check the configuration, and exit.")
  var check = false

  func run() async throws {
    let status = await NodeDaemon.main(config, check: check) { try .participant(config) }
    throw ExitCode(status.rawValue)
  }
}
