import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import SiteRules

/// Gets encrypted files and descriptions for all methods: from the cache as far as that is
/// current, and otherwise from the masters (docs/design/cache.md).
struct ObjectReader: Sendable {
  let access: CaseAccess

  private var user: ImageUser { access.user }
  private var cache: ObjectCache { user.cache }
  /// Whether the call may use the cache. The watch follows the leader, and says nothing about the
  /// answers of another master.
  private var usesCache: Bool { cache.folder.isEnabled && access.maximumAgeMilliseconds == 0 }

  // MARK: Files

  /// Returns a batch with the first of the files, at least one. A thrown error is about the first
  /// file.
  func batch(_ ids: [FileID], withContents: Bool) async throws -> SealedBatch {
    try await orSaved {
      guard usesCache else { return try await SealedBatch(ids, withContents: withContents, access) }
      return try await current(ids, withContents: withContents)
    } saved: {
      guard let found = try await SavedObjects(access: access).file(ids[0]) else { return nil }
      return try await SealedBatch(
        FetchedFile(found.file, in: .success(found.view), wantsContent: withContents), access)
    }
  }

  private func current(_ ids: [FileID], withContents: Bool) async throws -> SealedBatch {
    let id = ids[0]
    if withContents { await user.readAhead.wait(for: id) }
    if cache.known.withLock({ $0.file(id) }) == nil, access.use.readsAhead,
      let object = cache.folder.object(of: id), cache.wasListed(object),
      cache.known.withLock({ $0.pages(of: object) }) == nil
    {
      _ = try? await records(of: object)
    }
    let needsContent = withContents && !cache.hasContent(of: id)
    if !needsContent, let found = try await confirmed({ $0.file(id) }) {
      try await user.accessReporter.note([id], of: found.view, onlyMetadata: !withContents, access)
      return try await SealedBatch(
        FetchedFile(found.file, in: .success(found.view), wantsContent: withContents), access)
    }
    guard withContents else { return try await fetch(ids, withContents: false) }
    let alike =
      [id]
      + ids.dropFirst().prefix(FetchBatch.maximumFiles).prefix {
        cache.hasContent(of: $0) != needsContent
      }
    let batch = try await fetch(alike, withContents: needsContent)
    if needsContent { return batch }
    if let view = try? batch.files[0].view.get() {
      try await user.accessReporter.note([id], of: view, access)
    }
    return try await SealedBatch(
      FetchedFile(batch.files[0].file, in: batch.files[0].view, wantsContent: true), access)
  }

  /// Asks the masters, and keeps their answer.
  func fetch(_ ids: [FileID], withContents: Bool) async throws -> SealedBatch {
    let revision = cache.revision
    let batch = try await SealedBatch(ids, withContents: withContents, access)
    // A thumbnail stands for its series, and few of those are opened.
    await cache.keep(batch.files, askedAt: revision) {
      unpacks($0) || access.use == .glance && $1.visibleFiles > 1
    }
    return batch
  }

  /// Whether the cache keeps the file decompressed and verified, so that it opens faster.
  func unpacks(_ file: OpenedFile) -> Bool {
    usesCache && access.use == .viewer && file.metadata.fileBytes <= FetchBatch.contentBytes
      && !file.isLarge(for: user.limits.wholeFileBytes)
  }

  /// Decrypts a file that the call may see.
  func content(of file: OpenedFile, in view: CaseView, sealed: [UInt8]?, _ permit: Permit)
    async throws -> PlainFile
  {
    let name = ObjectCache.unpacked(file.id, in: view.id)
    defer { if access.use.isViewed { cache.folder.noteViewed(view.id) } }
    if access.use.isViewed, let bytes = user.readAhead.take(name) { return .whole(bytes) }
    if sealed == nil, let bytes = await cache.folder.read(name, key: file.cacheKey) {
      if access.use.isViewed { return .whole(bytes) }
      guard try await compute({ sha256(bytes) }) == file.metadata.fileDigest else {
        throw PipelineError.digestMismatch
      }
      return .whole(bytes)
    }
    // Only the digest shows that an owner has exchanged a file when it wrote the object anew.
    // The command line verifies the digest itself; a browser that saves an export does not.
    let content = try await file.content(
      sealed: sealed, from: source(of: file, in: view, permit),
      wholeFileBytes: user.limits.wholeFileBytes,
      trustsOwner: access.use != .export && view.record.fileDelays.isEmpty)
    if case .whole(let bytes) = content, unpacks(file), !permit.isOnlyForCare {
      await cache.write(
        [.init(name: name, key: file.cacheKey, bytes: bytes)], askedAt: access.firstRevision)
    }
    guard case .large(var large) = content else { return content }
    large.onDamage = { [cache] in Task { await cache.remove(view.id) } }
    return .large(large)
  }

  func source(of file: OpenedFile, in view: CaseView, _ permit: Permit) -> SealedSource {
    let masters = user.reads.source(
      of: file.id, in: view.id, maximumAgeMilliseconds: access.maximumAgeMilliseconds
    ) { access.context }
    return cache.folder.isEnabled && (usesCache || access.isOffline) && !permit.isOnlyForCare
      ? cache.source(of: file, in: view.id, from: masters) : masters
  }

  // MARK: Lists

  /// Returns pages with the descriptions of all files of an object, in anatomical order.
  ///
  /// - Parameter isBrief: omits the remainders of the descriptions, and does not fill the cache.
  func records(of object: ObjectID, isBrief: Bool = false) async throws -> [ObjectRecord] {
    try await orSaved {
      if usesCache, let pages = try await confirmed({ $0.pages(of: object) }) {
        for page in pages {
          try await user.accessReporter.note(
            page.record.files.compactMap { FileID($0.fileID) }, of: page, onlyMetadata: true, access
          )
        }
        return pages.map(\.record)
      }
      let revision = cache.revision
      let request = ListFilesRequest(
        maximumAgeMilliseconds: access.maximumAgeMilliseconds, withRemainders: !isBrief)
      let records = try await user.listing.records(of: object, request, access.context)
      guard usesCache, !isBrief, records.allSatisfy({ $0.files.allSatisfy { $0.sealed != nil } })
      else { return records }
      let ring = await user.keys.ring(opening: records)
      if let pages = try? records.map({ try CaseView($0, keys: ring) }),
        pages.first?.visibleFiles == records.reduce(0, { $0 + $1.files.count })
      {
        await cache.keep(list: pages, askedAt: revision)
      }
      return records
    } saved: {
      try await SavedObjects(access: access).list(of: object)
    }
  }

  // MARK: Freshness

  /// Looks something up in memory, after all changes that the call must know.
  private func confirmed<Value: Sendable>(_ find: @Sendable (inout KnownObjects) -> Value?)
    async throws -> Value?
  {
    if !access.isCoveredByWatch, cache.known.withLock({ find(&$0) }) != nil {

      try await user.reads.ask(maximumAgeMilliseconds: 0, within: access.context) {
        try await user.watch.ask($0, CallOptions(within: access.context))
      }

    }
    return access.isCoveredByWatch ? cache.known.withLock { find(&$0) } : nil
  }

  private func orSaved<Value>(_ current: () async throws -> Value, saved: () async throws -> Value?)
    async throws -> Value
  {
    if let outage = user.link.outage, access.maximumAgeMilliseconds == 0 || access.isOffline {
      if let value = try await saved() { return value }
      if access.isOffline { throw outage }
    }
    do { return try await current() } catch let error as RPCError
      where error.reason == .mastersUnreachable
    {
      guard let value = try await saved() else { throw error }
      return value
    }
  }
}
