import ImagePipeline
import Jobs
import Messages

/// A job that gives a typed row to each stored patient or series that lacks it.
///
/// A row that is up to date has a mark among its tokens, and the masters list the subjects without
/// it. So a restarted daemon or a second one continues the job.
package struct Backfill: Sendable {
  private let name: String
  private let level: SubjectLevel
  private let mark: [UInt8]
  /// For a job that only older formats need: the row that says that all subjects are done. New
  /// subjects then get no mark.
  private let end: PlainRow?
  private let clusterLevel: UInt32
  private let pending: (@Sendable (Owner) async throws -> [Subject])?
  private let prepare: (@Sendable ([Subject], Owner) async throws -> Void)?
  private let fill: @Sendable (Subject, Draft) async throws -> Void

  /// - Parameters:
  ///   - level: the level of the subjects: patient or series.
  ///   - mark: the token that a row has when its parent is done.
  ///   - clusterLevel: the level that the job waits for. Below it, older programs may still store
  ///     what the job would have to convert.
  ///   - fill: drafts the rows for one subject, of which the draft has all objects.
  ///   - prepare: the work on some subjects that needs commits of its own. It is done before their
  ///     rows are drafted, and may be repeated.
  package init(
    name: String, level: SubjectLevel, mark: [UInt8], end: PlainRow? = nil,
    clusterLevel: UInt32 = ClusterLevel.ofTypedRows,
    fill: @escaping @Sendable (Subject, Draft) async throws -> Void,
    prepare: (@Sendable ([Subject], Owner) async throws -> Void)? = nil
  ) {
    self.name = name
    self.level = level
    self.mark = mark
    self.end = end
    self.fill = fill
    self.clusterLevel = clusterLevel
    self.prepare = prepare
    pending = nil
  }

  /// Creates a job for a few series, which it finds itself. It does not wait for other migrations.
  ///
  /// - Parameter pending: returns the series that are left. The job ends when there are none.
  package init(
    name: String, end: PlainRow, pending: @escaping @Sendable (Owner) async throws -> [Subject],
    fill: @escaping @Sendable (Subject, Draft) async throws -> Void
  ) {
    self.name = name
    level = .series
    mark = []
    self.end = end
    self.pending = pending
    self.fill = fill
    clusterLevel = ClusterLevel.ofTypedRows
    prepare = nil
  }

  /// Returns the job for an owner's queue. Its later searches find what another owner has left, and
  /// what a restore has brought back.
  package func job(at owner: Owner) -> Job<Subject> {
    let search = JobSearch(
      scope: .site, pauses: .growing(from: .seconds(10), to: .hours(1)),
      version: { try await owner.versionOfRows() },
      completed: { try await writeEnd(at: owner) },
      page: { position -> JobPage<Subject> in
        try await owner.rows.requireLevel(clusterLevel, for: "this job", .background())
        if position.isEmpty, try await hasEnded(at: owner) { return JobPage([]) }
        if let pending { return JobPage(try await pending(owner)) }
        let page = try await owner.subjects(of: level, lacking: mark, after: position)
        return JobPage(page.subjects, next: page.next)
      })
    return Job(
      name, priority: pending == nil ? .background : .normal,
      backlog: JobBacklog(settling: .seconds(1)), batchSize: pending == nil ? 32 : 16,
      search: search
    ) { try await fill($0.items, at: owner) }
  }

  /// Reads the end for each search, because a restore can take it back.
  private func hasEnded(at owner: Owner) async throws -> Bool {
    guard let end else { return false }
    let draft = try Draft(at: owner, .background())
    try await draft.load(row: end.name)
    return draft[end.name].version > 0
  }

  private func writeEnd(at owner: Owner) async throws {
    guard let end else { return }
    if let pending {
      if try await hasEnded(at: owner) { return }
      guard try await pending(owner).isEmpty else { return }
    }
    let committer = Committer(.derive, at: owner, .background())
    try await committer.attempting { draft in
      try await draft.load([], .samples, typed: [end.name.id])
      if draft[end.name].version == 0 { draft[end.name] = end }
      try await committer.commit(draft)
    }
  }

  private func fill(_ subjects: [Subject], at owner: Owner) async throws {
    try await prepare?(subjects, owner)
    let committer = Committer(.derive, at: owner, .background(seconds: 600))
    try await committer.attempting { draft in
      try await draft.load(subjects.map(\.bytes), .objects)
      for subject in subjects where !draft.found.objects(of: subject).isEmpty {
        try await fill(subject, draft)
      }
      try await committer.commit(draft)
    }
  }
}
