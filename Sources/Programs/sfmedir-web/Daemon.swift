import ArgumentParser
import Base
import DaemonSupport
import WebServer

@main
struct WebServerCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await main(nil)
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-web",
    abstract: "The web server of a site: the page for readers, and the HTTP API.",
    discussion: """
      Example:
        sfmedir-web --config /etc/sfmedir/web.toml --check
        sfmedir-web --config /etc/sfmedir/web.toml

      The first start needs a join file, which an officer makes with:
        sfmedir admin member add web-1 --role web --out web-1.join

      \(ExitStatus.help)
      """,
    version: Build.version)

  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  @Flag(name: .long, help: "Check the configuration and the certificate for browsers, and exit.")
  var check = false

  func run() async throws {
    let status = await NodeDaemon.main(config, check: check) { try .webServer(config) }
    throw ExitCode(status.rawValue)
  }
}
