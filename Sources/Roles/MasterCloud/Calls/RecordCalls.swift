import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// What an owner does with its stored records: remove, restore, reseal, re-code, withhold.
struct RecordCalls: Sendable {
  let configuration: MasterConfiguration
  let state: ClusterState
  let log: any ReplicatedLog
  let keys: KeySource
  let fetches: FetchPipeline
  let queries: AdmissionGate
  /// One `SetCodes` is as much work as many uploads, so only a few are in the log at a time.
  let recodings = AdmissionGate(name: "new codes", places: 2, bytes: 1, queueLimit: 256)

  func register(on router: inout Router) {
    router.unary(MasterCloudMethods.deleteImage) { request, context in
      let removal = DeleteImage(objectID: request.objectID, owner: context.identity.node)
      let reply = try await change(request, context, by: .deleteImage(removal))
      if reply.existed, configuration.undoDays == 0 {
        let erase = EraseFiles(
          objectIDs: [request.objectID],
          removedUntilMilliseconds: Runtime.clock.wallMilliseconds() + 60_000)
        try await log.propose(.eraseFiles(erase)).check()
      }
      return reply
    }
    router.unary(MasterCloudMethods.restoreImage) { request, context in
      if !request.replaces.isEmpty { _ = try RecordRules.objectID(request.replaces) }
      let restore = RestoreImage(
        objectID: request.objectID, owner: context.identity.node, forUpload: request.forUpload,
        replaces: request.replaces)
      return try await change(request, context, by: .restoreImage(restore))
    }
    router.unary(MasterCloudMethods.listRecords) { request, context in
      let reply = try await listRecords(request, context)
      context.audit(images: reply.records.map(\.objectID))
      return reply
    }
    router.unary(MasterCloudMethods.resealImage) { try await resealImage($0, $1) }
    router.unary(MasterCloudMethods.setCodes) { try await setCodes($0, $1) }
    router.unary(MasterCloudMethods.countCodes) { _, context in
      try await log.readBarrier()
      let owner = context.identity.node
      return try await queries.run(for: context.caller) {
        CountCodesReply(counts: try await state.read { try $0.imageTable.codings(of: owner) })
      }
    }
    router.unary(MasterCloudMethods.checkExcluded) { try await checkExcluded($0, $1) }
    router.unary(MasterCloudMethods.setWithheld) { request, context in
      guard request.patientToken.count == RecordRules.patientTokenBytes else {
        throw RPCError(
          .invalidArgument, "a patient token has \(RecordRules.patientTokenBytes) bytes")
      }
      context.audit(detail: request.withheld ? "withheld" : "released")
      let set = SetWithheld(
        owner: context.identity.node, patientToken: request.patientToken, withheld: request.withheld
      )
      try await log.propose(.setWithheld(set)).check()
      return Empty()
    }
  }

  private func change(
    _ request: DeleteImageRequest, _ context: CallContext, by command: LogCommand.Command
  ) async throws -> DeleteImageReply {
    context.audit(images: [try RecordRules.objectID(request.objectID).bytes])
    guard request.client.isEmpty || request.client.count == 16 else {
      throw RPCError(.invalidArgument, "a client id has 16 bytes, not \(request.client.count)")
    }
    let outcome = try await log.propose(command, client: request.client, sequence: request.sequence)
    try outcome.check()
    if !outcome.existed { context.audit(detail: "no such image") }
    return DeleteImageReply(
      existed: outcome.existed, undoDays: UInt32(configuration.undoDays),
      packedFiles: outcome.packedFiles)
  }

