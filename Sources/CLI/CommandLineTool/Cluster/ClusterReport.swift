import Base
import ClusterClient
import Messages
import RPC
import Terminal

/// The state of all daemons, as they report it.
struct ClusterReport: Sendable {
  struct Daemon: Sendable {
    let role: Role
    let address: String
    var node = ""
    var status: NodeStatusReply?
    /// Only masters and the witness have one.
    var consensus: ConsensusStatusReply?
    /// Empty if there is no problem.
    var problem = ""
    var isReachable = true
    /// Empty if it is unknown.
    var version = ""
    var workers: [WorkerStatus] = []
    var alarms: [RecentAlarm] = []

    var leads: Bool { consensus.map { !$0.node.isEmpty && $0.leader == $0.node } ?? false }

    var state: String { !isReachable ? "unreachable" : problem.isEmpty ? "ok" : "problem" }
    var name: String { node.isEmpty ? role.rawValue : node }

    /// Those with a problem other than the daemon's own, which has its own line.
    var otherFailingWorkers: [WorkerStatus] {
      workers.filter { worker in
        let isKnown = worker.problem.hasSuffix(problem) || problem.hasSuffix(worker.problem)
        return !worker.problem.isEmpty && (problem.isEmpty || !isKnown)
      }
    }

    /// A job that fails for less time is usually waiting for a failover or a restart.
    private static let toleratedFailureSeconds: UInt64 = 300

    /// Asks for the version and the background jobs.
    mutating func inspect(_ channel: Channel, _ timeout: Duration) async {
      let reply = try? await channel.unary(
        DaemonMethods.daemonStatus, Empty(), CallOptions(timeout: timeout))
      add(reply ?? DaemonStatusReply())
    }

    mutating func add(_ reply: DaemonStatusReply) {
      (version, workers) = (reply.version.shortened(toBytes: 40), reply.workers)
      alarms = Array(reply.alarms.prefix(20))
      guard problem.isEmpty,
        let stuck = workers.first(where: { $0.failingSeconds >= Self.toleratedFailureSeconds })
      else { return }
      problem = "its job '\(stuck.name)' \(stuck.state)"
    }
  }

  var cluster: String
  var operatorExpiresMilliseconds: UInt64
  var daemons: [Daemon] = []
  var state: ClusterStatusReply?

  /// As the slaves report themselves.
  var slaves: [Daemon] = []
  var keys: ListKeysReply?

  var isHealthy: Bool { isSound && !awaitsAudits }
  var awaitsOnlyAudits: Bool { isSound && awaitsAudits }

  private var isSound: Bool {
    guard let state, daemons.allSatisfy({ $0.state == "ok" }) else { return false }
    return state.slaves.allSatisfy(Self.isWell) && state.missingKeys.isEmpty
      && (state.repair ?? RepairStatus()).lostFiles == 0
  }

  private var awaitsAudits: Bool {
    state?.slaves.contains { $0.reachable && $0.awaitsAudit } ?? false
  }

  var alarms: [(node: String, alarm: RecentAlarm)] {
    (daemons + slaves).flatMap { daemon in daemon.alarms.map { (daemon.name, $0) } }
  }

  var newestCommitIndex: UInt64 { daemons.compactMap(\.consensus?.commitIndex).max() ?? 0 }

  /// Whether all masters and the witness have the log up to this index.
  func allVotersHave(_ index: UInt64) -> Bool {
    daemons.allSatisfy { ($0.consensus?.commitIndex ?? .max) >= index }
  }

