import Base
import ClusterClient
import Messages
import RPC

/// A daemon whose configuration the ``Planner`` writes.
package struct PlannedNode: Sendable {
  package let name: String
  package let role: Role
  /// The address at which other nodes call the daemon.
  package let address: Address
  package let stateDirectory: String
  /// The path of the join file, with whose one-time token the daemon enrols at its first start. It
  /// is nil if the daemon needs none, for example because the installer enrols it.
  package var joinFile: String?
  /// The folder or bucket of a slave, or nil to keep its segments in its state folder.
  var store: Store?
  var metrics: Address?
  /// Further lines of TOML for the daemon's configuration. ``Planner`` inserts them after the
  /// top-level settings that it generates, and before the first table.
  package var additions: [String] = []

  package init(_ name: String, _ role: Role, at address: Address, stateDirectory: String) {
    self.name = name
    self.role = role
    self.address = address
    self.stateDirectory = stateDirectory
  }

  package var endpoint: ServiceClient.Endpoint { .init(address, node: name) }
  /// The setting with which a daemon of a practice or simulated cluster stores its keys, although
  /// nothing gives it a seal key. It is nil for a role without such keys.
  package var plainSealKeySetting: String? {
    guard [.master, .imageOwner, .imageUser].contains(role) else { return nil }
    return Planner.lines(["seal_key_file": stateDirectory + "/seal.key"]).first
  }
  var certificateFile: String { stateDirectory + "/web-certificate.pem" }
  var keyFile: String { stateDirectory + "/web-key.pem" }
  var credentialsFile: String { stateDirectory + "/credentials" }
  var authorityFile: String { stateDirectory + "/bucket-authority.pem" }
}

