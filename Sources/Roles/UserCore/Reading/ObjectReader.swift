import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import SiteRules

/// Gets files and descriptions for all methods: from the cache as far as that is current, and
/// otherwise from the masters (docs/design/site.md#reading).
struct ObjectReader: Sendable {
  let session: ReadSession

  private var store: CaseStore { session.store }
  private var resources: UserResources { session.resources }
  private var cache: ObjectCache { store.cache }
  /// Whether the call may use the cache. The feed follows the leader, and says nothing about the
  /// answers of another master.
  private var usesCache: Bool { cache.folder.isEnabled && session.maximumAgeMilliseconds == 0 }

  // MARK: Files

  /// Returns a batch with the first of the files, at least one. A thrown error is about the first
  /// file.
  func batch(_ ids: [FileID], withContents: Bool) async throws -> SealedBatch {
    try await orSaved {
      guard usesCache else {
        return try await SealedBatch(ids, withContents: withContents, session)
      }
      return try await current(ids, withContents: withContents)
    } saved: {
      let needsMasters = withContents && !cache.hasContent(of: ids[0])
      if needsMasters, !session.isOffline, resources.link.isInDoubt { return nil }
      guard let found = try await SavedObjects(session: session).file(ids[0]) else { return nil }
      return try await SealedBatch(
        FetchedFile(found.file, in: .success(found.view), wantsContent: withContents), session)
    }
  }

  private func current(_ ids: [FileID], withContents: Bool) async throws -> SealedBatch {
    let id = ids[0]
    if withContents { await store.claims.wait(for: id) }
    if cache.known.withLock({ $0.file(id) }) == nil, session.use.readsAhead,
      let object = cache.folder.object(of: id), cache.wasListed(object),
      cache.known.withLock({ $0.pages(of: object) }) == nil
    {
      _ = try? await records(of: object)
    }
    let needsContent = withContents && !cache.hasContent(of: id)
    if !needsContent, let found = try await confirmed({ $0.file(id) }) {
      try await resources.accessReporter.note(
        [id], of: found.view, onlyMetadata: !withContents, session)
      return try await SealedBatch(
        FetchedFile(found.file, in: .success(found.view), wantsContent: withContents), session)
    }
    guard withContents else { return try await fetch(ids, withContents: false) }
    let alike =
      [id]
      + ids.dropFirst().prefix(FetchBatch.maximumFiles).prefix {
        cache.hasContent(of: $0) != needsContent && !store.claims.isFetching($0)
      }
    // Only the answer tells how many files fit into a batch.
    if needsContent { hold(alike) }
    let batch = try await fetch(alike, withContents: needsContent)
    if needsContent {
      hold(alike.prefix(batch.files.count))
      return batch
    }
    if let view = try? batch.files[0].view.get() {
      try await resources.accessReporter.note([id], of: view, session)
    }
    return try await SealedBatch(
      FetchedFile(batch.files[0].file, in: batch.files[0].view, wantsContent: true), session)
  }

  private func hold(_ files: some Sequence<FileID>) {
    let hold = FetchClaims.Hold(files, in: store.claims)
    session.lastFetched.withLock { $0 = hold }
  }

  /// Asks the masters, and keeps the records of their answer.
  func fetch(_ ids: [FileID], withContents: Bool) async throws -> SealedBatch {
    let revision = cache.revision
    var batch = try await SealedBatch(ids, withContents: withContents, session)
    for at in batch.files.indices { batch.files[at].revision = revision }
    // A removed file of a data set would hide a later copy.
    if batch.files.allSatisfy({ $0.file.removedAtMilliseconds == 0 }) {
      await cache.keep(batch.files, askedAt: revision)
    }
    return batch
  }

  /// Asks the masters for a file's present description, and keeps nothing of it.
  func describeAnew(_ id: FileID) async throws -> FetchedFile {
    try await SealedBatch([id], withContents: false, session).files[0]
  }

  // MARK: Contents

  /// Returns the content of a file that the call may see. Unless the cache has it, this decrypts
  /// and verifies it, and then keeps it there.
  func content(of fetched: FetchedFile, _ opened: CaseFile) async throws -> PlainFile {
    let file = opened.description
    let view = opened.view
    let name = ObjectCache.verified(file.id, in: view.id)
    let revision = fetched.revision ?? session.firstRevision
    defer { if session.use.isViewed { cache.folder.noteViewed(view.id) } }
    if !file.isLarge(for: resources.limits.wholeFileBytes), cache.folder.has(name),
      let bytes = await cache.folder.readAndKeep(name, key: file.cacheKey)
    {
      return .whole(bytes)
    }
    // A thumbnail stands for its series, and few of those are opened.
    let keeps =
      usesCache && cache.folder.isWritable && opened.mayBeCached
      && (session.use != .glance || view.visibleFiles == 1)
    // Only the digest shows that an owner has exchanged a file when it wrote the object anew. The
    // command line verifies it itself; a browser that saves an export does not, and any reader may
    // get what the cache has.
    let content = try await file.content(
      permit: opened.permit, sealed: fetched.content, from: source(of: opened),
      wholeFileBytes: resources.limits.wholeFileBytes,
      trustsOwner: !keeps && session.use != .export && view.record.fileDelays.isEmpty)
    switch content {
    case .whole(let bytes):
      guard keeps else { return content }
      await cache.write([.init(name: name, key: file.cacheKey, bytes: bytes)], askedAt: revision)
      return content
    case .large(var large):
      large.store = stripes(of: opened, askedAt: revision)
      return .large(large)
    }
  }

