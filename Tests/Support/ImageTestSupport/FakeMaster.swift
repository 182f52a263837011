import Base
import Messages
import RPC

/// A master that keeps everything in memory, counts calls, and can be told to fail.
public final class FakeMaster: Sendable {
  public struct Stored: Sendable {
    public var record: ObjectRecord
    public var sealed: [UInt8]
  }

  struct State {
    var images: [FileID: Stored] = [:]
    var received: [Stored] = []
    var calls: [String: Int] = [:]
    var running = 0
    var failures: [String: [RPCError]] = [:]
    var gates: [String: TestGate] = [:]
    var bulkGates: [FileID: TestGate] = [:]
    var imageFailures: [FileID: RPCError] = [:]
    var requestedImages: [[[UInt8]]] = []
    var searches: [SearchCodesRequest] = []
    var deletions: [DeleteImageRequest] = []
    var changes = ChangeLog()
  }

  let state = Locked(State())

  public init() {}

  // MARK: - Control by the test

  public func images() -> [FileID: Stored] { state.withLock { $0.images } }
  /// Every upload in the order of arrival, including refused ones.
  public func received() -> [Stored] { state.withLock { $0.received } }
  public func calls<Request, Reply>(_ method: Method<Request, Reply>) -> Int {
    state.withLock { $0.calls[method.name] ?? 0 }
  }
  public var runningCalls: Int { state.withLock { $0.running } }
  /// All requests in the order of arrival, including failed ones.
  public var deletions: [DeleteImageRequest] { state.withLock { $0.deletions } }
  public var searches: [SearchCodesRequest] { state.withLock { $0.searches } }

  /// Makes the next calls of the method fail with these errors, in this order.
  public func fail<Request, Reply>(_ method: Method<Request, Reply>, with errors: [RPCError]) {
    state.withLock { $0.failures[method.name] = errors }
  }

  /// Stops calls of the method at the gate after they have read their request.
  public func stop<Request, Reply>(_ method: Method<Request, Reply>, at gate: TestGate) {
    state.withLock { $0.gates[method.name] = gate }
  }

  /// Sends the encrypted image only after the gate has opened. The message before it is sent at
  /// once.
  public func stopBulk(of image: FileID, at gate: TestGate) {
    state.withLock { $0.bulkGates[image] = gate }
  }

  /// Makes the image unavailable. Its record stays available.
  public func failImage(_ image: FileID, with error: RPCError) {
    state.withLock { $0.imageFailures[image] = error }
  }

  /// Deletes the image, as its owner would. Returns whether it existed.
  @discardableResult public func delete(_ image: FileID) -> Bool {
    state.withLock { state in
      guard state.images.removeValue(forKey: image) != nil else { return false }
      state.changes.note(image)
      return true
    }
  }

  public func alter(_ image: FileID, _ change: (inout Stored) -> Void) {
    state.withLock { state in
      guard var stored = state.images[image] else { return }
      change(&stored)
      state.images[image] = stored
      state.changes.note(image)
    }
  }

  // MARK: - Service

