import Base
import Cases
import Catalogue
import ImagePipeline
import Jobs
import Messages
import RPC
import SiteMessages
import UserCore

/// Learns the findings of the site's reports in the background, and again when they change
/// (docs/design/search.md#learning-from-reports). No query waits for that.
actor FindingKeeper {
  private let store: FindingStore
  private let models: ModelSet
  private let site: String
  nonisolated let backlog = JobBacklog<Never>()

  private var learned: LearnedFindings?
  /// The saved findings and the time of their last read, or nil before the first one.
  private var saved: (findings: [FindingDefinition], readAt: Instant)?
  /// The index's `withdrawals` for which all series of the heads were last found present.
  private var checkedWithdrawals: UInt64 = 0
  /// The number of finished passes.
  private var passes = 0
  /// The end and the duration of the last pass.
  private var lastPass = (end: Instant.now, duration: Duration.zero)
  /// The version of the cases when the index last had no report.
  private var withoutReports: LabelLedger.Stamp?

  /// The time after which a change at another daemon of the site is noticed.
  private static let savedLifetime = Duration.seconds(15)
  /// No finding is offered with fewer reports: ten patients must have it, and ten must lack it.
  private static let leastReports = 20

  init(store: FindingStore, models: ModelSet, site: String) {
    self.store = store
    self.models = models
    self.site = site
  }

  /// Returns what was learned, without the heads that have learned from a picture that is gone, or
  /// from a patient who is withheld.
  func current(in index: VisibleIndex) async -> LearnedFindings? {
    while var checked = learned {
      let pass = passes
      let since = checkedWithdrawals
      let withdrawals = await index.caseStamp.withdrawals
      if withdrawals == checkedWithdrawals, pass == passes { return learned }
      for at in checked.kinds.indices where checked.kinds[at].head != nil {
        if (try? await index.keeps(checked.kinds[at].marks, since: since)) != true {
          checked.kinds[at].discard()
        }
      }
      guard pass == passes else { continue }
      // Another call may have found more meanwhile.
      for at in checked.kinds.indices where checked.kinds[at].head == nil {
        learned?.kinds[at].discard()
        backlog.searchSoon()
      }
      checkedWithdrawals = withdrawals
      return learned
    }
    return nil
  }

  /// Returns whether the index has so many reports that a pass could offer a finding.
  func hasEnoughReports(in index: VisibleIndex) async -> Bool {
    if await index.caseStamp == withoutReports { return false }
    let least = Self.leastReports
    let reported = try? await index.findingCases(withAnyOf: [Label.report], after: 0, limit: least)
    return reported?.count == least
  }

  /// Drops the heads of cases that are gone, and all that was cached of reports and labels.
  func purge(_ index: VisibleIndex) async {
    guard let known = await current(in: index) else { return }
    let active = known.findings.active
    let reader = await blocking { [store] in FindingReader(active, lists: store.lists) }
    guard learned?.findings.active == active else { return }
    learned?.reader = reader
    learned?.verdicts = [:]
  }

  /// Fits all heads anew if that is due. Only one task may call this.
  func learn(from snapshot: VisibleSnapshot) async throws {
    guard snapshot.isComplete else { return }
    let index = snapshot.index
    let stamp = await index.caseStamp
    if stamp == withoutReports { return }
    guard try await !index.findingCases(withAnyOf: [Label.report], after: 0, limit: 1).isEmpty
    else { return finish(nil, withoutReports: stamp) }
    withoutReports = nil
    if saved.map({ .now > $0.readAt + Self.savedLifetime }) ?? true {
      // Other jobs report that the masters do not answer.
      _ = try? await readSaved(.background(seconds: 5))
    }
    guard let saved = saved?.findings else { return }
    let former = await current(in: index)
    guard isDue(former, stamp, saved) else { return }
    let start = Instant.now
    let findings = SiteFindings(saved: saved, pooled: models.pooledFindings)
    // Queries use the former reader, and would wait for each report of this pass.
    let reader = await blocking { [store] in FindingReader(findings.active, lists: store.lists) }
    var new = LearnedFindings(stamp: stamp, findings: findings, reader: reader)
    if let former, former.findings.active == findings.active { new.verdicts = former.verdicts }
    var learner = FindingLearner(new, index: index, models: models, site: site)
    try await learner.run()
    finish(learner.learned)
    // A suspended machine inflates the duration.
    lastPass = (.now, min(start.duration(to: .now), .seconds(120)))
  }

  private func finish(_ new: LearnedFindings?, withoutReports stamp: LabelLedger.Stamp? = nil) {
    learned = new
    withoutReports = stamp
    checkedWithdrawals = new?.stamp.withdrawals ?? 0
    passes += 1
  }

  /// Returns whether a pass must begin now. While changes trickle in, passes take at most a fifth
  /// of the time, and at most half of it while cases keep leaving.
  private func isDue(
    _ former: LearnedFindings?, _ stamp: LabelLedger.Stamp, _ saved: [FindingDefinition]
  ) -> Bool {
    guard let former, former.findings.saved == saved else { return true }
    if former.kinds.contains(where: { $0.head == nil }) {
      return .now >= lastPass.end + lastPass.duration
    }
    guard former.stamp != stamp else { return false }
    // The passes of a large import grow geometrically, so their sum stays linear.
    let changes = stamp.revision &- former.stamp.revision
    return changes > former.kinds.reduce(0) { $0 + $1.marks.count } / 10
      || .now >= lastPass.end + lastPass.duration * 4
  }

  private func readSaved(_ context: CallContext) async throws -> [FindingDefinition] {
    let start = Instant.now
    return note(try await store.read(context), readAt: start)
  }

  private func note(_ findings: [FindingDefinition], readAt: Instant) -> [FindingDefinition] {
    guard saved.map({ $0.readAt <= readAt }) ?? true else { return findings }
    if saved?.findings != findings { backlog.searchSoon() }
    saved = (findings, readAt)
    return findings
  }

  /// Commits the change of a request, or reads the saved findings. Returns all findings.
  func definitions(after change: FindingsRequest.Change?, _ context: CallContext) async throws
    -> [FindingDefinition]
  {
    let pooled = models.pooledFindings
    guard let change else {
      return SiteFindings(saved: try await readSaved(context), pooled: pooled).shown
    }
    let changed = try await store.apply(change, listed: SiteFindings.listed(pooled), context)
    return SiteFindings(saved: note(changed, readAt: .now), pooled: pooled).shown
  }

  /// Returns the cards, and whether they lack changes of this index.
  func status(of snapshot: VisibleSnapshot) async -> FindingsReply {
    guard models.encoder != nil else { return FindingsReply(obstacle: "the daemon has no encoder") }
    guard snapshot.isComplete else { return FindingsReply(isLearning: true) }
    let stamp = await snapshot.index.caseStamp
    guard let known = await current(in: snapshot.index) else {
      let reported = try? await snapshot.index.findingCases(
        withAnyOf: [Label.report], after: 0, limit: 1)
      return reported?.isEmpty == true
        ? FindingsReply(obstacle: "no picture has a report") : FindingsReply(isLearning: true)
    }
    var reply = FindingsReply(
      cards: known.kinds.map(\.card),
      isLearning: known.stamp != stamp || known.findings.saved != saved?.findings)
    if known.waitingSeries > 0 {
      reply.obstacle = "\(known.waitingSeries) \(FindingsReply.awaitsDevices)"
    }
    return reply
  }
}
