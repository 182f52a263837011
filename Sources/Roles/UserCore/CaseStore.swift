import Base
import Catalogue
import ImagePipeline
import Keys

/// The cases in one form, original or pseudonymised: the keys that open this form, and all that
/// the daemon has decrypted with them.
final class CaseStore: Sendable {
  let resources: UserResources
  let keys: KeySource
  let index: IndexKeeper
  /// The index of the originals, which knows the objections, if this store has pseudonymised cases;
  /// otherwise nil.
  let mainIndex: IndexKeeper?
  let cache: ObjectCache
  let listing: FileListing
  let claims = FetchClaims()
  let openFrames = OpenFrames()
  let centralFiles = CentralFiles()
  /// The revision of the cache up to which the index has all changes, or nil before its first
  /// update.
  private let indexedRevision = Locked<UInt64?>(nil)

  init(
    _ resources: UserResources, keys: KeySource, folder: CacheFolder, indexPath: String?,
    database: IndexDatabase?, opener: ObjectOpener? = nil, reports: LongReportSource? = nil,
    mainIndex: IndexKeeper? = nil
  ) {
    self.resources = resources
    self.keys = keys
    self.mainIndex = mainIndex
    cache = ObjectCache(folder, site: resources.site, keys: keys)
    listing = FileListing(masters: resources.reads, keys: keys)
    index = IndexKeeper(
      models: resources.models, lists: resources.wordLists, keys: keys, site: resources.site,
      path: indexPath, database: database, sources: resources.feed.recordSources,
      alarms: resources.alarms, opener: opener, link: resources.link, logger: resources.logger,
      reports: reports)
    resources.feed.changes.observe { [cache] in cache.noteChanges(of: $0) }
  }

  /// Updates the index, and removes from the cache what may no longer be shown.
  func followMasters() async throws -> IndexSnapshot {
    let revision = cache.revision
    let snapshot = await index.caughtUp(timeout: .seconds(3600))
    if note(snapshot, at: revision) {
      try await cache.review(by: snapshot.index, through: revision)
    }
    return snapshot
  }

  func currentIndex(timeout: Duration) async -> IndexSnapshot {
    let revision = cache.revision
    let snapshot = await index.current(timeout: timeout)
    _ = note(snapshot, at: revision)
    return snapshot
  }

  /// Advances `indexedRevision` if the update has succeeded, and returns whether it has.
  private func note(_ snapshot: IndexSnapshot, at revision: UInt64) -> Bool {
    guard snapshot.isComplete, snapshot.problem.isEmpty else { return false }
    indexedRevision.withLock { $0 = max($0 ?? 0, revision) }
    return true
  }

  /// Whether the index has all changes that the feed has reported.
  var indexHasKnownChanges: Bool { indexedRevision.withLock { $0 } == cache.revision }

  /// Drops the decrypted files that nobody has read for a while.
  func removeExpired() {
    openFrames.removeExpired()
    cache.folder.removeExpired()
  }
}
