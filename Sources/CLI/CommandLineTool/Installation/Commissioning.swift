import Base
import ClusterClient
import Enrollment
import Installation
import Messages
import RPC
import Terminal

/// Starts a new or restored server, waits until it works, and tells the person how to go on.
struct Commissioning {
  private let server: FirstServer
  private let stores: [Store]
  private let output: Output

  init(_ server: FirstServer, stores: [Store], output: Output) {
    self.server = server
    self.stores = stores
    self.output = output
  }

  /// Starts the daemons, waits until the cluster works, and prints the next steps. `sheet` is the
  /// path of a new recovery sheet to show.
  func run(sheet: String? = nil) async throws {
    let configuration = try await server.start()
    guard !stores.isEmpty else {
      try sheet.map(show)
      return output.print("\nAdmit each machine with 'sfmedir admin member add', a master first.")
    }
    let cluster = try await waitUntilWorking(configuration)
    try sheet.map(show)
    let survival = Survival(stores, locked: server.lockedStores).lines
    output.emit(["type": "survival", "lines": JSONValue(survival)])
    output.print("\nSFMedIR is installed, and starts at each boot.")
    for line in survival { output.print("  " + line) }
    guard cluster.person.roles.contains(.reader) else {
      return output.print("\nThe officers keep their powers, so root only maintains the cluster.")
    }
    output.print("\nThe certificate of the page is self-signed, so the browser warns at first.")
    try await PageLink(cluster).show(on: output)
  }

  private func show(sheet path: String) throws {
    output.emit(["type": "sheet", "path": .string(path)])
    // The person may have deleted it after an interruption.
    guard try Runtime.disk.contains(path) else { return }
    var text = try Runtime.disk.read(path, maximumBytes: 16 << 10)
    defer { zero(&text) }
    output.print("\n" + String(decoding: text, as: UTF8.self))
    for store in stores { output.print("Store: \(store)") }
    let steps = [
      "Print this sheet, whose file is \(path).",
      "Then type its key from the paper. Until that deletes the file, 'status' is not healthy:",
      "  " + SafetyReport.sheetCommand,
    ]
    for line in steps { output.print(output.styled(line, .yellow)) }
  }

  private func waitUntilWorking(_ configuration: ClientConfiguration) async throws
    -> ClusterConnection
  {
    let deadline = Instant.now + .seconds(600)
    while true {
      let cluster = try await ClusterConnection(
        configuration, logger: WarningLog.logger(output: output, verbose: false),
        refreshesDirectory: true)
      let report = await ClusterSurvey.gather(cluster, timeout: .seconds(10))
      if report.works || isRestoredAsFarAsPossible(report), !cluster.bulletin.daemons(.web).isEmpty
      {
        if !report.alarms.isEmpty {
          output.remark(
            "read the alarms and problems in 'sfmedir status', and run 'sfmedir admin acknowledge'")
        }
        return cluster
      }
      for slave in report.state?.slaves ?? []
      where server.isRestored && slave.condition != .lost && !server.slaves.contains(slave.node) {
        try await giveUp(slave.node, cluster)
      }
      guard .now < deadline else {
        report.print(to: output)
        throw CommandFailure(
          .unavailable, "the daemons run, but the cluster is not healthy yet",
          advice: "see the problems above, and run the same command again")
      }
      try await Runtime.clock.sleep(for: .milliseconds(500))
    }
  }

  /// Returns whether a restored server works as well as it can. Waiting does not bring back a lost
  /// file, or the daemons of other sites.
  private func isRestoredAsFarAsPossible(_ report: ClusterReport) -> Bool {
    guard server.isRestored, let state = report.state else { return false }
    return report.daemons.filter(report.isAtOwnSite).allSatisfy(\.works)
      && state.slaves.allSatisfy { $0.condition == .lost || $0.reachable && !$0.awaitsAudit }
  }

  /// Lets the master rebuild the shadows of a store that the restore did not get.
  private func giveUp(_ slave: String, _ cluster: ClusterConnection) async throws {
    _ = try await cluster.remote(.keyControl).call(
      TrustMethods.releaseNode, MemberRequest(name: slave))
    let decision = SetSlaveConditionRequest(slave: slave, condition: .lost)
    // The release takes a second to reach the master. The next round tries again.
    let reply = try? await cluster.remote(.master).call(
      MasterCloudMethods.changeSlave, ChangeSlaveRequest(change: .setCondition(decision))
    )
    guard reply != nil else { return }
    output.print("\(slave) is lost; the master rebuilds its shadows in the background")
    output.print(
      "when 'sfmedir status' says 'repair: done', run: sfmedir admin node remove \(slave)")
  }
}
