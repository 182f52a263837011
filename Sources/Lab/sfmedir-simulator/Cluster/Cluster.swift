import Base
import Enrollment
import Installation
import KeyControl
import MasterCloud
import Messages
import RPC
import Simulator

/// The machines of a simulated cluster, with the configurations of the product's planner.
final class Cluster: @unchecked Sendable {
  struct Layout {
    var sites = ["main", "north"]
    var slaves = 5
    var hasThreeVoters = true
    var hasStandby = false
    /// The number of owners' daemons at the first site. That site has as many users' daemons.
    var owners = 1
    /// Whether the first site has a gateway and a web server.
    var hasDoors = false
    var hasEncoder = false
    /// Whether owners check pixels, as the review needs. Otherwise all pictures count as synthetic.
    var checksPixels = false
    var undoDays = 14
    /// The level at which the cluster begins. See ``Upgrade``.
    var level = ClusterLevel.highest
    /// Further lines for the configuration files of each role.
    var settings: [Role: [String]] = [:]

    static let small = Layout(sites: ["main"], slaves: 3, hasThreeVoters: false)
    static let replicated = Layout(sites: ["main"], slaves: 3)

    static func random() -> Layout {
      Layout(
        slaves: Random.number(4...6), hasThreeVoters: Random.chance(0.85),
        hasStandby: Random.chance(0.4), owners: Random.chance(0.3) ? 2 : 1,
        hasDoors: Random.chance(0.5), hasEncoder: Random.chance(0.4),
        undoDays: Random.element([0, 1, 14])!,
        level: Random.chance(0.4) ? ClusterLevel.first : ClusterLevel.highest)
    }
  }

  let layout: Layout
  private(set) var daemons: [Daemon] = []
  /// The KCE that makes changes.
  var primary: Daemon
  /// The command line of a person at each site. That person has all roles but `researcher`, and is
  /// an `operator` only at the site `main`.
  private(set) var desks: [String: Shell] = [:]
  private(set) var recoverySheet: [UInt8] = []
  /// Whether a slave has lost data that may not be repaired yet.
  var isDamaged = false {
    didSet {
      wasDamaged = true
      alarms.expect(after: .lostShadows)
    }
  }
  /// Whether a slave has lost data at any time.
  private(set) var wasDamaged = false
  /// The slaves with flipped bits.
  var rotten: [Daemon] = []
  var alarms = Alarms()
  /// The highest level of the version that a new master gets.
  var installedLevel: UInt32
  /// How many nodes have had a name with each prefix.
  private var nameCounts = ["kce": 1]

  private static let joinFile = "/simulated/member.join"

  /// The command line of the operator, at the site `main`.
  var sfmedir: Shell { desks["main"]! }
  var voters: [Daemon] { self[.master] + self[.witness] }

  subscript(role: Role) -> [Daemon] { daemons.filter { $0.role == role } }

  /// Installs all nodes, and returns when the cluster is healthy.
  init(_ layout: Layout = Layout()) async {
    trace("cluster", "\(layout)")
    self.layout = layout
    installedLevel = layout.level
    primary = Daemon("kce-1", .keyControl)
    daemons = [primary]
    configure(primary)
    recoverySheet = await atPrimary("sfmedir-kce init") {
      try $0.initialize()
      let sheet = try Runtime.disk.read($0.sheetPath, maximumBytes: 1 << 16)
      try Runtime.disk.removeDurably($0.sheetPath)
      return sheet
    }
    primary.start()
    await scheduler.sleep(for: .milliseconds(50))
    for _ in 0..<layout.slaves { add(.slave) }
    for role in layout.hasThreeVoters ? [Role.master, .master, .witness] : [.master] { add(role) }
    if layout.hasStandby { add(.keyControl) }
    for site in repeatElement("main", count: layout.owners - 1) + layout.sites {
      add(.imageOwner, at: site)
      add(.imageUser, at: site)
    }
    for role in layout.hasDoors ? [Role.gateway, .web] : [] { add(role) }
    for daemon in daemons.dropFirst() {
      await install(daemon)
      await initializeLog(of: daemon, joins: false)
      daemon.start()
    }
    for site in layout.sites {
      let roles = Role.people.subtracting(
        site == "main" ? [.researcher] : [.researcher, .operator])
      desks[site] = await makeDesk(for: site == "main" ? "anna" : "\(site)/nora", as: roles)
    }
    await scheduler.sleep(for: .seconds(4))
    for site in layout.sites { await desks[site]?.insist("ls") }
    await waitUntilHealthy()
  }

  /// Adds an empty machine for a node with a new name.
  @discardableResult func add(_ role: Role, at site: String = "main") -> Daemon {
    let prefix = (site == "main" ? "" : "\(site)/") + role.rawValue
    nameCounts[prefix, default: 0] += 1
    daemons.append(Daemon("\(prefix)-\(nameCounts[prefix]!)", role))
    daemons.last!.highestLevel = installedLevel
    return daemons.last!
  }

  /// Switches a machine off for good.
  func scrap(_ daemon: Daemon) {
    daemon.stop()
    daemon.host.powerOff()
    daemons.removeAll { $0 === daemon }
  }

  /// Gives a stopped node its configuration and a join file.
  func install(_ daemon: Daemon) async {
    configure(daemon)
    await admit(daemon.name, as: [daemon.role], on: daemon.host)
    guard daemon.role == .keyControl else { return }
    await eventually("the seal key") {
      try await daemon.host.run { _ in
        try KeyControlConfiguration(path: Daemon.configuration).makeSealKeyIfMissing()
      }
    }
  }

