import Base
import ImagePipeline
import Messages
import RPC

/// Finds the objects that have the embeddings of a present encoder, but not of the one for their
/// modality, and embeds them anew (docs/design/models.md#encoders-by-modality).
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
    /// The series of `wrong` that this round has not tried yet.
    var untried: [SeriesID] = []
    var goesOn = false
    /// Whether another owner does the jobs, and so counts what is left.
    var isPaused = false
  }

  private let state = Locked(State())

  private static let recordsInPage: UInt32 = 500
  /// The series that one step embeds. New uploads get their embeddings between two steps.
  private static let seriesInStep = 16

  /// Forgets all, because another owner does the jobs, perhaps with other encoders.
  func pause() { state.withLock { $0 = State(isPaused: true) } }

  /// Whether the next step has work that no step of this round has tried.
  var goesOn: Bool { state.withLock { $0.goesOn } }

  /// Returns the number of files that are known to have the wrong encoder, or are not read yet.
  func backlog(in counts: [CodingCount], of table: EncoderTable) -> UInt64 {
    state.withLock { state in
      let unread = counts.filter { count in
        !state.isPaused && count.coding.map { Self.isUnread($0, table, state) } == true
      }.reduce(UInt64(0)) { $0 + min($1.files, 1 << 40) }
      // The counts can fall while a coding is read, but its end is still missing.
      let rest = unread == 0 ? 0 : max(1, unread - min(unread, state.reading?.files ?? 0))
      return state.wrong.values.reduce(rest, +)
    }
  }

  private static func isUnread(_ coding: Coding, _ table: EncoderTable, _ state: State) -> Bool {
    table.dependsOnModality && table.embeds(by: coding.encoder) && !state.finished.contains(coding)
  }

  /// Reads one page of records or, after the last one, embeds a few series. Returns the number of
  /// embedded objects.
  func step(at owner: ImageOwner) async throws -> Int {
    let codings = try await owner.countCodes()
    let next = state.withLock { state -> (coding: Coding, after: [UInt8], files: UInt64)? in
      state.isPaused = false
      let first = codings.first { Self.isUnread($0, owner.models.encoders, state) }
      return state.reading ?? first.map { ($0, [], 0) }
    }
    if let next {
      try await read(next.coding, after: next.after, files: next.files, at: owner)
      state.withLock { $0.goesOn = true }
      return 0
    }
    guard owner.models.encoders.problem.isEmpty else {
      state.withLock { $0.goesOn = false }
      return 0
    }
    let series = state.withLock { state in
      if state.untried.isEmpty { state.untried = Array(state.wrong.keys) }
      defer { state.untried.removeLast(min(state.untried.count, Self.seriesInStep)) }
      return Array(state.untried.suffix(Self.seriesInStep))
    }
    var records: [ObjectRecord] = []
    for one in series { records += try await wrongObjects(of: one, at: owner).map(\.record) }
    let done = try await EmbeddingPass(owner: owner).run(owner.stillRecodable(records))
    for one in series {
      let files = try await wrongObjects(of: one, at: owner).reduce(0) { $0 + $1.visibleFiles }
      state.withLock { $0.wrong[one] = files == 0 ? nil : UInt64(files) }
    }
    state.withLock { $0.goesOn = !$0.untried.isEmpty }
    return done
  }

  private func read(_ coding: Coding, after: [UInt8], files: UInt64, at owner: ImageOwner)
    async throws
  {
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
  }

  private func wrongObjects(of series: SeriesID, at owner: ImageOwner) async throws -> [CaseView] {
    try await owner.searchableObjects(of: series).filter { Self.isWrong($0, at: owner) }
  }

  private static func isWrong(_ object: CaseView, at owner: ImageOwner) -> Bool {
    object.visibleFiles > 0
      && owner.models.encoders.encoder(for: object)?.id != object.record.coding.encoder
  }
}
