import Base
import Catalogue
import ImagePipeline
import Messages
import SiteRules

/// The site's own objects while the masters do not answer. The cache has their keys, and the
/// catalogue says whether they may still be shown (docs/design/site.md#without-the-masters).
struct SavedObjects {
  let session: ReadSession

  private var cache: ObjectCache { session.store.cache }

  func file(_ id: FileID) async throws -> (file: ObjectFile, view: CaseView)? {
    var found = cache.known.withLock { $0.file(id) }
    if found == nil, let object = cache.folder.object(of: id) {
      var records = await cache.savedRecords(of: object, file: id)
      if records.isEmpty { records = await cache.savedRecords(of: object) }
      for record in records {
        guard let file = record.files.first(where: { $0.fileID == id.bytes }),
          let view = try? CaseView(record, keys: session.store.keys.ring)
        else { continue }
        found = (file, view)
      }
    }
    guard let found, found.view.record.site == session.resources.site,
      try await admitted(found.view.id)?.isVisible(found.file.number) == true
    else { return nil }
    return found
  }

  /// Returns the saved records of an object, or nil unless they describe all its visible files.
  func list(of id: ObjectID) async throws -> [ObjectRecord]? {
    guard cache.wasListed(id), let object = try await admitted(id) else { return nil }
    var records = await cache.savedRecords(of: id)
    for at in records.indices { records[at].files.removeAll { !object.isVisible($0.number) } }
    return records.reduce(0) { $0 + $1.files.count } == object.visibleFiles ? records : nil
  }

  private func admitted(_ id: ObjectID) async throws -> CatalogueObject? {
    guard let object = try await session.offlineIndex().index.objects([id])[0],
      case let entry = object.common, entry.problem.isEmpty, entry.site == session.resources.site,
      case .success = Gate.decide(Gate.Case(listed: entry), for: session.purpose)
    else { return nil }
    return object
  }
}
