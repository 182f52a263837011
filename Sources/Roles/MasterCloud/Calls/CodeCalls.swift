import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Answers the calls that an owner needs to compute codes and embeddings again, and to train
/// models.
struct CodeCalls: Sendable {
  let log: any ReplicatedLog
  let queries: StateQueries
  /// Limits how many `SetCodes` commands are in the log at a time, because one is as much work as
  /// many uploads.
  let recodings = AdmissionGate(name: "new codes", places: 2, bytes: 1, queueLimit: 256)

  func register(on router: inout Router) {
    router.unary(MasterCloudMethods.listRecords) { request, context in
      let reply = try await listRecords(request, context)
      context.audit(files: reply.records.flatMap(\.pictureFileIDs))
      return reply
    }
    router.unary(MasterCloudMethods.setCodes) { try await setCodes($0, $1) }
    router.unary(MasterCloudMethods.countCodes) { _, context in
      try await log.readBarrier()
      return try await queries.read(context) {
        CountCodesReply(counts: try $0.objectTable.codings(of: context.identity.site))
      }
    }
    router.unary(MasterCloudMethods.checkExcluded) { try await checkExcluded($0, $1) }
  }

  private func listRecords(_ request: ListRecordsRequest, _ context: CallContext) async throws
    -> ListFilesReply
  {
    try await log.readBarrier()
    var records: [ObjectRecord] = []
    var room = CallLimits.replyBytes
    var scanned = ObjectID(request.after)
    repeat {
      let step = try await queries.read(context) { [scanned] in
        try next(request, after: scanned, at: context.identity.site, $0)
      }
      scanned = step.last
      var rest = step.selected[...]
      while !rest.isEmpty {
        let parts = try await queries.records(
          with: request.withoutRegions ? .withoutRegions : .whole, context
        )
        .nextParts(of: &rest) { try $0.record($1) }
        for record in parts.joined() {
          room -= record.encodedByteCount
          guard records.isEmpty || room >= 0 && records.count < CallLimits.pageLimit(request.limit)
          else { return ListFilesReply(records: records, more: true) }
          records.append(record)
        }
      }
    } while scanned != nil
    return ListFilesReply(records: records)
  }

  /// Examines the next objects after `id`, and returns those that the request selects. `last` is
  /// the last examined id, or nil if no object is left.
  private func next(
    _ request: ListRecordsRequest, after id: ObjectID?, at site: String, _ reader: RecordReader
  ) throws -> (selected: [ObjectID], last: ObjectID?) {
    let limit = StateQueries.itemsAtOnce
    switch request.selection {
    case .coding(let coding):
      let entries = try reader.objectTable.entries(with: coding, at: site, after: id, limit: limit)
      return (entries.map(\.id), entries.last?.id)
    case .outdated:
      let keys = try reader.keyTable.outdatedKeys(of: site).filter { $0.name == .index }
      let entries = keys.isEmpty ? [] : try reader.objectTable.entries(after: id, limit: limit)
      let outdated = try entries.filter {
        try $0.site == site
          && !reader.pictureTable.pictures(of: $0).indexKeys.isDisjoint(with: keys)
      }
      return (outdated.map(\.id), entries.last?.id)
    case nil: throw RPCError(.invalidArgument, "the request selects no records")
    }
  }

  private func setCodes(_ request: SetCodesRequest, _ context: CallContext) async throws
    -> SetCodesReply
  {
    let set = SetCodes(site: context.identity.site, objects: request.objects)
    try RecordRules.check(set)
    let files = try await queries.flatMap(set.objects, context) {
      try $0.record(RecordRules.objectID($1.objectID))?.pictureFileIDs ?? []
    }
    context.audit(files: files)
    try await RecordRules.check(
      RecordRules.needs(of: set.objects.flatMap(\.pictures)), against: queries.keys)
    let outcome = try await recodings.run(for: context.caller) {
      try await log.propose(.setCodes(set))
    }
    try outcome.check()
    return SetCodesReply(skipped: outcome.skipped)
  }

  private func checkExcluded(_ request: CheckExcludedRequest, _ context: CallContext) async throws
    -> CheckExcludedReply
  {
    try CallLimits.check(request.names, atMost: 10_000)
    try await log.readBarrier()
    let site = context.identity.site
    // The version comes first, so that the caller notices a change during the call.
    let version = try await queries.read(context) { try $0.exclusionTable.version(at: site) }
    let excluded = try await queries.flatMap(request.names, context) {
      [try $0.exclusionTable.isExcluded($1, at: site)]
    }
    return CheckExcludedReply(excluded: excluded, version: version)
  }
}

extension ObjectRecord {
  /// The ids of the files that the record's pictures come from, for the audit journal.
  var pictureFileIDs: [[UInt8]] {
    let numbers = Set(pictures.map(\.file))
    return files.filter { numbers.contains($0.number) }.map(\.fileID)
  }
}