  static func gather(_ cluster: ClusterConnection, timeout: Duration) async -> ClusterReport {
    let isOperator = cluster.person.roles.contains(.operator)
    async let keyControl = isOperator ? keyControl(cluster, timeout) : nil
    async let masters = isOperator ? masters(cluster, timeout) : []
    async let state = state(cluster, timeout)
    async let owners = cluster.configuration.imageOwners.concurrentMap {
      await node($0, .imageOwner, ImageOwnerMethods.ownerStatus, cluster, timeout)
    }
    async let users = cluster.configuration.imageUsers.concurrentMap {
      await node($0, .imageUser, ImageUserMethods.userStatus, cluster, timeout)
    }
    var report = ClusterReport(
      cluster: cluster.configuration.cluster,
      operatorExpiresMilliseconds: cluster.certificateExpiresMilliseconds)
    if let (daemon, keys) = await keyControl { (report.daemons, report.keys) = ([daemon], keys) }
    report.daemons += await masters
    report.state = await state
    report.daemons += comparingModels(await owners + users)
    report.slaves = await (isOperator ? report.state?.slaves ?? [] : []).concurrentMap { slave in
      var daemon = Daemon(role: .slave, address: slave.address, node: slave.node)
      guard slave.reachable, let address = Address(slave.address) else { return daemon }
      // Firewalls may keep this machine from the slaves.
      await daemon.inspect(
        cluster.channel(to: address, role: .slave, node: slave.node), min(timeout, .seconds(2)))
      return daemon
    }
    return report
  }

  /// Reports a problem of each daemon whose models differ from those of the first that answers.
  private static func comparingModels(_ daemons: [Daemon]) -> [Daemon] {
    guard let first = daemons.compactMap(\.status).first else { return daemons }
    return daemons.map { daemon in
      guard let status = daemon.status, daemon.problem.isEmpty else { return daemon }
      var daemon = daemon
      daemon.problem = first.differences(from: status).joined(separator: "; ")
      return daemon
    }
  }

  private static func keyControl(
    _ cluster: ClusterConnection, _ timeout: Duration
  ) async -> (Daemon, ListKeysReply?) {
    var daemon = Daemon(role: .keyControl, address: "\(cluster.configuration.keyControl)")
    do {
      let keys = try await cluster.keyControl().unary(
        KeyControlMethods.listKeys, Empty(), CallOptions(timeout: timeout))
      await daemon.inspect(cluster.keyControl(), timeout)
      return (daemon, keys)
    } catch {
      (daemon.isReachable, daemon.problem) = (false, error.message)
      return (daemon, nil)
    }
  }

  private static func state(
    _ cluster: ClusterConnection, _ timeout: Duration
  ) async -> ClusterStatusReply? {
    try? await cluster.master().unary(
      MasterCloudMethods.clusterStatus, Empty(), CallOptions(timeout: timeout))
  }

  /// The voters that the known masters name; the known masters if none answers.
  private static func masters(_ cluster: ClusterConnection, _ timeout: Duration) async -> [Daemon] {
    let daemons = await cluster.configuration.masters.concurrentMap { endpoint in
      let channel = cluster.channel(to: endpoint.address, role: .master, node: endpoint.node)
      return await voter(.master, endpoint.address, endpoint.node ?? "", channel, timeout)
    }
    let newest = daemons.compactMap(\.consensus).max { $0.commitIndex < $1.commitIndex }
    guard let voters = newest?.voters.filter({ !$0.leaving }), !voters.isEmpty else {
      return daemons
    }
    if newest?.problem == nil { cluster.remember(voters) }
    var strangers = daemons.filter { daemon in
      daemon.isReachable && !voters.contains { $0.node == daemon.node }
    }
    for index in strangers.indices {
      strangers[index].problem = "it is no voter of this cluster: stop it, or add it"
    }
    let sorted = voters.filter { !$0.witness } + voters.filter(\.witness)
    return await strangers
      + sorted.concurrentMap {
        voter -> Daemon in
        if let asked = daemons.first(where: { $0.node == voter.node }) { return asked }
        let role = voter.witness ? Role.witness : .master
        guard let address = Address(voter.address) else {
          return Daemon(
            role: role, address: "-", node: voter.node, problem: "its address is unknown",
            isReachable: false)
        }
        let channel = cluster.channel(to: address, role: role, node: voter.node)
        return await Self.voter(role, address, voter.node, channel, timeout)
      }
  }

