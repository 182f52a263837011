import Base
import Cases
import Catalogue
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// What one call may see. All methods get their files through this type, which asks the gate with
/// the call's purpose (docs/design/site.md#the-gate).
struct CaseAccess: Sendable {
  /// The way in which a call reads files (docs/design/cache.md#uses).
  enum Use {
    /// A call that knows all changes from before its start. Calls with other uses may be 5 s
    /// behind.
    case exact
    case glance, viewer, export
    /// The daemon's own work, which fills the cache.
    case filling

    var readsAhead: Bool { self == .viewer || self == .export }
    var isViewed: Bool { self == .viewer || self == .glance }
  }

  let user: ImageUser
  let context: CallContext
  /// Invariant: it is research exactly in the view for researchers.
  let purpose: Purpose
  /// The greatest age of the state from which any master may answer, or 0 if only the leader may.
  let maximumAgeMilliseconds: UInt64
  var use: Use
  /// Whether lists have the series whose pixels are held back, so that an export can count them.
  var listsHeld = false
  /// Whether the call also gets removed and replaced files, if a data set keeps them.
  var readsFrozen = false
  private let start = Instant.now
  private let indexTime = Locked<Timestamp?>(nil)

  /// The cache's revision before the call has read any record.
  let firstRevision: UInt64
  /// The files whose contents the call has fetched last. Reading ahead leaves them to the call.
  let lastFetched = Locked<ReadAhead.Hold?>(nil)

  /// Creates the access for the purpose that a call states, as far as its caller may have it. The
  /// web server never gets care, because a stolen one could name any person.
  init(
    user: ImageUser, context: CallContext, purpose stated: Purpose = .browsing,
    maximumAgeMilliseconds: UInt64 = 0, use: Use = .exact
  ) {
    let isResearch = user.mainIndex != nil
    precondition(isResearch || stated != .research, "the main view has only originals")
    let widest: Purpose = isResearch ? .research : context.standIn == nil ? .care : .browsing
    self.user = user
    self.context = context
    purpose = Gate.purpose(stated: stated, widest: widest)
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

  /// Asks the gate about an entry of the catalogue. The permit names no file, so it opens none.
  func decide(_ entry: FileEntry) -> Result<Permit, Gate.Refusal> {
    decide(entry.metadata, id: nil, isWithheld: entry.withheld && !(listsHeld && entry.isHeld))
  }

  /// The view for researchers has asked the gate when it opened the record, and has marked what was
  /// refused as withheld. So only that mark is left to decide about, as long as no pixels are read.
  private func decide(_ files: FileMetadata?, id: FileID?, isWithheld: Bool) -> Result<
    Permit, Gate.Refusal
  > {
    var known = Gate.Case(files, isWithheld: isWithheld)
    known.file = id
    return Gate.decide(known, for: purpose == .research ? .browsing : purpose)
  }

  /// Returns the permit for an entry of the catalogue, or nil if the call may not see it.
  func permit(for entry: FileEntry) -> Permit? {
    guard !isOffline || entry.site == user.site, purpose != .research || entry.problem.isEmpty
    else { return nil }
    return try? decide(entry).get()
  }

  func admits(_ entry: FileEntry) -> Bool { permit(for: entry) != nil }

  /// Returns the permit for a file of a fetched record, or nil if the call may not see it.
  func permit(for file: ObjectFile, in view: CaseView) async throws -> Permit? {
    // A series without visible files counts as held, so only the gate can decide about frozen ones.
    guard !view.isWithheld || purpose == .care || readsFrozen && view.isHeld else { return nil }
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
      isWithheld = await (user.mainIndex ?? user.index).contradictsConsent(of: view)
    }
    let ids = files.map { FileID($0.fileID) }
    guard purpose == .research, !isWithheld else {
      return ids.map { decide(view.summary.common, id: $0, isWithheld: isWithheld) }
    }
    let findings = try await user.findings.findings(in: view, context)
    return ids.map {
      var known = view.gateCase(of: $0, findings)
      known.paints = true
      return Gate.decide(known, for: .research)
    }
  }

  /// Returns the view of a fetched file. Throws `NotStored` if the call may not see it.
  func admit(_ fetched: FetchedFile) async throws -> (view: CaseView, permit: Permit) {
    let view = try fetched.view.get()
    guard !view.hidden.contains(fetched.file.number) || readsFrozen,
      let permit = try await permit(for: fetched.file, in: view)
    else { throw Self.unavailable }
    return (view, permit)
  }

  /// Returns the first of these files, as long as the cache has them and the gate admits them. They
  /// are at most 32, with 16 MiB. The result is no permit, because it may be outdated.
  func admittedRun(of ids: ArraySlice<FileID>) async -> [FileID] {
    var run: [FileID] = []
    var room: UInt64 = 16 << 20
    var admitted: CaseView?
    for id in ids.prefix(isOffline ? 0 : 32) {
      guard let (file, view) = user.cache.known.withLock({ $0.file(id) }),
        user.cache.hasContent(of: id),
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
    let (view, permit) = try await admit(fetched)
    var opened = CaseFile(view: view, permit: permit, description: try fetched.description.get())
    opened.isRemoved = view.hidden.contains(fetched.file.number)
    guard fetched.wantsContent else { return opened }
    opened.content = try await reader.content(of: fetched, opened)
    if !permit.boxes.isEmpty { try await opened.paint(at: user, for: context.caller) }
    if use.readsAhead, !opened.isRemoved {
      user.readAhead.start(around: opened.description.id, in: view.id, for: self)
    }
    return opened
  }
}

extension CaseAccess {
  init(for header: QueryImagesHeader, at user: ImageUser, _ context: CallContext) {
    self.init(
      user: user, context: context, purpose: header.purpose.ofSelection(by: header.filter),
      maximumAgeMilliseconds: header.maximumAgeMilliseconds)
  }
}

extension Purpose {
  /// Returns the purpose with which a request of this purpose selects its cases in a catalogue.
  func ofSelection(by filter: SeriesFilter?) -> Purpose {
    self == .care && filter?.consented != true ? .care : .browsing
  }
}

/// A decrypted file.
struct CaseFile: Sendable {
  let view: CaseView
  let permit: Permit
  let description: OpenedFile
  /// The decrypted content, which is empty if only the description was requested.
  var content = PlainFile.whole([])
  /// The pass for the file's memory. It is released after the file has been sent.
  var memory: AdmissionPass?

  /// The metadata of `content` if that is a painted copy.
  var painted: FileMetadata?
  /// Whether only a data set keeps the file.
  var isRemoved = false

  var mayBeCached: Bool { !permit.isOnlyForCare && !isRemoved }
  var metadata: FileMetadata { painted ?? description.metadata }
}
