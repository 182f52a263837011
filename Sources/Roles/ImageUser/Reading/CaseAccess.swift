import Base
import ImagePipeline
import Messages
import RPC

/// Decides what one call may see. All methods get their files through this type, and only it checks
/// consent.
struct CaseAccess: Sendable {
  /// The purpose for which a call reads files (docs/design/cache.md#uses).
  enum Use {
    /// A call that knows all changes from before its start. Calls with other uses may be 5 s
    /// behind.
    case exact
    case glance, viewer, export

    var readsAhead: Bool { self == .viewer || self == .export }
    var isViewed: Bool { self == .viewer || self == .glance }
  }

  let user: ImageUser
  let context: CallContext
  /// Whether the call may see withheld patients. Masters give their files only to their own site.
  let showsWithheld: Bool
  /// The greatest age of the state from which any master may answer, or 0 if only the leader may.
  let maximumAgeMilliseconds: UInt64
  var use: Use
  private let start = Instant.now
  private let indexTime = Locked<Timestamp?>(nil)

  /// The cache's revision before the call has read any record.
  let firstRevision: UInt64

  init(
    user: ImageUser, context: CallContext, showsWithheld: Bool, maximumAgeMilliseconds: UInt64 = 0,
    use: Use = .exact
  ) {
    self.user = user
    self.context = context
    self.showsWithheld = showsWithheld && user.mainIndex == nil
    self.maximumAgeMilliseconds = maximumAgeMilliseconds
    self.use = use
    firstRevision = user.cache.revision
  }

  static let unavailable = RPCError(.notStored, "this case is no longer available")

  var reader: ObjectReader { ObjectReader(access: self) }

  /// Whether the cache has got all changes that the call must know.
  var isCoveredByWatch: Bool {
    let oldest = Instant.now - MasterLink.silence
    return user.watch.covers(use != .exact && user.watch.isListening ? oldest : max(start, oldest))
  }

  /// The time of the index if the call goes on without the masters, and otherwise nil.
  var asOf: Timestamp? { indexTime.withLock { $0 } }
  var isOffline: Bool { asOf != nil }

  /// Throws if the call has gone on without the masters, because a stored case may then seem to be
  /// missing.
  func requireOnline() throws(RPCError) {
    if let asOf { throw ListSeriesReply(asOfMilliseconds: asOf.milliseconds).outage }
  }

  /// Returns the index during an outage. From then on the call sees only its own site. Throws
  /// `MastersUnreachable` if the index is too old.
  func offlineIndex() async throws -> IndexSnapshot {
    guard let snapshot = await user.index.ofLastDay(), let time = snapshot.asOf else {
      let cause = user.link.outage?.message ?? "no leading master answers"
      throw RPCError(.mastersUnreachable, "\(cause); this daemon has no index of the last 24 hours")
    }
    let age = maximumAgeMilliseconds
    guard age == 0 || time + .milliseconds(age) >= Runtime.clock.wallTime() else {
      throw ListSeriesReply(asOfMilliseconds: time.milliseconds).outage
    }
    indexTime.withLock { $0 = time }
    return snapshot
  }

  /// Whether the call may see an entry of the catalogue.
  func admits(_ entry: FileEntry) -> Bool {
    (showsWithheld || !entry.withheld) && (!isOffline || entry.site == user.site)
      && (user.mainIndex == nil || entry.problem.isEmpty)
  }

  /// Returns the view of a fetched file. Throws `NotStored` if the call may not see it.
  func admit(_ fetched: FetchedFile) async throws -> CaseView {
    let view = try fetched.view.get()
    guard !view.hidden.contains(fetched.file.number) else { throw Self.unavailable }
    if showsWithheld { return view }
    guard !view.isWithheld, await !(user.mainIndex ?? user.index).contradictsConsent(of: view)
    else {
      throw Self.unavailable
    }
    return view
  }

  /// Fetches and opens the description of a file and, if requested, its content.
  func fetch(_ id: FileID, withContent: Bool) async throws -> CaseFile {
    let batch = try await reader.batch([id], withContents: withContent)
    var opened = try await open(batch.files[0])
    opened.memory = batch.memory
    return opened
  }

  func open(_ fetched: FetchedFile) async throws -> CaseFile {
    do { return try await openCopy(fetched) } catch let error as RPCError
      where error.reason == .notStored && fetched.wantsContent && fetched.content == nil
    {
      // The object may have been written anew between the description and the content.
      let again = try await SealedBatch([fetched.description.get().id], withContents: false, self)
        .files[0]
      guard try again.view.get().lineage == fetched.view.get().lineage else { throw error }
      return try await openCopy(
        FetchedFile(again.file, in: again.view, wantsContent: true))
    }
  }

  private func openCopy(_ fetched: FetchedFile) async throws -> CaseFile {
    do { return try await decrypt(fetched) } catch {
      user.damage.note(error, of: "file \(fetched.file.fileID.hex)", files: [fetched.file.fileID])
      // The masters may send better bytes next time.
      if error is PipelineError, let view = try? fetched.view.get() {
        await user.cache.remove(view.id)
      }
      throw error
    }
  }

  private func decrypt(_ fetched: FetchedFile) async throws -> CaseFile {
    let view = try await admit(fetched)
    var opened = CaseFile(view: view, description: try fetched.description.get())
    guard fetched.wantsContent else { return opened }
    opened.content = try await reader.content(
      of: opened.description, in: view, sealed: fetched.content)
    if use.readsAhead {
      user.readAhead.start(around: opened.description.id, in: view.id, for: self)
    }
    return opened
  }
}

extension CaseAccess {
  init(for header: QueryImagesHeader, at user: ImageUser, _ context: CallContext) {
    self.init(
      user: user, context: context, showsWithheld: header.filter?.consented != true,
      maximumAgeMilliseconds: header.maximumAgeMilliseconds)
  }
}

/// A decrypted file.
struct CaseFile: Sendable {
  let view: CaseView
  let description: OpenedFile
  /// The decrypted content, which is empty if only the description was requested.
  var content = PlainFile.whole([])
  /// The pass for the file's memory. It is released after the file has been sent.
  var memory: AdmissionPass?

  var metadata: FileMetadata { description.metadata }
}
