import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Brings a decision about a device or a diagnosis to all stored rows that it concerns
/// (docs/use/review.md#decide).
///
/// The call that decides does this itself. The job completes what a lost daemon has left.
struct ReviewJob: Sendable {
  let owner: Owner

  private static let seriesAtOnce = 32
  private static let labelsAtOnce = 250

  func job() -> Job<RowName> {
    let search = JobSearch(scope: .site, pauses: .every(.seconds(10))) { _ in
      JobPage(try await pending())
    }
    let pauses = Backoff(first: .seconds(1), longest: .seconds(30))
    return Job("review", retries: JobRetries(pauses: pauses, raisesAlert: true), search: search) {
      try await complete($0.items)
    }
  }

  private func pending() async throws -> [RowName] {
    var pending: [RowName] = []
    try await owner.forEach(ReviewWork.self, .background()) {
      if $0.isPending { pending.append(.reviewWork($0.deviceID)) }
    }
    return pending
  }

  /// Does the pending work of these rows.
  func complete(_ names: [RowName]) async throws {
    for name in names {
      // A further decision makes the commit fail, and the work begins again.
      try await committer.attempting { draft in
        try await draft.load([], .samples, typed: [name.id])
        guard var work: ReviewWork = draft[name].value(), work.isPending else { return }
        if work.deviceID.isEmpty { try await reachLabels() } else { try await reach(work.deviceID) }
        work.isPending = false
        draft[name].set(work, parent: nil)
        try await committer.commit(draft)
      }
    }
  }

  /// A committer with a deadline of its own. Its versions count as no change of a person.
  private var committer: Committer { Committer(.rewrap, at: owner, .background(seconds: 600)) }

  private func reach(_ device: [UInt8]) async throws {
    let series = try await owner.checks(withToken: device).map(\.series)
    try await inParts(of: Self.seriesAtOnce, series) { part, draft in
      try await draft.load(part.map(\.bytes), .everything)
      for one in part { try await draft.settle(one) }
    }
  }

  private func reachLabels() async throws {
    let holders = try await ReviewDiagnoses(owner: owner, context: .background(seconds: 600))
      .holders(of: nil)
    try await inParts(of: Self.labelsAtOnce, holders) { part, draft in
      try await draft.load(part.map(\.bytes), .samples)
      // A study whose series have moved can get them back.
      for subject in part { try await draft.load(row: .labels(subject)) }
      let names = part.map(RowName.labels).filter { !draft.damaged.contains($0) }
      try await DiagnosisSharing(draft: draft).settle(names)
    }
  }

  /// Drafts and commits the items part by part. A part that fails does not stop the others; its
  /// error is thrown at the end.
  private func inParts<Item>(
    of size: Int, _ items: [Item], _ plan: ([Item], Draft) async throws -> Void
  ) async throws {
    var failure: (any Error)?
    for part in items.parts(of: size) {
      let committer = committer
      do {
        try await committer.attempting { draft in
          try await plan(part, draft)
          try await committer.commit(draft)
        }
      } catch let error as RPCError where ![.unavailable, .deadlineExceeded].contains(error.code) {
        failure = error
        guard part.count > 1 else { continue }
        try? await inParts(of: (part.count + 1) / 2, part, plan)
      }
    }
    if let failure { throw failure }
  }
}

extension Draft {
  /// Drafts what follows from the decisions that the draft changes. A decision about a file or a
  /// series takes effect in the same commit. A wider one is marked for ``ReviewJob``.
  func followDecisions() async throws {
    var series: Set<SeriesID> = []
    for row in changes where row.facts.type == ReviewDecision.rowType.number {
      guard let decision: ReviewDecision = row.value() ?? before(row.name).value() else { continue }
      if row.facts.deleted { keepInHistory(decision, as: row.name) }
      if let parent = SeriesID(row.facts.parent) {
        series.insert(parent)
        continue
      }
      let device = decision.scope == .device ? decision.subject : []
      try await load([], .samples, typed: [RowName.reviewWork(device).id])
      // The token makes it a new version even if the row is pending already.
      self[.reviewWork(device)].set(
        ReviewWork(deviceID: device, isPending: true), parent: nil,
        tokens: [Runtime.entropy.bytes(ObjectLimits.tokenBytes)])
    }
    for one in series.sorted() { try await applyDecisions(to: one) }
  }

  /// Replaces the deletion of a decision by an empty one. Masters list no deleted rows, so the
  /// history of the review would lose the decision and its undo.
  private func keepInHistory(_ decision: ReviewDecision, as name: RowName) {
    let title = decision.scope == .device ? decision.title : ""
    self[name].set(
      ReviewDecision(scope: decision.scope, subject: decision.subject, title: title),
      parent: Subject(before(name).facts.parent), tokens: before(name).facts.tokens)
  }

  /// The loaded rows whose work is pending after the commit.
  var pendingReviewWork: [RowName] {
    Set(storedRows(of: ReviewWork.rowType).map(\.name) + changes.map(\.name))
      .filter { self[$0].value(ReviewWork.self)?.isPending == true }
  }

  /// Deletes the decisions about erased files. Masters drop those of an erased series themselves.
  ///
  /// The copies of an instance share a row, so it stays for a copy that names another patient.
  func dropDecisionsAboutErasedFiles() async throws {
    var files: [[UInt8]: RowName] = [:]
    try await owner.forEachPage(ofType: ReviewDecision.rowType, context) { rows, cipher in
      for row in rows {
        guard let decision: ReviewDecision = try? cipher.open(row).value() else { continue }
        if decision.scope == .file { files[decision.subject] = row.name }
      }
    }
    try await load(files.keys, .samples)
    for (file, name) in files where found.match(file).erased {
      try await load(row: name)
      if let series = SeriesID(self[name].facts.parent) {
        try await load([series.bytes], .everything)
        let others = copies(in: series).filter { $0.file.fileID != file }
        if others.contains(where: { RowName.decision(about: $0.file, in: series) == name }) {
          continue
        }
      }
      self[name].delete()
    }
  }
}
