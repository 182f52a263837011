import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Stores files of one kind as an object, in one commit with all rows that they change.
struct ObjectUpload {
  private let committer: Committer
  /// Whether the files are probably not stored yet.
  private let expectsNew: Bool
  /// When the upload has begun, by this daemon's clock.
  private let began: Timestamp
  private let sealing: AdmissionGate
  private let stream: StoreAnswers
  private var owner: Owner { committer.owner }

  /// The error of an attempt whose rows do not fit into one commit.
  private struct TooManyRows: Error {}

  private typealias Sealed = (object: SealedObject, namesake: [UInt8])

  init(
    _ committer: Committer, expectsNew: Bool, began: Timestamp, sealing: AdmissionGate,
    answering stream: StoreAnswers
  ) {
    self.stream = stream
    self.committer = committer
    self.sealing = sealing
    self.began = began
    self.expectsNew = expectsNew
  }

  /// Stores the files, and returns one answer for each.
  func store(_ files: [Arrival]) async -> [StoreReply] {
    // A second copy of an instance is compared with the first one when that is stored.
    var seen: Set<[UInt8]> = []
    var firsts: [Arrival] = []
    var repeated: [Arrival] = []
    for arrival in files {
      let file = arrival.file
      let isFirst = seen.insert(file.instanceToken?.bytes ?? file.id.bytes).inserted
      if isFirst { firsts.append(arrival) } else { repeated.append(arrival) }
    }
    let replies = await store(distinct: firsts)
    return repeated.isEmpty ? replies : await replies + store(repeated)
  }

  /// Stores files of different instances, in several objects if their rows do not fit one commit.
  ///
  /// - Parameter refusal: the answer for files that would replace others.
  private func store(distinct files: [Arrival], refusal: RPCError? = nil) async -> [StoreReply] {
    var rejected: [FileID] = []
    do {
      // An uploader does not send a stored rejection note again. So its instances must be removed
      // before the note is committed.
      rejected = try await removeInstances(rejectedBy: files[0])
      var sealed: Sealed?
      var replies = try await committer.attempting {
        try await attempt(files, $0, refusal: refusal, sealed: &sealed)
      }
      // Other uploads may have committed meanwhile.
      rejected += try await removeInstances(rejectedBy: files[0])
      replies[0].removedIDs += rejected.map(\.bytes)
      return replies
    } catch is TooManyRows {
      let half = files.count / 2
      return await store(distinct: Array(files[..<half])) + store(distinct: Array(files[half...]))
    } catch let spent as RPCError where spent.reason == .tooManyRemovals && refusal == nil {
      return await store(distinct: files, refusal: spent)
    } catch {
      var replies = files.map { $0.reply(error) }
      replies[0].removedIDs = rejected.map(\.bytes)
      return replies
    }
  }

  /// Makes one attempt to store the files with a new draft.
  ///
  /// - Parameter sealed: the object of an earlier attempt, which is reused if it has the same
  ///   files.
  private func attempt(
    _ files: [Arrival], _ draft: Draft, refusal: RPCError?, sealed: inout Sealed?
  ) async throws -> [StoreReply] {
    var placement = SeriesPlacement(of: files[0], in: draft)
    let erasures = ErasureRule(for: files[0].file, began: began, in: draft)
    try await placement.load(files.map(\.file), expectsNew: expectsNew && sealed == nil)
    if let barred = try await erasures.refusal() { return files.map { $0.slot.reply(barred) } }
    let rule = try await copyRule(for: files, in: draft)
    var replies: [StoreReply] = []
    var present: [(arrival: Arrival, copy: FileCopy)] = []
    var new: [Arrival] = []
    for arrival in files {
      do {
        switch try await rule.verdict(on: arrival.file) {
        case .keep(let copy): present.append((arrival, copy))
        case .store(let replaced):
          if replaced != nil, let refusal { throw refusal }
          placement.replaced[arrival.file.id] = replaced
          new.append(arrival)
        }
      } catch { replies.append(arrival.reply(error)) }
    }
    // The text of a file that is dropped or refused must not be stored.
    try await owner.store((new + present.map(\.arrival)).flatMap(\.file.longReports), draft.context)
    if !new.isEmpty { try await placement.placeSeries() }
    try await placement.label(new.map(\.file), present.map(\.copy))
    for (arrival, copy) in present {
      let id = try FileID(received: copy.file.fileID)
      replies.append(
        arrival.slot.reply {
          let lineage = copy.object.lineage
          $0.identify(id, in: draft.lineage(of: lineage.series) ?? lineage, draft)
          $0.existed = true
          // A sender who repeats a damaged file must learn of it too.
          if id == arrival.file.id {
            $0.metadata = arrival.file.labelledMetadata
          }
        })
    }
    guard !new.isEmpty else {
      try await committer.commit(draft)
      return replies
    }
    placement.derive(from: new.map(\.file))
    try await rule.admit(new.map(\.file))
    if new.contains(where: \.slot.header.awaitsProtections) {
      try await draft.editDoubts(of: placement.lineage.study) { $0.raise(.unfinishedImport) }
    }
    try await DiagnosisSharing(draft: draft).settleChanges()
    guard files.count == 1 || committer.fitsObject(draft) else { throw TooManyRows() }
    let namesake = try await draft.namesake(for: new[0].file.metadata, in: placement.lineage)
    let earlier = sealed?.namesake == namesake ? sealed?.object : nil
    let object = try await seal(new.map(\.file), namesake: namesake, reusing: earlier)
    sealed = (object, namesake)
    let objection = placement.place(object)
    let shadowBytes = try await committer.commit(draft, with: object)
    // With a namesake, the stored form differs from that of these files.
    if namesake.isEmpty {
      let uses = owner.recentUses.withLock { $0 }
      owner.recentFiles.keep(new.map(\.file), of: object.record, for: uses)
    }
    let collection = draft[RowName(.object, object.record.objectID)].facts.collection
    stream.note(new.map(\.file.id), in: collection.isEmpty ? "default" : collection)
    return replies + answers(for: new, in: object, placement, shadowBytes, objection ?? "")
  }

