import Base
import Enrollment
import ImagePipeline
import Keys
import Logging
import Messages
import RPC

/// Changes of stored records: another collection, a withheld patient, newer keys.
extension ImageOwner {
  static let attempts = 4
  static let keepsChanging = RPCError(.aborted, "the image or its keys keep changing; try again")
  private static let recordsAtOnce = 16

  func moveImage(_ request: MoveImageRequest, _ context: CallContext) async throws -> MoveImageReply
  {
    context.audit(images: [request.fileID], detail: "to \(request.collection)")
    let stored = try await record(request.fileID, context)
    if stored.packedFile != nil {
      return MoveImageReply(
        files: UInt32(try await PackEdit(stored, at: self, context).move(request)))
    }
    try await update(stored, context) { try await moved($0, to: request.collection) }
    let files = stored.collection == request.collection ? 0 : stored.visibleFiles
    return MoveImageReply(files: UInt32(files))
  }

  /// Nil if it is there already.
  func moved(_ record: ObjectRecord, to collection: String) async throws -> ObjectRecord? {
    if record.collection == collection { return nil }
    guard !record.withheld else {
      throw RPCError(.patientWithheld, "the patient's images are withheld")
    }
    if let reason = rules.objection(to: try await opened(record).tags, in: collection) {
      throw RPCError(.staysAtSite, "the image stays at this site: \(reason)")
    }
    return try await resealed(record, into: collection)
  }

  /// Safe to repeat. The masters learn it first, so that no upload slips past the listing.
  func withholdPatient(_ request: WithholdRequest, _ context: CallContext) async throws
    -> WithholdReply
  {
    guard (1...Label.maximumValueBytes).contains(request.patient.utf8.count) else {
      throw RPCError(.invalidArgument, "a patient's id has 1 to \(Label.maximumValueBytes) bytes")
    }
    let token = try naming.patientToken(typed: request.patient)
    context.audit(detail: "\(request.withheld ? "withheld" : "released") patient \(token.hex)")
    _ = try await ask(
      MasterCloudMethods.setWithheld,
      SetWithheldRequest(patientToken: token, withheld: request.withheld), context)
    let (studies, files) = (Locked(Set<[UInt8]>()), Locked<[[UInt8]: Int]>([:]))
    @Sendable func set(_ stored: ObjectRecord) async throws -> ObjectRecord? {
      if let study = stored.tokens?.study, !study.isEmpty, stored.removedAtMilliseconds == 0 {
        studies.withLock { _ = $0.insert(study) }
      }
      if files.withLock({ $0.updateValue(stored.keptFiles, forKey: stored.fileID) }) == nil {
        context.audit(images: [stored.fileID])
      }
      if stored.withheld == request.withheld { return nil }
      var record = stored
      record.withheld = request.withheld
      return try await resealed(record, into: record.collection)
    }
    _ = try await updateAll(.token(token), within: context, set)
    // One study has one patient, whatever its other objects say. Uploads that run notice the pass.
    labelPasses.withLock { $0 += 1 }
    for study in studies.withLock({ $0 }) {
      _ = try await updateAll(.token(study), within: context, set)
    }
    return WithholdReply(images: UInt64(files.withLock { $0.values.reduce(0, +) }))
  }

  /// Withholds the objects that were stored before their study got a withheld patient.
  func withholdStudy(of withheld: ObjectRecord, _ context: CallContext) async throws {
    guard withheld.withheld, let study = withheld.tokens?.study, !study.isEmpty else { return }
    labelPasses.withLock { $0 += 1 }
    _ = try await updateAll(.token(study), within: context) { [self] stored in
      if stored.withheld { return nil }
      var record = stored
      record.withheld = true
      return try await resealed(record, into: record.collection)
    }
  }

  /// Goes back to the superseded record if somebody with this owner's key has overwritten the
  /// image's key. Returns whether it did.
  func repair(_ id: [UInt8], _ context: CallContext) async throws -> Bool {
    let request = ListRecordsRequest(selection: .supersededID(id))
    guard
      let earlier = try await ask(MasterCloudMethods.listRecords, request, context).records.first,
      earlier.fileID == id || earlier.isPack
    else { return false }
    var isRepaired = false
    try await update(record(earlier.fileID, context), context) { stored in
      guard (try? RecordResealer(keys: keys.ring).isIntact(stored, comparedWith: earlier)) == false
      else { return nil }
      isRepaired = true
      var record = earlier
      record.withheld = stored.withheld
      return try await resealed(record, into: CollectionName.defaultName)
    }
    if isRepaired { context.audit(detail: "its overwritten record is restored") }
    return isRepaired
  }

