import Base
import Keys
import Messages
import Terminal

/// The lines of `sfmedir status` about backups, keys, unknown shadows and alarms.
struct SafetyReport {
  let report: ClusterReport

  func print(to output: Output) {
    if let keys = report.keys { printBackup(keys, to: output) }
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
    var faults = report.alarms.map {
      "alarm of \($0) at \(Units.time(milliseconds: $1.atMilliseconds)): \($1.action): \($1.detail)"
    }
    if let missing = report.state?.missingKeys, !missing.isEmpty {
      faults.append(missing.missingKeysText)
    }
    if report.state == nil, report.daemons.contains(where: { $0.role == .master }) {
      faults.append(
        "no master serves; if the voters cannot be started, see the runbook quorum-lost")
    }
    for line in warnings { output.print(output.styled(printable(line), .yellow)) }
    for line in faults { output.print(output.styled(printable(line), .red)) }
  }

  private func printBackup(_ keys: ListKeysReply, to output: Output) {
    let time = keys.backupAtMilliseconds
    guard time > 0 else { return output.print("no backup yet; see 'sfmedir admin backup --help'") }
    let line = "last backup at \(Units.time(milliseconds: time))"
    if keys.changedAtMilliseconds > time {
      output.print(output.styled("\(line); keys, grants or members have changed since", .yellow))
    } else {
      let isOld = time + 3 * 3_600_000 < Runtime.clock.wallMilliseconds()
      output.print(isOld ? output.styled("\(line), more than 3 hours ago", .yellow) : line)
    }
  }
}
