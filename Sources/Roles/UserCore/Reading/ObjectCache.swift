import Base
import Catalogue
import ImagePipeline
import Jobs
import Keys
import Messages

/// What the daemon keeps of objects: records in memory, and verified files in a ``CacheFolder``
/// (docs/design/site.md#the-cache). ``CaseAccess`` checks the permissions.
final class ObjectCache: Sendable {
  let folder: CacheFolder
  let known: Locked<KnownObjects>
  /// Reports that the folder has an object that has changed.
  let dueReviews = JobEvents<Void>()
  private let site: String
  private let keys: KeySource
  private let doubts: Locked<Doubts>

  /// The objects that may differ from the catalogue. An erasure looks at no others.
  private struct Doubts {
    /// The changed objects that were not yet checked against the catalogue, with their revisions.
    var pending: [ObjectID: UInt64] = [:]
    /// The objects whose saved records may have former rows. They still serve in an outage.
    var outdated: Set<ObjectID>
    /// The number of writes that are under way for each object.
    var writes: [ObjectID: Int] = [:]

    var all: Set<ObjectID> { outdated.union(pending.keys).union(writes.keys) }
  }

  private static let keyUse = "SFMedIR/cache/1"
  private static let keyVersions = 4
  private static let recordPart = "record"

  init(_ folder: CacheFolder, site: String, keys: KeySource) {
    self.folder = folder
    self.site = site
    self.keys = keys
    known = Locked(KnownObjects(site: site))
    doubts = Locked(Doubts(outdated: Set(folder.objects)))
  }

  var revision: UInt64 { known.withLock { $0.revision } }

  // MARK: Changes

  /// Forgets the records of changed objects, and marks their entries in the folder for review.
  ///
  /// - Parameter ids: the objects, or nil for all.
  func noteChanges(of ids: [ObjectID]?) {
    known.withLock { $0.forget(ids) }
    markForReview(ids ?? folder.objects)
  }

  private func markForReview(_ ids: [ObjectID]) {
    let cached = ids.filter(folder.has)
    doubts.withLock { [revision] in for id in cached { $0.pending[id] = revision } }
    if !cached.isEmpty { dueReviews.post(()) }
  }

  /// Removes the changed objects that are gone or withheld, or have lost a file, and notes which of
  /// the others have former rows.
  ///
  /// - Parameter index: has all changes up to the revision.
  func review(by index: CatalogueIndex, through revision: UInt64) async throws {
    for (id, changedAt) in doubts.withLock({ $0.pending }) where changedAt <= revision {
      if try await !Self.isWhole(id, in: index) { await folder.remove(id) }
      let isOutdated = try await !hasCurrentRows(id, in: index)
      doubts.withLock { doubts in
        guard doubts.pending[id] == changedAt else { return }
        doubts.pending[id] = nil
        if isOutdated { doubts.outdated.insert(id) } else { doubts.outdated.remove(id) }
      }
    }
  }

  private static func isWhole(_ id: ObjectID, in index: CatalogueIndex) async throws -> Bool {
    try await index.objects([id])[0].map { !$0.common.withheld && $0.hasAllFiles } ?? false
  }

  /// Removes an object from memory and from the folder. Call it if a part of the object does not
  /// open.
  func remove(_ id: ObjectID) async {
    known.withLock { $0.forget([id]) }
    await folder.remove(id)
  }

  /// Durably removes all objects except those that the index has with all their files, and with the
  /// rows that the folder has. A former row can name an erased patient.
  ///
  /// - Parameter index: nil to keep nothing. Otherwise the erasure's changes must have been noted.
  func purge(keepingCurrentIn index: CatalogueIndex?) async throws {
    // This also refuses the writes of answers that are on their way.
    known.withLock { $0.forget(nil) }
    var unwanted = doubts.withLock { $0.all }
    if let index {
      for id in unwanted where try await Self.isWhole(id, in: index) {
        if try await hasCurrentRows(id, in: index) { unwanted.remove(id) }
      }
    }
    try await folder.removeDurably { [unwanted] in index == nil || unwanted.contains($0) }
    doubts.withLock { $0.outdated = $0.outdated.filter(folder.has) }
  }

  private func hasCurrentRows(_ id: ObjectID, in index: CatalogueIndex) async throws -> Bool {
    guard let records = await records(among: folder.entries(of: id)) else { return false }
    return records.isEmpty ? true : try await index.hasRows(of: records, of: id)
  }

  /// Returns the records in these entries, or nil if one does not open.
  private func records(among names: [CacheFolder.Name]) async -> [ObjectRecord]? {
    let keys = recordKeys
    var records: [ObjectRecord] = []
    for name in names where name.part.hasPrefix(Self.recordPart) {
      guard let key = keys.first(where: { $0.part == name.part })?.key,
        let bytes = await folder.read(name, key: key.derived(for: Self.keyUse), isUse: false),
        let saved = Self.records(in: bytes)
      else { return nil }
      records += saved
    }
    return records
  }

  private static func records(in bytes: [UInt8]) -> [ObjectRecord]? {
    try? ListFilesReply(decoding: bytes, memoryLimitBytes: 2 * FileListing.maximumObjectBytes)
      .records
  }

