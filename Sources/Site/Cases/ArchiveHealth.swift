import Base
import Messages
import RPC

/// The assessment of the archive that `sfmedir status` and the web page show: whether files can be
/// stored and found, and how many slaves may fail.
package struct ArchiveHealth {
  /// A daemon of the person's site.
  package struct Daemon {
    let role: Role
    let problem: String?
    let stillServes: Bool

    /// - Parameter stillServes: whether the daemon answers calls in spite of its problem.
    package init(_ role: Role, problem: String?, stillServes: Bool = false) {
      self.role = role
      self.problem = problem
      self.stillServes = stillServes
    }
  }

  private let state: ClusterStatusReply?
  private let daemons: [Daemon]
  private let alarms: [String]

  /// Creates the assessment from what the daemons report.
  ///
  /// - Parameters:
  ///   - state: the status of the cluster, or nil if no leader answers.
  ///   - daemons: the daemons of the person's site, each with its problem if it has one.
  ///   - alarms: the names of the open alarms.
  package init(state: ClusterStatusReply?, daemons: [Daemon], alarms: [String]) {
    self.state = state
    self.daemons = daemons
    self.alarms = alarms
  }

  private static let noMaster = "no leading master answers"

  /// Why the person's site cannot store files; nil if it can.
  package var storeProblem: String? {
    guard let state else { return Self.noMaster }
    return state.storeProblem ?? problem(of: .imageOwner) ?? quotaProblem
  }

  /// A warning that some uploads may fail, or nil if nothing suggests that.
  package var storeWarning: String? {
    let warnings = [quotaWarning, warning(of: .imageOwner)].compactMap { $0 }
    return warnings.isEmpty ? nil : warnings.joined(separator: "; ")
  }

  /// A warning that the quota of the person's site may refuse an upload, or nil if it has room.
  /// The masters refuse a whole object that does not fit, so a site seldom reaches its quota.
  private var quotaWarning: String? {
    if let bytes = bytesLeft, bytes < 256 << 20 {
      return "the site's quota has less than \(bytes / (1 << 20) + 1) MiB left"
    }
    if let files = filesLeft, files < UInt64(ObjectLimits.files) {
      return "the site's quota has only \(SubjectLevel.file.text(count: files)) left"
    }
    return nil
  }

  private var quotaProblem: String? {
    guard bytesLeft == 0 || filesLeft == 0 else { return nil }
    let unit = bytesLeft == 0 ? "bytes" : "files"
    return "the site has reached its quota of \(unit); an operator can raise it with "
      + "'sfmedir admin quota'"
  }

  /// The bytes that the site's quota still allows; nil if it has no such limit.
  private var bytesLeft: UInt64? {
    guard let site = state?.ownSite, site.maximumBytes > 0 else { return nil }
    return site.maximumBytes - min(site.maximumBytes, site.bytes.addingClamped(site.pendingBytes))
  }

  /// The files that the site's quota still allows; nil if it has no such limit.
  private var filesLeft: UInt64? {
    guard let site = state?.ownSite, site.maximumFiles > 0 else { return nil }
    return site.maximumFiles - min(site.maximumFiles, site.files.addingClamped(site.pendingFiles))
  }

  /// Why the person's site cannot find and open all files; nil if it can.
  package var findProblem: String? {
    guard let state else { return Self.noMaster }
    if let lost = state.repair?.lostFiles, lost > 0 {
      return "\(SubjectLevel.file.text(count: Int(clamping: lost))) cannot be restored now"
    }
    if !state.missingKeys.isEmpty { return "keys are missing" }
    return problem(of: .imageUser)
  }

  /// A warning that some files may be unreadable, or nil if nothing suggests that. There is a
  /// warning if the alarm "files unreadable" is open, if more slaves fail than the cluster
  /// tolerates, or if a user's daemon serves with a problem.
  package var findWarning: String? {
    if alarms.contains("files unreadable") {
      return "some files did not open; see the alarms"
    }
    guard let state, absentSlaves > state.toleratedSlaves else { return warning(of: .imageUser) }
    return "some files may not open, because \(absentSlaves) slaves fail"
  }

  /// Returns a problem of the role's daemons, or nil if one of them works: they are
  /// interchangeable.
  private func problem(of role: Role) -> String? {
    let problems = daemons.filter { $0.role == role }.map { $0.stillServes ? nil : $0.problem }
    return problems.contains(nil) ? nil : problems.first ?? nil
  }

  private func warning(of role: Role) -> String? {
    daemons.first { $0.role == role && $0.stillServes }?.problem
  }

  /// The slaves that still count for the health of the archive. A slave is left out only if it
  /// holds no shadows any more, and is either lost or being removed from the cluster.
  package var slavesInUse: [SlaveHealth] {
    (state?.slaves ?? []).filter {
      ![.draining, .lost].contains($0.condition) || $0.placedShadows > 0
    }
  }

  private var absentSlaves: Int {
    slavesInUse.count {
      !$0.reachable || $0.condition == .lost || $0.bucket?.problem.isEmpty == false
    }
  }

  /// A lower bound for the number of further slaves that may fail without a loss of data.
  package var margin: Int {
    guard let state else { return 0 }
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

  /// The time after which every stored shadow has been read and verified at least once, or nil if a
  /// slave has never verified all its shadows. Slaves do so in repeated passes; this is the
  /// earliest start among their last complete passes.
  package var allReadAt: Timestamp? {
    Timestamp(nonzero: slavesInUse.map(\.lastFullScrubMilliseconds).min() ?? 0)
  }

}

extension ClusterStatusReply {
  /// Why the masters cannot store a file; nil if they can.
  package var storeProblem: String? {
    [placementProblem, journal?.problem ?? ""].first { !$0.isEmpty }
  }
}

extension UnsafeFiles {
  package var count: UInt64 { waiting.addingClamped(refused) }
}

extension SlaveHealth {
  /// The slave's state in one or two words for people, such as "ok" or "read-only".
  package var stateName: String {
    if condition == .lost { return "lost" }
    if wrongStore { return "wrong store" }
    if !reachable { return givenUp ? "given up" : "unreachable" }
    if condition == .draining { return placedShadows > 0 ? "draining" : "drained" }
    if readOnly { return "read-only" }
    if bucket?.problem.isEmpty == false { return "bucket fails" }
    if distrusted { return "distrusted" }
    if badShadows > 0 { return "bad shadows" }
    if freeBytes <= reserveBytes { return "full" }
    return bucket?.lockingFails == true ? "bucket unlocked" : "ok"
  }

  /// Whether the slave needs no attention: it works normally, is being emptied or has been emptied
  /// for its removal, or is lost but all its shadows are rebuilt on other slaves.
  package var isWell: Bool {
    switch stateName {
    case "ok", "draining", "drained": true
    case "lost": placedShadows == 0
    default: false
    }
  }

}

extension ClusterStatusReply {
  /// The slaves that share a machine with another slave, by the machine's name or address. Lost
  /// slaves are left out.
  public var slavesByMachine: [String: [SlaveHealth]] {
    let used = slaves.filter { $0.condition != .lost }
    return Dictionary(grouping: used) { Address($0.address)?.host ?? $0.node }
      .filter { $1.count > 1 }
  }

  /// The longest time by which a slave's copy in its bucket (object storage) lags behind its disk.
  /// Only slaves that share a machine count, because their disks fail together. The value is 0 if
  /// none of them has a bucket, and `UInt64.max` while a lag is unknown.
  public var bucketLagMilliseconds: UInt64 {
    slavesByMachine.values.flatMap { slaves in
      // After a start the master does not know yet whether a slave has a bucket.
      let known = slaves.filter { $0.lastSeenMilliseconds > 0 }
      let lags = known.compactMap(\.bucket?.lagMilliseconds)
      return known.count < slaves.count && (known.isEmpty || !lags.isEmpty) ? [.max] : lags
    }.max() ?? 0
  }
}
