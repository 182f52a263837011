import Base
import Messages
import Terminal

/// What `sfmedir status` says about versions, and about an upgrade that is not finished.
struct UpgradeReport {
  let report: ClusterReport

  private var level: UInt32? { report.state?.level }

  private var voters: [DaemonReport] {
    report.daemons.filter { $0.isUsed && [.master, .witness].contains($0.role) }
  }

  /// The highest level that any voter supports; 0 for a person who cannot ask the voters.
  private var target: UInt32 { voters.compactMap(\.consensus?.highestLevel).max() ?? 0 }

  private var isUnfinished: Bool { level.map { target > $0 } ?? false }

  /// The daemons for which `admin upgrade` would wait.
  private var awaited: [String] {
    guard isUnfinished else { return [] }
    return voters.filter { $0.consensus?.highestLevel ?? 0 < target }.map(\.name)
      + (report.register ?? ProgressReply()).daemons(below: target)
  }

  /// The versions, with their nodes if they differ, and the cluster's level.
  var versionLines: [String] {
    let nodes =
      report.daemons.map { (name: $0.name, version: $0.version) }
      + (report.state?.slaves ?? []).map { (name: $0.node, version: $0.version) }
    let groups = Dictionary(grouping: nodes.filter { !$0.version.isEmpty }, by: \.version)
    var lines = groups.sorted { $0.key < $1.key }.map { version, nodes in
      "version \(version)"
        + (groups.count > 1 ? ": " + nodes.map(\.name).joined(separator: ", ") : "")
    }
    guard let level else { return lines }
    lines.append("cluster level \(level)")
    return groups.count == 1 ? [lines.joined(separator: ", ")] : lines
  }

  /// The operator's next step, or nil if all daemons are at the highest level.
  var advice: String? {
    guard isUnfinished else {
      let older = (report.register?.nodes ?? []).filter {
        $0.reports && max($0.highestLevel, ClusterLevel.first) < level ?? 0
      }
      // An older key control entity knows no levels.
      guard !older.isEmpty, report.register?.highestLevel != 0 else { return nil }
      return "install the cluster's version at \(older.map(\.node).joined(separator: ", "))"
    }
    return "the upgrade to level \(target) is not finished: "
      + (awaited.isEmpty
        ? "run 'sfmedir admin upgrade'; you cannot go back to the old version afterwards"
        : "start the new version of \(awaited.joined(separator: ", ")),"
          + " then run 'sfmedir admin upgrade'")
  }

  func print(to output: Output) {
    for line in versionLines { output.print(printable(line)) }
    if let advice { output.print(output.styled(printable(advice), .yellow)) }
  }

  func add(to line: inout JSONObject) {
    line["upgrade_unfinished"] = .bool(isUnfinished)
    line["upgrade_awaits"] = JSONValue(awaited)
  }
}
