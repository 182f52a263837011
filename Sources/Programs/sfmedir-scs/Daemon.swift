import ArgumentParser
import Base
import DaemonSupport
import SlaveCloud

@main
struct SlaveCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await main(nil)
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-scs",
    abstract: "Run a slave cloud server: it stores shadows and cannot interpret them.",
    discussion: """
      Example:
        sfmedir-scs --config /etc/sfmedir/scs.toml

      \(ExitStatus.help)
      """,
    version: Build.version)

  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  @Flag(name: .long, help: "Check the configuration, and exit.")
  var check = false

  func run() async throws {
    let status = await NodeDaemon.main(config, check: check) { try .slave(config) }
    throw ExitCode(status.rawValue)
  }
}
