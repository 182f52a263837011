import DaemonSupport
import Enrollment
import Glibc
import RPC
import Terminal

/// The settings in `cli.toml`.
package struct ClientConfiguration: Sendable {
  package var path: String
  package var cluster: String
  package var node: String
  var stateDirectory: String
  package var joinFile: String?
  package var keyControl: Address
  package var imageOwner: Address?
  package var imageUser: Address?
  /// The names that these daemons' certificates must have; nil accepts any node with the role.
  var imageOwnerNode: String?
  var imageUserNode: String?
  var masterList: MasterList
  /// Those in the file, and those that earlier commands have learned.
  package var masters: [ServiceClient.Endpoint]

  package static let developmentPath = "./sfmedir-dev/cli.toml"

  /// The file to read: the option, else SFMEDIR_CONFIG, else the first that exists of
  /// ~/.config/sfmedir/cli.toml and ./sfmedir-dev/cli.toml. Nil if there is none.
  ///
  /// The user's own file has priority, because the current folder may be shared and contain someone
  /// else's cluster.
  package static func find(
    option: String?, environment: (String) -> String?, exists: (String) -> Bool
  ) -> String? {
    if let option { return option }
    if let path = environment("SFMEDIR_CONFIG"), !path.isEmpty { return path }
    var candidates: [String] = []
    if let home = environment("HOME"), !home.isEmpty {
      candidates.append("\(home)/.config/sfmedir/cli.toml")
    }
    return (candidates + [developmentPath]).first(where: exists)
  }

  /// The file that a command without --config reads.
  package static func found(option: String? = nil) -> String? {
    find(
      option: option, environment: { name in getenv(name).map { String(cString: $0) } },
      exists: { $0 == developmentPath ? Files.isOwn($0) : Files.exists($0) })
  }

  package static func load(option: String?) throws -> ClientConfiguration {
    guard let found = found(option: option) else {
      throw CommandFailure(
        .configuration,
        "no configuration found: --config and SFMEDIR_CONFIG are not set, "
          + "and you have neither ~/.config/sfmedir/cli.toml nor ./sfmedir-dev/cli.toml",
        advice: "'sfmedir dev up' starts a cluster on this machine and writes one")
    }
    do {
      return try ClientConfiguration(path: found)
    } catch {
      throw CommandFailure(
        Files.exists(found) ? .configuration : .notFound, "\(error)",
        advice: "docs/command-line.md lists the settings in cli.toml")
    }
  }

  init(path: String) throws(ConfigurationError) {
    let file = try ConfigurationFile(path: path)
    self.path = path
    cluster = try file.name("cluster")
    node = try file.nodeName("node")
    stateDirectory = try file.absolutePath("state_directory")
    joinFile = try file.optionalAbsolutePath("join_file")
    keyControl = try file.address("key_control")
    imageOwner = try file.optionalAddress("image_owner")
    imageUser = try file.optionalAddress("image_user")
    imageOwnerNode = try file.optionalNodeName("image_owner_node")
    imageUserNode = try file.optionalNodeName("image_user_node")
    masterList = MasterList(configured: try file.masters(), stateDirectory: stateDirectory)
    masters = masterList.configured + masterList.learned()
    try file.finish()
  }
}
