import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Lists, searches and fetches images, and streams their changes to the daemons of users.
struct ReadCalls: Sendable {
  let state: ClusterState
  let log: any ReplicatedLog
  let keys: KeySource
  let fetches: FetchPipeline
  let fetchesInMemory: AdmissionGate
  let queries: AdmissionGate
  let foreground: ForegroundGauge

  private static let maximumResults = 1000

  func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.searchImages) { call in
      try await foreground.run { try await searchImages(call) }
    }
    router.streaming(MasterCloudMethods.fetchImage) { call in
      try await foreground.run { try await fetchImage(call) }
    }
    router.streaming(MasterCloudMethods.streamChanges) { try await streamChanges($0) }
    router.streaming(MasterCloudMethods.fetchRegions) { try await fetchRegions($0) }
    router.unary(MasterCloudMethods.reportResults) { try reportResults($0, $1) }
    router.unary(MasterCloudMethods.listImages) { try await listImages($0, $1) }
    router.unary(MasterCloudMethods.completeID) { try await completeID($0, $1) }
  }

  private func access(of user: Identity) -> CollectionAccess {
    CollectionAccess(of: user, grants: keys.ring.grants)
  }

  /// An owner fetches for re-coding. Its site's grants and other owners do not count for it.
  private func mayFetch(_ record: ImageRecord, _ caller: Identity) -> Bool {
    caller.role == .imageOwner
      ? record.owner == caller.node : access(of: caller).opens(record.collectionName)
  }

  private func fetchImage(_ call: ServerCall<FetchImageRequest, FetchImageHeader>) async throws {
    let request = try await call.receiveMessage()
    guard (1...Self.maximumResults).contains(request.imageIDs.count) else {
      throw RPCError(.invalidArgument, "a call must name 1 to \(Self.maximumResults) images")
    }
    let first = try request.imageIDs.map(RecordRules.imageID)[0]
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let (context, caller) = (call.context, call.context.identity)
    context.audit(images: [first.bytes], detail: request.withoutImage ? "tags only" : "original")
    let found = try await state.read { try batch(for: request, of: caller, in: $0.imageTable) }
    // A user without a grant does not learn that the image exists.
    if found.isEmpty {
      throw RPCError(.noSuchImage, "image \(first) is not stored, or not granted to this site")
    }
    if let range = request.range, !request.withoutImage {
      return try await send(range, of: found[0], request, to: call)
    }
    var (records, images, memory) = (found.map(\.visible), [[UInt8]](), AdmissionPass?.none)
    defer { memory?.leave() }
    if !request.withoutImage, records[0].sealedBytes <= FetchBatch.imageBytes {
      // A user may read slowly, so the memory counts against that user's share.
      memory = try await fetchesInMemory.enter(
        sizeBytes: records.reduce(0) { $0 + Int(clamping: $1.sealedBytes) }, for: caller)
      images = try await fetches.fetch(
        found.map(\.image), mayBeOld: request.maximumAgeMilliseconds > 0, within: context)
      records.removeLast(records.count - images.count)
    }
    context.audit(images: records.dropFirst().map(\.imageID))
    try await call.send(FetchImageHeader(records: records))
    for sealed in images { try await call.send(bulk: sealed) }
  }

  private func send(
    _ asked: ByteRange, of found: (image: StoredImage, visible: ImageRecord),
    _ request: FetchImageRequest, to call: ServerCall<FetchImageRequest, FetchImageHeader>
  ) async throws {
    let sealedBytes = Int(clamping: found.visible.sealedBytes)
    guard let range = asked.within(sealedBytes) else {
      throw RPCError(.invalidArgument, "the range is not within the \(sealedBytes) bytes")
    }
    call.context.audit(detail: "\(range.count) bytes of the original")
    let memory = try await fetchesInMemory.enter(
      sizeBytes: FetchPipeline.memoryBytes(for: asked.length), for: call.context.identity)
    defer { memory.leave() }
    var header: FetchImageHeader? = FetchImageHeader(records: [found.visible])
    try await fetches.fetch(
      found.image, range: range, mayBeOld: request.maximumAgeMilliseconds > 0, within: call.context
    ) { bytes in
      if let header = header.take() { try await call.send(header) }
      try await call.send(bulk: bytes)
    }
  }

  /// The first requested images that the caller may fetch and that fit one answer.
  private func batch(for request: FetchImageRequest, of caller: Identity, in table: ImageTable)
    throws -> [(image: StoredImage, visible: ImageRecord)]
  {
    var found: [(image: StoredImage, visible: ImageRecord)] = []
    var (recordBytes, imageBytes) = (0, UInt64(0))
    for id in request.imageIDs.prefix(FetchBatch.maximumImages) {
      guard let image = try table.image(id), !image.record.isRemoved, mayFetch(image.record, caller)
      else { break }
      var record = image.record.visible(to: caller)
      if !request.withoutImage {
        if !record.sealedIdentity.isEmpty { record.sealedRemainder = try table.remainder(of: id) }
        imageBytes += min(record.sealedBytes, FetchBatch.imageBytes + 1)
      }
      recordBytes += record.encoded().count
      let fits = recordBytes <= FetchBatch.recordBytes && imageBytes <= FetchBatch.imageBytes
      guard fits || found.isEmpty else { break }
      found.append((image, record))
    }
    return found
  }

  private func listImages(
    _ request: ListImagesRequest, _ context: CallContext
  ) async throws -> ListImagesReply {
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let limit = CallLimits.pageLimit(request.limit)
    let access = access(of: context.identity)
    guard request.studyToken.isEmpty || request.patientToken.isEmpty else {
      throw RPCError(.invalidArgument, "a list is of a study or of a patient, not of both")
    }
    let token = [request.studyToken, request.patientToken].first { !$0.isEmpty }
    let selection =
      context.identity.role == .imageOwner
      ? RecordSelection(owner: context.identity.node, token: token) {
        $0.isRemoved == request.removed
      }
      : RecordSelection(token: token) { !$0.isRemoved && access.opens($0.collectionName) }
    let (records, more) = try await queries.run(for: context.caller) {
      try await state.records(after: request.after, limit: limit, selection)
    }
    context.audit(images: records.map(\.imageID))
    return ListImagesReply(records: records.map { $0.visible(to: context.identity) }, more: more)
  }

  private func completeID(_ request: CompletionRequest, _ context: CallContext) async throws
    -> CompletionReply
  {
    guard let prefix = ImageID.Prefix(request.digits) else {
      throw RPCError(.invalidArgument, "the start of an id has 12 to 32 hexadecimal digits")
    }
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let caller = context.identity
    let ids = try await queries.run(for: caller) {
      try await state.read { machine in
        try machine.imageTable.imageIDs(startingWith: prefix).filter { id in
          guard let record = try machine.imageTable.image(id)?.record else { return false }
          if caller.role.isPerson { return true }
          return mayFetch(record, caller) && (caller.role == .imageOwner || !record.isRemoved)
        }
      }
    }
    return CompletionReply(imageIDs: Array(ids.prefix(2)))
  }

  private func reportResults(_ request: ReportResultsRequest, _ context: CallContext) throws
    -> Empty
  {
    guard request.imageIDs.count <= Self.maximumResults else {
      throw RPCError(.invalidArgument, "a call may name \(Self.maximumResults) images")
    }
    for id in request.imageIDs { _ = try RecordRules.imageID(id) }
    context.audit(images: request.imageIDs, detail: "tags only")
    return Empty()
  }

  private func searchImages(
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

  /// Sends pages of changes until the reader has everything that was committed before the call.
  private func streamChanges(_ call: ServerCall<StreamChangesRequest, ImageChanges>) async throws {
    let request = try await call.receiveMessage()
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let caller = call.context.identity
    let access = access(of: caller)
    // With other grants the reader's copy has too many images, or too few.
    let position = request.position.flatMap { $0.grants == access.digest ? $0 : nil }
    var (page, startsAgain) = try await queries.run(for: caller) {
      try await state.changes(
        after: position ?? ChangePosition(),
        mayBeBehind: request.maximumAgeMilliseconds > 0)
    }
    if startsAgain, !page.items.isEmpty {
      call.context.audit(detail: "all records that it may open")
    }
    var sent = startsAgain ? nil : position
    while true {
      let changes = try ImageChanges(page, startsAgain: startsAgain, for: caller, with: access)
      for part in changes.parts(after: sent) { try await call.send(part) }
      sent = changes.position
      if page.isLast { return }
      let next = page.next
      page = try await queries.run(for: caller) { try await state.changes(at: next) }
      startsAgain = false
    }
  }

  private static let maximumRegionImages = 1000

  private func fetchRegions(_ call: ServerCall<FetchRegionsRequest, ImageRegions>) async throws {
    let request = try await call.receiveMessage()
    guard request.imageIDs.count <= Self.maximumRegionImages else {
      throw RPCError(
        .invalidArgument,
        "\(request.imageIDs.count) images in one call, at most \(Self.maximumRegionImages)")
    }
    for id in request.imageIDs { _ = try RecordRules.imageID(id) }
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let access = access(of: call.context.identity)
    call.context.audit(detail: "regions of \(request.imageIDs.count) images")
    var remaining = request.imageIDs[...]
    while !remaining.isEmpty {
      let ids = remaining
      let (found, lookedUp) = try await queries.run(for: call.context.caller) {
        try await state.regions(of: ids)
      }
      remaining = remaining.dropFirst(lookedUp)
      var message = ImageRegions()
      for regions in found { message.regions += try ImageRegions(decoding: regions).regions }
      message.regions.removeAll {
        !access.opens(CollectionName(owner: $0.owner, name: $0.collection))
      }
      if !message.regions.isEmpty { try await call.send(message) }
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

extension ImageChanges {
  init(_ page: ChangePage, startsAgain: Bool, for caller: Identity, with access: CollectionAccess)
    throws
  {
    let opened = page.images.filter { access.opens($0.key) }
    let owners = Set(opened.keys.map(\.owner))
    let changes = try page.items.compactMap { item -> ImageChange? in
      let deletion = ImageChange(imageID: item.imageID)
      guard var record = try item.record.map({ try ImageRecord(decoding: $0) }) else {
        return owners.isEmpty ? nil : deletion
      }
      guard access.opens(record.collectionName) else {
        // The image may have been moved out of a collection that the reader opens.
        return !page.isListing && owners.contains(record.owner) ? deletion : nil
      }
      (record.tokens, record.patientToken, record.aliasToken) = (nil, [], [])
      return ImageChange(imageID: item.imageID, record: record.visible(to: caller))
    }
    self.init(
      startsAgain: startsAgain, changes: changes, position: page.next.position,
      images: opened.values.reduce(0, +))
    position?.grants = access.digest
  }

  /// Messages that each fit into a frame. Only the last one advances the reader's position.
  func parts(after previous: ChangePosition?) -> [ImageChanges] {
    var parts = [ImageChanges(startsAgain: startsAgain, position: previous, images: images)]
    var bytes = 0
    for change in changes {
      if bytes >= 2 * ChangeLog.pageBytes {
        parts.append(ImageChanges(position: previous, images: images))
        bytes = 0
      }
      parts[parts.count - 1].changes.append(change)
      bytes += change.encoded().count
    }
    parts[parts.count - 1].position = position
    return parts
  }
}
