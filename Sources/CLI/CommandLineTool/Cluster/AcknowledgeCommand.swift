import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct AcknowledgeCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "acknowledge",
    abstract: "Close alarms after you have examined them.",
    discussion: """
      An alarm stays open until a person acknowledges it. While one about loss is open, no history \
      and no deleted shadow expires. So first follow the runbook audit-alarm. An admin closes the \
      alarms of the own site, and an operator also those of the daemons that serve all sites.

      EXAMPLE
        sfmedir admin acknowledge "mass change" --node mo-1

      JSON: a line {"type":"acknowledged"} for each closed alarm with node, \(RaisedAlarm.keys).

      Exit codes: 0, also if no alarm is open; 1 an alarm was raised again meanwhile, or its \
      daemon has failed; 69 no daemon answers.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The names of the alarms, as 'sfmedir status' shows them. Default: all.")
  var alarms: [String] = []

  @Option(help: ArgumentHelp("Only the alarms of this daemon.", valueName: "name"))
  var node: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    if !cluster.person.roles.contains(.operator) { try cluster.require(.admin) }
    let timeout = min(connection.timeouts.small, .seconds(10))
    let report = await ClusterSurvey.gather(cluster, timeout: timeout)
    let daemons = (report.daemons + report.slaves).filter { node == nil || $0.node == node }
    guard daemons.contains(where: { $0.channel != nil }) else {
      throw CommandFailure(
        .unavailable, "no daemon \(node.map { "named '\($0)' " } ?? "")answers you",
        advice: "'sfmedir status' lists the daemons")
    }
    var status = ExitStatus.success
    var found = 0
    for daemon in daemons {
      let open = daemon.openAlarms.filter { alarms.isEmpty || alarms.contains($0.action) }
      found += open.count
      guard let channel = daemon.channel else {
        if !open.isEmpty || !daemon.isReachable {
          output.remark(printable("\(daemon.name) does not answer you; its alarms stay open"))
        }
        continue
      }
      guard !open.isEmpty, let problem = await close(open, of: daemon.name, channel, output) else {
        continue
      }
      output.remark(printable("\(daemon.name): \(problem)"))
      status = .someFailed
    }
    if found == 0 { output.print(alarms.isEmpty ? "no alarm is open" : "no such alarm is open") }
    return status
  }

  /// Acknowledges a daemon's alarms. Returns why some stay open, or nil if all are closed.
  private func close(_ open: [RaisedAlarm], of node: String, _ channel: Channel, _ output: Output)
    async -> String?
  {
    do {
      let closed = try await channel.unary(
        DaemonMethods.acknowledgeAlarms, RaisedAlarms(alarms: open),
        CallOptions(timeout: connection.timeouts.small)
      ).alarms
      for alarm in closed {
        output.emit(alarm.line(of: node))
        output.print(printable(alarm.text(of: node)))
      }
      return closed.count < open.count
        ? "an alarm has changed meanwhile; see 'sfmedir status'" : nil
    } catch { return error.message }
  }
}
