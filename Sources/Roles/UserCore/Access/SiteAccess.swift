import Base
import Jobs
import Messages
import RPC

/// The access of the daemon's own work to all cases of one form. The core gives it to jobs, purges
/// and the status, and never to the handler of a call.
package struct SiteAccess: Sendable {
  let core: UserCore
  let store: CaseStore

  package var resources: UserResources { core.resources }
  var isPseudonymised: Bool { store.mainIndex != nil }

  /// The access to the originals, and that to the pseudonymised cases once researchers use them.
  package var allForms: [SiteAccess] {
    [core.originals, core.pseudonymised.active].compactMap {
      $0.map { SiteAccess(core: core, store: $0) }
    }
  }

  /// Returns the access for one piece of work.
  ///
  /// - Parameters:
  ///   - terms: the purpose and the way of reading.
  ///   - seconds: the time limit of its calls to the masters.
  package func access(_ terms: AccessTerms = AccessTerms(), seconds: Int = 120) -> CaseAccess {
    CaseAccess(
      Visibility(ofDaemonFor: isPseudonymised ? .research : terms.purpose), terms,
      .background(seconds: seconds), in: core)
  }

  // MARK: The index

  /// The index as it is, without a call to the masters.
  package var snapshot: VisibleSnapshot { get async { await access().snapshot } }

  package func currentIndex(timeout: Duration) async -> VisibleSnapshot {
    await access().currentIndex(timeout: timeout)
  }

  /// Reports that the indexes have followed the change feed.
  package var indexUpdates: JobEvents<Void> { core.indexUpdates }

  /// Calls `observer` with the objects that are new or have changed. It must return at once.
  package func observeChanges(_ observer: @escaping @Sendable ([ObjectID]) -> Void) {
    resources.feed.changes.observe { observer($0 ?? []) }
  }

  /// Returns the files that are gone for good, without those whose removal can still be undone.
  package func gone(among ids: [FileID], _ context: CallContext) async throws -> Set<FileID> {
    var gone = Set(ids)
    for names in ids.parts(of: 1000) {
      let reply = try await resources.master.unary(
        MasterCloudMethods.hasFiles, HasFilesRequest(names: names.map(\.bytes)),
        CallOptions(within: context))
      for (id, isKept) in zip(names, reply.stored) where isKept { gone.remove(id) }
    }
    return gone
  }

  // MARK: The cache

  /// Whether files can be fetched into the cache now.
  package var canFillCache: Bool { store.cache.folder.isWritable && resources.link.outage == nil }

  package func hasCachedPart(of object: ObjectID) -> Bool { store.cache.folder.has(object) }

  package func hasCached(_ file: FileID) -> Bool { store.cache.hasContent(of: file) }

  /// Returns whether the cache has the current list of an object, and all its files.
  package func hasCachedAll(of object: ObjectID) -> Bool {
    let listed = store.cache.known.withLock { $0.pages(of: object) }?.flatMap(\.record.files)
    return listed?.compactMap { FileID($0.fileID) }.allSatisfy(hasCached) == true
  }

  /// Fetches the list of an object into the cache, and returns the files that the cache lacks.
  package func uncachedFiles(of object: ObjectID) async throws -> [(id: FileID, sizeBytes: UInt64)]
  {
    var missing: [(id: FileID, sizeBytes: UInt64)] = []
    for record in try await access(AccessTerms(use: .filling), seconds: 60).records(of: object) {
      var lacking = record
      lacking.files.removeAll { FileID($0.fileID).map(hasCached) != false }
      if lacking.files.isEmpty { continue }
      for file in try await store.listing.entries(of: lacking) {
        guard let id = FileID(file.fileID), let size = file.metadata?.fileBytes else { continue }
        missing.append((id, size))
      }
    }
    return missing
  }

  /// Fetches those of the files into the cache that are neither there nor on their way.
  package func fillCache(with files: [FileID]) async { await core.readAhead.fetch(files, at: self) }
}
