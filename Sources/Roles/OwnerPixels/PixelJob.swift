import Base
import Jobs
import Messages
import OwnerCore
import PictureReading
import RPC
import SiteMessages

/// The job that checks the pixels of each series that is new, has changed or is asked for.
///
/// After a restart, the masters list the series that lack their mark. Each owner of a site reads
/// that list, so that each can tell the backlog.
extension PixelChecker {
  /// The most series of one search. The backlog has as much room again for new ones.
  static let maximumSeries = 200_000
  /// The most files of several series that share their lookups and their commit. A caller may have
  /// to wait for all of them.
  private static let filesAtOnce = 16
  /// The size of a backlog from which its order is worth reading the rows of all series.
  private static let sortedFrom = 32

  func job() -> Job<SeriesID> {
    let search = JobSearch(
      scope: .siteCountedByAll,
      pauses: owner.takesSynthetic ? .never : .growing(from: .seconds(10), to: .hours(1)),
      version: { try await owner.versionOfRows() }, page: { _ in try await unchecked() })
    let uploads = JobYielding(atMost: .seconds(30)) { !owner.uploads.isQuiet(for: .seconds(1)) }
    return Job(
      "pixels", backlog: backlog, batchSize: Self.filesAtOnce,
      retries: JobRetries(attempts: Self.maximumFailures), yielding: uploads, search: search
    ) { batch in
      try await keepSmallSeries(in: batch)
      let complete = try await check(batch.items)
      for series in batch.items where !complete.contains(series) {
        batch.fail(series, RPCError(.aborted, "some of its files could not be checked"))
      }
    }
    .woken(by: owner.commits) { [takesSynthetic = owner.takesSynthetic] in
      Self.series(changedBy: $0, takesSynthetic: takesSynthetic)
    }
  }

  /// Returns the series of committed rows that may change what the gate decides.
  private static func series(changedBy commit: CommitSummary, takesSynthetic: Bool) -> [SeriesID] {
    let ignored: [RowAction] = [.derive, .rewrap] + (takesSynthetic ? [.store] : [])
    return commit.rows.filter { !ignored.contains($0.content.action) }.compactMap { row in
      row.name.kind == .series
        ? SeriesID(row.name.id) : row.name.kind == .object ? SeriesID(row.facts.parent) : nil
    }
  }

  /// Leaves the series that are too large to be checked with the first one to later batches.
  private func keepSmallSeries(in batch: JobBatch<SeriesID>) async throws {
    let all = batch.items
    guard all.count > 1 else { return }
    let draft = try Draft(at: owner, .background())
    try await draft.load(all.map(\.bytes), .samples)
    var room = Self.filesAtOnce - Int(clamping: draft.found.counts(all[0].bytes).files)
    batch.keep { series in
      let files = Int(clamping: draft.found.counts(series.bytes).files)
      guard files <= room else { return false }
      room -= files
      return true
    }
  }

  /// Returns the series that lack their mark, those in shared collections first.
  func unchecked() async throws -> JobPage<SeriesID> {
    let mark = SeriesCheck.mark(method: PixelCheck.method, detector: eye.detector)
    var series: [SeriesID] = []
    var position: [UInt8]? = []
    while let after = position {
      let page = try await owner.subjects(of: .series, lacking: mark, after: after)
      series += try await real(among: page.subjects.compactMap { SeriesID($0.bytes) })
      position = page.next
    }
    if series.count >= Self.sortedFrom {
      let shared = try await sharedSeries()
      series = series.filter(shared.contains) + series.filter { !shared.contains($0) }
    }
    return JobPage(
      Array(series.prefix(Self.maximumSeries)), remaining: series.count - Self.maximumSeries)
  }

  private func sharedSeries() async throws -> Set<SeriesID> {
    let shared = Locked<Set<SeriesID>>([])
    _ = try await owner.rows.collect(
      MasterCloudMethods.readRows, ReadRowsRequest(selection: .kind(.series)),
      .background(seconds: 600)
    ) { reply in
      let rows = exchange(&reply.rows, with: []).filter { $0.facts?.collection.isEmpty == false }
      shared.withLock { $0.formUnion(rows.compactMap { SeriesID($0.id) }) }
    }
    return shared.withLock { $0 }
  }

  /// Leaves out the synthetic series if the owner takes such pictures.
  private func real(among series: [SeriesID]) async throws -> [SeriesID] {
    guard owner.takesSynthetic else { return series }
    var real: [SeriesID] = []
    for part in series.parts(of: 500) where !part.isEmpty {
      try await owner.uploads.waitUntilQuiet(for: .seconds(1))
      let draft = try Draft(at: owner, .background())
      try await draft.load(part.map(\.bytes), .samples)
      real += part.filter { needsCheck($0, in: draft) }
    }
    return real
  }
}
