import Base
import ClusterClient
import Messages
import RPC
import SiteMessages
import Terminal

/// The state of all daemons, as they report it.
struct ClusterReport: Sendable {
  var cluster: String
  var operatorExpiresAt: Timestamp
  /// The site of the person who asks.
  var site = Identity.mainSite
  var daemons: [DaemonReport] = []
  var state: ClusterStatusReply?

  /// The slaves' own reports of their state.
  var slaves: [DaemonReport] = []
  var keys: ListKeysReply?
  /// The register of daemons, with their last reports.
  var register: ProgressReply?
  /// What the person's site has stored, if a user's daemon has answered.
  var growth: GrowthReply?

  var isHealthy: Bool { works && alarms.isEmpty && sheetHolders.isEmpty }
  /// The key control entities that still have the recovery sheet, which opens all files.
  var sheetHolders: [String] { daemons.filter(\.hasSheet).map(\.name) }
  /// Whether the cluster is healthy apart from its alarms and the recovery sheet.
  var works: Bool { isSound && !awaitsAudits }
  var awaitsOnlyAudits: Bool { isSound && awaitsAudits }

  /// Whether a daemon has not reported since the key control entity has started.
  var awaitsReports: Bool { daemons.contains { $0.isUsed && $0.address.isEmpty } }

  /// Whether files count as lost although no slave and no key is missing. The leader then has not
  /// counted them since a slave returned.
  var awaitsRecount: Bool {
    guard let state, let repair = state.repair, repair.lostFiles > 0 else { return false }
    return state.slaves.allSatisfy(\.isWell) && state.missingKeys.isEmpty
  }

  private var isSound: Bool {
    guard let state, (daemons + slaves).allSatisfy({ $0.works || !$0.isUsed }) else { return false }
    // A refused file never becomes safe by itself.
    let spools = daemons.compactMap(\.unsafeFiles)
    if spools.contains(where: { $0.refused > 0 || $0.refusedMessages > 0 }) { return false }
    return state.slaves.allSatisfy(\.isWell) && state.missingKeys.isEmpty
      && (state.repair ?? RepairStatus()).lostFiles == 0 && state.storeProblem == nil
  }

  private var awaitsAudits: Bool {
    if let journal = state?.journal, journal.completeCopies < journal.neededCopies { return true }
    return state?.slaves.contains { $0.reachable && $0.awaitsAudit } ?? false
  }

  /// The open alarms.
  var alarms: [(node: String, alarm: RaisedAlarm)] {
    (daemons + slaves).flatMap { daemon in daemon.openAlarms.map { (daemon.name, $0) } }
  }

  func isAtOwnSite(_ daemon: DaemonReport) -> Bool {
    daemon.node.isEmpty || Identity.site(of: daemon.node) == site
  }

  var newestCommitIndex: UInt64 { daemons.compactMap(\.consensus?.commitIndex).max() ?? 0 }

  /// Whether all masters and the witness have the log up to this index.
  func allVotersHave(_ index: UInt64) -> Bool {
    daemons.allSatisfy { ($0.consensus?.commitIndex ?? .max) >= index }
  }

  /// Returns the registered daemons that concern a person and are not in this report yet.
  func unlistedDaemons(for person: Identity) -> [DaemonReport] {
    let listed = daemons + slaves
    return (register?.nodes ?? []).compactMap { entry in
      guard let role = Role(rawValue: entry.role), !listed.contains(where: entry.describes),
        person.roles.contains(.operator)
          || role.servesOneSite && Identity.site(of: entry.node) == person.site
      else { return nil }
      let isSpare = state != nil && [.master, .witness, .slave].contains(role)
      return DaemonReport(role: role, address: entry.address, node: entry.node, isUsed: !isSpare)
    }
  }

  /// Adds these daemons to the report. A daemon that has not answered is judged by its last report
  /// to the key control entity.
  mutating func addRegistered(_ others: [DaemonReport]) {
    let entries = register?.nodes ?? []
    let holding = register?.holding ?? []
    func completed(_ daemon: DaemonReport) -> DaemonReport {
      guard let entry = entries.first(where: { $0.describes(daemon) }) else { return daemon }
      var daemon = daemon
      daemon.add(entry, isHolding: holding.contains(entry.node))
      return daemon
    }
    for var daemon in others {
      let reports = entries.contains { $0.describes(daemon) && $0.reports }
      if daemon.isUsed, daemon.channel == nil, !reports {
        daemon.isReachable = false
        daemon.problem =
          "\(daemon.node) does not report to the key control entity: start it, or revoke it"
      }
      daemons.append(daemon)
    }
    daemons = daemons.map(completed)
    slaves = slaves.map(completed)
  }

  // MARK: Printing

