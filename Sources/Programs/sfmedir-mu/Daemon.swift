import ArgumentParser
import Base
import DaemonSupport
import ImageUser

@main
struct ImageUserCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await main(nil)
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-mu",
    abstract: "The medical image user: finds images like a given one, and opens the originals.",
    discussion: """
      Example:
        sfmedir-mu --config /etc/sfmedir/mu.toml --check
        sfmedir-mu --config /etc/sfmedir/mu.toml

      The first start needs a join file, made on the key control entity with:
        sfmedir-kce token --config /etc/sfmedir/kce.toml --role mu --node mu-1 --out mu-1.join

      \(ExitStatus.help)
      """,
    version: Build.version)

  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  @Flag(name: .long, help: "Check the configuration, the model and the reader, and exit.")
  var check = false

  func run() async throws {
    let status = await NodeDaemon.main(config, check: check) { try .imageUser(config) }
    throw ExitCode(status.rawValue)
  }
}
