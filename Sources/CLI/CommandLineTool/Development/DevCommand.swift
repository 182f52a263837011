import ArgumentParser
import Base
import ClusterClient
import DevCluster
import Messages
import Terminal

struct DevCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dev",
    abstract: "Run a complete cluster on this machine.",
    discussion: """
      Starts real daemons as separate processes that use mutual TLS over 127.0.0.1: a key control \
      entity (kce-1), slaves (scs-1, ...), two masters (mcs-1, mcs-2) and their witness \
      (witness-1), an image owner (mo-1), an image user (mu-1), and a web server (web-1). Their \
      logs are in sfmedir-dev/logs.

      EXAMPLE
        sfmedir dev up
        sfmedir upload scans/
        sfmedir dev down --kill scs-3
        sfmedir query case.dcm
        sfmedir dev down
      """,
    subcommands: [
      DevUpCommand.self, DevDownCommand.self, DevStatusCommand.self, PhantomCommand.self,
    ])
}

struct DevOptions: ParsableArguments, Sendable {
  @Option(help: ArgumentHelp("The cluster's folder.", valueName: "folder"))
  var dir = "./sfmedir-dev"

  @Flag(help: "Log connections on standard error.") var verbose = false

  var folder: DevFolder { DevFolder(dir) }

  func load(_ output: Output) throws -> DevCluster {
    try DevCluster.load(folder, logger: WarningLog.logger(output: output, verbose: verbose))
  }
}

extension ClusterConnection {
  /// Tells `dev up` that a node was added or removed, if the command uses the configuration in a
  /// development cluster's folder. A failure is only reported, because the change is made.
  func recordInDevFolder(_ node: String, isMember: Bool, _ output: Output) {
    guard configuration.cluster == DevPlan.cluster else { return }
    let folder = DevFolder(configuration.path.absolutePath.parentFolder)
    do {
      try folder.record(node, isMember: isMember)
    } catch {
      output.remark(printable("'sfmedir dev up' will not know of this change: \(error)"))
    }
  }
}

extension ArgumentHelp {
  fileprivate static func count(_ abstract: String) -> ArgumentHelp {
    ArgumentHelp(abstract, valueName: "count")
  }
}

