import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Ends the kept statements of erased patients, and the reports that no hold covers any more.
///
/// It reads only the kept rows, of which a site has few.
struct KeptSweep: Sendable {
  let owner: Owner

  private static let rowsAtOnce = 100

  func job() -> Job<Never> {
    let job = Job<Never>("kept reports", scope: .site, every: .hours(6), after: .seconds(60)) {
      JobStep(done: try await run())
    }
    return job.searching(after: owner.commits) { commit in
      commit.rows.contains { $0.facts.type == LegalHold.rowType.number && $0.facts.deleted }
    }
  }

  /// Examines all rows, and returns how many have ended.
  @discardableResult
  func run() async throws -> Int {
    var versions: [RowName: Int] = [:]
    try await owner.forEachPage(ofType: KeptStatements.rowType, withVersions: true, .background()) {
      rows, _ in
      for row in rows { versions[row.name, default: 0] += 1 }
    }
    var count = 0
    for part in Array(versions.keys).parts(of: Self.rowsAtOnce) where !part.isEmpty {
      let committer = Committer(.derive, at: owner, .background())
      count += try await committer.attempting { draft in
        let ended = try await sweep(part, counted: versions, in: draft)
        try await committer.commit(draft)
        return ended
      }
    }
    return count
  }

  /// - Parameter versions: how many versions of each row masters keep.
  private func sweep(_ names: [RowName], counted versions: [RowName: Int], in draft: Draft)
    async throws -> Int
  {
    try await draft.load([], .samples, typed: names.map(\.id))
    let rows = names.compactMap { KeptRow(draft[$0]) }
    draft.erased.ask(for: rows.map(\.value.patientID))
    try await draft.load([], .samples)
    let asked = rows.filter {
      $0.value.state == .held || draft.erased[$0.value.patientID].erasure > 0
    }
    let holds = try await draft.holds(under: asked.map(\.anchor.bytes))
    let ledger = StatementLedger(draft: draft)
    var anchors: Set<Subject> = []
    var count = 0
    for kept in rows {
      let order = draft.erased[kept.value.patientID]
      // Masters refuse no order for these rows, so an earlier hold puts their erasure off.
      let isPutOff = (holds[kept.anchor.bytes] ?? []).contains {
        $0.placedAtMilliseconds <= order.erasedAtMilliseconds
      }
      let isErased = order.erasure > 0 && !isPutOff
      if isErased || kept.value.state == .ended && versions[kept.name] == 1 {
        draft[kept.name].delete()
        draft[kept.name].facts.hasNoHistory = true
      } else if kept.value.state == .held, holds[kept.anchor.bytes] == nil {
        // The former version lasts for undo_days, so a mistaken release destroys nothing.
        ledger.end(kept)
      } else {
        continue
      }
      count += 1
      if kept.value.state != .ended { anchors.insert(kept.anchor) }
    }
    if anchors.isEmpty { return count }
    // Other sites get a study again when its last doubt ends.
    try await draft.load(anchors.map(\.bytes), .samples)
    try await ledger.settle(anchors)
    return count
  }
}
