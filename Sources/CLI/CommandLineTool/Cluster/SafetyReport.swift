import Audit
import Base
import ClusterClient
import Installation
import Keys
import Messages
import Terminal

/// The lines of `sfmedir status` about keys, unknown shadows and alarms.
struct SafetyReport {
  let report: ClusterReport

  func print(to output: Output) {

    let slaves = report.state?.slaves ?? []
    let unknown = slaves.filter { $0.unknownShadows > 0 }.map {
      "\($0.unknownShadows) on \($0.node)"
    }
    let awaited = slaves.filter { $0.reachable && $0.awaitsAudit }.map(\.node)
    var warnings: [String] = []
    if !unknown.isEmpty {
      warnings.append(
        "shadows that no object has: \(unknown.joined(separator: ", "));"
          + " see the runbook unknown-shadows"
      )
    }
    if !awaited.isEmpty {
      warnings.append(
        "the leader has not checked the shadows on \(awaited.joined(separator: ", ")) yet")
    }
    if let state = report.state {
      // Do not warn if all slaves share one server: that is intended, and 'sfmedir init' has
      // explained the risk.
      let used = state.slaves.count { $0.condition != .lost }
      for (machine, slaves) in state.slavesByMachine.sorted(by: { $0.key < $1.key })
      where slaves.count < used {
        warnings.append(
          "\(slaves.map(\.node).joined(separator: ", ")) stop together with \(machine):"
            + " keep one, and run 'sfmedir admin node drain' for the others")
      }
    }
    let unasked = report.slaves.filter { daemon in
      daemon.channel == nil && slaves.contains { $0.node == daemon.node && $0.reachable }
    }
    if !unasked.isEmpty {
      warnings.append(
        "this machine cannot reach \(unasked.map(\.node).joined(separator: ", "));"
          + " only the key control entity reports their alarms")
    }
    for line in lines(open: false) { output.print(printable(line)) }
    var faults = alarmLines + sheetLines
    if let missing = report.state?.missingKeys, !missing.isEmpty {
      faults.append(missing.missingKeysText)
    }
    for daemon in report.daemons {
      guard let spool = daemon.unsafeFiles else { continue }
      for (count, noun) in [(spool.refused, "file"), (spool.refusedMessages, "HL7 message")]
      where count > 0 {
        faults.append(
          "the archive has refused \(Units.count(count, noun)) that \(daemon.name) has"
            + " acknowledged; 'sfmedir admin pacs status' says why")
      }
    }
    if report.state == nil, report.daemons.contains(where: { $0.role == .master }) {
      faults.append(
        "no master serves; if the voters cannot be started, see the runbook restore")
    }
    for line in warnings { output.print(output.styled(printable(line), .yellow)) }
    for line in faults { output.print(output.styled(printable(line), .red)) }
  }

  /// The command that deletes the recovery sheet from the key control entity's machine.
  static let sheetCommand = "sudo sfmedir-kce confirm-sheet --config \(FirstServer.keyControlPath)"

  var sheetLines: [String] {
    report.sheetHolders.map {
      "the recovery sheet is still on the machine of \($0), and opens all files: print"
        + " recovery-sheet.txt in its state folder, and type the key from the paper there:"
        + " \(Self.sheetCommand)"
    }
  }

  /// The daemons with an open alarm about loss. Their own answers are newer than their reports.
  private var holding: [String] {
    let asked = (report.daemons + report.slaves).filter { $0.channel != nil }.map(\.node)
    let reported = Set(report.register?.holding ?? []).subtracting(asked)
    return reported.union(report.alarms.filter(\.alarm.isLoss).map(\.node)).sorted()
  }

  var delayedErasures: [UInt64] { holding.isEmpty ? [] : report.register?.delayedErasures ?? [] }

  /// The open alarms, and what follows from them.
  var alarmLines: [String] {
    var lines = lines(open: true)
    if !lines.isEmpty {
      lines.append("follow the runbook audit-alarm; then run 'sfmedir admin acknowledge'")
    }
    if !holding.isEmpty {
      lines.append(
        "nothing expires while an alarm about loss is open at \(holding.joined(separator: ", "))")
    }
    if !delayedErasures.isEmpty {
      lines.append("this delays erasure \(delayedErasures.map { "\($0)" }.joined(separator: ", "))")
    }
    return lines
  }

  /// Returns lines for the open or the acknowledged alarms. Daemons with the same alarm share a
  /// line.
  private func lines(open: Bool) -> [String] {
    let all = (report.daemons + report.slaves).flatMap { daemon in
      daemon.alarms.filter { $0.isOpen == open }.map { (node: daemon.name, alarm: $0) }
    }
    let groups = Dictionary(grouping: all) {
      [$0.alarm.action, $0.alarm.detail, $0.alarm.acknowledgedBy]
    }
    return groups.values.sorted { $0[0].alarm.atMilliseconds < $1[0].alarm.atMilliseconds }.map {
      $0[0].alarm.text(of: $0.map(\.node).joined(separator: ", "))
    }
  }
}

extension RaisedAlarm {
  func text(of node: String) -> String {
    var text = isOpen ? "" : "acknowledged by \(acknowledgedBy): "
    text += "alarm of \(node)"
    if atMilliseconds > 0 { text += " at \(Units.time(milliseconds: atMilliseconds))" }
    text += ": \(action): \(detail)"
    if count > 1 {
      text += " (\(count) times since \(Units.time(milliseconds: firstAtMilliseconds)))"
    }
    return text
  }

  func line(of node: String) -> JSONObject {
    var line = JSONObject(isOpen ? "alarm" : "acknowledged", of: self)
    line["node"] = .string(node)
    return line
  }
}