  private static func voter(
    _ role: Role, _ address: Address, _ node: String, _ channel: Channel, _ timeout: Duration
  ) async -> Daemon {
    var daemon = Daemon(role: role, address: "\(address)", node: node)
    do {
      let status = try await channel.unary(
        ConsensusMethods.consensusStatus, Empty(), CallOptions(timeout: timeout))
      if !status.node.isEmpty { daemon.node = status.node }
      daemon.consensus = status
      daemon.problem = status.problem ?? ""
      await daemon.inspect(channel, timeout)
    } catch {
      daemon.isReachable = false
      daemon.problem = error.message
    }
    return daemon
  }

  private static func node(
    _ endpoint: ServiceClient.Endpoint, _ role: Role, _ method: Method<Empty, NodeStatusReply>,
    _ cluster: ClusterConnection, _ timeout: Duration
  ) async -> Daemon {
    let address = endpoint.address
    var daemon = Daemon(role: role, address: "\(address)", node: endpoint.node ?? "")
    do {
      let status = try await cluster.channel(to: address, role: role).unary(
        method, Empty(), CallOptions(timeout: timeout))
      daemon.node = status.node
      daemon.status = status
      daemon.problem = status.problem
      await daemon.inspect(cluster.channel(to: address, role: role), timeout)
    } catch {
      daemon.isReachable = false
      daemon.problem = error.message
    }
    return daemon
  }

  static func state(of slave: SlaveHealth) -> String {
    if slave.condition == .lost { return "lost" }
    if !slave.reachable { return slave.givenUp ? "given up" : "unreachable" }
    if slave.condition == .draining { return slave.placedShadows > 0 ? "draining" : "drained" }
    if slave.readOnly { return "read-only" }
    if slave.bucket?.problem.isEmpty == false { return "bucket fails" }
    if slave.distrusted { return "distrusted" }
    if slave.badShadows > 0 { return "bad shadows" }
    return slave.freeBytes <= slave.reserveBytes ? "full" : "ok"
  }

  /// Whether the slave is healthy. That includes a drained slave, and a lost one whose shadows are
  /// all rebuilt.
  private static func isWell(_ slave: SlaveHealth) -> Bool {
    switch state(of: slave) {
    case "ok", "draining", "drained": true
    case "lost": slave.placedShadows == 0
    default: false
    }
  }

  // MARK: Printing

  func print(to output: Output) {
    emit(to: output)
    output.print(daemonTable)
    if let state {
      output.print()
      output.print(Self.slaveTable(state.slaves))
      output.print()
      output.print(Self.summary(of: state))
      for slave in state.slaves where slave.reachable {
        guard let bucket = slave.bucket else { continue }
        let line = printable("\(slave.node): \(bucket.text)")
        output.print(bucket.problem.isEmpty ? line : output.styled(line, .red))
      }
      printRepair(state, to: output)
    }
    for line in versionLines { output.print(printable(line)) }
    if let leader = daemons.first(where: \.leads)?.consensus {
      VoterReport.printParity(of: leader, to: output)
    }
    for daemon in daemons {
      guard let status = daemon.status else { continue }
      if daemon.role == .imageUser { output.print(Self.indexText(status)) }
      if daemon.role.hasEncoder {
        for line in status.searchLines { output.print(printable(line)) }
      }
    }
    for daemon in daemons {
      for worker in daemon.otherFailingWorkers {
        let line = "job '\(worker.name)' of \(daemon.name) \(worker.state)"
        output.print(output.styled(printable(line), .yellow))
      }
    }
    output.print(
      "your certificate is valid until \(Units.time(milliseconds: operatorExpiresMilliseconds))")
    SafetyReport(report: self).print(to: output)
    for daemon in daemons where !daemon.problem.isEmpty {
      let problem = printable(String(daemon.problem.trimmingPrefix("\(daemon.address): ")))
      output.print(output.styled("\(daemon.role) \(daemon.address): \(problem)", .red))
    }
  }