  public func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.putObject) { [self] call in
      try await counted(MasterCloudMethods.putObject) { try await putObject(call) }
    }
    router.unary(MasterCloudMethods.hasFiles) { [self] request, _ in
      try await counted(MasterCloudMethods.hasFiles) {
        try await obstacles(MasterCloudMethods.hasFiles)
        let stored = images()
        return HasFilesReply(
          stored: request.fileIDs.map { FileID($0).flatMap { stored[$0] } != nil })
      }
    }
    router.streaming(MasterCloudMethods.searchCodes) { [self] call in
      try await counted(MasterCloudMethods.searchCodes) { try await search(call) }
    }
    router.streaming(MasterCloudMethods.fetchFiles) { [self] call in
      try await counted(MasterCloudMethods.fetchFiles) { try await fetch(call) }
    }
    router.unary(MasterCloudMethods.deleteImage) { [self] request, _ in
      try await counted(MasterCloudMethods.deleteImage) {
        state.withLock { $0.deletions.append(request) }
        try await obstacles(MasterCloudMethods.deleteImage)
        guard let id = FileID(request.fileID) else { return DeleteImageReply(existed: false) }
        return DeleteImageReply(existed: delete(id))
      }
    }
    router.unary(MasterCloudMethods.listFiles) { [self] request, _ in
      try await counted(MasterCloudMethods.listFiles) { list(request) }
    }
    router.unary(MasterCloudMethods.listRecords) { [self] request, _ in
      let records = list(ListFilesRequest()).records
      return ListFilesReply(
        records: records.filter { request.selection == .token($0.tokens?.study ?? []) })
    }
    registerChanges(in: &router)
    router.unary(MasterCloudMethods.countCodes) { [self] _, _ in
      .init(counts: images().values.map { CodingCount(coding: $0.record.coding, images: 1) })
    }
    router.unary(MasterCloudMethods.clusterStatus) { [self] _, _ in
      try await counted(MasterCloudMethods.clusterStatus) {
        try await obstacles(MasterCloudMethods.clusterStatus)
        return ClusterStatusReply(node: "mcs-1", images: UInt64(images().count))
      }
    }
  }

  func counted<Request, Reply, Result>(
    _ method: Method<Request, Reply>, _ body: () async throws -> Result
  ) async throws -> Result {
    state.withLock { state in
      state.calls[method.name, default: 0] += 1
      state.running += 1
    }
    defer { state.withLock { $0.running -= 1 } }
    return try await body()
  }

  func obstacles<Request, Reply>(_ method: Method<Request, Reply>) async throws {
    let (gate, failure) = state.withLock { state in
      let failures = state.failures[method.name] ?? []
      state.failures[method.name] = Array(failures.dropFirst())
      return (state.gates[method.name], failures.first)
    }
    if let gate { try await gate.pass() }
    if let failure { throw failure }
  }

  private func putObject(_ call: ServerCall<PutObjectHeader, PutObjectReply>) async throws {
    guard var record = try await call.receiveMessage().record, let id = FileID(record.fileID)
    else { throw RPCError(.invalidArgument, "no record") }
    var reply = PutObjectReply(existed: images()[id] != nil)
    if reply.existed {
      // Reply without reading the bytes, which are still arriving.
      try await call.send(reply)
      return
    }
    let sealed = try await call.receiveBulk(count: record.sealedBytes, maximum: 1 << 30)
    let stored = Stored(record: record, sealed: sealed)
    state.withLock { $0.received.append(stored) }
    try await obstacles(MasterCloudMethods.putObject)
    guard Array(sealed.suffix(16)) == record.sealedTag else {
      throw RPCError(.invalidArgument, "another digest")
    }
    record.owner = call.context.identity.node
    record.storedAtMilliseconds = 1_700_000_000_000
    state.withLock { [record] state in
      state.images[id] = Stored(record: record, sealed: sealed)
      state.changes.note(id)
    }
    reply.shadows = 3
    reply.shadowBytes = UInt64(2 * sealed.count)
    try await call.send(reply)
  }

  /// The ids in each call of FetchFiles.
  public var requestedImages: [[[UInt8]]] { state.withLock { $0.requestedImages } }

  private func fetch(_ call: ServerCall<FetchFilesRequest, FetchFilesHeader>) async throws {
    let request = try await call.receiveMessage()
    try await obstacles(MasterCloudMethods.fetchFiles)
    state.withLock { $0.requestedImages.append(request.fileIDs) }
    var found: [(id: FileID, stored: Stored)] = []
    for bytes in request.fileIDs {
      guard let id = FileID(bytes), let stored = images()[id] else { break }
      if !request.withoutImage, let failure = state.withLock({ $0.imageFailures[id] }) {
        if found.isEmpty { throw failure }
        break
      }
      // An image behind a gate stands for a large one, which is a batch of its own.
      let isLarge = state.withLock { $0.bulkGates[id] != nil }
      if !isLarge || found.isEmpty { found.append((id, stored)) }
      if isLarge { break }
    }
    if found.isEmpty { throw RPCError(.notStored, "no such image") }
    try await call.send(FetchFilesHeader(records: found.map(\.stored.record)))
    for (id, stored) in found where !request.withoutImage {
      try await state.withLock { $0.bulkGates[id] }?.pass()
      if let range = request.range?.within(stored.sealed.count) {
        return try await call.send(bulk: Array(stored.sealed[range]))
      }
      if stored.sealed.count <= FetchBatch.imageBytes { try await call.send(bulk: stored.sealed) }
    }
  }

  private func search(_ call: ServerCall<SearchCodesRequest, SearchResult>) async throws {
    let request = try await call.receiveMessage()
    state.withLock { $0.searches.append(request) }
    try await obstacles(MasterCloudMethods.searchCodes)
    for (index, hit) in hits(of: request).prefix(Int(request.count)).enumerated() {
      var result = SearchResult(
        rank: UInt32(index + 1), distance: UInt32(hit.distance), record: hit.stored.record)
      // Regions are returned only by FetchRegions.
      for at in hit.stored.record.pictures.indices {
        result.record?.pictures[at].sealedRegions = []
      }
      try await call.send(result)
    }
  }

  private func hits(
    of request: SearchCodesRequest
  ) -> [(distance: Int, id: FileID, stored: Stored)] {
    images().compactMap { id, stored in
      let distances = stored.record.pictures.compactMap(\.code).flatMap { code in
        request.codes.compactMap { asked -> Int? in
          guard asked.codeSpace == code.codeSpace, asked.bits == code.bits,
            asked.indexKeyVersion == code.indexKeyVersion
          else { return nil }
          return (asked.code ^ code.code).nonzeroBitCount
        }
      }
      return distances.min().map { ($0, id, stored) }
    }
    .sorted { ($0.distance, $0.id) < ($1.distance, $1.id) }
  }

  private func list(_ request: ListFilesRequest) -> ListFilesReply {
    let after = FileID(request.after)
    let sorted = images().sorted { $0.key < $1.key }.filter { after == nil || $0.key > after! }
    let limit = request.limit == 0 ? 100 : Int(request.limit)
    return ListFilesReply(
      records: sorted.prefix(limit).map(\.value.record), more: sorted.count > limit)
  }
}