struct DevUpCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "up",
    abstract: "Create the cluster if there is none, and start all daemons that do not run.",
    discussion: """
      An existing cluster keeps all settings that are not given. Daemons whose settings change are \
      restarted. Settings in config/ROLE.add.toml of the folder are added to those of that role, \
      such as [bucket] in scs.add.toml. After 'sfmedir admin node remove', only --restart starts \
      that node.

      EXAMPLE
        sfmedir dev up --slaves 5
        sfmedir dev up --restart scs-3

      JSON: a line {"type":"node"} for each daemon with node, role, pid, address, state, log; then \
      one {"type":"cluster"} with dir, config, nodes, started, link (to the page; it logs in \
      once). With --restart only the line of that daemon.

      Exit codes: 0 all daemons are healthy; 1 all reply, but some report a problem; 66 a program \
      or the model is missing; 69 a daemon does not reply.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var dev: DevOptions

  @Option(help: .count("Number of slaves (default: 5); can be increased later."))
  var slaves: Int?

  @Option(help: .count("Number of image owners in a new cluster (default: 1)."))
  var owners: Int?

  @Option(help: .count("Number of masters in a new cluster: 1, or 2 with a witness (default: 2)."))
  var masters: Int?

  @Option(help: .count("Number of image users in a new cluster (default: 1)."))
  var users: Int?

  @Flag(help: "Add a DICOM gateway at \(DevPlan.dicomAddress); see docs/operate/pacs.md.")
  var pacs = false

  @Flag(
    name: .customLong("hl7"),
    help: "Add the gateway, with an HL7 port at \(DevPlan.hl7Address); see docs/operate/hl7.md.")
  var hl7 = false

  @Flag(help: "Add a coordinator, and a participant for each owner (docs/operate/federation.md).")
  var training = false

  @Flag(
    inversion: .prefixedNo,
    help: ArgumentHelp(
      "The pictures are synthetic, so their pixels leave unchecked (default: off, unless "
        + "$SFMEDIR_SYNTHETIC is 1 for a new cluster)."))
  var synthetic: Bool?

  @Flag(help: "Do not add a web server at this start.") var noWeb = false

  @Option(
    help: ArgumentHelp(
      "Shadows needed to restore an object; requires --shadows (default: random per object).",
      valueName: "r"))
  var threshold: Int?

  @Option(help: ArgumentHelp("Shadows of each object; requires --threshold.", valueName: "s"))
  var shadows: Int?

  @Option(
    help: .count(
      "Slaves kept free of each object's shadows for repair (default: 1; 0 with few slaves)."))
  var spareSlaves: Int?

  @Option(help: .count("Lost slaves that every object must survive (default: 1)."))
  var tolerance: Int?

  @Option(
    help: ArgumentHelp(
      "Time without contact after which a slave's shadows are rebuilt (default: 600).",
      valueName: "seconds"))
  var repairAfter: Int?

  @Flag(inversion: .prefixedNo, help: "Enable repair, draining and rebalancing (default: on).")
  var repair: Bool?

  @Option(
    help: ArgumentHelp(
      "The model for hash codes (default: $SFMEDIR_MODEL, else the model that comes with the "
        + "program).",
      valueName: "file"))
  var model: String?

  @Option(
    help: ArgumentHelp(
      "The encoder, or 'none' (default: $SFMEDIR_ENCODER, else as by 'sfmedir admin model fetch').",
      valueName: "file"))
  var encoder: String?

  @Option(help: ArgumentHelp("Time limit for the daemons' start.", valueName: "seconds"))
  var wait = 60

  @Option(
    help: ArgumentHelp(
      "Start only this daemon; stop it first if it runs. Edits of config/NODE.toml are kept.",
      valueName: "node"))
  var restart: String?

  private var changesSettings: Bool {
    let numbers: [Int?] = [slaves, owners, masters, users, threshold, shadows]
    if numbers.contains(where: { $0 != nil }) || repairSettings != DevRepair() { return true }
    if synthetic != nil { return true }
    if model != nil || encoder != nil { return true }
    return pacs || hl7 || training || noWeb
  }

  func validate() throws {
    if restart != nil, changesSettings {
      throw ValidationError("--restart changes no settings; run 'sfmedir dev up' without it")
    }
    for (name, value, range) in [
      ("--slaves", slaves, DevPlan.fewestSlaves...64), ("--owners", owners, 1...16),
      ("--users", users, 1...16), ("--masters", masters, 1...2), ("--wait", wait, 1...3600),
      ("--threshold", threshold, 2...8),
      ("--spare-slaves", spareSlaves, 0...60), ("--tolerance", tolerance, 1...60),
      ("--repair-after", repairAfter, 1...2_592_000),
    ] { try range.check(value, of: name) }
    _ = try sharing()
  }

  func sharing() throws -> DevSharing? {
    switch (threshold, shadows) {
    case (nil, nil): return nil
    case (let threshold?, let shadows?):
      guard shadows > threshold, shadows <= slaves ?? DevSettings.defaultSlaves else {
        throw ValidationError(
          "--shadows must be more than --threshold and at most the number of slaves, not \(shadows)"
        )
      }
      var sharing = DevSharing()
      sharing.threshold = threshold
      sharing.shadows = shadows
      return sharing
    default: throw ValidationError("--threshold and --shadows must be given together")
    }
  }

  var repairSettings: DevRepair {
    var settings = DevRepair()
    settings.spareSlaves = spareSlaves
    settings.tolerance = tolerance
    settings.repairAfterSeconds = repairAfter
    settings.isOff = repair.map { !$0 }
    return settings
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let restart { return try await restartNode(restart, output) }
    let folder = dev.folder
    try Runtime.disk.createDirectories(folder.path, mode: 0o755)
    let lock = try folder.lock()
    defer { lock.release() }
    var settings = DevSettings(
      slaves: slaves, owners: owners, users: users, masters: masters, sharing: try sharing(),
      repair: repairSettings, model: model)
    settings.addedRoles = (pacs || hl7 ? [.gateway] : []) + (noWeb ? [] : [.web])
    settings.opensHL7 = hl7
    let plan = try folder.loadPlan()
    settings.isSynthetic =
      synthetic ?? plan?.isSynthetic ?? (EncoderSource.variable("SFMEDIR_SYNTHETIC") == "1")
    if training { settings.addedRoles += [.coordinator, .participant] }
    let chosenEncoder = try EncoderSource.chosenPath(option: encoder)
    settings.encoder = chosenEncoder ?? plan?.encoderPath ?? EncoderSource.standardPath
    settings.textDetector = try TextDetectorSource.chosenFolder() ?? plan?.textDetectorFolder
    if settings.encoder == EncoderSource.standardPath {
      try await EncoderSource.provideStandard(output)
      // A person who chooses the encoder expects no download.
      if chosenEncoder == nil, settings.textDetector == nil, settings.isSynthetic == false {
        try await TextDetectorSource.provideStandard(output)
      }
    }
    let (cluster, started, rows) = try await DevCluster.up(
      folder, settings: settings, timeout: .seconds(wait),
      logger: WarningLog.logger(output: output, verbose: dev.verbose)
    ) { output.remark($0) }
    DevTable.show(rows, cluster, to: output)
    let link = cluster.plan.pageURL == nil ? nil : try await PageLink(cluster.connect()).url
    output.emit([
      "type": "cluster", "dir": .string(folder.path), "config": .string(folder.client(1)),
      "nodes": JSONValue(cluster.members.count), "started": JSONValue(started.count),
      "link": .string(link ?? ""),
    ])
    output.print()
    output.print(
      "\(Units.count(started.count, "daemon")) started; "
        + "shadows: \(cluster.plan.sharing.description)")
    let isDefault =
      folder == DevFolder("./sfmedir-dev")
      && ClientConfiguration.found() == ClientConfiguration.developmentPath
    let option = isDefault ? "" : "--config \(folder.client(1)) "
    if let link { output.print("page: \(link)") }
    output.print("next: sfmedir upload \(option)FILES...   stop: sfmedir dev down --dir \(dev.dir)")
    if rows.contains(where: { $0.1 != .ok }) {
      output.remark("some daemons report a problem; see 'sfmedir status'")
      return .someFailed
    }
    return .success
  }

  private func restartNode(_ name: String, _ output: Output) async throws -> ExitStatus {
    let cluster = try dev.load(output)
    let node = try cluster.node(name)
    let lock = try cluster.folder.lock()
    defer { lock.release() }
    try cluster.processes.checkExecutables([node])
    try cluster.stop([node])
    let hasAllSettings = try cluster.folder.refreshConfiguration(of: node, cluster.plan)
    if !hasAllSettings {
      output.remark(
        "\(cluster.folder.configuration(name)) was edited, so it does not get the new settings; "
          + "'sfmedir dev up' overwrites it")
    }
    _ = try cluster.processes.start(node)
    let deadline = Instant.now + .seconds(wait)
    let rows = try await cluster.readiness().waitUntilReady(
      [node], processes: cluster.processes, deadline: deadline)
    if case .wrongStore(let reason) = rows.first?.1 {
      throw CommandFailure(
        .unavailable, "\(name) runs, but does not serve: \(reason)",
        advice: ClusterReport.advice(forWrongStoreOf: name))
    }
    DevTable.show(rows, cluster, to: output)
    return .success
  }
}

struct DevDownCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "down",
    abstract: "Stop all daemons of the cluster and keep their data, or kill one daemon.",
    discussion: """
      EXAMPLE
        sfmedir dev down --wipe
        sfmedir dev down --kill scs-3

      JSON: a line {"type":"node"} for each daemon with node, outcome (stopped, killed, was not \
      running); then one {"type":"cluster"} with dir, wiped. With --kill only the line of that \
      daemon.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var dev: DevOptions

  @Flag(help: "Remove the cluster with all its data.") var wipe = false

  @Option(
    help: ArgumentHelp("Kill only this daemon (SIGKILL), to simulate a crash.", valueName: "node"))
  var kill: String?

  func validate() throws {
    if wipe, kill != nil { throw ValidationError("--kill excludes --wipe") }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let kill { return try killNode(kill, output) }
    let cluster = try dev.load(output)
    let lock = try cluster.folder.lock()
    defer { lock.release() }
    let outcomes = try cluster.stop(cluster.plan.nodes)
    for (node, outcome) in outcomes {
      output.emit([
        "type": "node", "node": .string(node.name), "outcome": .string(outcome.rawValue),
      ])
      if outcome == .killed {
        output.remark("\(node.name) did not stop in time and was killed")
      }
    }
    if wipe { try cluster.folder.wipe() }
    output.emit([
      "type": "cluster", "dir": .string(cluster.folder.path), "wiped": .bool(wipe),
    ])
    let stopped = outcomes.count { $0.outcome != .notRunning }
    let rest = wipe ? "; \(cluster.folder.path) removed" : ""
    output.print("\(Units.count(stopped, "daemon")) stopped\(rest)")
    return .success
  }

  private func killNode(_ name: String, _ output: Output) throws -> ExitStatus {
    let cluster = try dev.load(output)
    let node = try cluster.node(name)
    let killed = try cluster.processes.kill(node)
    let outcome = killed ? "killed" : DevProcesses.StopOutcome.notRunning.rawValue
    output.emit(["type": "node", "node": .string(node.name), "outcome": .string(outcome)])
    output.print("\(node.name) \(outcome)")
    return .success
  }
}

struct DevStatusCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the process, address and state of each daemon.",
    discussion: """
      EXAMPLE
        sfmedir dev status

      JSON: a line {"type":"node"} for each daemon with node, role, pid, address, state (ok, \
      problem, silent, stopped), log, and problem.

      Exit codes: 0 all daemons are healthy; 1 some are not.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var dev: DevOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try dev.load(output)
    let rows = await DevTable.examine(cluster)
    DevTable.show(rows, cluster, to: output)
    return rows.allSatisfy { $0.1 == .ok } ? .success : .someFailed
  }
}
