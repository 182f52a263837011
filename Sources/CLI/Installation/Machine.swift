import Base
import DaemonSupport
import Enrollment
import Glibc
import KeyControl
import Logging
import MasterCloud
import Messages
import RPC
import Terminal

/// Adds daemons to this machine. Each step can be repeated, so an interrupted command continues.
package final class Machine {
  /// The name at which other machines and browsers reach this one.
  let host: String
  let output: Output
  let logger: Logger
  private let metricsHost: String?
  private let lock: any DiskLock
  private let group = EventLoopGroup(count: 1)

  private static let firstMetricsPort: UInt16 = 9464

  package init(host: String?, metricsHost: String?, output: Output, logger: Logger) async throws {
    guard geteuid() == 0 else {
      throw CommandFailure(
        .notPermitted, "this command installs daemons", advice: "run it with sudo")
    }
    guard Runtime.disk.exists("/run/systemd/system"), Runtime.disk.exists("/etc/sfmedir") else {
      throw CommandFailure(
        .unavailable, "this command needs systemd and the Debian packages of SFMedIR",
        advice: "'sfmedir dev up' starts a cluster without them")
    }
    let name = (host ?? CommonConfiguration.hostName).lowercased()
    guard (try? await SystemTool.run("getent", "ahosts", "--", name)) != nil else {
      throw CommandFailure(
        .usage, "the name '\(printable(name))' has no address",
        advice: "give this machine's name or address in the network with --address")
    }
    guard let lock = try Runtime.disk.lock("/run/sfmedir-installation.lock") else {
      throw CommandFailure(
        .temporary, "another command is installing daemons", advice: "wait until it has finished")
    }
    // The daemons must be able to read their configurations.
    umask(0o022)
    self.host = name
    self.metricsHost = metricsHost
    self.output = output
    self.logger = logger
    self.lock = lock
  }

  /// Adds this machine to a cluster: enrols, configures and starts the daemons that the join file
  /// at `path` admits, and deletes that file. Returns messages to show to the person.
  ///
  /// - Parameters:
  ///   - path: the join file, which has a one-time token for each daemon.
  ///   - store: the folder or bucket for a slave among the daemons.
  ///   - takesOver: whether that slave may use the store of an earlier slave with the same name.
  package func join(_ path: String, store: Store?, takesOver: Bool) async throws -> [String] {
    let files = try JoinFile.loadAll(path)
    let members = files.map(\.identity)
    guard !members.contains(where: \.role.isPerson) else {
      throw CommandFailure(.usage, "\(path) admits a person", advice: "run 'sfmedir login FILE'")
    }
    guard store == nil || members.contains(where: { $0.role == .slave }) else {
      throw CommandFailure(.usage, "\(path) admits no slave", advice: "leave out --store")
    }
    let services = withMetrics(
      members.map { Service($0.node, $0.role, host: host, store: $0.role == .slave ? store : nil) })
    var planner = planner(
      members[0].cluster, for: services,
      keyControl: try ConfigurationFile(path: path, text: files[0].settings).address("key_control"))
    for service in services { try checkIsFree(service, in: planner.cluster) }
    // A present slave that only gets a new key leaves the marker of its store as it is.
    let needsMarker = takesOver || !services.contains { $0.node.role == .slave && $0.isConfigured }
    let marker = try files.first { needsMarker && $0.identity.role == .slave }.flatMap { file in
      try store.map { try self.marker(for: $0, of: file, takesOver: takesOver) }
    }
    var remarks: [String] = []
    for (service, file) in zip(services, files) {
      let bulletin = try await enrol(service, with: file, planner)
      if [.master, .witness].contains(service.node.role), !service.isConfigured {
        remarks += try await prepareVoter(service, bulletin, &planner)
      }
      if let marker { try service.node.store?.put(marker) }
      try await service.prepare()
      try service.configure(with: planner)
    }
    for service in services {
      if service.node.role == .keyControl {
        try KeyControlConfiguration(path: service.configurationPath).makeSealKeyIfMissing()
      }
      try await start(service)
    }
    try Runtime.disk.removeDurably(path)
    return remarks + (planner.page.map { ["the page is at https://\($0)"] } ?? [])
  }

  private func checkIsFree(_ service: Service, in cluster: String) throws {
    try service.check()
    let node = service.node
    // The master and the witness have the same port.
    for role in Role.daemons where role.port == node.role.port {
      let places = [nil, 1].map { Service("scs-1", role, host: host, instance: $0) }
      for path in places.filter(\.isConfigured).map(\.configurationPath) {
        let file = try ConfigurationFile(path: path)
        let present = try file.nodeName("node")
        let isSame = try present == node.name && file.name("cluster") == cluster
        if isSame, try service.agrees(with: file) { continue }
        throw CommandFailure(
          .usage, "this machine has \(present) already (\(path)); nothing was changed",
          advice: isSame
            ? "repeat its --address and --store, or change them in that file first"
            : "run the command on another machine")
      }
    }
  }

  /// Tests the store of a joining slave, and returns its new marker.
  private func marker(for store: Store, of file: JoinFile, takesOver: Bool) throws -> StoreMarker {
    let own = StoreMarker(
      cluster: file.identity.cluster, node: file.identity.node,
      installation: file.token.withBytes { Array(sha256(sha256($0)).prefix(8)).hex })
    if let found = try store.marker(), found != own {
      // Two clusters may use the same names, so only a person can decide whose store this is.
      let isSameName = (found.cluster, found.node) == (own.cluster, own.node)
      guard isSameName, takesOver else {
        throw CommandFailure(
          .badInput, "\(store) belongs to \(found.node) of cluster '\(found.cluster)'",
          advice: isSameName
            ? "if this slave replaces that one, add --take-over" : "each slave needs its own store")
      }
    }
    try Store.test([store])
    return own
  }

  /// Gives a further voter an empty log. The first master of a cluster creates its own.
  private func prepareVoter(_ service: Service, _ bulletin: Bulletin, _ planner: inout Planner)
    async throws -> [String]
  {
    let node = service.node
    let first = bulletin.directory.first { $0.role == Role.master.rawValue }
    if first?.node == node.name, bulletin.voters.isEmpty {
      return [
        "\(node.name) begins an empty log; after the loss of all masters, see the runbook restore"
      ]
    }
    let masters = bulletin.daemons(.master).filter { $0.node != node.name }
    guard !masters.isEmpty else {
      throw CommandFailure(
        .temporary, "the cluster has no running master yet",
        advice: "let the first master join, and run the same command again")
    }
    planner.named[.master] = masters
    if !ConsensusFolder.exists(in: node.stateDirectory) {
      try await ConsensusFolder.create(
        in: node.stateDirectory, cluster: planner.cluster, node: node.name, voters: [])
    }
    return [
      "\(node.name) votes as soon as it makes two masters and a witness complete",
      "if it replaces a lost voter, run: sfmedir admin node replace LOST --with \(node.name)"
        + " --address \(node.address)",
    ]
  }

  // MARK: Steps that the first server shares

  func planner(_ cluster: String, for services: [Service], keyControl: Address) -> Planner {
    var planner = Planner(cluster: cluster, keyControl: keyControl)
    if services.contains(where: { $0.node.role == .web }) {
      planner.page = Address(host: host, port: Planner.pagePort)
    }
    return planner
  }

  func withMetrics(_ services: [Service]) -> [Service] {
    zip(services, Self.firstMetricsPort...).map { service, port in
      var service = service
      service.node.metrics = metricsHost.map { Address(host: $0, port: port) }
      return service
    }
  }

  /// Gets the daemon a new certificate, and returns the present bulletin.
  @discardableResult
  func enrol(_ service: Service, with file: JoinFile, _ planner: Planner) async throws -> Bulletin {
    let folder = service.node.stateDirectory
    let enrollment = Enrollment(
      stateDirectory: folder, keyControl: planner.keyControl, cluster: planner.cluster,
      node: file.identity, group: group, logger: logger)
    return try await service.asUser {
      do throws(EnrollmentError) {
        _ = try await enrollment.join(file, from: "the join file")
      } catch {
        // An interrupted command has used the token.
        guard error.rpcError.reason == .badToken,
          service.isConfigured || (try? enrollment.load()) != nil
        else { throw error }
        await enrollment.refreshBulletin(isUrgent: true)
      }
      return enrollment.bulletin
    }
  }

  func start(_ service: Service) async throws {
    try await service.start()
    let node = service.node
    output.emit([
      "type": "daemon", "node": .string(node.name), "role": .string(node.role.rawValue),
      "address": .string("\(node.address)"), "config": .string(service.configurationPath),
    ])
    let place = node.store.map { " with \($0)" } ?? ""
    output.print("\(node.name) (\(node.role.profile.title)) runs at \(node.address)\(place)")
  }
}
