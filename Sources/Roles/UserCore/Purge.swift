import Base
import Messages
import RPC

/// The reason for a purge, which decides how much a user's daemon may keep.
enum PurgeKind {
  /// Files were erased. All that still exists can stay as it is.
  case erasure
  /// A key may have been retired, so nothing may stay that is sealed under one.
  case whole
  /// Four weeks have passed.
  case regular
}

extension FeatureHost {
  /// Replaces the saved index, empties the cache, and removes files that are gone from people's
  /// saved lists. A requested purge also deletes all kept queries.
  ///
  /// - Parameter logIndex: a position in the masters' log if the purge was requested, or else 0.
  /// - Returns: remarks for the operator about bytes that may be left.
  /// - Throws: `CatalogueBehind` if the index is not up to date.
  package func purge(through logIndex: UInt64) async throws -> [String] {
    try await purge(logIndex > 0 ? .whole : .regular, dropsQueries: logIndex > 0)
  }

  /// Removes the traces of files that are gone from the index, the cache and the saved lists.
  /// Returns and throws as ``purge(through:)`` does.
  ///
  /// - Parameter sites: the sites that have erased files. If the own site is among them, all kept
  ///   queries are deleted, because any of them may show an erased patient.
  package func purge(erasuresOf sites: Set<String>) async throws -> [String] {
    try await purge(.erasure, dropsQueries: sites.contains(core.resources.site))
  }

  private func purge(_ kind: PurgeKind, dropsQueries: Bool) async throws -> [String] {
    let store = core.originals
    try await core.pseudonymised.purge(kind)
    let remarks = try await store.index.purge(kind)
    let snapshot = await store.index.snapshot
    if kind == .erasure, store.cache.folder.isEnabled {
      try await core.readChanges()
    }
    try await store.cache.purge(keepingCurrentIn: kind == .erasure ? snapshot.index : nil)
    store.openFrames.removeAll()
    guard snapshot.isComplete else {
      throw RPCError(.catalogueBehind, "the catalogue is being filled")
    }
    if dropsQueries { try await core.queries.removeAll() }
    for feature in features { try await feature.purge(at: core.site) }
    return remarks.map { "\(core.resources.identity.node): \($0)" }
  }
}
