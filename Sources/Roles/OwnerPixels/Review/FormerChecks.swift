import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Applies the decisions of format 2 again. That gives a block or a box back to each copy that a
/// correction has taken it from, as long as the series that it was made for exists.
///
/// The row of a check says whether it is done, and one more row ends the job.
struct FormerChecks: Sendable {
  let owner: Owner

  private static let end = ReviewWork.rowType.name(for: Array("format 2".utf8))

  func job() -> Job<SeriesID> {
    let search = JobSearch<SeriesID>(
      scope: .site, pauses: .growing(from: .seconds(10), to: .hours(1)),
      version: { try await owner.versionOfRows() }, page: { _ in JobPage(try await pending()) })
    return Job("protections", batchSize: 16, search: search) { batch in
      let committer = Committer(.derive, at: owner, .background(seconds: 600))
      try await committer.attempting { draft in
        for series in batch.items { try await draft.applyDecisions(to: series) }
        try await committer.commit(draft)
      }
    }
  }

  /// Returns the series whose checks are left, those with decisions first. Ends the job if there
  /// are none.
  private func pending() async throws -> [SeriesID] {
    let draft = try Draft(at: owner, .background(seconds: 600))
    // A restore can take the end back.
    try await draft.load(row: Self.end)
    if draft[Self.end].version > 0 { return [] }
    var decided: Set<SeriesID> = []
    var devices: [[UInt8]] = []
    try await owner.forEachPage(ofType: ReviewDecision.rowType, draft.context) { rows, cipher in
      for row in rows {
        if let series = SeriesID(row.facts?.parent ?? []) { decided.insert(series) }
        guard let decision: ReviewDecision = try? cipher.open(row).value() else { continue }
        if decision.scope == .device, decision.protects { devices.append(decision.subject) }
      }
    }
    try await draft.load([], .samples, typed: decided.map { RowName.check($0).id })
    var left = decided.sorted().filter { draft[.check($0)].value(SeriesCheck.self)?.folding == 0 }
    for device in devices {
      left += try await owner.checks(withToken: device).filter { $0.check.folding == 0 }
        .map(\.series)
    }
    // Researchers get no features of such a series until its row lists the painted files.
    let noticed = try await owner.checks(withToken: SeriesCheck.noticed)
    left += noticed.filter { $0.check.folding == 0 && $0.check.pages > 0 }.map(\.series)
    // Without any such row, a search costs nothing.
    if left.isEmpty, !(decided.isEmpty && devices.isEmpty && noticed.isEmpty) { try await finish() }
    var seen: Set<SeriesID> = []
    return left.filter { seen.insert($0).inserted }
  }

  private func finish() async throws {
    let committer = Committer(.derive, at: owner, .background())
    try await committer.attempting { draft in
      try await draft.load(row: Self.end)
      draft[Self.end].set(ReviewWork(), parent: nil)
      try await committer.commit(draft)
    }
  }
}
