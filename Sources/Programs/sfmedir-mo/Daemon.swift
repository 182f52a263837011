import ArgumentParser
import Base
import DaemonSupport
import ImageOwner

@main
struct ImageOwnerCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await main(nil)
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-mo",
    abstract: "The medical image owner: encrypts this hospital's files and stores them.",
    discussion: """
      Example:
        sfmedir-mo --config /etc/sfmedir/mo.toml --check
        sfmedir-mo --config /etc/sfmedir/mo.toml

      The first start needs a join file, made on the key control entity with:
        sfmedir-kce token --config /etc/sfmedir/kce.toml --role mo --node mo-1 --out mo-1.join

      \(ExitStatus.help)
      """,
    version: Build.version)

  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  @Flag(name: .long, help: "Check the configuration, the model and the reader, and exit.")
  var check = false

  func run() async throws {
    let status = await NodeDaemon.main(config, check: check) { try .imageOwner(config) }
    throw ExitCode(status.rawValue)
  }
}