  /// The versions, with their nodes if they differ, and the cluster's level.
  var versionLines: [String] {
    let nodes =
      daemons.map { (name: $0.name, version: $0.version) }
      + (state?.slaves ?? []).map { (name: $0.node, version: $0.version) }
    let groups = Dictionary(grouping: nodes.filter { !$0.version.isEmpty }, by: \.version)
    var lines = groups.sorted { $0.key < $1.key }.map { version, nodes in
      "version \(version)"
        + (groups.count > 1 ? ": " + nodes.map(\.name).joined(separator: ", ") : "")
    }
    guard let level = state?.level else { return lines }
    let voters = daemons.filter { $0.role == .master || $0.role == .witness }
    let supported = voters.map { $0.consensus?.highestLevel ?? 0 }.min() ?? 0
    lines.append(
      "cluster level \(level)"
        + (supported > level ? "; 'sfmedir admin upgrade' raises it to \(supported)" : ""))
    return groups.count == 1 ? [lines.joined(separator: ", ")] : lines
  }

  /// The progress of a user's index.
  static func indexText(_ status: NodeStatusReply) -> String {
    let node = printable(status.node)
    var text = "index of \(node): \(status.indexedFiles) of \(status.storedFiles) files"
    if status.indexCompleteMilliseconds == 0 {
      text += ", initial fill in progress"
    }
    if !status.indexProblem.isEmpty, status.indexProblem != status.problem {
      text += "; \(printable(status.indexProblem))"
    }
    return text
  }

  private var daemonTable: Table {
    var table = Table([
      .init("role"), .init("node"), .init("address"), .init("state"), .init("model"),
      .init("image key", .right), .init("index key", .right), .init("certificate until"),
    ])
    for daemon in daemons {
      let status = daemon.status
      table.add([
        daemon.role.rawValue, daemon.node.isEmpty ? "-" : daemon.node, daemon.address,
        daemon.state + (daemon.leads ? ", leads" : ""),
        status.map { String($0.modelVersion.prefix(12)) } ?? "-",
        status.map { "v\($0.imageKeyVersion)" } ?? "-",
        status.map { "v\($0.indexKeyVersion)" } ?? "-",
        Units.time(milliseconds: status?.certificateExpiresMilliseconds ?? 0),
      ])
    }
    return table
  }

  static func slaveTable(_ slaves: [SlaveHealth]) -> Table {
    var table = Table([
      .init("slave"), .init("address"), .init("state"), .init("shadows", .right),
      .init("stored", .right), .init("free", .right), .init("last full scrub"),
      .init("remark", isCut: true),
    ])
    for slave in slaves {
      table.add([
        slave.node, slave.address, state(of: slave), "\(slave.shadows)",
        Units.bytes(slave.storedBytes), Units.bytes(slave.freeBytes),
        Units.time(milliseconds: slave.lastFullScrubMilliseconds), slave.message,
      ])
    }
    return table
  }

  private func printRepair(_ state: ClusterStatusReply, to output: Output) {
    let repair = state.repair ?? RepairStatus()
    if repair.off {
      output.print(output.styled("repair is disabled in the masters' configuration", .yellow))
    } else if repair.pendingShadows > 0 {
      let what = repair.balancingShadows == repair.pendingShadows ? "balancing" : "repair"
      output.print("\(what): \(repair.text)")
      if repair.pendingFiles > repair.lostFiles, repair.fewestLossesSurvived == 0 {
        output.print(output.styled("some files will be lost if another slave fails", .yellow))
      }
    } else if repair.waitingShadows > 0 {
      output.print(
        "repair: \(Units.count(repair.waitingShadows, "shadow")) wait for a "
          + "slave that has no shadow of"
          + " their object; 'sfmedir admin endangered' lists them")
    } else if repair.doneShadows > 0 {
      output.print(
        "repair: done, \(Units.count(repair.doneShadows, "shadow"))"
          + " (\(Units.bytes(repair.doneBytes))) rebuilt or moved")
    }
    if !repair.lastProblem.isEmpty, repair.pendingShadows > 0 || repair.failedAttempts > 0 {
      output.print("last failure: \(printable(repair.lastProblem))")
    }
    if repair.lostFiles > 0 {
      output.print(
        output.styled(
          "\(Units.count(repair.lostFiles, "file")) cannot be restored now;"
            + " 'sfmedir admin endangered --lost' lists them", .red))
    }
  }

