import Base
import Catalogue
import Keys

/// Keeps the second ``CaseStore``, whose keys open only pseudonymised files.
///
/// Hiding fields in answers would not be enough: a filter, a count or an order could still confirm
/// a guessed name or date. This store's index never holds one. It is filled when the first
/// researcher calls.
final class PseudonymisedStore: Sendable {
  private let originals: CaseStore
  private let folder: String?
  private let database: IndexDatabase?
  private let made = Locked<CaseStore?>(nil)
  private let hasResearchers = Locked(false)

  init(besides originals: CaseStore, indexPath: String?, database: IndexDatabase?) {
    var own = database
    own?.isPseudonymised = true
    self.originals = originals
    folder = indexPath.map { $0 + "-research" }
    self.database = own
  }

  var store: CaseStore {
    made.withLock { made in
      // With a database, the index would remove its folder during this call, which must not wait
      // for the disk.
      let store =
        made
        ?? CaseStore(
          originals.resources, keys: KeySource(pseudonymised: originals.keys),
          folder: CacheFolder(), indexPath: database == nil ? folder : nil, database: database,
          mainIndex: originals.index)
      made = store
      return store
    }
  }

  func noteResearcher() { hasResearchers.withLock { $0 = true } }

  /// The store, or nil until a researcher has called. A reader's pseudonymised export needs no
  /// second index.
  var active: CaseStore? { hasResearchers.withLock { $0 } ? store : nil }

  /// Starts an update of the index, without waiting for a long one.
  func follow() async {
    made.withLock { $0 }?.removeExpired()
    _ = await active?.currentIndex(timeout: .milliseconds(200))
  }

  /// Purges the researchers' index, or deletes its folder if it is not in use. Call this before the
  /// purge of the main index, which drops an unused schema and ends the database's log.
  func purge(_ kind: PurgeKind) async throws {
    let active = active
    if let folder, active == nil || database != nil {
      try await blocking { try Runtime.disk.removeTree(folder) }
    }
    _ = try await active?.index.purge(kind)
    made.withLock { $0 }?.openFrames.removeAll()
  }
}