  /// Asks less and less often while the closed keys stay the same.
  func startRewrapping(on workers: Workers) {
    let backoff = Backoff(first: .milliseconds(500), longest: .seconds(300))
    var (known, passes): (Set<KeyID>, Int) = ([], 0)
    let worker = Worker(
      "rewrap", every: .seconds(30), wakeOn: keys.closings, priority: .utility)
    workers.start(worker) { [self] in
      let closed = Set(
        keys.ring.closed.map(\.id).filter { $0.name == .index || $0.name.owner == identity.node })
      if closed != known { (known, passes) = (closed, 0) }
      if closed.isEmpty { return .idle }
      let count = try await rewrap()
      if count > 0 { logger.notice("records rewrapped", metadata: ["count": "\(count)"]) }
      passes += 1
      // The masters may learn of a closed key later than this owner.
      return .after(backoff.delay(afterFailures: (passes + 3) / 4))
    }
  }

  /// Reseals all records under closed keys, and returns their number.
  func rewrap() async throws -> Int {
    try await updateAll(.outdated(Empty()), within: .background()) { [self] in
      try await resealed($0, into: $0.collection)
    }
  }

  // MARK: Steps

  /// The keys, fetched again if the collection is new.
  func ring(with name: String) async throws -> KeyRing {
    let collection = CollectionName(owner: identity.node, name: name.shortened(toBytes: 64))
    let need = KeyNeed.current(.image(collection))
    guard Identity.isName(name), case let ring = try await keys.ring(meeting: [need]),
      ring.meets(need)
    else {
      throw RPCError(.noSuchCollection, "there is no collection \(collection)")
    }
    return ring
  }

  /// A withheld record always goes to the default collection.
  func resealed(
    _ record: ObjectRecord, into collection: String, keyOf stored: ObjectRecord? = nil,
    labels: [Label]? = nil, fileLabels: [FileLabels]? = nil
  )
    async throws -> ObjectRecord
  {
    let target = record.withheld ? CollectionName.defaultName : collection
    let resealer = RecordResealer(keys: try await ring(with: target), entropy: entropy)
    return try await compute {
      try resealer.resealed(
        record, into: target, keyOf: stored, labels: labels, fileLabels: fileLabels)
    }
  }

  func record(_ id: [UInt8], _ context: CallContext) async throws -> ObjectRecord {
    let records = try await ask(
      MasterCloudMethods.listRecords, ListRecordsRequest(selection: .fileID(id)), context
    ).records
    // A master must not get another image moved into a shared collection.
    guard let record = records.first, record.fileID == id else {
      throw RPCError(.notStored, "this owner has no such image")
    }
    return record
  }

  /// Replaces a record, and starts again if somebody else has changed it meanwhile.
  ///
  /// - Parameter change: returns the new record, or nil to keep the stored one.
  func update(
    _ first: ObjectRecord, _ context: CallContext,
    _ change: (ObjectRecord) async throws -> ObjectRecord?
  ) async throws {
    var stored = first
    for _ in 0..<Self.attempts {
      guard let new = try await change(stored) else { return }
      do {
        _ = try await ask(
          MasterCloudMethods.resealImage,
          ResealImageRequest(record: new, previousDigest: stored.revision), context)
        return
      } catch let refusal as RPCError {
        switch refusal.reason {
        case .keyClosed: try await keys.refresh()
        case .recordChanged: stored = try await record(stored.fileID, context)
        // It is withheld under another id too.
        case .patientWithheld where stored.withheld: return
        // The call that withheld the patient was interrupted.
        case .patientWithheld: stored.withheld = true
        default: throw refusal
        }
      }
    }
    throw Self.keepsChanging
  }

  /// Updates the selected records and returns the number of their files. A failure does not stop
  /// the others.
  func updateAll(
    _ selection: ListRecordsRequest.Selection, within makeContext: @autoclosure () -> CallContext,
    _ change: @escaping @Sendable (ObjectRecord) async throws -> ObjectRecord?
  ) async throws -> Int {
    var request = ListRecordsRequest(selection: selection)
    var count = 0
    var failure: (any Error)?
    while true {
      let context = makeContext()
      let page = try await ask(MasterCloudMethods.listRecords, request, context)
      for start in stride(from: 0, to: page.records.count, by: Self.recordsAtOnce) {
        await withThrowingTaskGroup(of: Void.self) { group in
          for record in page.records[start...].prefix(Self.recordsAtOnce) {
            group.addTask { try await self.update(record, context, change) }
          }
          while let result = await group.nextResult() {
            if case .failure(let error) = result, RPCError(answering: error).reason != .notStored {
              failure = error
            }
          }
        }
      }
      count += page.records.reduce(0) { $0 + $1.keptFiles }
      guard page.more, let last = page.records.last,
        request.after.lexicographicallyPrecedes(last.fileID)
      else { break }
      request.after = last.fileID
    }
    if let failure { throw failure }
    return count
  }
}
