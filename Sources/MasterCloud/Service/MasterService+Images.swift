import Base
import Enrollment
import Messages
import RPC

/// Storing and listing images.
extension MasterService {
  static let maximumListed = 500
  private static let maximumQueriedIDs = 10_000

  func putImage(_ call: ServerCall<PutImageHeader, PutImageReply>) async throws {
    guard var record = try await call.receiveMessage().record else {
      throw RPCError(.invalidArgument, "the header has no record")
    }
    let id = try RecordRules.check(record, configuration)
    record.owner = call.context.identity.node
    call.context.audit(images: [id.bytes])
    // Fail fast: a follower refuses before the client sends the image.
    try await log.readBarrier()
    try await RecordRules.check(RecordRules.needs(of: record), against: keys)
    try RecordRules.checkFingerprint(record, against: keys.ring)
    // Answer before the bytes arrive if the image is stored: the owner does not ask first.
    if try await isStored(record, call.context) {
      return try await call.send(PutImageReply(existed: true))
    }
    let (sealed, memory) = try await call.receiveBulk(
      count: record.sealedBytes, maximum: configuration.maximumSealedBytes,
      entering: uploadsInMemory, workBytes: Int(record.sealedBytes))
    defer { memory.leave() }
    guard sealed.suffix(record.sealedTag.count) == record.sealedTag[...] else {
      throw RPCError(
        .invalidArgument, "the image's seal differs from the one in its record",
        reason: "SealMismatch")
    }
    let reply = try await uploads.store(record, id: id, sealed: sealed, within: call.context)
    try await call.send(reply)
  }

  /// Throws if the owner must seal the record differently, or must restore a removed image instead.
  private func isStored(_ record: ImageRecord, _ context: CallContext) async throws -> Bool {
    let (found, refusal) = try await queries.run(for: context.caller) {
      try await state.read {
        (try $0.image(record.imageID), try $0.refusal(of: record, under: record.keys))
      }
    }
    let image = found?.record.owner == record.owner ? found : nil
    if image?.record.isRemoved == false { return true }
    try refusal?.check()
    guard let image else { return false }
    // An upload must not replace what can be restored, or a thief could destroy an archive with it.
    if try await isIntact(image, context) { try LogOutcome.imageRemoved.check() }
    let erase = EraseImage(imageID: record.imageID, removedUntilMilliseconds: .max)
    try await log.propose(.eraseImage(erase)).check()
    context.audit(detail: "replaces a removed image that was lost")
    return false
  }

  private func isIntact(_ image: StoredImage, _ context: CallContext) async throws -> Bool {
    let record = image.record
    let needs = Set(record.keys.map { KeyNeed.version($0.name, $0.version) })
    // A key that this master has not heard of yet must not count as lost.
    let ring = try await keys.ring(meeting: needs)
    guard needs.allSatisfy(ring.meets),
      (try? RecordRules.checkFingerprint(record, against: ring)) != nil
    else { return false }
    let memory = try await fetchesInMemory.enter(
      sizeBytes: Int(clamping: record.sealedBytes), for: context.identity)
    defer { memory.leave() }
    do {
      _ = try await fetches.fetch(image, within: context)
      return true
    } catch {
      guard let sharing = try await state.sharings(of: [record.imageID]).first else { return false }
      let failure = RPCError(answering: error)
      if failure.reason == "NoKey" || failure.reason == "ThresholdUnreadable" { return false }
      // Slaves that are only away, or a short deadline, must not count as a loss.
      guard try await survey.check(sharing).0.isLostForGood else { throw failure }
      return false
    }
  }

  func hasImages(
    _ request: HasImagesRequest, _ context: CallContext
  ) async throws -> HasImagesReply {
    guard request.imageIDs.count <= Self.maximumQueriedIDs else {
      throw RPCError(
        .invalidArgument,
        "\(request.imageIDs.count) image ids in one call, at most \(Self.maximumQueriedIDs)")
    }
    try await log.readBarrier()
    let stored = try await queries.run(for: context.caller) {
      try await state.contains(request.imageIDs, owner: context.identity.node)
    }
    return HasImagesReply(stored: stored)
  }

  func listImages(
    _ request: ListImagesRequest, _ context: CallContext
  ) async throws -> ListImagesReply {
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let limit =
      request.limit == 0 ? Self.maximumListed : min(Int(request.limit), Self.maximumListed)
    let access = access(of: context.identity)
    let selection =
      context.identity.role == .imageOwner
      ? RecordSelection(owner: context.identity.node) { $0.isRemoved == request.removed }
      : RecordSelection { !$0.isRemoved && access.opens($0.collectionName) }
    let (records, more) = try await queries.run(for: context.caller) {
      try await state.records(after: request.after, limit: limit, selection)
    }
    context.audit(images: records.map(\.imageID))
    return ListImagesReply(records: records, more: more)
  }
}
