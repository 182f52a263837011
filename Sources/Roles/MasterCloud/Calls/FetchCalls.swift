import Base
import MasterState
import Messages
import RPC

/// Answers `FetchFiles`.
struct FetchCalls: Sendable {
  let log: any ReplicatedLog
  let queries: StateQueries
  let fetches: FetchPipeline
  let fetchesInMemory: AdmissionGate
  let foreground: ForegroundGauge

  private typealias Call = ServerCall<FetchFilesRequest, FetchFilesHeader>

  /// A file with the record of its object, which has no files yet.
  private struct Found: Sendable {
    let record: ObjectRecord
    var requested: RequestedFile
  }

  func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.fetchFiles) { call in
      try await foreground.run { try await fetchFiles(call) }
    }
  }

  private func fetchFiles(_ call: Call) async throws {
    let request = try await call.receiveMessage()
    try CallLimits.check(ids: request.fileIDs)
    guard let first = request.fileIDs.first else {
      throw RPCError(.invalidArgument, "the call names no file")
    }
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let context = call.context
    context.audit(files: [first], detail: request.withoutContent ? "metadata only" : "original")
    let audience = queries.audience(of: context)
    var found = try await queries.state.read { [site = context.identity.site] in
      try batch(for: request, at: site, $0.reader(for: audience))
    }
    // A user without a grant does not learn that the file exists.
    if found.isEmpty {
      throw RPCError(.notStored, "file \(first.hex) is not stored, or not granted to this site")
    }
    let mayBeOld = request.maximumAgeMilliseconds > 0
    if let range = request.range, !request.withoutContent {
      return try await send(range, of: found[0], mayBeOld: mayBeOld, to: call)
    }
    let sizes = found.map(\.requested.file.sealedBytes)
    let withContents = !request.withoutContent && sizes[0] <= FetchBatch.contentBytes
    var memory: AdmissionPass?
    defer { memory?.leave() }
    if withContents {
      // A user may read slowly, so the memory counts against that user's share.
      memory = try await fetchesInMemory.enter(
        sizeBytes: Int(sizes.reduce(0, +)), for: context.identity)
    }
    let files = try await fetches.fetch(
      found.map(\.requested), withContents: withContents, mayBeOld: mayBeOld, within: context)
    found.removeLast(found.count - files.count)
    for place in files.indices { found[place].requested.file.sealed = files[place].description }
    context.audit(files: found.dropFirst().map(\.requested.file.fileID))
    try await call.send(header(of: found, for: audience))
    for file in files where withContents { try await call.send(bulk: file.content) }
  }

  /// Builds the header of the reply. Consecutive files of one object share a record.
  private func header(of files: [Found], for audience: Audience) -> FetchFilesHeader {
    var records: [ObjectRecord] = []
    for file in files {
      if records.last?.objectID != file.record.objectID { records.append(file.record) }
      records[records.count - 1].add(file.requested, for: audience)
    }
    return FetchFilesHeader(records: records)
  }

  private func send(_ asked: ByteRange, of found: Found, mayBeOld: Bool, to call: Call) async throws
  {
    let file = found.requested.file
    guard let range = asked.within(Int(file.sealedBytes)) else {
      throw RPCError(.invalidArgument, "the range is not within the \(file.sealedBytes) bytes")
    }
    call.context.audit(detail: "\(range.count) bytes of the original")
    let memory = try await fetchesInMemory.enter(
      sizeBytes: FetchPipeline.memoryBytes(for: asked.length), for: call.context.identity)
    defer { memory.leave() }
    var header: FetchFilesHeader? = header(of: [found], for: queries.audience(of: call.context))
    let object = found.requested.object
    let start = object.contentOffset(ofFile: file.number) + range.lowerBound
    try await fetches.fetch(
      object, range: start..<start + range.count, mayBeOld: mayBeOld, within: call.context
    ) { bytes in
      if let header = header.take() { try await call.send(header) }
      try await call.send(bulk: bytes)
    }
  }

  /// The first requested files that the caller may fetch and that fit one answer.
  private func batch(for request: FetchFilesRequest, at site: String, _ reader: RecordReader) throws
    -> [Found]
  {
    let objectID = ObjectID(request.objectID)
    // A malformed id names no object, and must not select all of them.
    guard objectID != nil || request.objectID.isEmpty else { return [] }
    var found: [Found] = []
    var recordBytes = 0
    var contentBytes: UInt64 = 0
    for bytes in request.fileIDs.prefix(FetchBatch.maximumFiles) {
      guard let id = FileID(bytes) else { break }
      var copy = try reader.copy(of: id, in: objectID)
      if copy?.1.site != site, request.frozen || objectID != nil {
        copy = try reader.datasetTable(of: site).removedCopy(of: id, in: objectID) ?? copy
      }
      guard let (file, entry) = copy else { break }
      let known = found.last?.requested.object.id == entry.id ? found.last : nil
      guard let object = try known?.requested.object ?? reader.objectTable.object(of: entry) else {
        break
      }
      let record = try known?.record ?? reader.bareRecord(of: entry, object)
      var requested = try reader.requested(file, of: object, entry)
      requested.file.fileID = bytes
      recordBytes += requested.recordBytes + (known == nil ? record.encodedByteCount : 0)
      if !request.withoutContent { contentBytes += requested.file.sealedBytes }
      let fits = recordBytes <= FetchBatch.recordBytes && contentBytes <= FetchBatch.contentBytes
      guard fits || found.isEmpty else { break }
      found.append(Found(record: record, requested: requested))
    }
    return found
  }
}