  func print(to output: Output) {
    emit(to: output)
    ClusterAnswers(report: self).print(to: output)
    output.print(daemonTable)
    if let state {
      output.print()
      output.print(Self.slaveTable(state.slaves))
      output.print()
      output.print(Self.summary(of: state))
      ForecastReport(report: self).print(to: output)
      for slave in state.slaves where slave.reachable {
        guard let bucket = slave.bucket else { continue }
        let line = printable("\(slave.node): \(bucket.text)")
        output.print(bucket.problem.isEmpty ? line : output.styled(line, .red))
        guard !bucket.lockProblem.isEmpty else { continue }
        let lock =
          "\(slave.node): \(Units.bytes(bucket.unlockedBytes)) not locked: \(bucket.lockProblem)"
        output.print(output.styled(printable(lock), bucket.lockingFails ? .red : .yellow))
      }
      printRepair(state, to: output)
    }
    UpgradeReport(report: self).print(to: output)
    if let leader = daemons.first(where: \.leads)?.consensus {
      VoterReport.printParity(of: leader, to: output)
    }
    for daemon in daemons {
      guard let status = daemon.status else { continue }
      if daemon.role == .imageUser { output.print(Self.indexText(status)) }
      if daemon.role.hasEncoder {
        for line in status.searchLines + status.jobLines { output.print(printable(line)) }
        status.findings?.printCards(of: status.node, to: output)
      }
    }
    for daemon in daemons + slaves {
      for worker in daemon.otherFailingWorkers {
        let line = "job '\(worker.name)' of \(daemon.name) \(worker.state)"
        output.print(output.styled(printable(line), .yellow))
      }
    }
    output.print(
      "your certificate is valid until \(Units.time(milliseconds: operatorExpiresAt.milliseconds))")
    SafetyReport(report: self).print(to: output)
    for daemon in daemons + slaves where !daemon.problem.isEmpty {
      let problem = daemon.problem.trimmingPrefix("\(daemon.address): ")
      output.print(output.styled(printable("\(daemon.name) \(daemon.address): \(problem)"), .red))
    }
    if let sealAdvice { output.print(output.styled(sealAdvice, .yellow)) }
    for line in runbookLines { output.print(output.styled(printable(line), .yellow)) }
  }

  /// What to check if a key control entity does not answer. A sealed one has no certificate, so it
  /// cannot report its state.
  var sealAdvice: String? {
    guard daemons.contains(where: { $0.role == .keyControl && $0.isUsed && !$0.isReachable })
    else { return nil }
    return "an unreachable key control entity may be sealed: run 'systemctl status sfmedir-kce'"
      + " on its machine; see the runbook kce-sealed"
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
      // The first row is that of the primary.
      let isStandby = daemon.role == .keyControl && daemon.node != daemons[0].node
      table.add([
        daemon.role.rawValue, daemon.node.isEmpty ? "-" : daemon.node, daemon.address,
        daemon.state + (daemon.leads ? ", leads" : isStandby ? ", standby" : ""),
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
      .init("stored", .right), .init("free", .right), .init("full on"), .init("last full scrub"),
      .init("remark", isCut: true),
    ])
    for slave in slaves {
      table.add([
        slave.node, slave.address, slave.stateName, "\(slave.shadows)",
        Units.bytes(slave.storedBytes), Units.bytes(slave.freeBytes), ForecastReport.day(of: slave),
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
          + " their object; 'sfmedir admin why' lists them")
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
            + " 'sfmedir admin why --lost' lists them", .red))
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
    for daemon in daemons + slaves {
      for alarm in daemon.alarms { output.emit(alarm.line(of: daemon.name)) }
    }
    for slave in state?.slaves ?? [] {
      var line = Self.line(of: slave)
      line["problem"] = .string(slaves.first { $0.node == slave.node }?.problem ?? "")
      output.emit(line)
    }
    ForecastReport(report: self).emit(to: output)
    var line = state.map { JSONObject("cluster", of: $0) } ?? ["type": "cluster"]
    line["cluster"] = .string(cluster)
    line["node"] = nil
    line["slaves"] = nil
    line["own_site"] = nil
    line["operator_certificate_expires_milliseconds"] = JSONValue(operatorExpiresAt.milliseconds)
    ClusterAnswers(report: self).add(to: &line)
    UpgradeReport(report: self).add(to: &line)
    line["delayed_erasures"] = .array(
      SafetyReport(report: self).delayedErasures.map { JSONValue($0) })
    line["sheet_on"] = JSONValue(sheetHolders)
    line["works"] = .bool(works)
    line["healthy"] = .bool(isHealthy)
    output.emit(line)
  }

  static func line(of daemon: DaemonReport) -> JSONObject {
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
        line["indexed_files"] = JSONValue(status.indexedFiles)
        line["stored_files"] = JSONValue(status.storedFiles)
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
    line["state"] = .string(slave.stateName)
    line["condition"] = .string(SlaveText.name(of: slave.condition))
    return line
  }
}

extension NodeProgress {
  fileprivate func describes(_ daemon: DaemonReport) -> Bool {
    daemon.node.isEmpty ? daemon.address == address : daemon.node == node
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