  /// Returns the start of a DICOM file, up to its pixels or a little further.
  func header(of opened: CaseFile) async throws -> [UInt8] {
    let file = opened.description
    if !file.describesHeader, let read = cachedRanges(of: opened) {
      do {
        return try await LargeFile.header(within: Int(file.metadata.fileBytes), read: read)
      } catch is LostEntry {}
    }
    let isLarge = file.isLarge(for: resources.limits.wholeFileBytes)
    return try await file.header(
      permit: opened.permit, from: source(of: opened),
      store: isLarge ? stripes(of: opened, askedAt: session.firstRevision) : nil)
  }

  /// The error that a file was evicted from the cache, or is damaged there.
  struct LostEntry: Error {}

  /// Returns a function that reads ranges of a verified file, or nil if the cache lacks the file.
  /// The function throws ``LostEntry``.
  func cachedRanges(of opened: CaseFile) -> SingleFrames.Read? {
    let name = ObjectCache.verified(opened.description.id, in: opened.view.id)
    guard cache.folder.has(name) else { return nil }
    let key = opened.description.cacheKey
    return { range in
      guard let bytes = await cache.folder.read(name, range, key: key) else { throw LostEntry() }
      return bytes
    }
  }

  /// Returns the function that fetches ranges of a file's encrypted content from the masters.
  private func source(of opened: CaseFile) -> SealedSource {
    resources.reads.source(
      of: opened.description.id, in: opened.view.id,
      maximumAgeMilliseconds: session.maximumAgeMilliseconds,
      outwaitsCuts: !session.isOffline
        || opened.description.isLarge(for: resources.limits.wholeFileBytes)
    ) { session.context }
  }

  private func stripes(of opened: CaseFile, askedAt revision: UInt64) -> CachedStripes? {
    guard cache.folder.isEnabled, usesCache || session.isOffline, opened.mayBeCached
    else { return nil }
    return CachedStripes(
      cache: cache, file: opened.description, object: opened.view.id, revision: revision)
  }

  func cachedBytes(of id: FileID) -> Int {
    cache.folder.object(of: id).flatMap {
      cache.folder.sizeBytes(of: ObjectCache.verified(id, in: $0))
    } ?? 0
  }

  // MARK: Derived parts

  func hasPart(_ part: String, of id: FileID) -> Bool {
    cache.folder.object(of: id).map {
      cache.folder.has(CacheFolder.Name(object: $0, file: id, part: part))
    } ?? false
  }

  func part(_ part: String, of file: CaseFile) async -> [UInt8]? {
    await cache.folder.readAndKeep(
      .init(object: file.object, file: file.id, part: part), key: file.description.cacheKey)
  }

  func keep(_ bytes: [UInt8], as part: String, of file: CaseFile) async {
    let name = CacheFolder.Name(object: file.object, file: file.id, part: part)
    await cache.write(
      [.init(name: name, key: file.description.cacheKey, bytes: bytes)],
      askedAt: session.firstRevision)
  }

  // MARK: Lists

  /// Returns pages with the descriptions of all files of an object, in anatomical order.
  ///
  /// - Parameter isBrief: omits the remainders of the descriptions, and does not fill the cache.
  func records(of object: ObjectID, isBrief: Bool = false) async throws -> [ObjectRecord] {
    try await orSaved {
      if usesCache, let pages = try await confirmed({ $0.pages(of: object) }) {
        for page in pages {
          try await resources.accessReporter.note(
            page.record.files.compactMap { FileID($0.fileID) }, of: page, onlyMetadata: true,
            session
          )
        }
        return pages.map(\.record)
      }
      let place = try await resources.listings.enter(sizeBytes: 0, for: session.context.caller)
      defer { place.leave() }
      let revision = cache.revision
      let request = ListFilesRequest(
        maximumAgeMilliseconds: session.maximumAgeMilliseconds, withRemainders: !isBrief)
      let records = try await store.listing.records(of: object, request, session.context)
      guard usesCache, !isBrief, records.allSatisfy({ $0.files.allSatisfy { $0.sealed != nil } })
      else { return records }
      let ring = await store.keys.ring(opening: records)
      if let pages = try? records.map({ try CaseView($0, keys: ring) }),
        pages.first?.visibleFiles == records.reduce(0, { $0 + $1.files.count })
      {
        await cache.keep(list: pages, askedAt: revision)
      }
      return records
    } saved: {
      try await SavedObjects(session: session).list(of: object)
    }
  }

  // MARK: Freshness

  /// Looks something up in memory, after all changes that the call must know.
  private func confirmed<Value: Sendable>(_ find: @Sendable (inout KnownObjects) -> Value?)
    async throws -> Value?
  {
    if !session.isCoveredByFeed, cache.known.withLock({ find(&$0) }) != nil {
      try await resources.reads.ask(maximumAgeMilliseconds: 0, within: session.context) { _ in
        try await resources.feed.ask(CallOptions(within: session.context))
      }
    }
    return session.isCoveredByFeed ? cache.known.withLock { find(&$0) } : nil
  }

  private func orSaved<Value>(
    _ current: () async throws -> Value, saved: () async throws -> Value?, mayRepeat: Bool = true
  ) async throws -> Value {
    if let outage = resources.link.outage, session.maximumAgeMilliseconds == 0 || session.isOffline
    {
      if let value = try await saved() { return value }
      if session.isOffline { throw outage }
    }
    do { return try await current() } catch let error as RPCError
      where error.reason == .mastersUnreachable
    {
      if let value = try await saved() { return value }
      guard mayRepeat, !session.isOffline, await resources.link.outwaitDoubt() else { throw error }
      return try await orSaved(current, saved: saved, mayRepeat: false)
    }
  }
}
