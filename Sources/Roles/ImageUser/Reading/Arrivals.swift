import Base
import Catalogue
import Dicom
import ImagePipeline
import Messages
import RPC

/// Fetches the site's new DICOM objects into the cache, with the priors and the thumbnails of their
/// series, because people open a study soon after it has arrived
/// (docs/design/cache.md#new-studies).
final class Arrivals: Sendable {
  /// The changed objects that wait, with the time of their last change.
  private let changed = Locked<[ObjectID: Instant]>([:])
  private let budget: Locked<TokenBucket>
  /// The units that a second or third prior must leave in the budget.
  private let reserve: Int
  /// The budget for objects of old or undated studies, with one token for each object.
  private let past: Locked<TokenBucket>
  private let isEnabled: Bool
  private let news = Wakeup()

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

  init(_ limits: ImageUserLimits) {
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

  /// Notes objects that are new or have changed.
  func note(_ ids: [ObjectID]) {
    guard isEnabled, !ids.isEmpty else { return }
    changed.withLock { changed in
      for id in ids where changed.count < Self.maximumWaiting { changed[id] = .now }
    }
    news.signal()
  }

  func start(on workers: Workers, at user: ImageUser) {
    guard isEnabled else { return }
    workers.start(Worker("arrivals", every: .seconds(60), wakeOn: news)) { [self] in
      guard changed.withLock({ !$0.isEmpty }) else { return .idle }
      let now = Instant.now
      try await Runtime.clock.sleep(for: Self.quiet)
      await fetch(unchangedSince: now, at: user)
      return .busy
    }
  }

  /// Fetches the new objects among those that have not changed after `time`. What fails or exceeds
  /// the budget is left to its first reader.
  func fetch(unchangedSince time: Instant, at user: ImageUser) async {
    let ids = changed.withLock { changed in
      defer { changed = changed.filter { $0.value > time } }
      return changed.filter { $0.value <= time }.keys.sorted()
    }
    guard !ids.isEmpty, user.cache.folder.isWritable, user.link.outage == nil else { return }
    let index = await user.currentIndex(timeout: user.limits.catchUpTimeout).index
    var arrived: [SeriesID: String] = [:]
    var series: Set<SeriesID> = []
    for start in stride(from: 0, to: ids.count, by: CatalogueView.pageRows) {
      let page = Array(ids[start...].prefix(CatalogueView.pageRows))
      for case let object? in (try? await index.objects(page)) ?? [] where !Task.isCancelled {
        let storedAt = Timestamp(milliseconds: object.common.storedAtMilliseconds)
        guard object.hasAllFiles, storedAt + Self.newness > Runtime.clock.wallTime(),
          object.common.site == user.site, let id = SeriesID(object.common.seriesID),
          !isOfMigration(object, at: user)
        else { continue }
        let isFetched = (try? await fetch(object, at: user)) == true
        guard object.common.metadata?.width ?? 0 > 0 else { continue }
        arrived[id] = object.common.patientID.hex
        if isFetched { series.insert(id) }
      }
    }
    await prepareThumbnails(of: series, at: user)
    // The finder keeps the series of one patient.
    let byPatient = arrived.sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map(\.key)
    await prepareThumbnails(of: fetchPriors(of: byPatient, in: index, at: user), at: user)
  }

  /// Returns whether the object's study is old or undated, and the budget for such objects is used
  /// up. If the budget has room, the object takes one token. Fetching more would slow a migration.
  private func isOfMigration(_ object: CatalogueObject, at user: ImageUser) -> Bool {
    guard let dicom = object.common.metadata?.dicom, !user.cache.folder.has(object.id) else {
      return false
    }
    let today = Int(Runtime.clock.wallMilliseconds() / 86_400_000)
    let isRecent = CalendarDay(dicom.studyDate).map { today - $0.number <= Self.recentDays }
    let now = Instant.now
    return isRecent != true && !past.withLock { $0.take(at: now) }
  }

  /// Fetches the priors of new series, the best one of each first. Returns the series of which it
  /// has fetched files.
  private func fetchPriors(of series: [SeriesID], in index: CatalogueIndex, at user: ImageUser)
    async -> Set<SeriesID>
  {
    let now = Instant.now
    let isSpent = budget.withLock { budget -> Bool in
      budget.refill(at: now)
      return budget.isEmpty
    }
    if isSpent { return [] }
    let finder = PriorFinder(CatalogueView(index: index, access: Self.access(at: user)))
    var wanted: [(offset: Int, element: UInt32)] = []
    for id in series where !Task.isCancelled {
      wanted += ((try? await finder.numbers(ofPriorsOf: id)) ?? []).enumerated()
    }
    var fetched: Set<SeriesID> = []
    for (rank, number) in wanted.sorted(by: <) {
      let ids = (try? await index.objects(ofSeries: number)) ?? []
      for id in ids where !Task.isCancelled {
        // Each embedding makes a series arrive again, which must not drain the budget.
        let listed = user.cache.known.withLock { $0.pages(of: id) }?.flatMap(\.record.files)
        guard listed?.compactMap({ FileID($0.fileID) }).allSatisfy(user.cache.hasContent) != true,
          let object = try? await index.objects([id])[0],
          (try? await fetch(object, keeping: rank == 0 ? 0 : reserve, at: user)) == true,
          let series = SeriesID(object.common.seriesID)
        else { continue }
        fetched.insert(series)
      }
    }
    return fetched
  }

  private func prepareThumbnails(of series: Set<SeriesID>, at user: ImageUser) async {
    for id in series.sorted() where !Task.isCancelled {
      let access = Self.access(at: user)
      guard let central = try? await CatalogueView.file(standingFor: id.bytes, access),
        user.cache.hasContent(of: central)
      else { continue }
      try? await FrameService(user: user).prepareThumbnail(of: central, access)
    }
  }

  private static func access(at user: ImageUser) -> CaseAccess {
    CaseAccess(user: user, context: .background(seconds: 60), use: .filling)
  }

  /// Fetches the list and the missing files of an object. Returns whether it has fetched files.
  ///
  /// - Parameter reserve: the units that must stay in the budget.
  private func fetch(_ object: CatalogueObject, keeping reserve: Int = 0, at user: ImageUser)
    async throws -> Bool
  {
    let entry = object.common
    let access = Self.access(at: user)
    guard access.admits(entry), let metadata = entry.metadata, metadata.dicom != nil,
      metadata.fileBytes <= user.limits.wholeFileBytes
    else { return false }
    // Only the list has the sizes, and it must not be fetched in vain. A change ends the records of
    // a cached object, but not its files.
    let pixels = min(UInt64(metadata.width) * UInt64(metadata.height), 1 << 28)
    let guess = Self.units(object.isPartial ? 2 * pixels : metadata.fileBytes) * object.visibleFiles
    let paid = user.cache.folder.has(object.id) ? 1 + object.visibleFiles / 32 : guess
    guard spend(paid, keeping: reserve) else { return false }
    var missing: [FileID] = []
    var sizeBytes: UInt64 = 0
    for record in try await access.reader.records(of: object.id) {
      var lacking = record
      lacking.files.removeAll { FileID($0.fileID).map(user.cache.hasContent) != false }
      if lacking.files.isEmpty { continue }
      for file in try await user.listing.entries(of: lacking) {
        guard let id = FileID(file.fileID), let size = file.metadata?.fileBytes else { continue }
        missing.append(id)
        sizeBytes += size
      }
    }
    guard !missing.isEmpty, spend(Self.units(sizeBytes) - paid, keeping: reserve) else {
      return false
    }
    // A viewer waits for a file that is claimed, so claim few at a time.
    for start in stride(from: 0, to: missing.count, by: FetchBatch.maximumFiles / 4) {
      await user.readAhead.fetch(
        Array(missing[start...].prefix(FetchBatch.maximumFiles / 4)), at: user)
    }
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
