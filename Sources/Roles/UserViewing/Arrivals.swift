import Base
import Catalogue
import Dicom
import ImagePipeline
import Jobs
import Messages
import RPC
import UserCore

/// Fetches the site's new DICOM objects into the cache, with the priors and the thumbnails of their
/// series, because people open a study soon after it has arrived
/// (docs/operate/sizing.md#the-cache).
final class Arrivals: Sendable {
  /// The changed objects that wait.
  let backlog = JobBacklog<ObjectID>(settling: Arrivals.quiet, capacity: Arrivals.maximumWaiting)
  private let frames: FrameService
  private let related: RelatedSeries
  private let budget: Locked<TokenBucket>
  /// The units that a second or third prior must leave in the budget.
  private let reserve: Int
  /// The budget for objects of old or undated studies, with one token for each object.
  private let past: Locked<TokenBucket>
  let isEnabled: Bool

  /// The time for which an object must be unchanged. Its embeddings and checks follow its upload.
  private static let quiet = Duration.seconds(1)
  /// The time for which a stored object counts as new.
  private static let newness = Duration.seconds(3600)
  /// The time in which an empty budget becomes full.
  private static let refillSeconds = 900.0
  /// The bytes for one token of the budget. A smaller file counts as this much too.
  private static let unitBytes = 128 << 10
  private static let maximumWaiting = 10_000
  /// The age in days above which a study counts as old.
  private static let recentDays = 7

  init(_ limits: ImageUserLimits, frames: FrameService, related: @escaping RelatedSeries) {
    self.frames = frames
    self.related = related
    let objects = limits.pastArrivals
    past = Locked(
      TokenBucket(capacity: objects, perSecond: Double(objects) / Self.refillSeconds, at: .now))
    // The cache evicts unviewed objects first when they exceed a quarter of it.
    let units = min(limits.arrivalBytes, limits.cacheBytes / 4) / Self.unitBytes
    budget = Locked(
      TokenBucket(capacity: units, perSecond: Double(units) / Self.refillSeconds, at: Instant.now))
    reserve = units / 2
    isEnabled = units > 0
  }

  func job(at site: SiteAccess) -> Job<ObjectID> {
    Job("arrivals", backlog: backlog, batchSize: Self.maximumWaiting) { [self] batch in
      await fetch(batch.items.sorted(), at: site)
      // Each batch updates the index, so the objects of a long upload gather in between.
      if backlog.progress.waiting > batch.items.count {
        try await Runtime.clock.sleep(for: Self.quiet)
      }
    }
  }

  /// Fetches the new objects among these. What fails or exceeds the budget is left to its first
  /// reader.
  private func fetch(_ ids: [ObjectID], at site: SiteAccess) async {
    guard site.canFillCache else { return }
    let index = await Self.access(at: site).currentIndex().index
    var arrived: [SeriesID: String] = [:]
    var series: Set<SeriesID> = []
    for start in stride(from: 0, to: ids.count, by: CatalogueView.pageRows) {
      let page = Array(ids[start...].prefix(CatalogueView.pageRows))
      for case let object? in (try? await index.objects(page)) ?? [] where !Task.isCancelled {
        let storedAt = Timestamp(milliseconds: object.common.storedAtMilliseconds)
        guard object.hasAllFiles, storedAt + Self.newness > Runtime.clock.wallTime(),
          object.common.site == site.resources.site, let id = SeriesID(object.common.seriesID),
          !isOfMigration(object, at: site)
        else { continue }
        let isFetched = (try? await fetch(object, at: site)) == true
        guard object.common.metadata?.width ?? 0 > 0 else { continue }
        arrived[id] = object.common.patientID.hex
        if isFetched { series.insert(id) }
      }
    }
    await prepareThumbnails(of: series, at: site)
    // The finder keeps the series of one patient.
    let byPatient = arrived.sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map(\.key)
    await prepareThumbnails(of: fetchPriors(of: byPatient, in: index, at: site), at: site)
  }

