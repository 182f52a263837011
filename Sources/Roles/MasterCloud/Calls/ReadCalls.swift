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
    router.streaming(MasterCloudMethods.searchCodes) { call in
      try await foreground.run { try await searchCodes(call) }
    }
    router.streaming(MasterCloudMethods.fetchFiles) { call in
      try await foreground.run { try await fetchFiles(call) }
    }
    router.streaming(MasterCloudMethods.streamChanges) { try await streamChanges($0) }
    router.streaming(MasterCloudMethods.fetchRegions) { try await fetchRegions($0) }
    router.unary(MasterCloudMethods.reportResults) { try reportResults($0, $1) }
    router.unary(MasterCloudMethods.listFiles) { request, context in
      try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
      return try await queries.run(for: context.caller) {
        try await FileListing(state: state, fetches: fetches, request: request, context: context)
          .page(with: access(of: context.identity))
      }
    }
    router.unary(MasterCloudMethods.completeID) { try await completeID($0, $1) }
  }

  private func access(of user: Identity) -> CollectionAccess {
    CollectionAccess(of: user, grants: keys.ring.grants)
  }

  /// An owner fetches for re-coding. Its site's grants and other owners do not count for it.
  private func mayFetch(_ record: ObjectRecord, _ caller: Identity) -> Bool {
    caller.role == .imageOwner
      ? record.owner == caller.node : access(of: caller).opens(record.collectionName)
  }

  private func fetchFiles(_ call: ServerCall<FetchFilesRequest, FetchFilesHeader>) async throws {
    let request = try await call.receiveMessage()
    guard (1...Self.maximumResults).contains(request.objectIDs.count) else {
      throw RPCError(.invalidArgument, "a call must name 1 to \(Self.maximumResults) images")
    }
    let first = try request.objectIDs.map(RecordRules.objectID)[0]
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let (context, caller) = (call.context, call.context.identity)
    context.audit(images: [first.bytes], detail: request.withoutImage ? "tags only" : "original")
    let found = try await state.read { try batch(for: request, of: caller, in: $0.packTable) }
    // A user without a grant does not learn that the image exists.
    if found.isEmpty {
      throw RPCError(.notStored, "image \(first) is not stored, or not granted to this site")
    }
    if let range = request.range, !request.withoutImage {
      return try await send(range, of: found[0], request, to: call)
    }
    let withImages = !request.withoutImage && found[0].record.sealedBytes <= FetchBatch.imageBytes
    var memory: AdmissionPass?
    defer { memory?.leave() }
    if withImages {
      // A user may read slowly, so the memory counts against that user's share.
      memory = try await fetchesInMemory.enter(
        sizeBytes: found.reduce(0) { $0 + Int(clamping: $1.record.sealedBytes) }, for: caller)
    }
    let files = try await fetches.fetch(
      found, withImages: withImages, mayBeOld: request.maximumAgeMilliseconds > 0, within: context)
    context.audit(images: files.dropFirst().map(\.record.objectID))
    try await call.send(FetchFilesHeader(records: files.map { $0.record.visible(to: caller) }))
    for case let sealed? in files.map(\.sealed) { try await call.send(bulk: sealed) }
  }

  private func send(
    _ asked: ByteRange, of found: StoredFile,
    _ request: FetchFilesRequest, to call: ServerCall<FetchFilesRequest, FetchFilesHeader>
  ) async throws {
    let sealedBytes = Int(clamping: found.record.sealedBytes)
    guard let range = asked.within(sealedBytes) else {
      throw RPCError(.invalidArgument, "the range is not within the \(sealedBytes) bytes")
    }
    call.context.audit(detail: "\(range.count) bytes of the original")
    let isPacked = found.record.packedFile != nil
    let memory = try await fetchesInMemory.enter(
      sizeBytes: isPacked ? 2 * sealedBytes : FetchPipeline.memoryBytes(for: asked.length),
      for: call.context.identity)
    defer { memory.leave() }
    if isPacked {
      // A file of a pack has a few megabytes at most.
      let files = try await fetches.fetch(
        [found], withImages: true, mayBeOld: request.maximumAgeMilliseconds > 0,
        within: call.context)
      guard let file = files.first, let sealed = file.sealed, sealed.count == sealedBytes else {
        throw RPCError(.notEnoughShadows, "the pack of this file cannot be read")
      }
      try await call.send(
        FetchFilesHeader(records: [file.record.visible(to: call.context.identity)]))
      return try await call.send(bulk: Array(sealed[range]))
    }
    var header: FetchFilesHeader? = FetchFilesHeader(
      records: [found.record.visible(to: call.context.identity)])
    try await fetches.fetch(
      found.image, range: range, mayBeOld: request.maximumAgeMilliseconds > 0, within: call.context
    ) { bytes in
      if let header = header.take() { try await call.send(header) }
      try await call.send(bulk: bytes)
    }
  }

  /// The first requested images that the caller may fetch and that fit one answer.
  private func batch(for request: FetchFilesRequest, of caller: Identity, in table: PackTable)
    throws -> [StoredFile]
  {
    var found: [StoredFile] = []
    var (recordBytes, imageBytes) = (0, UInt64(0))
    for id in request.objectIDs.prefix(FetchBatch.maximumImages) {
      // An owner re-codes all key slices of a pack, also removed ones.
      guard var file = try table.file(id, near: found.last?.image), mayFetch(file.record, caller),
        !(caller.role == .imageOwner ? file.image.record : file.record).isRemoved
      else { break }
      if let number = file.record.packedFile?.number {
        recordBytes += Int(
          file.image.record.partBytes[file.image.parts(ofFile: number).description])
      } else if !request.withoutImage || request.withRemainder,
        caller.site == file.record.collectionName.site
      {
        file.record.sealedRemainder = try table.imageTable.remainder(of: id)
      }
      if !request.withoutImage {
        imageBytes += min(file.record.sealedBytes, FetchBatch.imageBytes + 1)
      }
      recordBytes += file.record.encoded().count
      let fits = recordBytes <= FetchBatch.recordBytes && imageBytes <= FetchBatch.imageBytes
      guard fits || found.isEmpty else { break }
      found.append(file)
    }
    return found
  }

  private func completeID(_ request: CompletionRequest, _ context: CallContext) async throws
    -> CompletionReply
  {
    guard let prefix = IDPrefix(request.digits) else {
      throw RPCError(.invalidArgument, "the start of an id has 12 to 32 hexadecimal digits")
    }
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let caller = context.identity
    let ids = try await queries.run(for: caller) {
      try await state.read { machine in
        try machine.imageTable.objectIDs(startingWith: prefix).filter { id in
          let record =
            try machine.packTable.file(id)?.record ?? machine.imageTable.image(id)?.record
          guard let record else { return false }
          if caller.role.isPerson { return true }
          return mayFetch(record, caller) && (caller.role == .imageOwner || !record.isRemoved)
        }
      }
    }
    return CompletionReply(objectIDs: Array(ids.prefix(2)))
  }

  private func reportResults(_ request: ReportResultsRequest, _ context: CallContext) throws
    -> Empty
  {
    guard request.objectIDs.count <= Self.maximumResults else {
      throw RPCError(.invalidArgument, "a call may name \(Self.maximumResults) images")
    }
    for id in request.objectIDs { _ = try RecordRules.objectID(id) }
    context.audit(images: request.objectIDs, detail: "tags only")
    return Empty()
  }

  private func searchCodes(
    _ call: ServerCall<SearchCodesRequest, SearchResult>
  ) async throws {
    let request = try await call.receiveMessage()
    guard (1...Self.maximumResults).contains(Int(request.count)) else {
      throw RPCError(
        .invalidArgument,
        "\(request.count) results requested, allowed are 1 to \(Self.maximumResults)")
    }
    // One code for each version of K_IDX.
    guard (1...256).contains(request.codes.count) else {
      throw RPCError(.invalidArgument, "a search needs 1 to 256 codes, not \(request.codes.count)")
    }
    for code in request.codes { try RecordRules.check(code) }
    guard Set(request.codes.map(\.indexKeyVersion)).count == request.codes.count else {
      throw RPCError(.invalidArgument, "two codes have the same key version")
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
      try await state.search(request.codes, count: Int(request.count)) { access.opens($0) }
    }
    call.context.audit(images: hits.map(\.record.objectID))
    for (rank, hit) in hits.enumerated() {
      let result = SearchResult(
        rank: UInt32(rank + 1), distance: UInt32(hit.distance),
        record: hit.record.visible(to: call.context.identity))
      try await call.send(result)
    }
  }

  /// Sends pages of changes until the reader has everything that was committed before the call.
  private func streamChanges(_ call: ServerCall<StreamChangesRequest, ObjectChanges>) async throws {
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
      let changes = try ObjectChanges(page, startsAgain: startsAgain, for: caller, with: access)
      for part in changes.parts(after: sent) { try await call.send(part) }
      sent = changes.position
      if page.isLast { return }
      let next = page.next
      page = try await queries.run(for: caller) { try await state.changes(at: next) }
      startsAgain = false
    }
  }

  private static let maximumRegionImages = 1000

  private func fetchRegions(_ call: ServerCall<FetchRegionsRequest, ObjectRegions>) async throws {
    let request = try await call.receiveMessage()
    guard request.objectIDs.count <= Self.maximumRegionImages else {
      throw RPCError(
        .invalidArgument,
        "\(request.objectIDs.count) images in one call, at most \(Self.maximumRegionImages)")
    }
    for id in request.objectIDs { _ = try RecordRules.objectID(id) }
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let access = access(of: call.context.identity)
    call.context.audit(detail: "regions of \(request.objectIDs.count) images")
    var remaining = request.objectIDs[...]
    while !remaining.isEmpty {
      let ids = remaining
      let (found, lookedUp) = try await queries.run(for: call.context.caller) {
        try await state.regions(of: ids)
      }
      remaining = remaining.dropFirst(lookedUp)
      var message = ObjectRegions()
      for regions in found { message.regions += try ObjectRegions(decoding: regions).regions }
      message.regions.removeAll {
        !access.opens(CollectionName(owner: $0.owner, name: $0.collection))
      }
      if !message.regions.isEmpty { try await call.send(message) }
    }
  }
}