  private static func summary(of state: ClusterStatusReply) -> String {
    // Slaves report these numbers and may send anything: avoid overflow.
    let stored = state.slaves.reduce(UInt64(0)) {
      let (sum, overflow) = $0.addingReportingOverflow($1.storedBytes)
      return overflow ? .max : sum
    }
    var text = SubjectCounts(
      patients: state.patients, studies: state.studies, series: state.series, files: state.files
    ).text
    text += ", \(Units.bytes(state.fileBytes)) encrypted, \(Units.bytes(stored)) on the slaves"
    if state.removedFiles > 0 { text += ", \(state.removedFiles) removed and not yet erased" }
    if state.pendingUploads > 0 { text += ", \(state.pendingUploads) uploads in progress" }
    if state.pendingDeletions > 0 { text += ", \(state.pendingDeletions) shadows to delete" }
    return text
  }

  private func emit(to output: Output) {
    for daemon in daemons { output.emit(Self.line(of: daemon)) }
    for (node, alarm) in alarms {
      var line = JSONObject("alarm", of: alarm)
      line["node"] = .string(node)
      output.emit(line)
    }
    for slave in state?.slaves ?? [] { output.emit(Self.line(of: slave)) }
    var line = state.map { JSONObject("cluster", of: $0).withImageKeys } ?? ["type": "cluster"]
    (line["cluster"], line["node"], line["slaves"]) = (.string(cluster), nil, nil)
    line["operator_certificate_expires_milliseconds"] = JSONValue(operatorExpiresMilliseconds)
    line["backup_at_milliseconds"] = JSONValue(keys?.backupAtMilliseconds ?? 0)
    line["healthy"] = .bool(isHealthy)
    output.emit(line)
  }

  static func line(of daemon: Daemon) -> JSONObject {
    var line: JSONObject = [
      "type": "daemon", "role": .string(daemon.role.rawValue), "address": .string(daemon.address),
      "state": .string(daemon.state), "node": .string(daemon.node),
      "version": .string(daemon.version),
    ]
    if let status = daemon.status {
      line["master"] = .string(status.master)
      line["model_version"] = .string(status.modelVersion)
      line["code_space"] = .string(status.codeSpace)
      if daemon.role.hasEncoder { status.addSearchFacts(to: &line) }
      if daemon.role == .imageUser {
        line["indexed_images"] = JSONValue(status.indexedFiles)
        line["stored_images"] = JSONValue(status.storedFiles)
        line["index_complete_milliseconds"] = JSONValue(status.indexCompleteMilliseconds)
        line["index_problem"] = .string(status.indexProblem)
      }
      line["image_key_version"] = JSONValue(status.imageKeyVersion)
      line["index_key_version"] = JSONValue(status.indexKeyVersion)
      line["certificate_expires_milliseconds"] = JSONValue(status.certificateExpiresMilliseconds)
    }
    if let consensus = daemon.consensus {
      line["leads"] = .bool(daemon.leads)
      line["leader"] = .string(consensus.leader)
      line["term"] = JSONValue(consensus.term)
      line["commit_index"] = JSONValue(consensus.commitIndex)
      line["applied_index"] = JSONValue(consensus.appliedIndex)
      line["log_bytes"] = JSONValue(consensus.logBytes)
    }
    line["problem"] = .string(daemon.problem)
    line["workers"] = .array(daemon.workers.map { .object(JSONObject(of: $0)) })
    return line
  }

  static func line(of slave: SlaveHealth) -> JSONObject {
    var line = JSONObject("slave", of: slave)
    line["state"] = .string(state(of: slave))
    line["condition"] = .string(SlaveText.name(of: slave.condition))
    return line
  }
}

extension SlaveBucket {
  fileprivate var text: String {
    (problem.isEmpty ? "\(Units.bytes(uploadedBytes)) in \(name)" : problem)
      + (backlogBytes > 0 ? "; \(Units.bytes(backlogBytes)) only on its disk" : "")
  }
}

extension WorkerStatus {
  var state: String {
    guard !problem.isEmpty else { return busy ? "is working" : "waits" }
    return "has failed for \(Units.duration(seconds: Double(failingSeconds))): \(problem)"
  }
}
