import Base
import Messages
import Terminal

/// The four answers with which `sfmedir status` begins.
struct ClusterAnswers {
  let report: ClusterReport

  private static let noMaster = "no leading master answers"

  /// Why the person's site cannot store files; nil if it can.
  var storeProblem: String? {
    guard let state = report.state else { return Self.noMaster }
    return state.storeProblem ?? problem(of: .imageOwner)
  }

  /// Why the person's site cannot find and open all files; nil if it can.
  var findProblem: String? {
    guard let state = report.state else { return Self.noMaster }
    if let lost = state.repair?.lostFiles, lost > 0 {
      return "\(Units.count(lost, "file")) cannot be restored now"
    }
    if !state.missingKeys.isEmpty { return "keys are missing" }
    return problem(of: .imageUser)
  }

  /// Why some files may not open although no daemon knows of any.
  private var findDoubt: String? {
    if report.alarms.contains(where: { $0.alarm.action == "files unreadable" }) {
      return "some files did not open; see the alarms"
    }
    guard let state = report.state, absentSlaves > state.toleratedSlaves else { return nil }
    return "some files may not open, because \(absentSlaves) slaves fail"
  }

  /// The daemons of a role stand in for each other, so one that works is enough.
  private func problem(of role: Role) -> String? {
    let daemons = report.daemons.filter { $0.role == role && report.isAtOwnSite($0) }
    guard !daemons.contains(where: \.works), let first = daemons.first else { return nil }
    return "\(first.name): \(first.problem)"
  }

  private var slavesInUse: [SlaveHealth] {
    (report.state?.slaves ?? []).filter {
      ![.draining, .lost].contains($0.condition) || $0.placedShadows > 0
    }
  }

  private var absentSlaves: Int {
    slavesInUse.count {
      !$0.reachable || $0.condition == .lost || $0.bucket?.problem.isEmpty == false
    }
  }

  /// How many further slaves may fail without a loss, at least.
  var margin: Int {
    guard let state = report.state else { return 0 }
    var margin = Int(state.toleratedSlaves) - absentSlaves
    if let repair = state.repair {
      if repair.pendingFiles > 0 { margin = min(margin, Int(repair.fewestLossesSurvived)) }
      if repair.lostFiles > 0 { margin = 0 }
      // Without a survey, each slave with bad shadows may lack one of the same object.
      if repair.pendingFiles == 0 {
        margin -= slavesInUse.count { $0.reachable && $0.badShadows > 0 }
      }
    }
    return max(0, min(margin, Int(state.journal?.completeCopies ?? 0) - 1))
  }

  /// The start of the oldest among the slaves' last full scrubs; 0 if one has had none.
  var readMilliseconds: UInt64 { slavesInUse.map(\.lastFullScrubMilliseconds).min() ?? 0 }

  private var safety: String {
    guard let time = report.state?.journal?.safeUntilMilliseconds, time > 0 else {
      return "unknown"
    }
    var text = "up to \(Units.time(milliseconds: time)); "
    text +=
      margin == 0
      ? "files may be lost if another slave fails"
      : "at least \(Units.count(margin, "slave")) may fail"
    if let journal = report.state?.journal, journal.completeCopies < journal.neededCopies {
      text += "; the journal is verified on \(Units.count(journal.completeCopies, "slave"))"
    }
    let backlog = slavesInUse.reduce(UInt64(0)) { $0.addingClamped($1.bucket?.backlogBytes ?? 0) }
    if backlog > 0 { text += "; \(Units.bytes(backlog)) are not yet in the buckets" }
    if report.alarms.contains(where: \.alarm.isLoss) { text += "; but an alarm about loss is open" }
    return text
  }

  private var reading: String {
    if slavesInUse.isEmpty { return "unknown" }
    let unread = slavesInUse.count { $0.lastFullScrubMilliseconds == 0 }
    return unread > 0
      ? "not yet on \(Units.count(unread, "slave"))"
      : "those stored before \(Units.time(milliseconds: readMilliseconds))"
  }

  var lines: [String] {
    func answer(_ problem: String?, doubt: String?) -> String {
      problem.map { "NO, \($0)" } ?? doubt.map { "yes, but \($0)" } ?? "yes"
    }
    let closed = report.daemons.filter {
      [.gateway, .web].contains($0.role) && !$0.works && report.isAtOwnSite($0)
    }
    let names = closed.map(\.name).joined(separator: ", ")
    let doors = closed.isEmpty ? nil : "perhaps not through \(names)"
    return [
      "can store:       \(answer(storeProblem, doubt: doors))",
      "can find:        \(answer(findProblem, doubt: findDoubt ?? doors))",
      "safe:            \(safety)",
      "all bytes read:  \(reading)",
    ]
  }

  func print(to output: Output) {
    for line in lines { output.print(printable(line)) }
    output.print()
  }

  func add(to line: inout JSONObject) {
    line["can_store"] = .bool(storeProblem == nil)
    line["can_find"] = .bool(findProblem == nil)
    line["slaves_may_fail"] = JSONValue(margin)
    line["all_read_milliseconds"] = JSONValue(readMilliseconds)
  }
}

extension ClusterStatusReply {
  /// Why the masters cannot store a file; nil if they can.
  var storeProblem: String? { [placementProblem, journal?.problem ?? ""].first { !$0.isEmpty } }
}
