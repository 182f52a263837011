import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Stores the images of owners.
struct UploadCalls: Sendable {
  let state: ClusterState
  let log: any ReplicatedLog
  let keys: KeySource
  let survey: RepairSurvey
  let progress: RepairProgress
  let uploads: UploadPipeline
  let fetches: FetchPipeline
  let uploadsInMemory: AdmissionGate
  let fetchesInMemory: AdmissionGate
  let queries: AdmissionGate
  let foreground: ForegroundGauge

  func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.putObject) { call in
      try await foreground.run { try await putObject(call) }
    }
    router.unary(MasterCloudMethods.hasFiles) { try await hasFiles($0, $1) }
  }

  private func putObject(_ call: ServerCall<PutObjectHeader, PutObjectReply>) async throws {
    let header = try await call.receiveMessage()
    guard var record = header.record else {
      throw RPCError(.invalidArgument, "the header has no record")
    }
    let id = try RecordRules.check(record)
    try RecordRules.checkFiles(record)
    if !header.replaces.isEmpty { _ = try RecordRules.objectID(header.replaces) }
    record.owner = call.context.identity.node
    call.context.audit(images: [id.bytes] + record.files.map(\.objectID))
    // Fail fast: a follower refuses before the client sends the image.
    try await log.readBarrier()
    try await RecordRules.check(RecordRules.needs(of: record), against: keys)
    try RecordRules.checkFingerprint(record, against: keys.ring)
    // Answer before the bytes arrive if the image is stored: the owner does not ask first.
    guard let lostEpoch = try await lostEpoch(record, replacing: header.replaces, call.context)
    else {
      return try await call.send(PutObjectReply(existed: true))
    }
    let sealed = try await ArrivingObject(of: record, from: call, entering: uploadsInMemory)
    defer { sealed.release() }
    let reply = try await uploads.store(
      record, id: id, sealed: sealed, replacing: header.replaces, lostEpoch: lostEpoch,
      within: call.context)
    try await call.send(reply)
  }

  /// The epoch of the lost image that the upload replaces; 0 if there is none. Nil if the image is
  /// stored.
  ///
  /// Throws if the owner must seal the record differently, or must restore a removed image instead.
  private func lostEpoch(
    _ record: ObjectRecord, replacing replaced: [UInt8], _ context: CallContext
  )
    async throws -> UInt32?
  {
    let (found, refusal) = try await queries.run(for: context.caller) {
      try await state.read {
        (
          try $0.packTable.file(record.objectID),
          try $0.tokenTable.instanceRefusal(of: record, replacing: replaced)
            ?? $0.records.refusal(of: record, under: record.keys)
        )
      }
    }
    let file = found?.record.owner == record.owner ? found : nil
    if let file, !file.record.isRemoved {
      guard try await seemsLost(file.image), try await !isIntact(file, context) else { return nil }
      let removal = DeleteImage(objectID: record.objectID, owner: record.owner)
      try await log.propose(.deleteImage(removal)).check()
      return file.image.epoch
    }
    try refusal?.check()
    guard let file else { return 0 }
    // An upload must not replace what can be restored, or a thief could destroy an archive with it.
    if try await isIntact(file, context) { try LogOutcome.imageRemoved.check() }
    return file.image.epoch
  }

  /// Whether a key or too many shadows are known to be missing. It calls no slave.
  private func seemsLost(_ image: StoredObject) async throws -> Bool {
    let threshold = KeyID(.threshold, UInt32(bigEndian: image.encryptedThreshold, at: 0) ?? 0)
    if image.record.keys.union([threshold]).contains(where: keys.ring.lacks) { return true }
    guard progress.status.lostImages > 0,
      let sharing = try await state.sharings(of: [image.record.objectID]).first
    else { return false }
    return (try? await survey.check(sharing).0.isLostForGood) ?? true
  }

  private func isIntact(_ file: StoredFile, _ context: CallContext) async throws -> Bool {
    let record = file.image.record
    // A key that this master has not heard of yet must not count as lost.
    let ring = try await keys.ring(meeting: Set(record.keys.map { .version($0.name, $0.version) }))
    guard !record.keys.contains(where: ring.lacks),
      (try? RecordRules.checkFingerprint(record, against: ring)) != nil
    else { return false }
    let memory = try await fetchesInMemory.enter(
      sizeBytes: FetchPipeline.memoryBytes(for: file.record.sealedBytes), for: context.identity)
    defer { memory.leave() }
    do {
      if record.isPack {
        _ = try await fetches.fetch([file], withImages: true, within: context)
      } else {
        try await fetches.fetch(file.image, within: context) { _ in }
      }
      return true
    } catch {
      guard let sharing = try await state.sharings(of: [record.objectID]).first else {
        return false
      }
      let failure = RPCError(answering: error)
      if failure.reason == .noKey || failure.reason == .thresholdUnreadable { return false }
      // Slaves that are only away, or a short deadline, must not count as a loss.
      guard try await survey.check(sharing).0.isLostForGood else { throw failure }
      return false
    }
  }

  private func hasFiles(
    _ request: HasFilesRequest, _ context: CallContext
  ) async throws -> HasFilesReply {
    let count = request.objectIDs.count + request.instanceTokens.count + request.candidates.count
    guard count <= CallLimits.maximumQueriedIDs else {
      throw RPCError(
        .invalidArgument,
        "\(count) image ids in one call, at most \(CallLimits.maximumQueriedIDs)")
    }
    try await log.readBarrier()
    let stored = try await queries.run(for: context.caller) {
      let owner = context.identity.node
      var stored = try await state.contains(request.objectIDs, owner: owner)
      // An owner that still has the file of a lost image must send it again.
      let missing = try await state.read { [keys] in try $0.keyTable.missing(in: keys.ring) }
      if !missing.isEmpty || progress.status.lostImages > 0 {
        for (place, id) in request.objectIDs.enumerated() where stored[place] {
          guard let file = try await state.read({ try $0.packTable.file(id) }) else { continue }
          stored[place] = try await !seemsLost(file.image)
        }
      }
      for token in request.instanceTokens {
        stored.append(
          try await state.read {
            try $0.tokenTable.image(that: .describes, token, owner: owner) != nil
          })
      }
      for start in stride(from: 0, to: request.candidates.count, by: 100) {
        stored += try await state.read { machine in
          try request.candidates[start...].prefix(100).map {
            try machine.packTable.isTaken($0, owner: owner, study: request.studyToken)
          }
        }
      }
      return stored
    }
    return HasFilesReply(stored: stored)
  }
}
