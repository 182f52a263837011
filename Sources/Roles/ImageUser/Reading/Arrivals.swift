import Base
import Catalogue
import ImagePipeline
import Messages
import RPC

/// Fetches the site's new DICOM objects into the cache, and renders the thumbnails of their series,
/// because people open a study soon after it has arrived (docs/design/cache.md#new-studies).
final class Arrivals: Sendable {
  /// The changed objects that wait, with the time of their last change.
  private let changed = Locked<[ObjectID: Instant]>([:])
  private let budget: Locked<TokenBucket>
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

  init(_ limits: ImageUserLimits) {
    // The cache evicts unviewed objects first when they exceed a quarter of it.
    let units = min(limits.arrivalBytes, limits.cacheBytes / 4) / Self.unitBytes
    budget = Locked(
      TokenBucket(capacity: units, perSecond: Double(units) / Self.refillSeconds, at: Instant.now))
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
    var series: Set<SeriesID> = []
    for start in stride(from: 0, to: ids.count, by: CatalogueView.pageRows) {
      let page = Array(ids[start...].prefix(CatalogueView.pageRows))
      for case let object? in (try? await index.objects(page)) ?? [] where !Task.isCancelled {
        guard (try? await fetch(object, at: user)) == true, object.common.metadata?.width ?? 0 > 0,
          let id = SeriesID(object.common.seriesID)
        else { continue }
        series.insert(id)
      }
    }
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

  /// Fetches the list and the missing files of an object if it is new. Returns whether it has
  /// fetched files.
  private func fetch(_ object: CatalogueObject, at user: ImageUser) async throws -> Bool {
    let entry = object.common
    let access = Self.access(at: user)
    let storedAt = Timestamp(milliseconds: entry.storedAtMilliseconds)
    guard entry.site == user.site, object.hasAllFiles, access.admits(entry),
      storedAt + Self.newness > Runtime.clock.wallTime(), let metadata = entry.metadata,
      metadata.dicom != nil, metadata.fileBytes <= user.limits.wholeFileBytes
    else { return false }
    // Only the list has the sizes, and it must not be fetched in vain. A change ends the records of
    // a cached object, but not its files.
    let pixels = min(UInt64(metadata.width) * UInt64(metadata.height), 1 << 28)
    let guess = Self.units(object.isPartial ? 2 * pixels : metadata.fileBytes) * object.visibleFiles
    let paid = user.cache.folder.has(object.id) ? 1 + object.visibleFiles / 32 : guess
    guard spend(paid) else { return false }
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
    guard !missing.isEmpty, spend(Self.units(sizeBytes) - paid) else { return false }
    // A viewer waits for a file that is claimed, so claim few at a time.
    for start in stride(from: 0, to: missing.count, by: FetchBatch.maximumFiles / 4) {
      await user.readAhead.fetch(
        Array(missing[start...].prefix(FetchBatch.maximumFiles / 4)), at: user)
    }
    return true
  }

  private static func units(_ bytes: UInt64) -> Int { max(1, Int(bytes / UInt64(unitBytes))) }

  /// Takes all these units from the budget, or none. Returns whether it had them.
  private func spend(_ units: Int) -> Bool {
    let now = Instant.now
    return budget.withLock { budget in
      var rest = budget
      guard (0..<max(0, units)).allSatisfy({ _ in rest.take(at: now) }) else { return false }
      budget = rest
      return true
    }
  }
}