  /// Returns whether the object's study is old or undated, and the budget for such objects is used
  /// up. If the budget has room, the object takes one token. Fetching more would slow a migration.
  private func isOfMigration(_ object: CatalogueObject, at site: SiteAccess) -> Bool {
    guard let dicom = object.common.metadata?.dicom, !site.hasCachedPart(of: object.id) else {
      return false
    }
    let today = Int(Runtime.clock.wallMilliseconds() / 86_400_000)
    let isRecent = CalendarDay(dicom.studyDate).map { today - $0.number <= Self.recentDays }
    let now = Instant.now
    return isRecent != true && !past.withLock { $0.take(at: now) }
  }

  /// Fetches the priors of new series, the best one of each first. Returns the series of which it
  /// has fetched files.
  private func fetchPriors(of series: [SeriesID], in index: VisibleIndex, at site: SiteAccess)
    async -> Set<SeriesID>
  {
    let now = Instant.now
    let isSpent = budget.withLock { budget -> Bool in
      budget.refill(at: now)
      return budget.isEmpty
    }
    if isSpent { return [] }
    let view = CatalogueView(index: index, access: Self.access(at: site))
    let wanted = await related(series, view).flatMap { $0.enumerated() }
    var fetched: Set<SeriesID> = []
    for (rank, number) in wanted.sorted(by: <) {
      let ids = (try? await index.objects(ofSeries: number)) ?? []
      for id in ids where !Task.isCancelled {
        // Each embedding makes a series arrive again, which must not drain the budget.
        guard !site.hasCachedAll(of: id),
          let object = try? await index.objects([id])[0],
          (try? await fetch(object, keeping: rank == 0 ? 0 : reserve, at: site)) == true,
          let series = SeriesID(object.common.seriesID)
        else { continue }
        fetched.insert(series)
      }
    }
    return fetched
  }

  private func prepareThumbnails(of series: Set<SeriesID>, at site: SiteAccess) async {
    for id in series.sorted() where !Task.isCancelled {
      let access = Self.access(at: site)
      guard let central = try? await CatalogueView.file(standingFor: id.bytes, access),
        site.hasCached(central)
      else { continue }
      try? await frames.prepareThumbnail(of: central, access)
    }
  }

  private static func access(at site: SiteAccess) -> CaseAccess {
    site.access(AccessTerms(use: .filling), seconds: 60)
  }

  /// Fetches the list and the missing files of an object. Returns whether it has fetched files.
  ///
  /// - Parameter reserve: the units that must stay in the budget.
  private func fetch(_ object: CatalogueObject, keeping reserve: Int = 0, at site: SiteAccess)
    async throws -> Bool
  {
    let entry = object.common
    let access = Self.access(at: site)
    guard access.admits(entry), let metadata = entry.metadata, metadata.dicom != nil,
      metadata.fileBytes <= site.resources.limits.wholeFileBytes
    else { return false }
    // Only the list has the sizes, and it must not be fetched in vain. A change ends the records of
    // a cached object, but not its files.
    let pixels = min(UInt64(metadata.width) * UInt64(metadata.height), 1 << 28)
    let guess = Self.units(object.isPartial ? 2 * pixels : metadata.fileBytes) * object.visibleFiles
    let paid = site.hasCachedPart(of: object.id) ? 1 + object.visibleFiles / 32 : guess
    guard spend(paid, keeping: reserve) else { return false }
    let lacking = try await site.uncachedFiles(of: object.id)
    let missing = lacking.map(\.id)
    let sizeBytes = lacking.reduce(0) { $0 + $1.sizeBytes }
    guard !missing.isEmpty, spend(Self.units(sizeBytes) - paid, keeping: reserve) else {
      return false
    }
    // A viewer waits for a file that is claimed, so claim few at a time.
    for some in missing.parts(of: FetchBatch.maximumFiles / 4) { await site.fillCache(with: some) }
    return true
  }

  private static func units(_ bytes: UInt64) -> Int { max(1, Int(bytes / UInt64(unitBytes))) }

  /// Takes all these units from the budget, or none. Returns whether it had them.
  private func spend(_ units: Int, keeping reserve: Int) -> Bool {
    let now = Instant.now
    return budget.withLock { budget in
      var rest = budget
      guard (0..<max(0, units)).allSatisfy({ _ in rest.take(at: now) }) else { return false }
      var left = rest
      guard units <= 0 || (0..<reserve).allSatisfy({ _ in left.take(at: now) }) else {
        return false
      }
      budget = rest
      return true
    }
  }
}
