import Base
import Cases
import Messages
import Terminal

/// The four answers with which `sfmedir status` begins.
struct ClusterAnswers {
  let report: ClusterReport

  let health: ArchiveHealth

  init(report: ClusterReport) {
    self.report = report
    health = ArchiveHealth(
      state: report.state,
      daemons: report.daemons.filter(report.isAtOwnSite).map {
        ArchiveHealth.Daemon(
          $0.role, problem: $0.works ? nil : "\($0.name): \($0.problem)",
          stillServes: $0.isReachable && $0.stillServes)
      },
      alarms: report.alarms.map(\.alarm.action))
  }

  private var safety: String {
    guard let time = report.state?.journal?.safeUntilMilliseconds, time > 0 else {
      return "unknown"
    }
    var text = "up to \(Units.time(milliseconds: time)); "
    text +=
      health.margin == 0
      ? "files may be lost if another slave fails"
      : "at least \(Units.count(health.margin, "slave")) may fail"
    if let journal = report.state?.journal, journal.completeCopies < journal.neededCopies {
      text += "; the journal is verified on \(Units.count(journal.completeCopies, "slave"))"
    }
    let backlog = health.slavesInUse.reduce(UInt64(0)) {
      $0.addingClamped($1.bucket?.backlogBytes ?? 0)
    }
    if backlog > 0 { text += "; \(Units.bytes(backlog)) are not yet in the buckets" }
    if report.alarms.contains(where: \.alarm.isLoss) { text += "; but an alarm about loss is open" }
    return text
  }

  /// The end of the answer "safe" if gateways have files that the archive lacks, or an empty text.
  private var spooled: String {
    let holders = report.daemons.filter { $0.unsafeFiles?.count ?? 0 > 0 }
    if holders.isEmpty { return "" }
    return "; not yet safe: \(Units.count(unsafeFiles, "acknowledged file")) only at "
      + holders.map(\.name).joined(separator: ", ")
  }

  private var unsafeFiles: UInt64 {
    report.daemons.reduce(0) { $0.addingClamped($1.unsafeFiles?.count ?? 0) }
  }

  private var reading: String {
    if health.slavesInUse.isEmpty { return "unknown" }
    let unread = health.slavesInUse.count { $0.lastFullScrubMilliseconds == 0 }
    return unread > 0
      ? "not yet on \(Units.count(unread, "slave"))"
      : "those stored before \(Units.time(milliseconds: health.allReadAt?.milliseconds ?? 0))"
  }

  var lines: [String] {
    func answer(_ problem: String?, warning: String?) -> String {
      problem.map { "NO, \($0)" } ?? warning.map { "yes, but \($0)" } ?? "yes"
    }
    let closed = report.daemons.filter {
      [.gateway, .web].contains($0.role) && !$0.works && report.isAtOwnSite($0)
    }
    let names = closed.map(\.name).joined(separator: ", ")
    let frontEndWarning = closed.isEmpty ? nil : "perhaps not through \(names)"
    let hasIndex = report.daemons.contains { $0.status?.indexCompleteMilliseconds ?? 0 > 0 }
    let outage = report.state == nil && hasIndex ? "; the own cases are found for a day" : ""
    let findWarning = health.findWarning ?? frontEndWarning
    let doubts: [String] = [health.storeWarning, frontEndWarning].compactMap { $0 }
    let storeWarning: String? = doubts.isEmpty ? nil : doubts.joined(separator: "; ")
    return [
      "can store:       \(answer(health.storeProblem, warning: storeWarning))",
      "can find:        \(answer(health.findProblem, warning: findWarning))" + outage,
      "safe:            \(safety)" + spooled,
      "all bytes read:  \(reading)",
    ]
  }

  func print(to output: Output) {
    for line in lines { output.print(printable(line)) }
    output.print()
  }

  func add(to line: inout JSONObject) {
    line["can_store"] = .bool(health.storeProblem == nil)
    line["can_find"] = .bool(health.findProblem == nil)
    line["not_yet_safe_files"] = JSONValue(unsafeFiles)
    line["slaves_may_fail"] = JSONValue(health.margin)
    line["all_read_milliseconds"] = JSONValue(health.allReadAt?.milliseconds ?? 0)
  }
}
