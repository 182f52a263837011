import Base
import Enrollment
import KeyControl
import MasterCloud
import Messages
import RPC
import Terminal

/// Prepares the volumes for a new cluster of containers (cluster/containers/compose.yaml).
///
/// All volumes are mounted in one folder, and each is named ROLE-NUMBER like the host of its node.
/// Each container sees its own volume at the same path, with the file `config.toml` in it.
package struct ContainerVolumes {
  private let folder: String
  private var nodes: [PlannedNode] = []
  private var planner: Planner

  /// The volume of the first person.
  private static let person = "operator-1"

  package init(in path: String, cluster: String) throws {
    folder = path.absolutePath
    for name in try Runtime.disk.names(in: folder) {
      guard let role = Role.daemons.first(where: { name.hasPrefix("\($0)-") }) else { continue }
      var node = PlannedNode(
        name, role, at: Address(host: name, port: role.port),
        stateDirectory: "\(folder)/\(name)/state")
      if role != .keyControl { node.joinFile = "\(folder)/\(name)/join" }
      node.metrics = Address(host: "0.0.0.0", port: 9464)
      nodes.append(node)
    }
    let entities = nodes.filter { $0.role == .keyControl }
    guard entities.count == 1, Runtime.disk.isDirectory("\(folder)/\(Self.person)") else {
      throw CommandFailure(.usage, "\(folder) needs the volumes of one KCE and of \(Self.person)")
    }
    nodes = entities + nodes.filter { $0.role != .keyControl }
    planner = Planner(cluster: cluster, keyControl: entities[0].address)
    planner.page = Address(host: "localhost", port: Planner.pagePort)
    for role in [Role.master, .witness, .slave] {
      planner.named[role] = nodes.filter { $0.role == role }.map(\.endpoint)
    }
  }

  /// Fills the volumes of a new cluster with configurations, keys, join files and the voters'
  /// initial Raft logs, and makes the system user `user` their owner. Returns the path of the
  /// recovery sheet. Throws if the volumes have a cluster already.
  package func prepare(for user: String) async throws -> String {
    let home = "\(folder)/\(Self.person)"
    guard !nodes.contains(where: { Runtime.disk.exists($0.stateDirectory + "/identity") }) else {
      throw CommandFailure(
        .usage, "these volumes have a cluster already; nothing was changed",
        advice: "after a loss, use 'sfmedir restore'")
    }
    let comment = "cluster/config has all settings."
    for node in nodes {
      try Runtime.disk.createDirectories(node.stateDirectory)
      try Runtime.disk.write(
        Array(planner.configuration(of: node, comment: comment).utf8), to: configuration(node.name))
    }
    let keyControl = try KeyControlConfiguration(path: configuration(nodes[0].name))
    try keyControl.initializeOnce()
    for node in nodes {
      if let path = node.joinFile { try keyControl.admit(node.name, as: [node.role], by: path) }
      if node.role == .web { try await SystemTool.makeCertificate(for: node, host: "localhost") }
      if [.master, .witness].contains(node.role), planner.named[.master]?.count != 1,
        !ConsensusFolder.exists(in: node.stateDirectory)
      {
        try await MasterSettings(path: configuration(node.name), isWitness: node.role == .witness)
          .initialize(joins: false)
      }
    }
    try keyControl.admit(FirstPerson.name, as: FirstPerson.roles, by: home + "/join")
    let client = planner.client(
      stateDirectory: home + "/state", joinFile: home + "/join", comment: comment)
    try Runtime.disk.write(Array(client.utf8), to: configuration(Self.person))
    let volumes = (nodes.map(\.name) + [Self.person]).map { "\(folder)/\($0)" }
    for volume in volumes + [planner.sealKeyFile.parentFolder] {
      try await SystemTool.run("chown", "-R", "\(user):", volume)
    }
    return keyControl.sheetPath
  }

  private func configuration(_ name: String) -> String { "\(folder)/\(name)/config.toml" }
}
