import Base
import MasterState
import Messages
import RPC

/// Answers `SampleObjects`, by which a site checks that it can still decrypt its objects.
struct SampleCalls: Sendable {
  let log: any ReplicatedLog
  let queries: StateQueries
  let fetches: FetchPipeline
  /// Bounds the memory, and the share of the slaves' time.
  let gate = AdmissionGate(name: "samples", places: 8, bytes: 1, queueLimit: 256)

  private typealias Call = ServerCall<SampleObjectsRequest, ObjectSample>

  private enum Depth { case oneDescription, thorough, allFiles }

  /// The largest number of objects in one call. The audit entry has room for that many ids.
  private static let maximumObjects = 32
  /// The age up to which an object's content is sampled even beyond the caller's budget of bytes,
  /// because it may never have been read.
  private static let newAge = Duration.seconds(600)
  /// The bytes of content in a sample: enough for the table and the first stripe of an encrypted
  /// file.
  private static let contentBytes: UInt64 = 576 << 10

  func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.sampleObjects) { try await answer($0) }
  }

  private func answer(_ call: Call) async throws {
    let request = try await call.receiveMessage()
    try CallLimits.check(request.objectIDs, atMost: Self.maximumObjects)
    var ids = try CallLimits.objectIDs(request.objectIDs)
    try await log.readBarrier()
    let pass = try await gate.enter(sizeBytes: 0, for: call.context.caller)
    defer { pass.leave() }
    if ids.isEmpty {
      let site = call.context.identity.site
      let start = ObjectID(marking: Runtime.entropy.bytes(ObjectID.byteCount))
      ids = try await queries.read(call.context) { reader in
        try reader.objectTable.visibleObject(of: site, near: start).map { [$0] } ?? []
      }
    }
    if ids.isEmpty { return }
    call.context.audit(detail: "objects " + ids.map(\.description).joined(separator: " "))
    var sent = 0
    for id in ids {
      var depth = sent < request.thoroughBytes ? Depth.thorough : .oneDescription
      if request.wholeIDs.contains(id.bytes) { depth = .allFiles }
      try await sample(id, depth, call.context) {
        sent += $0.encodedByteCount
        try await call.send($0)
      }
    }
  }

  private func sample(
    _ id: ObjectID, _ depth: Depth, _ context: CallContext,
    send: (ObjectSample) async throws -> Void
  ) async throws {
    let found = try await queries.read(context) { reader in
      try reader.sample(of: id).map {
        try (
          $0, reader.requestedFiles(of: id, where: \.isVisible),
          reader.featureTable.place(of: id, withRegions: true)
        )
      }
    }
    guard case (var first, var files, let place)? = found else { return }
    if let place, var record = first.record {
      do { try await queries.readFeatures([place])[0]?.attach(to: &record.pictures) } catch {
        return try await send(
          ObjectSample(objectID: id.bytes, problem: RPCError(answering: error).message))
      }
      first.record = record
    }
    // With both seals, the labels of all files may not fit a message.
    while first.encodedByteCount > CallLimits.replyBytes, let rows = first.record?.rows,
      let place = rows.indices.filter({
        Subject(rows[$0].id)?.level == .file && rows[$0].kind == .labels
      })
      .randomElement(using: &Runtime.random)
    { first.record?.rows.remove(at: place) }
    try await send(first)
    if files.isEmpty { return }
    let chosen = files.remove(at: Int.random(in: files.indices, using: &Runtime.random))
    let object = chosen.object
    do {
      while depth == .thorough, !files.isEmpty {
        var page = files.first(fitting: CallLimits.replyBytes)
        files.removeFirst(page.count)
        try await fetches.describe(&page, of: object, mayBeOld: false, within: context)
        try await send(ObjectSample(objectID: id.bytes, files: page.map(\.file)))
      }
      for file in [chosen] + (depth == .allFiles ? files : []) {
        try await sample(file, depth, context, send: send)
      }
    } catch let error as RPCError where ![.cancelled, .deadlineExceeded].contains(error.code) {
      let isUnchanged = try await queries.state.object(id) == object
      let isDamaged = isUnchanged && (error.code == .dataLoss || error.reason == .noKey)
      try await send(ObjectSample(objectID: id.bytes, problem: error.message, isDamaged: isDamaged))
    }
  }

  private func sample(
    _ requested: RequestedFile, _ depth: Depth, _ context: CallContext,
    send: (ObjectSample) async throws -> Void
  ) async throws {
    let object = requested.object
    var file = requested.file
    let newUntil = Timestamp(milliseconds: object.record.storedAtMilliseconds) + Self.newAge
    let withContent = depth != .oneDescription || Runtime.clock.wallTime() < newUntil
    let isWhole = withContent && file.sealedBytes <= Self.contentBytes
    let fetched = try await fetches.fetch(
      [requested], withContents: isWhole, mayBeOld: false, within: context)[0]
    file.sealed = fetched.description
    try await send(ObjectSample(objectID: object.record.objectID, files: [file]))
    let id = object.record.objectID
    if isWhole { return try await send(ObjectSample(objectID: id, content: fetched.content)) }
    guard withContent else { return }
    let start = object.contentOffset(ofFile: file.number)
    let end = start + Int(depth == .allFiles ? file.sealedBytes : Self.contentBytes)
    for offset in stride(from: start, to: end, by: Int(Self.contentBytes)) {
      var part = ObjectSample(objectID: id)
      let range = offset..<min(end, offset + Int(Self.contentBytes))
      try await fetches.fetch(object, range: range, within: context) { part.content += $0 }
      try await send(part)
    }
  }
}
