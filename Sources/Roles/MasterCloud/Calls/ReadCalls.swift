import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Lists, finds and searches objects, and streams their changes to the daemons of users.
struct ReadCalls: Sendable {
  let log: any ReplicatedLog
  let queries: StateQueries
  let fetches: FetchPipeline
  let foreground: ForegroundGauge
  /// Bounds the memory of the pages that wait for slaves.
  let listings = AdmissionGate(name: "lists of files", places: 16, bytes: 1, queueLimit: 4096)

  private static let maximumResults = 1000

  func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.searchCodes) { call in
      try await foreground.run { try await searchCodes(call) }
    }
    router.streaming(MasterCloudMethods.streamChanges) { call in
      let request = try await call.receiveMessage()
      try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
      try await ChangeStream(queries: queries, context: call.context).answer(request) {
        try await call.send($0)
      }
    }
    router.streaming(MasterCloudMethods.lookup) { call in
      let request = try await call.receiveMessage()
      try CallLimits.check(request.names, atMost: RowLimits.lookupNames)
      try CallLimits.check(request.typedNames, atMost: RowLimits.lookupNames)
      try CallLimits.check(request.surveyedNames, atMost: RowLimits.lookupNames)
      try CallLimits.check(request.tombstoneNames, atMost: RowLimits.lookupNames)
      try CallLimits.check(request.heldNames, atMost: RowLimits.lookupNames)
      try CallLimits.check(request.erasure?.subjectIDs ?? [], atMost: RowLimits.targets)
      try await log.readBarrier()
      try await NameLookup(queries: queries, fetches: fetches, request: request, call: call)
        .answer()
      try await log.flushJournal()
    }
    SampleCalls(log: log, queries: queries, fetches: fetches).register(on: &router)
    router.streaming(MasterCloudMethods.fetchRegions) { try await fetchRegions($0) }
    router.unary(MasterCloudMethods.reportResults) { request, context in
      try CallLimits.check(ids: request.fileIDs)
      context.audit(
        files: request.fileIDs, detail: request.fromCache ? "from the cache" : "metadata only")
      return Empty()
    }
    router.unary(MasterCloudMethods.listFiles) { request, context in
      try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
      return try await listings.run(for: context.caller) {
        try await FileListing(
          queries: queries, fetches: fetches, request: request, context: context
        ).page()
      }
    }
    router.unary(MasterCloudMethods.completeID) { request, context in
      let prefix = try CallLimits.prefix(request.digits)
      try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
      let ids = try await queries.read(context) { try $0.ids(startingWith: prefix) }
      return CompletionReply(ids: Array(ids.prefix(2)))
    }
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
    try await RecordRules.check(
      request.codes.map { .codeSpace($0.codeSpace) }, against: queries.keys)
    if request.maximumAgeMilliseconds > 0, await !queries.state.canSearch {
      // The caller tries another master.
      throw RPCError(.indexIncomplete, "this master has not read all objects since its start")
        .asRefusal
    }
    let access = CollectionAccess(of: call.context.identity, grants: queries.keys.ring.grants)
    let hits = try await queries.gate.run(for: call.context.caller) {
      try await queries.state.search(request.codes, count: Int(request.count)) { access.opens($0) }
    }
    var rank: UInt32 = 0
    // A caller that accepts mere ids compares no descriptors.
    let records = queries.records(
      with: request.idsOnlyFromFiles > 0 ? .omitted : .withoutRegions, call.context)
    try await records.stream(hits) { reader, hit in
      // The object may have been removed or moved meanwhile.
      try reader.record(hit.id, foundBy: request).map {
        SearchResult(distance: UInt32(hit.distance), record: $0)
      }
    } send: { results in
      call.context.audit(files: results.flatMap { $0.record?.pictureFileIDs ?? [] })
      for var result in results {
        rank += 1
        result.rank = rank
        try await call.send(result)
      }
    }
  }

  private func fetchRegions(_ call: ServerCall<FetchRegionsRequest, ObjectRegions>) async throws {
    let request = try await call.receiveMessage()
    let ids = try CallLimits.objectIDs(request.objectIDs)
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    call.context.audit(detail: "regions of \(ids.count) objects")
    try await queries.records(with: .whole, call.context).stream(ids) {
      try $0.keySlices(of: $1)
    } send: { records in
      var reply = ObjectRegions()
      for var record in records {
        reply.regions += exchange(&record.pictures, with: []).map {
          DescribedRegions(
            objectID: record.objectID, file: $0.file, frame: $0.frame, encoder: $0.encoder,
            sealedRegions: $0.sealedRegions)
        }
        reply.keys.append(record)
      }
      try await call.send(reply)
    }
  }
}
