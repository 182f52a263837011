import ClusterClient
import Messages

extension ClusterReport {
  /// The last lines of `sfmedir status`, which name the runbook for each daemon that fails. Daemons
  /// with the same runbook share a line.
  var runbookLines: [String] {
    let failingSlaves = (state?.slaves ?? []).filter { !$0.isWell }.map(\.node)
    var names: [String: [String]] = [:]
    if !failingSlaves.isEmpty { names["images-endangered"] = failingSlaves }
    for daemon in daemons + slaves where !failingSlaves.contains(daemon.node) {
      guard let page = runbook(for: daemon) else { continue }
      names[page, default: []].append(daemon.name)
    }
    var lines = (state?.slaves ?? []).compactMap(Self.advice(for:))
    lines += names.sorted { $0.key < $1.key }.map { entry in
      "\(entry.value.joined(separator: ", ")): see the runbook \(entry.key)"
    }
    if state == nil { lines.append("no leading master answers: see the runbook link-down") }
    return lines
  }

  /// Returns the command for a slave that waits for an operator's word, or nil for other slaves.
  private static func advice(for slave: SlaveHealth) -> String? {
    if slave.condition == .lost { return nil }
    if slave.wrongStore { return "\(slave.message): \(advice(forWrongStoreOf: slave.node))" }
    guard slave.reachable, slave.distrusted else { return nil }
    return "\(slave.node) has lost many shadows: if its disk is new or sound, \(adding(slave.node))"
  }

  /// Returns what an operator must do if a slave refuses its folder.
  static func advice(forWrongStoreOf slave: String) -> String {
    "mount its disk; if the disk is new and empty, \(adding(slave))"
  }

  private static func adding(_ slave: String) -> String { "run 'sfmedir admin node add \(slave)'" }

  /// Returns the runbook for a daemon, or nil if the daemon works or another line names a runbook.
  private func runbook(for daemon: DaemonReport) -> String? {
    guard daemon.isUsed, !daemon.works, !daemon.problem.contains("runbook") else { return nil }
    switch daemon.role {
    case .keyControl:
      // `sealAdvice` covers one that is unreachable.
      return daemon.isReachable ? "daemon-down" : nil
    case .slave:
      return daemon.isReachable ? "daemon-down" : "images-endangered"
    case .master, .witness:
      if let alarm = daemon.consensus?.alarm, !alarm.isEmpty {
        return alarm.contains("log is full") ? "master-away" : "voter-restored"
      }
      if daemon.isReachable, daemon.consensus?.problem == nil { return "daemon-down" }
      // The runbooks for a single voter assume that the other two serve.
      guard state != nil else { return nil }
      return daemon.role == .witness && !daemon.isReachable ? "witness-lost" : "master-away"
    default:
      return "daemon-down"
    }
  }
}
