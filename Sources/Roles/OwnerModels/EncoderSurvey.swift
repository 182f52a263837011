import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC

/// Finds the objects that have the embeddings of a present encoder, but not of the one for their
/// modality, and embeds them anew.
///
/// Masters count objects by their encoder, but cannot read a modality. So an owner whose encoders
/// depend on the modality reads its site's records once, each time that it takes over the jobs.
struct EncoderSurvey: Sendable {
  private struct State {
    /// The codings whose records were read to their end.
    var finished: [Coding] = []
    /// The coding that is being read, its last object, and the number of its files so far.
    var reading: (coding: Coding, after: [UInt8], files: UInt64)?
    /// The number of files with the wrong encoder in each series.
    var wrong: [SeriesID: UInt64] = [:]

    func isUnread(_ coding: Coding, _ table: EncoderTable) -> Bool {
      table.dependsOnModality && table.embeds(by: coding.encoder) && !finished.contains(coding)
    }
  }

  private let state = Locked(State())
  private let backlog = JobBacklog<SeriesID>()

  private static let recordsInPage: UInt32 = 500

  /// Returns the number of files that are known to have the wrong encoder, or are not read yet.
  func filesLeft(in counts: [CodingCount], of table: EncoderTable) -> UInt64 {
    // The owner that does the jobs counts them.
    if backlog.progress.elsewhere { return 0 }
    return state.withLock { state in
      let unread = counts.files { state.isUnread($0, table) }
      // The counts can fall while a coding is read, but its end is still missing.
      let rest = unread == 0 ? 0 : max(1, unread - min(unread, state.reading?.files ?? 0))
      return state.wrong.values.reduce(rest, +)
    }
  }

  func job(_ work: ModelWork) -> Job<SeriesID> {
    // The other owner may have other encoders.
    let search = JobSearch(
      scope: .site, pauses: .every(.seconds(10)), handedOver: { state.withLock { $0 = State() } },
      page: { _ in try await nextPage(work) })
    let servers = JobYielding(atMost: .days(365)) { !work.owner.models.encoders.problem.isEmpty }
    return Job(
      "encoders by modality", priority: .background, backlog: backlog, batchSize: 16,
      yielding: servers, search: search
    ) { batch in try await work.inTurn { try await embed(batch, work) } }
  }

  /// Makes the job read a coding that it has not met before, without waiting for its pause.
  func notice(_ counts: [CodingCount], of table: EncoderTable) {
    let isNew = state.withLock { state in
      state.reading == nil && counts.files { state.isUnread($0, table) } > 0
    }
    if isNew { backlog.searchSoon() }
  }

  private func embed(_ batch: JobBatch<SeriesID>, _ work: ModelWork) async throws {
    var records: [ObjectRecord] = []
    for series in batch.items {
      records += try await wrongObjects(of: series, at: work.owner).map(\.record)
    }
    try await EmbeddingPass(work: work).run(work.stillRecodable(records))
    for series in batch.items {
      let files = try await wrongObjects(of: series, at: work.owner)
        .reduce(0) { $0 + $1.visibleFiles }
      state.withLock { $0.wrong[series] = files == 0 ? nil : UInt64(files) }
      if files > 0 { batch.fail(series, RPCError(.aborted, "it keeps the wrong encoder")) }
    }
  }

  /// Reads the next records that were never read, and returns their series with a wrong encoder.
  private func nextPage(_ work: ModelWork) async throws -> JobPage<SeriesID> {
    let owner = work.owner
    let codings = try await owner.codingCounts().compactMap(\.coding)
    let next = state.withLock { state -> (coding: Coding, after: [UInt8], files: UInt64)? in
      let first = codings.first { state.isUnread($0, owner.models.encoders) }
      return state.reading ?? first.map { ($0, [], 0) }
    }
    guard let (coding, after, files) = next else { return JobPage([]) }
    var request = ListRecordsRequest(
      selection: .coding(coding), limit: Self.recordsInPage, withoutRegions: true)
    request.after = after
    let page = try await owner.ask(MasterCloudMethods.listRecords, request, .background())
    var views: [CaseView] = []
    // The user's daemon raises the alarm about a record that does not open.
    for record in page.records {
      if let view = try? await CaseView(record, keys: owner.keys) { views.append(view) }
    }
    let last = page.records.last?.objectID ?? []
    let goesOn = page.more && after.lexicographicallyPrecedes(last)
    let read = views.reduce(files) { $0 + UInt64($1.visibleFiles) }
    let wrong = views.filter { Self.isWrong($0, at: owner) }
    state.withLock { state in
      for view in wrong {
        state.wrong[view.lineage.series, default: 0] += UInt64(view.visibleFiles)
      }
      state.reading = goesOn ? (coding, last, read) : nil
      if !goesOn { state.finished.append(coding) }
    }
    return JobPage(wrong.map(\.lineage.series), next: last)
  }

  private func wrongObjects(of series: SeriesID, at owner: Owner) async throws -> [CaseView] {
    try await owner.searchableObjects(of: series).filter { Self.isWrong($0, at: owner) }
  }

  private static func isWrong(_ object: CaseView, at owner: Owner) -> Bool {
    object.visibleFiles > 0
      && owner.models.encoders.encoder(for: object)?.id != object.record.coding.encoder
  }
}