  private func copyRule(for files: [Arrival], in draft: Draft) async throws -> CopyRule {
    let titles = Set(files.map(\.slot.header.callingTitle))
    let title = titles.count == 1 ? titles.first ?? "" : ""
    let sender = Sender(
      isGateway: draft.context.isFromGateway, began: began,
      bringsBack: files.allSatisfy(\.slot.header.bringsBack),
      node: draft.naming.token(.caller, title),
      fetched: Set(files.filter(\.slot.header.isFetched).map(\.file.id)))
    return try await CopyRule(for: files.map(\.file), from: sender, in: draft)
  }

  private func seal(_ files: [PreparedFile], namesake: [UInt8], reusing earlier: SealedObject?)
    async throws -> SealedObject
  {
    if let earlier, Set(earlier.record.files.map(\.fileID)) == Set(files.map(\.id.bytes)) {
      return earlier
    }
    var files = files
    if !namesake.isEmpty {
      files = try await compute { [files, naming = try owner.naming] in
        try files.map { try $0.pseudonymisedAgain(naming, namesake: namesake) }
      }
    }
    let place = try await sealing.enter()
    defer { place.leave() }
    return try await ObjectSealer(
      site: owner.identity.site, model: owner.models.model, keys: owner.keys.ring
    )
    .seal(files, by: owner.readers)
  }

  private func answers(
    for files: [Arrival], in object: SealedObject, _ placement: SeriesPlacement,
    _ shadowBytes: UInt64, _ objection: String
  ) -> [StoreReply] {
    let record = object.record
    let sizes = Dictionary(
      uniqueKeysWithValues: record.files.enumerated().map {
        ($1.fileID, record.partBytes[$0] + record.partBytes[record.files.count + $0])
      })
    let expansion = Double(min(shadowBytes, 1 << 52)) / Double(record.sealedBytes)
    let lineage = placement.lineage
    return files.map { arrival in
      arrival.slot.reply { reply in
        reply.identify(arrival.file.id, in: lineage, placement.draft)
        reply.sealedBytes = sizes[reply.fileID] ?? 0
        reply.shadowBytes = UInt64((Double(reply.sealedBytes) * expansion).rounded())
        reply.metadata = arrival.file.labelledMetadata
        reply.remarks = object.remarks
        reply.staysAtSite = objection
        reply.removedIDs = placement.replaced[arrival.file.id].map { [$0.file.fileID] } ?? []
      }
    }
  }

  /// Removes the instances that a rejection note names, if they are of the note's own study.
  /// Returns their file ids.
  private func removeInstances(rejectedBy arrival: Arrival) async throws -> [FileID] {
    let note = arrival.file
    guard !note.rejectedInstances.isEmpty else { return [] }
    // A note that will be refused must have no effect.
    let trial = try Draft(at: owner, committer.context)
    let placement = SeriesPlacement(of: arrival, in: trial)
    try await placement.load([note])
    if case .store(nil) = try await copyRule(for: [arrival], in: trial).verdict(on: note) {
      try await placement.placeSeries()
    }
    return try await committer.attempting { draft in
      let study = draft.naming.lineage(of: note.metadata).study
      try await draft.load(note.rejectedInstances, .samples)
      let files = Set(note.rejectedInstances).flatMap(draft.found.copies)
        .filter { $0.object.view?.lineage.study == study && draft.isVisible($0) }
      if note.declaresExpiry, let stored = files.first?.object.lineage.study {
        for rule in owner.commitRules { try await rule.checkExpiry(of: stored, in: draft) }
      }
      draft.removesExpired = note.declaresExpiry
      draft.set(files, removed: true)
      try await TombstoneLedger(draft).record(.rejected)
      try await committer.commit(draft)
      return files.compactMap { FileID($0.file.fileID) }
    }
  }
}
