import ArgumentParser
import Base
import DaemonSupport
import Enrollment
import Glibc
import KeyControl
import Messages
import RPC

/// The option that all subcommands have.
struct ConfigurationOption: ParsableArguments {
  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  func load() throws -> KeyControlConfiguration {
    try reporting { try KeyControlConfiguration(path: config) }
  }
}

struct Token: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Make a one-time join file with the seal key. The daemon may run.",
    discussion: """
      Use it for the first nodes and officers. Officers add later ones with 'sfmedir admin member \
      add'.

      Roles; a person may have several:
      \(Role.allCases.map { "  \($0): \($0.profile.title)" }.joined(separator: "\n"))

      Example:
        sfmedir-kce token --config /etc/sfmedir/kce.toml --role mu --node mu-1 --out mu-1.join
        sfmedir-kce token --config kce.toml --role officer,auditor --node north/eva --out eva.join
      """)

  @OptionGroup var options: ConfigurationOption
  @OptionGroup var seal: ShareOptions
  @Option(name: .long, help: "The role of a node, or a person's roles with commas between them.")
  var role: String
  @Option(name: .long, help: "The name of the node or person: NAME or SITE/NAME.")
  var node: String
  @Option(name: .long, help: "The join file to write; it must not exist.")
  var out: String
  @Option(name: .long, help: "Hours until the token expires.")
  var hours = 24
  @Flag(name: .long, help: "Revoke the name's present key when the token is used.")
  var replace = false

  func validate() throws {
    guard Role.parse(role) != nil else { throw ValidationError("There is no role '\(role)'.") }
    guard (1...720).contains(hours) else {
      throw ValidationError("A token is valid for 1 to 720 hours.")
    }
  }

  func run() throws {
    let settings = try options.load()
    let request = CreateTokenRequest(roles: role, name: node, lifetimeSeconds: UInt64(hours) * 3600)
    let identity = try reporting {
      try settings.makeJoinFile(request, replaces: replace, shares: seal.share, path: out)
    }
    print("\(out): \(identity) may join once within \(hours) hours")
  }
}

struct Promote: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Let the standby on this machine make changes. Its daemon must run.",
    discussion: """
      Open decisions and unused join files end. If the former primary runs or returns, it becomes \
      a standby. If it is lost, officers revoke it.

      Example: sfmedir-kce promote --config /etc/sfmedir/kce.toml
      """)

  @OptionGroup var options: ConfigurationOption

  func run() async throws {
    let settings = try options.load()
    do { try await settings.promote() } catch { throw ExitCode(ExitStatus.report(error).rawValue) }
    print("\(settings.common.node) is the primary key control entity")
  }
}

struct Keys: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "List the versions and dates of the keys, never their values.",
    discussion: "Example: sfmedir-kce keys --config /etc/sfmedir/kce.toml")

  @OptionGroup var options: ConfigurationOption

  @OptionGroup var seal: ShareOptions
  @Flag(name: .long, help: "Print one JSON object per line.")
  var json = false

  func run() throws {
    let settings = try options.load()
    for entry in try reporting({ try settings.keys(shares: seal.share) }) {
      guard let key = entry.key, key.state != .retired else { continue }
      let created = timeText(milliseconds: key.createdAtMilliseconds)
      let line: JSONObject = [
        "kind": .string(key.kind.name), "scope": .string(key.scope),
        "version": JSONValue(key.version), "created": .string(created),
        "current": .bool(entry.current),
      ]
      print(
        json
          ? JSONValue.object(line).text : "\(created)  \(key.id)\(entry.current ? "  current" : "")"
      )
    }
  }
}

/// Runs `body`. If it throws, reports the error on standard error and ends the program with the
/// error's exit status.
func reporting<Result>(_ body: () throws -> Result) throws -> Result {
  do {
    return try body()
  } catch {
    throw ExitCode(ExitStatus.report(error).rawValue)
  }
}
