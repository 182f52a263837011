import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// What one call may see, and its only way to indexes, keys and contents. It asks the gate with the
/// call's purpose (docs/design/site.md#the-gate).
///
/// ``UserRouter`` makes it from the caller, and ``SiteAccess`` for a job. A feature cannot make or
/// widen one.
package struct CaseAccess: Sendable {
  let visibility: Visibility
  let core: UserCore
  var session: ReadSession
  /// Whether lists have the series whose pixels are held back, so that an export can count them.
  var listsHeld = false

  /// Takes the purpose from `visibility`, and the way of reading from `terms`.
  init(_ visibility: Visibility, _ terms: AccessTerms, _ context: CallContext, in core: UserCore) {
    self.visibility = visibility
    self.core = core
    session = ReadSession(
      in: visibility.isPseudonymised ? core.pseudonymised.store : core.originals, context,
      purpose: visibility.purpose, terms)
  }

  /// Returns the same caller's access for other terms, as far as that caller may have them.
  func restated(_ terms: AccessTerms) -> CaseAccess {
    CaseAccess(visibility.restated(terms.purpose), terms, context, in: core)
  }

  /// Returns the same access as if the call began now, so that an earlier outage does not count.
  package func renewed() -> CaseAccess {
    restated(
      AccessTerms(
        purpose: purpose, use: use, maximumAgeMilliseconds: maximumAgeMilliseconds,
        readsFrozen: session.readsFrozen))
  }

  package static let unavailable = RPCError(.notStored, "this case is no longer available")

  package var resources: UserResources { core.resources }
  package var site: String { resources.site }
  package var context: CallContext { session.context }
  package var purpose: Purpose { visibility.purpose }
  /// Whether the call gets cases only in their pseudonymised form.
  package var isPseudonymised: Bool { visibility.isPseudonymised }
  package var maximumAgeMilliseconds: UInt64 { session.maximumAgeMilliseconds }
  /// The time of the index if the call goes on without the masters, and otherwise nil.
  package var asOf: Timestamp? { session.asOf }
  package var isOffline: Bool { session.isOffline }
  var use: ReadUse { session.use }
  var store: CaseStore { session.store }
  private var reader: ObjectReader { ObjectReader(session: session) }

  /// Throws if the call has gone on without the masters.
  package func requireOnline() throws(RPCError) { try session.requireOnline() }

  /// Throws unless the caller may get pictures, or anything that is computed from them.
  ///
  /// - Parameter things: the plural subject of the message, such as "embeddings".
  package func requireFiles(for things: String) throws(RPCError) {
    guard visibility.opensFiles else {
      throw RPCError(.permissionDenied, "\(things) need the role reader or researcher")
    }
  }

  // MARK: The gate

  var scope: CaseScope {
    CaseScope(
      visibility: visibility, site: site, listsHeld: listsHeld, offlineSince: session.indexTime)
  }

  /// Returns whether the call may see an entry of the catalogue.
  package func admits(_ entry: FileEntry) -> Bool { scope.admits(entry) }

  /// Returns the permit for a file of a fetched record, or nil if the call may not see it.
  func permit(for file: ObjectFile, in view: CaseView) async throws -> Permit? {
    // A series without visible files counts as held, so only the gate can decide about frozen ones.
    guard !view.isWithheld || purpose == .care || session.readsFrozen && view.isHeld else {
      return nil
    }
    let verdict = try await decide([file], in: view)[0]
    return try? verdict.get()
  }

  /// Asks the gate about files of a fetched record. A master may have left out the objection, so
  /// the catalogue's consent counts too.
  func decide(_ files: [ObjectFile], in view: CaseView) async throws
    -> [Result<Permit, Gate.Refusal>]
  {
    var isWithheld = view.isWithheld && !view.isHeld
    if !isWithheld, purpose != .care {
      isWithheld = await (store.mainIndex ?? store.index).contradictsConsent(of: view)
    }
    let ids = files.map { FileID($0.fileID) }
    guard purpose == .research, !isWithheld else {
      return ids.map { scope.decide(view.summary.common, id: $0, isWithheld: isWithheld) }
    }
    let pixels = try await resources.pixelChecks.findings(in: view, context)
    return ids.map {
      var known = view.gateCase(of: $0, pixels)
      known.paints = true
      return Gate.decide(known, for: .research)
    }
  }

  /// Returns the view of a fetched file. Throws `NotStored` if the call may not see it.
  func admit(_ fetched: FetchedFile) async throws -> (view: CaseView, permit: Permit) {
    let view = try fetched.view.get()
    guard isInScope(view), !view.hidden.contains(fetched.file.number) || session.readsFrozen,
      let permit = try await permit(for: fetched.file, in: view)
    else { throw Self.unavailable }
    return (view, permit)
  }

  // MARK: Files

  /// Returns the first of these files, as long as the cache has them and the gate admits them. They
  /// are at most 32, with 16 MiB. The result is no permit, because it may be outdated.
  package func admittedRun(of ids: ArraySlice<FileID>) async -> [FileID] {
    var run: [FileID] = []
    var room: UInt64 = 16 << 20
    var admitted: CaseView?
    for id in ids.prefix(isOffline ? 0 : 32) {
      guard let (file, view) = store.cache.known.withLock({ $0.file(id) }),
        store.cache.hasContent(of: id),
        file.sealedBytes <= room, !view.hidden.contains(file.number)
      else { break }
      // Only for research does the gate tell the files of an object apart.
      if view !== admitted || purpose == .research {
        guard (try? await permit(for: file, in: view)) != nil else { break }
      }
      admitted = view
      room -= file.sealedBytes
      run.append(id)
    }
    return run
  }

  /// Returns a batch with the first of the files, at least one. Nothing in it can be read before
  /// ``open(_:)``. A thrown error is about the first file.
  package func batch(_ ids: [FileID], withContents: Bool) async throws -> SealedBatch {
    if withContents { try requireFiles(for: "files") }
    return try await reader.batch(ids, withContents: withContents)
  }

  /// Asks the masters for a batch, also if the cache has its files.
  func batchFromMasters(_ ids: [FileID], withContents: Bool) async throws -> SealedBatch {
    try await reader.fetch(ids, withContents: withContents)
  }

  /// Fetches and opens the description of a file and, if requested, its content.
  package func fetch(_ id: FileID, withContent: Bool) async throws -> CaseFile {
    let batch = try await self.batch([id], withContents: withContent)
    var opened = try await open(batch.files[0])
    opened.memory = batch.memory
    return opened
  }

  package func open(_ fetched: FetchedFile) async throws -> CaseFile {
    do { return try await openCopy(fetched) } catch let error as RPCError
      where error.reason == .notStored && fetched.wantsContent && fetched.content == nil
    {
      // The object may have been written anew between the description and the content.
      let again = try await reader.describeAnew(fetched.description.get().id)
      guard try again.view.get().lineage == fetched.view.get().lineage else { throw error }
      return try await openCopy(
        FetchedFile(again.file, in: again.view, wantsContent: true))
    }
  }

  private func openCopy(_ fetched: FetchedFile) async throws -> CaseFile {
    do { return try await decrypt(fetched) } catch {
      resources.damage.note(
        error, of: "file \(fetched.file.fileID.hex)", files: [fetched.file.fileID])
      // The masters may send better bytes next time.
      if error is PipelineError, let view = try? fetched.view.get() {
        await store.cache.remove(view.id)
      }
      throw error
    }
  }

  private func decrypt(_ fetched: FetchedFile) async throws -> CaseFile {
    let (view, permit) = try await admit(fetched)
    var opened = CaseFile(view: view, permit: permit, description: try fetched.description.get())
    opened.isRemoved = view.hidden.contains(fetched.file.number)
    guard fetched.wantsContent else { return opened }
    opened.content = try await reader.content(of: fetched, opened)
    if !permit.boxes.isEmpty { try await opened.paint(with: resources, for: context.caller) }
    if use.readsAhead, !opened.isRemoved {
      core.readAhead.start(around: opened.description.id, in: view.id, for: self)
    }
    return opened
  }

  /// Returns the start of a DICOM file, up to its pixels or a little further.
  package func header(of file: CaseFile) async throws -> [UInt8] {
    try requireFiles(for: "headers")
    return try await reader.header(of: file)
  }

  // MARK: Objects

  /// Returns the pages with the sealed descriptions of an object's files.
  ///
  /// - Parameter isBrief: omits the remainders of the descriptions, and does not fill the cache.
  func records(of object: ObjectID, isBrief: Bool = false) async throws -> [ObjectRecord] {
    try await reader.records(of: object, isBrief: isBrief)
  }

  /// Returns the descriptions of an object's files that the call may see, except those that cannot
  /// be opened. Throws `NotEnoughShadows`.
  package func files(of object: ObjectID) async throws -> [CaseFile] {
    var files: [CaseFile] = []
    for record in try await records(of: object) {
      guard record.files.allSatisfy({ $0.sealed != nil }) else {
        throw PipelineError.objectUnreadable.rpcError
      }
      let view = try await CaseView(record, keys: store.keys)
      guard !view.isHeld, isInScope(view) else { continue }
      let visible = record.files.filter { !view.hidden.contains($0.number) }
      let permits = try await decide(visible, in: view)
      files += try await compute {
        zip(visible, permits).compactMap {
          try? CaseFile(view: view, permit: $1.get(), description: view.open($0))
        }
      }
    }
    return files
  }

  private func isInScope(_ view: CaseView) -> Bool {
    !visibility.isConfinedToSite || view.record.site == site
  }

  // MARK: Cached parts

  /// Returns the size of a file in the cache, or 0 if the cache lacks it.
  func cachedBytes(of id: FileID) -> Int { reader.cachedBytes(of: id) }

  /// Returns a function that reads ranges of a file from the cache, or nil if that lacks the file.
  func cachedRanges(of file: CaseFile) -> SingleFrames.Read? { reader.cachedRanges(of: file) }

  /// Notes that the caller gets a file from memory or from the cache.
  func noteRead(of file: CaseFile) async throws {
    try await resources.accessReporter.note([file.id], of: file.view, session)
  }

  func noteViewed(_ file: CaseFile) { store.cache.folder.noteViewed(file.object) }

  /// Returns what ``keep(_:as:of:)`` has kept of a file, or nil if the cache lacks it. Throws if
  /// the call may not see the file.
  package func cachedPart(_ part: String, of id: FileID) async throws -> [UInt8]? {
    try requireFiles(for: "pictures")
    guard reader.hasPart(part, of: id) else { return nil }
    let file = try await fetch(id, withContent: false)
    guard let bytes = await reader.part(part, of: file) else { return nil }
    try await noteRead(of: file)
    return bytes
  }

  /// Keeps something that was made from a file, such as its thumbnail, unless no cache may keep it.
  package func keep(_ bytes: [UInt8], as part: String, of file: CaseFile) async {
    if !file.permit.isOnlyForCare { await reader.keep(bytes, as: part, of: file) }
  }
}
