import Enrollment
import Messages
import RPC

/// Fetching images by id and searching them by masked codes.
extension MasterService {
  private static let maximumResults = 1000

  func access(of user: Identity) -> CollectionAccess {
    CollectionAccess(of: user, grants: keys.ring.grants)
  }

  /// An owner fetches for re-coding. Its site's grants and other owners do not count for it.
  private func mayFetch(_ record: ImageRecord, _ caller: Identity) -> Bool {
    caller.role == .imageOwner
      ? record.owner == caller.node : access(of: caller).opens(record.collectionName)
  }

  func fetchImage(_ call: ServerCall<FetchImageRequest, FetchImageHeader>) async throws {
    let request = try await call.receiveMessage()
    let id = try RecordRules.imageID(request.imageID)
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    call.context.audit(images: [id.bytes], detail: request.withoutImage ? "tags only" : "original")
    // A user without a grant does not learn that the image exists.
    let missing = RPCError(.noSuchImage, "image \(id) is not stored, or not granted to this site")
    guard let image = try await state.image(id.bytes), !image.record.isRemoved,
      mayFetch(image.record, call.context.identity)
    else { throw missing }
    var record = image.record.visible(to: call.context.identity)
    if request.withoutImage { return try await call.send(FetchImageHeader(record: record)) }
    if !record.sealedIdentity.isEmpty {
      // Read both parts at once, because a reseal may change their key.
      guard let whole = try await state.read({ try $0.row(id.bytes)?.record }) else {
        throw missing
      }
      (record.sealedIdentity, record.sealedRemainder) = (
        whole.sealedIdentity, whole.sealedRemainder
      )
    }
    // A user may read slowly, so the memory counts against that user's share.
    let memory = try await fetchesInMemory.enter(
      sizeBytes: Int(clamping: image.record.sealedBytes), for: call.context.identity)
    defer { memory.leave() }
    let sealed = try await fetches.fetch(
      image, mayBeOld: request.maximumAgeMilliseconds > 0, within: call.context)
    try await call.send(FetchImageHeader(record: record))
    try await call.send(bulk: sealed)
  }

  func reportResults(_ request: ReportResultsRequest, _ context: CallContext) throws -> Empty {
    guard request.imageIDs.count <= Self.maximumResults else {
      throw RPCError(.invalidArgument, "a call may name \(Self.maximumResults) images")
    }
    for id in request.imageIDs { _ = try RecordRules.imageID(id) }
    context.audit(images: request.imageIDs, detail: "tags only")
    return Empty()
  }

  func searchImages(
    _ call: ServerCall<SearchImagesRequest, SearchResult>
  ) async throws {
    let request = try await call.receiveMessage()
    guard (1...Self.maximumResults).contains(Int(request.count)) else {
      throw RPCError(
        .invalidArgument,
        "\(request.count) results requested, allowed are 1 to \(Self.maximumResults)")
    }
    // One code for each code space and version of K_IDX.
    guard (1...256).contains(request.codes.count) else {
      throw RPCError(.invalidArgument, "a search needs 1 to 256 codes, not \(request.codes.count)")
    }
    let codes = try CodeQuery.all(in: request)
    guard
      Set(request.codes.map { [$0.codeSpace, "\($0.indexKeyVersion)"] }).count
        == request.codes.count
    else {
      throw RPCError(.invalidArgument, "two codes have the same code space and key version")
    }
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    try await RecordRules.check(request.codes.map { .codeSpace($0.codeSpace) }, against: keys)
    if request.maximumAgeMilliseconds > 0, await !state.canSearch {
      // The caller tries another master.
      throw RPCError(.indexIncomplete, "this master has not read all images since its start")
        .asRefusal
    }
    let access = access(of: call.context.identity)
    let hits = try await queries.run(for: call.context.caller) {
      try await state.search(codes, count: Int(request.count)) { access.opens($0) }
    }
    call.context.audit(images: hits.map(\.record.imageID))
    for (rank, hit) in hits.enumerated() {
      let result = SearchResult(
        rank: UInt32(rank + 1), distance: UInt32(hit.distance),
        record: hit.record.visible(to: call.context.identity))
      try await call.send(result)
    }
  }
}

extension ImageRecord {
  /// The record without the identity, unless the caller is a daemon of the owner's site.
  func visible(to caller: Identity) -> ImageRecord {
    var record = self
    if caller.site != collectionName.site { record.sealedIdentity = [] }
    return record
  }
}