extension ObjectRecord {
  /// The record without the identity, unless the caller is a daemon of the owner's site. Users do
  /// not get the removed files of a pack.
  func visible(to caller: Identity) -> ObjectRecord {
    var record = self
    let isForeign = caller.site != collectionName.site
    if isForeign { record.sealedIdentity = [] }
    guard caller.role != .imageOwner else { return record }
    (record.pictures, record.partBytes) = (visiblePictures, [])
    for (at, file) in files.enumerated() {
      if !file.isVisible {
        record.files[at] = ObjectFile(number: file.number, removedAtMilliseconds: 1)
      }
      guard isForeign, let sealed = file.sealed else { continue }
      record.files[at].sealed = FileDescription(sealedTags: sealed.sealedTags)
    }
    return record
  }
}

extension ObjectChanges {
  init(_ page: ChangePage, startsAgain: Bool, for caller: Identity, with access: CollectionAccess)
    throws
  {
    let opened = page.images.filter { access.opens($0.key) }
    let owners = Set(opened.keys.map(\.owner))
    let changes = try page.items.compactMap { item -> ObjectChange? in
      let deletion = ObjectChange(objectID: item.objectID)
      guard var record = try item.record.map({ try ObjectRecord(decoding: $0) }) else {
        return owners.isEmpty ? nil : deletion
      }
      guard access.opens(record.collectionName) else {
        // The image may have been moved out of a collection that the reader opens.
        return !page.isListing && owners.contains(record.owner) ? deletion : nil
      }
      (record.tokens, record.patientToken, record.aliasToken) = (nil, [], [])
      return ObjectChange(objectID: item.objectID, record: record.visible(to: caller))
    }
    self.init(
      startsAgain: startsAgain, changes: changes, position: page.next.position,
      images: opened.values.reduce(0, +))
    position?.grants = access.digest
  }

  /// Messages that each fit into a frame. Only the last one advances the reader's position.
  func parts(after previous: ChangePosition?) -> [ObjectChanges] {
    var parts = [ObjectChanges(startsAgain: startsAgain, position: previous, images: images)]
    var bytes = 0
    for change in changes {
      if bytes >= 2 * ChangeLog.pageBytes {
        parts.append(ObjectChanges(position: previous, images: images))
        bytes = 0
      }
      parts[parts.count - 1].changes.append(change)
      bytes += change.encoded().count
    }
    parts[parts.count - 1].position = position
    return parts
  }
}