  /// Writes the entries of objects that have not changed since a revision.
  ///
  /// - Parameter revision: the revision from before the masters were asked.
  func write(_ entries: [CacheFolder.Entry], askedAt revision: UInt64) async {
    @Sendable func isUnchanged(_ id: ObjectID) -> Bool {
      known.withLock { $0.isUnchanged(id, since: revision) }
    }
    let objects = Set(entries.map(\.name.object))
    doubts.withLock { for id in objects { $0.writes[id, default: 0] += 1 } }
    await folder.write(entries, if: isUnchanged)
    // New records may have replaced the outdated ones.
    let renewed = entries.filter { $0.name.part.hasPrefix(Self.recordPart) }.map(\.name.object)
    let outdated = doubts.withLock { renewed.filter($0.outdated.contains) }
    markForReview(objects.filter { !isUnchanged($0) } + outdated)
    doubts.withLock {
      for id in objects { $0.writes[id] = $0.writes[id].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }
  }

  // MARK: Records

  /// The versions of the site's key, the newest first, each with the name of its records.
  private var recordKeys: [(part: String, key: SecretBytes)] {
    let ring = keys.ring
    let name = KeyName.image(CollectionName(site: site))
    return (0...(ring.current(name)?.version ?? 0)).reversed().prefix(Self.keyVersions).compactMap {
      version in
      ring.key(name, version: version).map { ("\(Self.recordPart)\(version)", $0) }
    }
  }

  private func savedName(of object: ObjectID, file: FileID? = nil) -> (
    name: CacheFolder.Name, key: SecretBytes
  )? {
    recordKeys.lazy.map { (CacheFolder.Name(object: object, file: file, part: $0.part), $0.key) }
      .first { folder.has($0.0) }
  }

  /// Returns the entry that saves the records. They are on disk only for an outage, so it has only
  /// those of the own site.
  private func entry(of records: [ObjectRecord], in object: ObjectID, file: FileID? = nil)
    -> [CacheFolder.Entry]
  {
    guard let (part, key) = recordKeys.first else { return [] }
    let own = ListFilesReply(records: records.filter { $0.site == site })
    return [
      .init(
        name: .init(object: object, file: file, part: part), key: key.derived(for: Self.keyUse),
        bytes: own.encoded())
    ]
  }

  func keep(list pages: [CaseView], askedAt revision: UInt64) async {
    guard let first = pages.first, pages.allSatisfy({ $0.flaw == nil && !$0.isWithheld }) else {
      return
    }
    known.withLock { $0.keep(pages, isList: true, askedAt: revision) }
    await write(entry(of: pages.map(\.record), in: first.id), askedAt: revision)
  }

  /// Keeps the records of fetched files.
  func keep(_ files: [FetchedFile], askedAt revision: UInt64) async {
    guard files.allSatisfy({ (try? $0.description.get()) != nil }) else { return }
    var entries: [CacheFolder.Entry] = []
    var last: CaseView?
    for fetched in files {
      guard let view = try? fetched.view.get(), let file = try? fetched.description.get(),
        view.flaw == nil, !view.isWithheld
      else { continue }
      if exchange(&last, with: view) !== view {
        known.withLock { $0.keep([view], isList: false, askedAt: revision) }
      }
      if view.record.site == site, fetched.wantsContent, !wasListed(view.id) {
        var record = view.record
        record.files = [fetched.file]
        entries += entry(of: [record], in: view.id, file: file.id)
      }
    }
    await write(entries, askedAt: revision)
  }

  func wasListed(_ object: ObjectID) -> Bool {
    savedName(of: object) != nil
  }

  /// Returns the saved list of an own object, or the saved record of one file. Both may be
  /// outdated.
  func savedRecords(of object: ObjectID, file: FileID? = nil) async -> [ObjectRecord] {
    guard doubts.withLock({ $0.pending[object] == nil }),
      let (name, key) = savedName(of: object, file: file),
      let bytes = await folder.read(name, key: key.derived(for: Self.keyUse))
    else { return [] }
    return Self.records(in: bytes) ?? []
  }

  // MARK: Contents

  /// Returns the name of the entry with the whole file, which was verified by its SHA-256.
  static func verified(_ file: FileID, in object: ObjectID) -> CacheFolder.Name {
    .init(object: object, file: file, part: "verified")
  }

  /// Whether the folder has the file, or the beginning of a large one.
  func hasContent(of file: FileID) -> Bool {
    folder.object(of: file).map {
      folder.has(Self.verified(file, in: $0)) || folder.has(CachedStripes.name(0, of: file, in: $0))
    } ?? false
  }
}

/// The decrypted stripes of a file that is read in parts. Each was verified by its MAC.
struct CachedStripes: StripeStore {
  let cache: ObjectCache
  let file: OpenedFile
  let object: ObjectID
  /// The cache's revision from before the file's record was read.
  let revision: UInt64

  fileprivate static func name(_ stripe: Int, of file: FileID, in object: ObjectID)
    -> CacheFolder.Name
  {
    .init(object: object, file: file, part: "stripe\(stripe)")
  }

  private func name(_ stripe: Int) -> CacheFolder.Name {
    Self.name(stripe, of: file.id, in: object)
  }

  func has(_ stripe: Int) -> Bool { cache.folder.has(name(stripe)) }

  func read(_ stripe: Int) async -> [UInt8]? {
    await cache.folder.read(name(stripe), key: file.cacheKey)
  }

  func write(_ bytes: [UInt8], as stripe: Int) async {
    await cache.write(
      [.init(name: name(stripe), key: file.cacheKey, bytes: bytes)], askedAt: revision)
  }
}