  private func listRecords(_ request: ListRecordsRequest, _ context: CallContext) async throws
    -> ListFilesReply
  {
    try await log.readBarrier()
    let owner = context.identity.node
    return try await queries.run(for: context.caller) {
      if let file = try await state.read({
        try Self.packedFile(request, of: owner, in: $0.packTable)
      }) {
        return ListFilesReply(
          records: try await fetches.fetch([file], withImages: false, within: context).map(\.record)
        )
      }
      var selection = RecordSelection(owner: owner, isWhole: !request.abridged) { _ in true }
      switch request.selection {
      case .objectID(let id):
        let record = try await state.read { try $0.imageTable.row(id)?.record }
        return ListFilesReply(records: [record].compactMap { $0?.owner == owner ? $0 : nil })
      case .supersededID(let id):
        let record = try await state.read {
          try $0.supersededTable.superseded($0.packTable.storedID(of: id))
        }
        return ListFilesReply(records: [record].compactMap { $0?.owner == owner ? $0 : nil })
      case .token(let token): selection.token = token
      case .coding(let coding): selection.token = coding.token(of: owner)
      case .outdated:
        let keys = try await state.read { try $0.keyTable.outdatedKeys(of: owner) }.filter {
          $0.name != .threshold
        }
        if keys.isEmpty { return ListFilesReply() }
        selection.includes = { !$0.keys.isDisjoint(with: keys) }
      case nil: throw RPCError(.invalidArgument, "the request selects no records")
      }
      let (records, more) = try await state.records(
        after: request.after, limit: CallLimits.pageLimit(request.limit), selection)
      return ListFilesReply(records: records, more: more)
    }
  }

  /// The owner's file in a pack that the request selects.
  private static func packedFile(
    _ request: ListRecordsRequest, of owner: String, in table: PackTable
  )
    throws -> StoredFile?
  {
    let id: [UInt8]? =
      switch request.selection {
      case .objectID(let id): try table.member(id)?.file.objectID
      case .token(let token): try table.instance(token, owner: owner)
      default: nil
      }
    return try id.flatMap { try table.file($0) }.flatMap { $0.record.owner == owner ? $0 : nil }
  }

  private func setCodes(_ request: SetCodesRequest, _ context: CallContext) async throws
    -> SetCodesReply
  {
    let set = SetCodes(owner: context.identity.node, images: request.images)
    try RecordRules.check(set)
    context.audit(images: set.images.map(\.objectID))
    let needs = set.images.flatMap(\.pictures).compactMap(\.code).flatMap { code -> [KeyNeed] in
      [.codeSpace(code.codeSpace), .version(.index, code.indexKeyVersion)]
    }
    try await RecordRules.check(needs, against: keys)
    let outcome = try await recodings.run(for: context.caller) {
      try await log.propose(.setCodes(set))
    }
    try outcome.check()
    return SetCodesReply(skipped: outcome.skipped)
  }

  private func resealImage(_ request: ResealImageRequest, _ context: CallContext) async throws
    -> Empty
  {
    guard var record = request.record, request.previousDigest.count == 32 else {
      throw RPCError(.invalidArgument, "the request needs a record and a digest of 32 bytes")
    }
    let id = try RecordRules.check(record)
    record.owner = context.identity.node
    context.audit(
      images: [id.bytes],
      detail: "under \(KeyID(.image(record.collectionName), record.imageKeyVersion))")
    try await RecordRules.check(RecordRules.needs(of: record), against: keys)
    try RecordRules.checkFingerprint(record, against: keys.ring)
    try await log.propose(
      .resealImage(ResealImage(record: record, previousDigest: request.previousDigest))
    ).check()
    return Empty()
  }

  /// Tells an owner which patients and images it must leave out of training.
  private func checkExcluded(_ request: CheckExcludedRequest, _ context: CallContext) async throws
    -> CheckExcludedReply
  {
    guard request.names.count <= CallLimits.maximumQueriedIDs else {
      throw RPCError(.invalidArgument, "a call may have \(CallLimits.maximumQueriedIDs) names")
    }
    try await log.readBarrier()
    let owner = context.identity.node
    return try await queries.run(for: context.caller) {
      try await state.read { try $0.records.exclusions(among: request.names, of: owner) }
    }
  }
}
