import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import SiteRules

/// Gets files and descriptions for all methods: from the cache as far as that is current, and
/// otherwise from the masters (docs/design/cache.md#the-stack).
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
      let needsMasters = withContents && !cache.hasContent(of: ids[0])
      if needsMasters, !access.isOffline, user.link.isInDoubt { return nil }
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
        cache.hasContent(of: $0) != needsContent && !user.readAhead.isFetching($0)
      }
    // Only the answer tells how many files fit into a batch.
    if needsContent { hold(alike) }
    let batch = try await fetch(alike, withContents: needsContent)
    if needsContent {
      hold(alike.prefix(batch.files.count))
      return batch
    }
    if let view = try? batch.files[0].view.get() {
      try await user.accessReporter.note([id], of: view, access)
    }
    return try await SealedBatch(
      FetchedFile(batch.files[0].file, in: batch.files[0].view, wantsContent: true), access)
  }

  private func hold(_ files: some Sequence<FileID>) {
    let hold = ReadAhead.Hold(files, in: user.readAhead)
    access.lastFetched.withLock { $0 = hold }
  }

  /// Asks the masters, and keeps the records of their answer.
  func fetch(_ ids: [FileID], withContents: Bool) async throws -> SealedBatch {
    let revision = cache.revision
    var batch = try await SealedBatch(ids, withContents: withContents, access)
    for at in batch.files.indices { batch.files[at].revision = revision }
    // A removed file of a data set would hide a later copy.
    if batch.files.allSatisfy({ $0.file.removedAtMilliseconds == 0 }) {
      await cache.keep(batch.files, askedAt: revision)
    }
    return batch
  }

  // MARK: Contents

  /// Returns the content of a file that the call may see. Unless the cache has it, this decrypts
  /// and verifies it, and then keeps it there.
  func content(of fetched: FetchedFile, _ opened: CaseFile) async throws -> PlainFile {
    let file = opened.description
    let view = opened.view
    let name = ObjectCache.verified(file.id, in: view.id)
    let revision = fetched.revision ?? access.firstRevision
    defer { if access.use.isViewed { cache.folder.noteViewed(view.id) } }
    if !file.isLarge(for: user.limits.wholeFileBytes), cache.folder.has(name),
      let bytes = await cache.folder.readAndKeep(name, key: file.cacheKey)
    {
      return .whole(bytes)
    }
    // A thumbnail stands for its series, and few of those are opened.
    let keeps =
      usesCache && cache.folder.isWritable && opened.mayBeCached
      && (access.use != .glance || view.visibleFiles == 1)
    // Only the digest shows that an owner has exchanged a file when it wrote the object anew. The
    // command line verifies it itself; a browser that saves an export does not, and any reader may
    // get what the cache has.
    let content = try await file.content(
      permit: opened.permit, sealed: fetched.content, from: source(of: opened),
      wholeFileBytes: user.limits.wholeFileBytes,
      trustsOwner: !keeps && access.use != .export && view.record.fileDelays.isEmpty)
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
    let isLarge = file.isLarge(for: user.limits.wholeFileBytes)
    return try await file.header(
      permit: opened.permit, from: source(of: opened),
      store: isLarge ? stripes(of: opened, askedAt: access.firstRevision) : nil)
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
  func source(of opened: CaseFile) -> SealedSource {
    user.reads.source(
      of: opened.description.id, in: opened.view.id,
      maximumAgeMilliseconds: access.maximumAgeMilliseconds,
      outwaitsCuts: !access.isOffline || opened.description.isLarge(for: user.limits.wholeFileBytes)
    ) { access.context }
  }

  private func stripes(of opened: CaseFile, askedAt revision: UInt64) -> CachedStripes? {
    guard cache.folder.isEnabled, usesCache || access.isOffline, opened.mayBeCached
    else { return nil }
    return CachedStripes(
      cache: cache, file: opened.description, object: opened.view.id, revision: revision)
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
      let place = try await user.listings.enter(sizeBytes: 0, for: access.context.caller)
      defer { place.leave() }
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

  private func orSaved<Value>(
    _ current: () async throws -> Value, saved: () async throws -> Value?, mayRepeat: Bool = true
  ) async throws -> Value {
    if let outage = user.link.outage, access.maximumAgeMilliseconds == 0 || access.isOffline {
      if let value = try await saved() { return value }
      if access.isOffline { throw outage }
    }
    do { return try await current() } catch let error as RPCError
      where error.reason == .mastersUnreachable
    {
      if let value = try await saved() { return value }
      guard mayRepeat, !access.isOffline, await user.link.outwaitDoubt() else { throw error }
      return try await orSaved(current, saved: saved, mayRepeat: false)
    }
  }
}
