import Base
import ClusterClient
import DaemonSupport
import Glibc
import Installation
import KeyControl
import Logging
import Messages
import Processes
import RPC
import Terminal

/// The requested settings for a development cluster, which runs on one machine. A property that is
/// nil keeps an existing cluster's value, and gives a new cluster the default.
package struct DevSettings: Sendable {
  package var slaves: Int?
  package var owners: Int?
  var users: Int?
  package var masters: Int?
  package var sharing: DevSharing?
  package var repair = DevRepair()
  package var model: String?
  /// The absolute path of the encoder file, or an empty string for no encoder. Nil keeps the
  /// present setting; a new cluster has no encoder.
  package var encoder: String?
  /// The same for the folder of the text detector.
  package var textDetector: String?
  /// Whether new files count as synthetic. Nil keeps the present setting.
  package var isSynthetic: Bool?
  /// Whether the gateway shall open its HL7 port. False keeps the present setting.
  package var opensHL7 = false
  /// The optional roles that the development cluster shall run: gateway, web server, coordinator or
  /// participant. A daemon of each is added if the cluster has none. Each owner gets its own
  /// participant.
  package var addedRoles: [Role] = []

  package static let defaultSlaves = 5

  package init(
    slaves: Int? = nil, owners: Int? = nil, users: Int? = nil, masters: Int? = nil,
    sharing: DevSharing? = nil, repair: DevRepair = DevRepair(), model: String? = nil
  ) {
    self.slaves = slaves
    self.owners = owners
    self.users = users
    self.masters = masters
    self.sharing = sharing
    self.repair = repair
    self.model = model
  }
}

