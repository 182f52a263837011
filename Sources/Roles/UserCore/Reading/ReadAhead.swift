import Base
import Messages
import RPC

/// Fetches files into the cache before a call needs them, such as the slices around the one that a
/// viewer shows.
final class ReadAhead: Sendable {
  private let viewers = Locked(0)

  private static let maximumViewers = 8

  var isIdle: Bool { viewers.withLock { $0 == 0 } }

  /// Starts to fetch the runs of files around this one.
  func start(around file: FileID, in object: ObjectID, for access: CaseAccess) {
    let store = access.store
    guard store.cache.folder.isWritable, access.resources.link.outage == nil,
      viewers.withLock({ $0 < Self.maximumViewers })
    else { return }
    let runs = store.cache.known.withLock { $0.runs(around: file, in: object) }
    if !runs.isEmpty { start(runs.map(\.files), at: access.core.site) }
  }

  private func start(_ runs: [[FileID]], at site: SiteAccess) {
    viewers.withLock { $0 += 1 }
    // The viewer's next request must find its file claimed.
    let first = claim(runs[0], site.store)
    Task {
      await fetch(claimed: first, at: site)
      await withTaskGroup(of: Void.self) { group in
        for (number, run) in runs.dropFirst().enumerated() {
          if number >= 2 { await group.next() }
          group.addTask { await self.fetch(run, at: site) }
        }
      }
      viewers.withLock { $0 -= 1 }
    }
  }

  /// Fetches those of the files into the cache that are neither there nor on their way.
  func fetch(_ files: [FileID], at site: SiteAccess) async {
    await fetch(claimed: claim(files, site.store), at: site)
  }

  /// Fetches as many of the files into the cache as one batch holds, so at most 4 MiB.
  func fetchBatch(of files: [FileID], at site: SiteAccess) async {
    await fetch(claimed: claim(files, site.store), at: site, isOneBatch: true)
  }

  private func claim(_ files: [FileID], _ store: CaseStore) -> [FileID] {
    store.claims.claim(
      files.filter { id in
        !store.cache.hasContent(of: id) || store.cache.known.withLock { $0.file(id) } == nil
      })
  }

  /// No person has asked for the files, so the call is the daemon's own. After a failure, a viewer
  /// gets the error when it needs one of them.
  private func fetch(claimed files: [FileID], at site: SiteAccess, isOneBatch: Bool = false) async {
    if files.isEmpty { return }
    let access = site.access(AccessTerms(use: .filling), seconds: 60)
    let store = site.store
    var rest = files[...]
    while !rest.isEmpty, !isOneBatch || rest.startIndex == 0,
      let batch = try? await access.batchFromMasters(
        Array(rest), withContents: !rest.allSatisfy(store.cache.hasContent))
    {
      for fetched in batch.files {
        let id = rest.removeFirst()
        if !store.cache.hasContent(of: id), !isOneBatch || fetched.content != nil {
          _ = try? await access.open(fetched)
        }
        store.claims.release([id])
      }
      batch.memory?.leave()
    }
    store.claims.release(Array(rest))
  }

}
