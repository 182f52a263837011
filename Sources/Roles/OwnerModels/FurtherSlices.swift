import Base
import ImagePipeline
import Inference
import Jobs
import Logging
import OwnerCore
import RPC

/// Makes the marked slices of a series searchable, its middle one, and those that replace removed
/// ones, however its files were grouped into objects (docs/design/search.md#key-slices).
///
/// The masters cannot know which series need this. So each has an empty file in a folder, from
/// before its change until its slices are done, and a restarted daemon continues with these.
struct FurtherSlices: CommitRule {
  private struct State {
    /// The waiting series whose embeddings may be wrong even if no descriptor is missing.
    var choosingAgain: Set<SeriesID> = []
    /// The number of commits in flight for each series.
    var changing: [SeriesID: Int] = [:]
  }

  let backlog = JobBacklog<SeriesID>()
  private let state = Locked(State())
  private let folder: String?
  /// Orders the creation and the removal of files.
  private let files = Locked(())

  /// The attempts at a series whose slaves can be reached.
  private static let maximumAttempts = 5

  init(folder: String?) { self.folder = folder }

  // MARK: Commits

  /// Returns the series in which the commit can change the choice among described slices: by a box,
  /// or by removing or restoring some files.
  private static func chosenAgain(by commit: CommitSummary) -> [SeriesID] {
    let marked = commit.rows.filter { $0.content.labels.contains { $0.box != nil } }
    return commit.seriesWithOtherFiles + marked.compactMap { SeriesID($0.facts.parent) }
  }

  private static func series(of commit: CommitSummary) -> [SeriesID] {
    Set(chosenAgain(by: commit) + (commit.grownSeries.map { [$0] } ?? [])).sorted()
  }

  /// Creates the files of the series. It ignores errors: a full disk must not stop the commit.
  func willSend(_ commit: CommitSummary) async {
    let series = Self.series(of: commit)
    if series.isEmpty { return }
    state.withLock { for one in series { $0.changing[one, default: 0] += 1 } }
    guard let folder else { return }
    await blocking {
      files.withLock { _ in
        _ = try? Runtime.disk.createDirectory(folder, mode: 0o700)
        for one in series {
          _ = try? Runtime.disk.open("\(folder)/\(one.bytes.hex)", mode: .createNew)
        }
      }
    }
  }

  func didSend(_ commit: CommitSummary) {
    let series = Self.series(of: commit)
    if series.isEmpty { return }
    state.withLock { state in
      state.choosingAgain.formUnion(Self.chosenAgain(by: commit))
      backlog.add(series)
      for one in series {
        state.changing[one] = state.changing[one].flatMap { $0 > 1 ? $0 - 1 : nil }
      }
    }
  }

  // MARK: The job

  /// No other owner knows the further slices of this one's commits, so each does its own. Until a
  /// series is done, searches find it by its other slices.
  func job(_ work: ModelWork) -> Job<SeriesID> {
    let search = JobSearch(scope: .daemon, pauses: .every(.seconds(10))) { _ in
      JobPage(work.owner.models.encoders.problem.isEmpty ? await readFolder() : [])
    }
    let retries = JobRetries(pauses: Backoff(first: .seconds(5), longest: .seconds(300)))
    return Job("key slices", backlog: backlog, batchSize: 1000, retries: retries, search: search) {
      batch in
      try await work.owner.yieldToUploads()
      for series in batch.items {
        try await work.inTurn { try await attempt(series, of: batch, work) }
      }
    }
  }

  /// Returns the series that have a file, but are not in the backlog.
  private func readFolder() async -> [SeriesID] {
    guard let folder else { return [] }
    let names = await blocking { (try? Runtime.disk.listDirectory(folder)) ?? [] }
    let all = names.sorted().compactMap { [UInt8](hex: $0).flatMap { SeriesID($0) } }
    return state.withLock { state in
      let left = all.filter { state.changing[$0] == nil && !backlog.awaitsAttempt($0) }
      state.choosingAgain.formUnion(left)
      return left
    }
  }

  private func attempt(_ series: SeriesID, of batch: JobBatch<SeriesID>, _ work: ModelWork)
    async throws
  {
    let choosesAgain = state.withLock { $0.choosingAgain.remove(series) != nil }
    do { try await describe(series, work, choosesAgain: choosesAgain) } catch {
      // Its file brings the series back when the inference server works again.
      if error is InferenceError { return batch.skip(series) }
      let isOutage = Task.isCancelled ? true : await work.owner.isOutage(error)
      if isOutage || RPCError(answering: error).code == .unavailable
        || batch.failures(of: series) + 1 < Self.maximumAttempts
      {
        state.withLock { _ = $0.choosingAgain.insert(series) }
        if isOutage { throw error }
        return batch.fail(series, error)
      }
      batch.skip(series)
      work.owner.logger.warning(
        "a slice of a series cannot be made searchable",
        metadata: ["series": "\(series)", "reason": "\(error)"])
    }
    await forget(series)
  }

  /// Removes the file of a series, unless the series has changed again.
  private func forget(_ series: SeriesID) async {
    guard let folder else { return }
    await blocking {
      files.withLock { _ in
        guard state.withLock({ $0.changing[series] == nil && !backlog.awaitsAttempt(series) })
        else { return }
        try? Runtime.disk.remove("\(folder)/\(series.bytes.hex)")
      }
    }
  }

  private func describe(_ series: SeriesID, _ work: ModelWork, choosesAgain: Bool) async throws {
    let owner = work.owner
    var objects = try await owner.searchableObjects(of: series, withAllFiles: true)
    var hasChanged = choosesAgain
    for _ in 0...KeySlices.maximum {
      guard let (object, index) = KeySlices.undescribed(among: objects) else { break }
      try await owner.yieldToUploads()
      let change = try await owner.coder(of: object)
        .describing(index, by: owner.models.model, keys: owner.keys.ring)
      guard try await owner.setCodes([change]) > 0 else {
        throw RPCError(
          .aborted, "its object has changed, is full, or has the codes of another model")
      }
      hasChanged = true
      objects = try await owner.searchableObjects(of: series, withAllFiles: true)
    }
    guard hasChanged || objects.contains(where: { !KeySlices.marked(in: $0).isEmpty }) else {
      return
    }
    // The series may have left the backlog of embeddings already.
    try await EmbeddingPass(work: work).run(objects.prefix(1).map(\.record))
    for object in objects {
      if let problem = owner.models.encoders.encoder(for: object)?.problem { throw problem }
    }
  }
}
