import Base
import ClusterClient
import Enrollment
import KeyControl
import Messages
import RPC
import Terminal

/// Installs the first machine of a cluster, with new keys or with restored ones.
package struct FirstServer {
  /// How far the installation has come. It lets the same command continue after an interruption.
  private enum Stage: String { case begun, restored, finished }

  private let machine: Machine
  private let stores: [Store]
  private let markers: [StoreMarker?]
  /// The command line that the person has given. An installation continues only with the same one.
  private let request: String
  private let id: String
  private var stage: Stage?
  private var services: [Service] = []
  private var planner: Planner
  /// The buckets whose Object Lock the test of the stores has seen.
  package private(set) var lockedStores: [Store] = []

  private static let progressPath = "/var/lib/sfmedir/installation.json"
  package static let keyControlPath = Service("", .keyControl, host: "localhost").configurationPath
  /// What the first person does after the officers have taken the powers over.
  package static let maintenanceAdvice =
    "to maintain the cluster, run on the key server: sfmedir-kce token --config \(keyControlPath)"
    + " --node \(FirstPerson.name) --role operator,admin --out admin.join"
    + " && sfmedir login admin.join --no-passphrase"
  package static let master = (node: "mcs-1", stateDirectory: "/var/lib/sfmedir/mcs")

  package var isRestored: Bool { stage == .restored }
  /// The slaves' folders and buckets, among those given to this installation, that an earlier
  /// installation has used. A restore reads the archive from them.
  package var archive: [Store] { zip(stores, markers).filter { isOfArchive($1) }.map(\.0) }
  package var slaves: [String] { services.filter { $0.node.role == .slave }.map(\.node.name) }
  private var clientPath: String { ClientConfiguration.ownPath(option: nil).absolutePath }

  /// Prepares an installation: checks the machine and tests the stores, and changes nothing.
  ///
  /// `stores` has a folder or bucket for each slave. If it is empty, the machine gets only the key
  /// control entity. `cluster` is the name of a new cluster, or nil to restore a cluster from the
  /// stores.
  package init(on machine: Machine, stores: [Store], cluster: String?) throws {
    self.machine = machine
    self.stores = stores
    let command = cluster.map { "init --name \($0)" } ?? "restore --install"
    request = (["sfmedir", command, "--address", machine.host] + stores.map(\.description))
      .joined(separator: " ")
    let progress = try Self.progress(of: request)
    id = progress?.id ?? Runtime.entropy.bytes(8).hex
    stage = progress?.stage
    markers = try stores.map { try $0.marker() }
    planner = Planner(
      cluster: cluster ?? markers.compactMap { $0?.cluster }.first ?? "",
      keyControl: Address(host: machine.host, port: Role.keyControl.port))
    if cluster != nil, let store = archive.first {
      throw CommandFailure(
        .badInput, "\(store) has an archive already; nothing was changed",
        advice: "'sfmedir restore --install' brings it back with its recovery sheet")
    }
    if cluster == nil { try checkArchive() }
    if stage == nil { try checkIsUnused() }
    plan(avoiding: [])
    for service in services { try service.check() }
    lockedStores = try Store.test(stores)
  }

  private func isOfArchive(_ marker: StoreMarker?) -> Bool {
    marker.map { $0.installation != id } ?? false
  }

  private static func progress(of request: String) throws -> (id: String, stage: Stage)? {
    guard try Runtime.disk.contains(progressPath) else { return nil }
    guard
      let object = JSONObject(parsing: try Runtime.disk.read(progressPath, maximumBytes: 1 << 20)),
      let id = object.string("id"), let stage = object.string("stage").flatMap(Stage.init),
      let begun = object.string("request"), stage != .finished
    else {
      throw CommandFailure(
        .usage, "SFMedIR is installed on this machine already; nothing was changed",
        advice: "'sfmedir status' shows it, and 'sfmedir login --browser' prints a link")
    }
    guard begun == request else {
      throw CommandFailure(
        .usage, "another installation was interrupted; nothing was changed",
        advice: "finish '\(begun)' with its options for buckets, or follow \"Start over\" in"
          + " /usr/share/doc/sfmedir/docs/operate/operations.md")
    }
    return (id, stage)
  }

  private func checkArchive() throws {
    guard !archive.isEmpty else {
      throw CommandFailure(
        .notFound, "none of these stores has an archive", advice: "'sfmedir init' makes a new one")
    }
    let known = markers.compactMap { $0 }
    guard Set(known.map(\.node)).count == known.count, Set(known.map(\.cluster)).count == 1 else {
      throw CommandFailure(
        .usage,
        "the stores belong to " + known.map { "\($0.cluster)/\($0.node)" }.joined(separator: ", "),
        advice: "name each slave of one cluster once")
    }
  }

  private func checkIsUnused() throws {
    let all = Role.daemons.map { Service("", $0, host: machine.host) }
    let paths = all.flatMap { service in
      ["identity", "key-store", "state.sqlite"].map { "\(service.node.stateDirectory)/\($0)" }
        + [service.configurationPath]
    }
    guard let path = (paths + [clientPath]).first(where: Runtime.disk.exists) else { return }
    throw CommandFailure(
      .usage, "\(path) belongs to another installation; nothing was changed",
      advice: "use another machine, or move that away")
  }

  private mutating func plan(avoiding names: [String]) {
    let taken = names + markers.compactMap { $0?.node }
    var free = (1...).lazy.map { "scs-\($0)" }.filter { !taken.contains($0) }.makeIterator()
    let slaves = stores.indices.map {
      Service(
        markers[$0]?.node ?? free.next()!, .slave, host: machine.host, instance: $0 + 1,
        store: stores[$0])
    }
    let roles: [Role] = stores.isEmpty ? [] : [.master, .imageOwner, .imageUser, .gateway, .web]
    let others = ([.keyControl] + roles).map { Service("\($0)-1", $0, host: machine.host) }
    services = machine.withMetrics([others[0]] + slaves + others.dropFirst())
    planner = machine.planner(planner.cluster, for: services, keyControl: planner.keyControl)
    planner.named[.slave] = slaves.map(\.node.endpoint)
  }

  private mutating func advance(to new: Stage) throws {
    let object: JSONObject = [
      "id": .string(id), "request": .string(request), "stage": .string(new.rawValue),
    ]
    try Runtime.disk.write(Array((object.line + "\n").utf8), to: Self.progressPath)
    stage = new
  }

  /// Begins the installation: marks each new store with a ``StoreMarker`` that names its cluster
  /// and slave, and writes and returns the configuration of the key control entity.
  ///
  /// - Parameter restored: the KCE's recovered state, if this is a restore. It gives the KCE's
  ///   settings, and the names that no new slave may get.
  package mutating func begin(from restored: RestoredKeyStore? = nil) async throws
    -> KeyControlConfiguration
  {
    plan(avoiding: restored?.names ?? [])
    if let restored { planner.policy = restored.settings }
    if stage == nil { try advance(to: .begun) }
    for place in stores.indices where markers[place] == nil {
      try stores[place].put(
        StoreMarker(cluster: planner.cluster, node: slaves[place], installation: id))
    }
    try await services[0].prepare()
    try services[0].configure(with: planner)
    return try KeyControlConfiguration(path: services[0].configurationPath)
  }

  /// Records that the archive is restored, so that a repeated command does not restore it again.
  package mutating func noteRestored() throws { try advance(to: .restored) }

  /// Enrols and starts the daemons of this machine, and enrols the cluster's first person. Writes
  /// and returns that person's command-line configuration.
  package func start() async throws -> ClientConfiguration {
    try await machine.start(services[0])
    for service in services.dropFirst() {
      if !service.isConfigured {
        try await service.prepare()
        if !hasIdentity(service.node.stateDirectory) {
          let file = try admit(service.node.name, as: [service.node.role])
          try await machine.enrol(service, with: file, planner)
        }
        try service.configure(with: planner)
      }
      try await machine.start(service)
    }
    let state = "\(clientPath.parentFolder)/\(planner.cluster).main.\(FirstPerson.name)"
    let text = planner.client(
      stateDirectory: state, joinFile: nil, comment: "The person who has installed this server.")
    try Runtime.disk.createDirectories(state)
    try Runtime.disk.write(Array(text.utf8), to: clientPath)
    let client = try ClientConfiguration.load(option: clientPath)
    if !hasIdentity(state) {
      let roles = try KeyControlConfiguration(path: Self.keyControlPath).rolesOfFirstPerson()
      let file = try admit(FirstPerson.name, as: roles)
      _ = try await client.enrollment(logger: machine.logger).join(file, from: "the join file")
    }
    return client
  }

  private func hasIdentity(_ folder: String) -> Bool {
    Runtime.disk.exists(folder + "/identity/certificate.pem")
  }

  private func admit(_ name: String, as roles: Set<Role>) throws -> JoinFile {
    let path = "/run/sfmedir-installation.join"
    defer { try? Runtime.disk.remove(path) }
    try KeyControlConfiguration(path: services[0].configurationPath).admit(
      name, as: roles, by: path)
    return try JoinFile.load(path)
  }

  /// Flushes the systemd settings to disk, and records that the installation is complete.
  package mutating func finish() async throws {
    // systemctl does not flush the links that start the units.
    try await SystemTool.run("sync", "--file-system", "/etc/systemd", timeout: .seconds(600))
    try advance(to: .finished)
  }
}

extension KeyControlConfiguration {
  /// Writes a join file at `path` with which the person or node `name` can join with these roles
  /// within 24 hours. It overwrites an existing file. If a member of that name exists, the key with
  /// which the new one joins replaces that member's key.
  package func admit(_ name: String, as roles: Set<Role>, by path: String) throws {
    try Runtime.disk.removeTree(path)
    let request = CreateTokenRequest(
      roles: roles.map(\.rawValue).joined(separator: ","), name: name, lifetimeSeconds: 24 * 3600)
    _ = try makeJoinFile(request, replaces: true, path: path)
  }

  /// Makes the keys of a new cluster, unless an interrupted command has made them.
  package func initializeOnce() throws {
    if try Runtime.disk.contains(storePath) { return }
    try Runtime.disk.removeTree(sheetPath)
    try initialize()
  }
}
