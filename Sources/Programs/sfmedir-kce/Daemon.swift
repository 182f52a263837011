import ArgumentParser
import Base
import DaemonSupport
import Enrollment
import KeyControl

@main
struct KeyControlCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await BlockingQueue.forProgram().host { @Sendable in await main(nil) }
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-kce",
    abstract: "The key control entity: issues certificates and keeps keys.",
    discussion: """
      Example for a new cluster:
        sfmedir-kce init  --config /etc/sfmedir/kce.toml
        sfmedir-kce token --config /etc/sfmedir/kce.toml --role scs --node scs-1 --out scs-1.join
        sfmedir-kce run   --config /etc/sfmedir/kce.toml

      \(ExitStatus.help)
      """,
    version: Build.version,
    subcommands: [
      Run.self, Initialize.self, ConfirmSheet.self, Unseal.self, Reseal.self, Promote.self,
      Token.self, Keys.self,
    ],
    defaultSubcommand: Run.self)
}

struct Run: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Serve until SIGTERM. This is the default subcommand.",
    discussion: "Example: sfmedir-kce run --config /etc/sfmedir/kce.toml")

  @OptionGroup var options: ConfigurationOption

  @Flag(
    name: .long,
    help: "Check the configuration, the seal key and the key store, and exit.")
  var check = false

  func run() async throws {
    let path = options.config
    let status = await NodeDaemon.main(path, check: check) {
      let settings = try KeyControlConfiguration(path: path)
      return NodeDaemon(settings.common) {
        try settings.check()
      } start: { context in
        try await KeyControlDaemon.start(settings, context)
      }
    }
    throw ExitCode(status.rawValue)
  }
}