/// Produces the texts of the daemons' and the command line's configuration files, for the `sfmedir`
/// commands `init`, `join`, `restore --install` and `dev up`, and for clusters of containers
/// (docs/design/trust.md#the-directory). It reads no file. The examples in cluster/config explain
/// the settings.
package struct Planner: Sendable {
  let cluster: String
  let keyControl: Address
  /// Whether the daemons listen on all networks, announce their addresses, and serve the web page
  /// with TLS. Otherwise they listen only on 127.0.0.1.
  package var isPublic = true
  /// The daemons whose addresses are written into the configurations, by role. Members find all
  /// others in the KCE's directory.
  package var named: [Role: [ServiceClient.Endpoint]] = [:]
  package var sealKeyFile = "/etc/credstore/sfmedir-kce.seal-key"
  package var model = "/usr/share/sfmedir/models/default.safetensors"
  package var encoder: String? = "/usr/share/sfmedir/models/encoder.safetensors"
  /// The folder of the text detector, or nil for that of the package.
  package var textDetector: String?
  /// Lines of TOML for the first KCE; a standby inherits them. At first, one person is the only
  /// officer.
  package var policy = [
    "# This counts only until two officers have joined. From then on, two must sign.",
    "officers_needed = 1",
  ]
  /// The address at which browsers reach the web server, or nil if there is no web server.
  package var page: Address?

  static let pagePort: UInt16 = 7480
  /// The delay before a slave copies new data to its bucket. Until then, only its disk has a new
  /// shadow.
  static let uploadAfterSeconds = 30

  package init(cluster: String, keyControl: Address) {
    self.cluster = cluster
    self.keyControl = keyControl
  }

  private var listenHost: String {
    !isPublic ? "127.0.0.1" : keyControl.host.contains(":") ? "::" : "0.0.0.0"
  }
  private var pageURL: String? { page.map { "\(isPublic ? "https" : "http")://\($0)" } }

  /// Returns the text of a daemon's configuration file, with `comment` as its first line.
  package func configuration(of node: PlannedNode, comment: String) -> String {
    let isFirst = node.role == .keyControl && node.address == keyControl
    let common = Self.lines([
      "cluster": cluster, "node": node.name,
      "listen": Address(host: listenHost, port: node.address.port),
      "public_address": isPublic ? node.address : nil, "state_directory": node.stateDirectory,
      "key_control": isFirst ? nil : keyControl, "join_file": node.joinFile,
    ])
    let metrics = node.metrics.map { Self.table("[metrics]", ["listen": $0]) } ?? []
    return Self.text([
      ["# \(comment)"], common, isFirst ? policy : [], keys(of: node), node.additions,
      tables(of: node), metrics,
    ])
  }

  /// Returns the text of a person's configuration file `cli.toml`.
  ///
  /// - Parameters:
  ///   - stateDirectory: the folder for the person's certificate and key.
  ///   - joinFile: the path of the join file that the first command uses, or nil to name none.
  ///   - comment: the text of the comment in the first line.
  package func client(stateDirectory: String, joinFile: String?, comment: String) -> String {
    let common = Self.lines([
      "cluster": cluster, "state_directory": stateDirectory, "join_file": joinFile,
      "key_control": keyControl,
    ])
    let frontEnds = [Role.gateway, .web, .participant].flatMap { daemons($0.rawValue, $0) }
    return Self.text([["# \(comment)"], common, siteDaemons, frontEnds, list("masters", .master)])
  }

  private func keys(of node: PlannedNode) -> [String] {
    switch node.role {
    case .keyControl: Self.lines(["seal_key_file": sealKeyFile])
    case .slave: Self.lines(["data_directory": node.store?.folder.map { $0 + "/segments" }])
    case .imageOwner:
      Self.lines(["model": model, "encoder": encoder, "text_detector": textDetector])
    case .imageUser:
      Self.lines(["model": model, "encoder": encoder, "page_url": pageURL])
    case .participant: daemons("image_owner", .imageOwner)
    case .gateway:
      siteDaemons + Self.lines(["dicom_listen": Address(host: listenHost, port: 11112)])
    case .web:
      siteDaemons
        + Self.lines([
          "http_listen": page.map { Address(host: listenHost, port: $0.port) }, "url": pageURL,
          "certificate_file": isPublic ? node.certificateFile : nil,
          "key_file": isPublic ? node.keyFile : nil,
        ])
    default: []
    }
  }

  private func tables(of node: PlannedNode) -> [String] {
    // A master that is alone creates its log itself.
    let isAlone = named[.master] == [node.endpoint]
    let voters = isAlone ? [] : list("masters", .master) + list("witness", .witness)
    switch node.role {
    case .master: return list("slaves", .slave) + voters
    case .witness: return voters
    case .imageOwner, .imageUser: return isPublic ? [] : list("masters", .master)
    case .slave:
      guard case .bucket(let bucket) = node.store else { return [] }
      return Self.table(
        "[bucket]",
        [
          "url": bucket.url, "region": bucket.region, "prefix": bucket.prefix,
          "credentials_file": bucket.credentialsFile == nil ? nil : node.credentialsFile,
          "authority_file": bucket.authorityFile == nil ? nil : node.authorityFile,
        ]) + ["upload_after_seconds = \(Self.uploadAfterSeconds)"]
    default: return []
    }
  }

  private var siteDaemons: [String] {
    daemons("image_owner", .imageOwner) + daemons("image_user", .imageUser)
  }

  private func daemons(_ key: String, _ role: Role) -> [String] {
    ClientConfiguration.lines(key, named[role] ?? [])
  }

  private func list(_ name: String, _ role: Role) -> [String] {
    (named[role] ?? []).flatMap {
      Self.table("[[\(name)]]", ["node": $0.node, "address": $0.address])
    }
  }

  fileprivate typealias Settings = KeyValuePairs<String, (any CustomStringConvertible)?>

  /// Returns a line of TOML for each setting with a value. A basic string of TOML has all escapes
  /// of JSON.
  fileprivate static func lines(_ settings: Settings) -> [String] {
    settings.compactMap { key, value in
      value.map { "\(key) = \(JSONValue.string($0.description).text)" }
    }
  }

  private static func table(_ header: String, _ settings: Settings) -> [String] {
    ["", header] + lines(settings)
  }

  private static func text(_ parts: [[String]]) -> String {
    parts.joined().map { $0 + "\n" }.joined()
  }
}

extension Role {
  /// The port of the daemon in cluster/config.
  var port: UInt16 {
    switch self {
    case .keyControl: 7400
    case .imageOwner: 7403
    case .imageUser: 7404
    case .gateway: 7405
    case .web: 7406
    case .coordinator: 7407
    case .participant: 7408
    case .master, .witness: 7410
    case .slave: 7431
    default: preconditionFailure("the role \(self) has no daemon")
    }
  }
}
