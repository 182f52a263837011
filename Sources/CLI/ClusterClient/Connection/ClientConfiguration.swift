import Base
import DaemonSupport
import Enrollment
import Glibc
import Logging
import Messages
import RPC
import Terminal

/// The settings in `cli.toml`.
package struct ClientConfiguration: Sendable {
  package var path: String
  package var cluster: String
  package var stateDirectory: String
  package var joinFile: String?
  package var keyControl: Address
  /// The addresses of the site's owner daemons, in the order in which a command tries them.
  package var imageOwners: [ServiceClient.Endpoint]
  package var imageUsers: [ServiceClient.Endpoint]
  package var gateway: Address?
  package var web: Address?
  package var participant: Address?
  /// The node name that the gateway's certificate must have; nil accepts any node with the role.
  /// `webNode` and `participantNode` do the same for their daemons.
  package var gatewayNode: String?
  package var webNode: String?
  package var participantNode: String?
  var masterList: MasterList
  /// The masters that `cli.toml` names, and further masters that earlier commands have learned from
  /// the cluster.
  package var masters: [ServiceClient.Endpoint]

  /// The roles for which `cli.toml` names no daemon. Their addresses come from the list of daemons
  /// that the KCE publishes in its bulletin.
  package private(set) var learnedRoles: Set<Role> = []

  package static let developmentPath = "./sfmedir-dev/cli.toml"

  /// Returns the path of the configuration file, or nil if there is none. The path is `option` (the
  /// value of `--config`), else SFMEDIR_CONFIG, else the first that exists of
  /// ~/.config/sfmedir/cli.toml and ./sfmedir-dev/cli.toml.
  ///
  /// The user's own file has priority, because the current folder may be shared and contain someone
  /// else's cluster. `environment` looks up an environment variable, and `exists` tests a path.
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

  /// Returns the path of the configuration file that a command reads, or nil if there is none.
  /// `option` is the value of `--config`.
  package static func found(option: String? = nil) -> String? {
    find(
      option: option, environment: { name in getenv(name).map { String(cString: $0) } },
      exists: { $0 == developmentPath ? Runtime.disk.isOwn($0) : Runtime.disk.exists($0) })
  }

  /// Returns the path to which a new login writes its configuration: `option` (the value of
  /// `--config`), else SFMEDIR_CONFIG, else ~/.config/sfmedir/cli.toml, or ./cli.toml if HOME is
  /// not set. The file need not exist.
  package static func ownPath(option: String?) -> String {
    find(option: option, environment: ServiceManager.environment) { $0 != developmentPath }
      ?? "./cli.toml"
  }

  /// Finds and reads the configuration file. `option` is the value of `--config`.
  package static func load(option: String?) throws -> ClientConfiguration {
    guard let found = found(option: option) else {
      throw CommandFailure(
        .configuration,
        "no configuration found: --config and SFMEDIR_CONFIG are not set, "
          + "and you have neither ~/.config/sfmedir/cli.toml nor ./sfmedir-dev/cli.toml",
        advice: "a person needs 'sfmedir login FILE', also on a machine that has joined;"
          + " 'sfmedir init' or 'sfmedir dev up' makes a new cluster")
    }
    do {
      return try ClientConfiguration(path: found)
    } catch {
      throw CommandFailure(
        Runtime.disk.exists(found) ? .configuration : .notFound, "\(error)",
        advice: "docs/reference/command-line.md lists the settings in cli.toml")
    }
  }

  /// Fills in the daemons that the file does not name, from the directory in the bulletin.
  mutating func learn(from bulletin: Bulletin) {
    if learnedRoles.contains(.imageOwner) { imageOwners = bulletin.daemons(.imageOwner) }
    if learnedRoles.contains(.imageUser) { imageUsers = bulletin.daemons(.imageUser) }
    guard learnedRoles.contains(.master) else { return }
    masters = bulletin.daemons(.master)
    masterList = MasterList(configured: masters, stateDirectory: stateDirectory)
  }

  /// Returns the daemons' addresses of this configuration as TOML, for a new person's cli.toml.
  ///
  /// - Parameter isOwnSite: whether the new person may use the daemons of this configuration's
  ///   site, such as its image owner. If false, the text names only masters.
  package func sharedSettings(isOwnSite: Bool) -> String {
    func line(_ key: String, _ value: (any CustomStringConvertible)?) -> String {
      value.map { "\(key) = \(JSONValue.string($0.description).text)\n" } ?? ""
    }
    var text = ""
    if isOwnSite {
      let lines =
        Self.lines("image_owner", learnedRoles.contains(.imageOwner) ? [] : imageOwners)
        + Self.lines("image_user", learnedRoles.contains(.imageUser) ? [] : imageUsers)
      text += lines.map { $0 + "\n" }.joined()
      text += line("gateway", gateway) + line("gateway_node", gatewayNode)
      text += line("web", web) + line("web_node", webNode)
      text += line("participant", participant) + line("participant_node", participantNode)
    }
    for master in masters where !learnedRoles.contains(.master) {
      text += "\n[[masters]]\n" + line("node", master.node) + line("address", master.address)
    }
    return text
  }

  package func enrollment(on group: EventLoopGroup = EventLoopGroup(count: 1), logger: Logger)
    -> Enrollment
  {
    Enrollment(
      stateDirectory: stateDirectory, keyControl: keyControl, cluster: cluster, node: nil,
      group: group, logger: logger)
  }

  /// Returns the lines of `cli.toml` that name these daemons: the setting `key` with their
  /// addresses, and the same name followed by `_node` with their node names.
  package static func lines(_ key: String, _ daemons: [ServiceClient.Endpoint]) -> [String] {
    let settings = [
      (key, daemons.map { "\($0.address)" }), (key + "_node", daemons.compactMap(\.node)),
    ]
    return settings.filter { !$1.isEmpty }.map { key, texts in
      "\(key) = \((texts.count == 1 ? .string(texts[0]) : JSONValue(texts)).text)"
    }
  }

  init(path: String) throws(ConfigurationError) {
    let file = try ConfigurationFile(path: path)
    self.path = path
    cluster = try file.name("cluster")
    stateDirectory = try file.absolutePath("state_directory")
    joinFile = try file.optionalAbsolutePath("join_file")
    keyControl = try file.address("key_control")
    imageOwners = try file.daemons("image_owner")
    imageUsers = try file.daemons("image_user")
    gateway = try file.optionalAddress("gateway")
    // The gateway receives originals, so a gateway of another site must not be accepted.
    gatewayNode = gateway == nil ? nil : try file.nodeName("gateway_node")
    web = try file.optionalAddress("web")
    webNode = web == nil ? nil : try file.nodeName("web_node")
    participant = try file.optionalAddress("participant")
    participantNode = participant == nil ? nil : try file.nodeName("participant_node")
    masterList = MasterList(configured: try file.masters(), stateDirectory: stateDirectory)
    masters = masterList.configured + masterList.learned()
    let named = [
      Role.imageOwner: imageOwners, .imageUser: imageUsers, .master: masterList.configured,
    ]
    learnedRoles = Set(named.filter(\.value.isEmpty).keys)
    try file.finish()
  }
}