/// A complete cluster on this machine: real daemons with their state in one folder.
package struct DevCluster: Sendable {
  package let folder: DevFolder
  package let plan: DevPlan
  package let processes: DevProcesses
  package let logger: Logger

  /// The daemons of this development cluster, except those that an operator has removed from it.
  package var members: [DevNode] { folder.members(of: plan) }

  package static func load(_ folder: DevFolder, logger: Logger) throws -> DevCluster {
    guard let plan = try folder.loadPlan() else {
      throw CommandFailure(
        .notFound, "there is no cluster in \(folder.path)",
        advice: "'sfmedir dev up --dir \(folder.path)' creates one")
    }
    let processes = DevProcesses(
      folder: folder, executableDirectory: ChildProcess.programFolder)
    return DevCluster(folder: folder, plan: plan, processes: processes, logger: logger)
  }

  package func node(_ name: String) throws -> DevNode {
    if let node = plan.node(name) { return node }
    throw CommandFailure(
      .notFound, "there is no node '\(name)' in \(folder.path)",
      advice: "nodes are \(plan.nodes.map(\.name).joined(separator: ", "))")
  }

  /// Creates a development cluster in `folder` if there is none, and starts the daemons that do not
  /// run. Restarts daemons whose settings have changed. If it fails, it stops the daemons that it
  /// has started.
  ///
  /// `timeout` limits the wait until the daemons are ready, and `remark` gets progress messages.
  package static func up(
    _ folder: DevFolder, settings: DevSettings, timeout: Duration, logger: Logger,
    remark: @escaping @Sendable (String) -> Void
  ) async throws -> (cluster: DevCluster, started: [DevNode], health: [(DevNode, DevHealth)]) {
    let processes = DevProcesses(
      folder: folder, executableDirectory: ChildProcess.programFolder)
    var plan = try plan(for: folder, settings, processes)
    plan.isSynthetic = settings.isSynthetic ?? plan.isSynthetic
    if settings.opensHL7 { plan.takesHL7 = true }
    plan.encoderPath = settings.encoder ?? plan.encoderPath
    plan.textDetectorFolder = settings.textDetector ?? plan.textDetectorFolder
    try add(settings.addedRoles, to: &plan, processes)
    try processes.checkExecutables(plan.nodes)
    try folder.create()
    let outdated = plan.nodes.filter { processes.running($0) != nil && folder.isOutdated($0, plan) }
    if !outdated.isEmpty {
      remark("stopping \(outdated.map(\.name).joined(separator: " ")): their settings changed")
      // Stop them before writing the files. Then a running daemon always has the settings in its
      // file, even after an interruption.
      try DevCluster(folder: folder, plan: plan, processes: processes, logger: logger)
        .stop(outdated)
    }
    try folder.save(plan)
    try folder.writeConfigurations(plan)
    if !plan.isInitialised {
      remark("creating keys and certificates")
      // An interrupted attempt may have left a sheet.
      try Runtime.disk.removeTree(folder.recoverySheet)
      try run("init", ["--sheet", folder.recoverySheet], of: plan.nodes(.keyControl)[0], processes)
      plan.isInitialised = true
      try folder.save(plan)
    }
    let cluster = DevCluster(folder: folder, plan: plan, processes: processes, logger: logger)
    let stopped = cluster.members.filter { processes.running($0) == nil }
    do {
      let health = try await cluster.start(stopped, timeout: timeout, remark: remark)
      return (cluster, stopped, health)
    } catch {
      // Use a separate task, so that the daemons are stopped even if this task is cancelled.
      await blocking { _ = try? cluster.stop(stopped) }
      throw error
    }
  }

  /// Runs `body` with a new cluster in a temporary folder, and always removes the cluster
  /// afterwards.
  package static func temporarily<Figures>(
    _ settings: DevSettings, output: Output, verbose: Bool,
    _ body: (DevCluster) async throws -> Figures
  ) async throws -> Figures {
    let folder = DevFolder(try Runtime.disk.makeTemporaryDirectory(prefix: "sfmedir-bench"))
    defer { try? Runtime.disk.removeTree(folder.path) }
    let (cluster, _, _) = try await up(
      folder, settings: settings, timeout: .seconds(60),
      logger: WarningLog.logger(output: output, verbose: verbose)
    ) { output.remark($0) }
    let outcome: Result<Figures, any Error>
    do {
      outcome = .success(try await body(cluster))
    } catch {
      outcome = .failure(error)
    }
    // Use a separate task, so that the cluster is stopped even if this task is cancelled.
    try await blocking { _ = try cluster.stop(cluster.plan.nodes) }
    try Runtime.disk.removeTree(folder.path)
    return try outcome.get()
  }

  private static func plan(
    for folder: DevFolder, _ settings: DevSettings, _ processes: DevProcesses
  ) throws -> DevPlan {
    guard var plan = try folder.loadPlan() else {
      let names = DevPlan.names(
        slaves: settings.slaves ?? DevSettings.defaultSlaves, owners: settings.owners ?? 1,
        users: settings.users ?? 1, masters: settings.masters ?? DevPlan.defaultMasters)
      let nodes = zip(names, try DevPorts.choose(names.count)).map { name, port in
        DevNode(name: name.name, role: name.role, port: port)
      }
      let model = try DefaultModel.find(
        option: settings.model, executableDirectory: processes.executableDirectory)
      var plan = DevPlan(nodes: nodes, modelPath: model)
      plan.sharing = settings.sharing ?? DevSharing()
      plan.repair = settings.repair
      return plan
    }
    let more = try added(settings.slaves, to: plan)
    for (requested, role, noun) in [
      (more.isEmpty ? settings.slaves : nil, Role.slave, "slaves"),
      (settings.owners, .imageOwner, "owners"),
      (settings.users, .imageUser, "users"), (settings.masters, .master, "masters"),
    ] {
      let count = plan.nodes(role).count
      guard requested == nil || requested == count else {
        throw CommandFailure(
          .usage, "the cluster in \(folder.path) has \(count) \(noun), not \(requested!)",
          advice: "omit the option, or remove the cluster with 'sfmedir dev down --wipe'")
      }
    }
    let place = (plan.nodes.lastIndex { $0.role == .slave } ?? 0) + 1
    plan.nodes.insert(contentsOf: more, at: place)
    if let sharing = settings.sharing { plan.sharing = sharing }
    plan.repair.merge(settings.repair)
    if let model = settings.model {
      plan.modelPath = try DefaultModel.find(
        option: model, executableDirectory: processes.executableDirectory)
    }
    return try withFreePorts(plan, folder, processes)
  }

  private static func add(_ roles: [Role], to plan: inout DevPlan, _ processes: DevProcesses) throws
  {
    func freePort() throws -> UInt16 {
      // Stopped daemons leave their ports free.
      let taken = plan.nodes.map(\.port) + [plan.pagePort]
      return try DevPorts.choose(taken.count + 1).filter { !taken.contains($0) }[0]
    }
    for role in roles where plan.nodes(role).isEmpty {
      let count = role == .participant ? plan.nodes(.imageOwner).count : 1
      for index in 0..<count {
        plan.nodes.append(DevNode(name: "\(role)-\(index + 1)", role: role, port: try freePort()))
      }
    }
    guard let web = plan.nodes(.web).first, processes.running(web) == nil else { return }
    if plan.pagePort == 0 || !DevPorts.isFree(plan.pagePort) { plan.pagePort = try freePort() }
  }

  /// The additional slaves for an existing cluster.
  private static func added(_ requested: Int?, to plan: DevPlan) throws -> [DevNode] {
    let count = plan.nodes(.slave).count
    guard let requested, requested > count else { return [] }
    return zip(count + 1...requested, try DevPorts.choose(requested - count)).map { number, port in
      DevNode(name: "scs-\(number)", role: .slave, port: port)
    }
  }

  /// Chooses new ports if another program has taken one since the cluster last ran.
  private static func withFreePorts(
    _ plan: DevPlan, _ folder: DevFolder, _ processes: DevProcesses
  ) throws -> DevPlan {
    let stopped = plan.nodes.filter { processes.running($0) == nil }
    let starting = folder.members(of: plan).filter { stopped.contains($0) }
    guard let first = starting.first(where: { !DevPorts.isFree($0.port) }) else { return plan }
    guard stopped.count == plan.nodes.count else {
      throw CommandFailure(
        .unavailable, "port \(first.port) of \(first.name) is in use by another program",
        advice: "run 'sfmedir dev down' and 'sfmedir dev up' to choose other ports")
    }
    var plan = plan
    plan.nodes = zip(plan.nodes, try DevPorts.choose(plan.nodes.count)).map { node, port in
      DevNode(name: node.name, role: node.role, port: port)
    }
    return plan
  }

  /// Runs an administrative command of the node's program.
  private static func run(
    _ command: String, _ arguments: [String] = [], of node: DevNode, _ processes: DevProcesses
  ) throws {
    let folder = processes.folder
    let all = [command, "--config", folder.configuration(node.name)] + arguments
    let status = try Spawn.run(processes.executable(node), all, log: folder.log(node.name))
    guard status == 0 else {
      throw DevReadiness.failure(
        "'\(node.executableName) \(command)' failed with exit code \(status)", node, processes)
    }
  }

  /// Starts these daemons of the development cluster, waits up to `timeout` until all its daemons
  /// are ready, and returns the health of each. `remark` gets progress messages.
  @discardableResult
  package func start(
    _ nodes: [DevNode], timeout: Duration, remark: (String) -> Void
  ) async throws -> [(DevNode, DevHealth)] {
    let deadline = Instant.now + timeout
    for node in nodes where node.role == .keyControl {
      remark("starting \(node.name)")
      _ = try processes.start(node)
      try await waitForListener(node, deadline)
    }
    let others = nodes.filter { $0.role != .keyControl }
    for node in others { try makeToken(roles: [node.role], name: node.name) }
    try makeToken(roles: Role.people.subtracting([.researcher]), name: DevPlan.operatorNode)
    // After 'sfmedir restore --master' one master has a state, and the other voters join it.
    let joins = plan.nodes(.master).contains {
      Runtime.disk.exists("\(folder.state($0.name))/state.sqlite")
    }
    for node in others { try initializeLog(of: node, joins: joins) }
    if !others.isEmpty { remark("starting \(others.map(\.name).joined(separator: " "))") }
    for node in others {
      try Task.checkCancellation()
      _ = try processes.start(node)
    }
    return try await readiness().waitUntilReady(
      members, processes: processes, deadline: deadline)
  }

  /// Initializes a voter's log before its first start. Does nothing later, or for other nodes.
  private func initializeLog(of node: DevNode, joins: Bool) throws {
    guard node.role == .witness || (node.role == .master && plan.nodes(.master).count > 1),
      !Runtime.disk.exists("\(folder.state(node.name))/raft")
    else { return }
    try Self.run("--initialize", node.arguments + (joins ? ["--join"] : []), of: node, processes)
  }

  /// Writes a node's join file, unless the node has a certificate already.
  private func makeToken(roles: Set<Role>, name: String) throws {
    guard !Runtime.disk.exists(folder.certificate(name)) else { return }
    do {
      try KeyControlConfiguration(path: folder.configuration(plan.nodes(.keyControl)[0].name))
        .admit(name, as: roles, by: folder.joinFile(name))
    } catch {
      throw CommandFailure(.of(error), "cannot make the token of \(name): \(error)")
    }
  }

  /// Waits until a daemon listens on its port. The operator has no identity yet, and so cannot call
  /// it.
  private func waitForListener(_ node: DevNode, _ deadline: Instant) async throws {
    while DevPorts.isFree(node.port) {
      if processes.running(node) == nil {
        throw DevReadiness.failure("\(node.name) exited during its start", node, processes)
      }
      if Instant.now > deadline {
        throw DevReadiness.failure("\(node.name) does not listen on its port", node, processes)
      }
      try await Runtime.clock.sleep(for: .milliseconds(20))
    }
  }

  /// Connects to this development cluster as its operator, with the cluster's own cli.toml.
  package func connect() async throws -> ClusterConnection {
    let configuration = try ClientConfiguration.load(option: folder.client(1))
    return try await ClusterConnection(configuration, logger: logger)
  }

  /// Connects to the cluster, and returns a checker of its daemons' health.
  package func readiness() async throws -> DevReadiness {
    let slaves = members.filter { $0.role == .slave }.map(\.name)
    return DevReadiness(connection: try await connect(), expectedSlaves: Set(slaves))
  }

  /// Stops these daemons in the reverse of their start order, and returns how each has ended.
  @discardableResult
  package func stop(
    _ nodes: [DevNode]
  ) throws(DiskError) -> [(node: DevNode, outcome: DevProcesses.StopOutcome)] {
    processes.waitForJoins(of: nodes, keyControls: plan.nodes(.keyControl))
    var outcomes: [(node: DevNode, outcome: DevProcesses.StopOutcome)] = []
    for group in plan.stopOrder {
      outcomes += try processes.stop(
        group.filter(nodes.contains), grace: Self.stopGrace)
    }
    return outcomes
  }

  /// The time between SIGTERM and SIGKILL: slightly longer than the daemons' own grace period.
  static let stopGrace = Duration.seconds(DevConfigurationText.graceSeconds + 3)
}