  /// Runs `sfmedir-mcs --initialize` if the node is one of several voters.
  func initializeLog(of daemon: Daemon, joins: Bool) async {
    guard layout.hasThreeVoters, [.master, .witness].contains(daemon.role) else { return }
    await eventually("sfmedir-mcs --initialize") {
      try await daemon.host.run { _ in
        try await MasterSettings(path: Daemon.configuration, isWitness: daemon.role == .witness)
          .initialize(joins: joins)
      }
    }
  }

  func configure(_ daemon: Daemon) {
    var planner = Planner(cluster: "simulated", keyControl: primary.address)
    planner.sealKeyFile = "/simulated/seal-key"
    planner.model = "/simulated/model"
    planner.encoder = layout.hasEncoder ? "/simulated/encoder" : nil
    planner.page = self[.web].first.map { Address(host: $0.host.name, port: 7480) }
    // Only a web server without TLS needs no certificate.
    if daemon.role == .web { planner.isPublic = false }
    for voter in voters {
      planner.named[voter.role, default: []].append(.init(voter.address, node: voter.name))
    }
    var node = PlannedNode(
      daemon.name, daemon.role, at: daemon.address, stateDirectory: Daemon.state)
    if daemon !== primary { node.joinFile = Self.joinFile }
    if [.master, .slave].contains(daemon.role) {
      node.additions = ["undo_days = \(layout.undoDays)"]
    }
    if let setting = node.plainSealKeySetting { node.additions.append(setting) }
    if daemon.role == .imageOwner, !layout.checksPixels {
      node.additions.append("synthetic_pictures = true")
    }
    if daemon.role == .gateway { node.additions += Doors.gatewaySettings }
    if daemon.role == .web { node.additions += ["public_address = \"\(daemon.address)\""] }
    node.additions += layout.settings[daemon.role] ?? []
    let text = planner.configuration(of: node, comment: daemon.name)
    daemon.host.put(Array(text.utf8), at: Daemon.configuration)
    guard [.imageOwner, .imageUser].contains(daemon.role) else { return }
    daemon.host.put(Models.hash, at: planner.model)
    if let path = planner.encoder { daemon.host.put(Models.encoder, at: path) }
  }

  /// Admits a person with these roles, and returns that person's command line on a new host.
  func makeDesk(for person: String, as roles: Set<Role>) async -> Shell {
    let host = Host(person.pathParts.joined(separator: "-"))
    let text = Planner(cluster: "simulated", keyControl: primary.address)
      .client(stateDirectory: Daemon.state, joinFile: Self.joinFile, comment: person)
    host.put(Array(text.utf8), at: Shell.configuration)
    await admit(person, as: roles, on: host)
    return Shell(host: host)
  }

  private func admit(_ name: String, as roles: Set<Role>, on host: Host) async {
    let file = await atPrimary("sfmedir-kce token") {
      try $0.admit(name, as: roles, by: "/simulated/new.join")
      return try Runtime.disk.read("/simulated/new.join", maximumBytes: 1 << 16)
    }
    host.put(file, at: Self.joinFile)
  }

  private func atPrimary(
    _ what: String, _ body: @escaping @Sendable (KeyControlConfiguration) throws -> [UInt8]
  ) async -> [UInt8] {
    await eventually(what) {
      try await primary.host.run { _ in
        try body(KeyControlConfiguration(path: Daemon.configuration))
      }
    }
  }

  /// Copies the flushed data of slaves and the recovery sheet to a host.
  ///
  /// - Returns: the arguments by which `restore` and `check` name them.
  func gather(_ slaves: [Daemon], on host: Host) -> String {
    try? host.disk.removeTree("/slaves")
    host.put(recoverySheet, at: "/simulated/sheet")
    let segments = Daemon.state + "/segments"
    for slave in slaves {
      let disk = slave.host.disk.afterCrash(.dropAll, &scheduler.random)
      for path in disk.paths where path.starts(with: segments) {
        host.put(disk.content(path)!, at: "/slaves/\(slave.name)\(path.dropFirst(segments.count))")
      }
    }
    let folders = slaves.map { "/slaves/\($0.name)" }.filter(host.disk.exists)
    return folders.joined(separator: " ") + " --key /simulated/sheet"
  }

  /// Acknowledges alarms until `status` exits with 0, and returns its line about the cluster.
  @discardableResult func waitUntilHealthy() async -> JSONObject {
    await eventually("a healthy status") {
      let status = await sfmedir("status")
      if status.isSuccess { return status["cluster"][0] }
      for alarm in status["alarm"] { alarms.add(alarm) }
      if !status["alarm"].isEmpty || "\(status)".contains("alarm") {
        for site in layout.sites { await desks[site]?("admin acknowledge") }
      }
      let isExplained = "\(status)".contains(";")
      throw NotYet(isExplained ? "\(status)" : status["cluster"].map(\.line).joined())
    }
  }

  /// Advances all clocks at once, and gives the jobs that are due some time.
  func skip(days: Int) async {
    trace("cluster", "\(24 * days) hours pass")
    scheduler.skip(.seconds(86_400 * days))
    await scheduler.sleep(for: .seconds(3))
  }
}
