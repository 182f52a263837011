import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Stores the objects of owners.
struct UploadCalls: Sendable {
  let undoDays: Int
  let log: any ReplicatedLog
  let queries: StateQueries
  let survey: RepairSurvey
  let progress: RepairProgress
  let uploads: UploadPipeline
  let uploadsInMemory: AdmissionGate
  let foreground: ForegroundGauge
  let deletionLimit: DeletionLimit

  func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.putObject) { call in
      var reply = try await foreground.run { try await putObject(call) }
      reply.commit?.undoDays = UInt32(undoDays)
      for at in reply.group.indices { reply.group[at].commit?.undoDays = UInt32(undoDays) }
      try await call.send(reply)
    }
    router.unary(MasterCloudMethods.listRewrites) { request, context in
      try await log.readBarrier()
      let now = Runtime.clock.wallTime()
      let limit = try await deletionLimit.mergingObjects()
      return try await queries.read(context) {
        try $0.rewrites.list(request, of: context.identity.site, at: now, mergingAtMost: limit)
      }
    }
    router.unary(MasterCloudMethods.hasFiles) { try await hasFiles($0, $1) }
  }

  private func hasFiles(_ request: HasFilesRequest, _ context: CallContext) async throws
    -> HasFilesReply
  {
    try CallLimits.check(request.names, atMost: 2000)
    try await log.readBarrier()
    let site = context.identity.site
    if context.identity.role == .imageUser {
      let kept = try await queries.flatMap(request.names, context) { reader, name -> [Bool] in
        [try !reader.fileTable.copies(named: name, at: site).isEmpty]
      }
      return HasFilesReply(stored: kept)
    }
    let copies = try await queries.flatMap(request.names, context) {
      reader, name -> [FileTable.Copy?] in
      [try reader.fileTable.copies(named: name, at: site).first(where: \.file.isVisible)]
    }
    if copies.contains(where: { $0 != nil }) { try await log.flushJournal() }
    // A sender that still has a lost file must not discard it.
    let lost = try await lost(among: copies.compactMap { $0 }, context)
    return HasFilesReply(stored: copies.map { $0.map { lost.contains($0.file.fileID) } == false })
  }

  /// The ids of the files for which a key or too many shadows are known to be missing. Calls no
  /// slave.
  private func lost(among copies: [FileTable.Copy], _ context: CallContext) async throws
    -> Set<[UInt8]>
  {
    let ids = Set(copies.map(\.objectID))
    if ids.isEmpty { return [] }
    let ring = queries.keys.ring
    let missing = try await queries.read(context) { try $0.keyTable.missing(in: ring) }
    if missing.isEmpty, progress.status.lostFiles == 0 { return [] }
    var lost: Set<[UInt8]> = []
    for sharing in try await queries.state.sharings(of: Array(ids)) {
      let row = try await queries.read(context) {
        try $0.row(RowName(.object, sharing.objectID.bytes), at: sharing.site)
      }
      if let health = try? await survey.check(sharing, examining: false).0,
        row?.keys(at: sharing.site).contains(where: ring.lacks) == false
      {
        lost.formUnion(health.filesLostForGood)
      } else {
        lost.formUnion(copies.filter { $0.objectID == sharing.objectID }.map(\.file.fileID))
      }
    }
    return lost
  }

  private func putObject(_ call: ServerCall<PutObjectHeader, PutObjectReply>) async throws
    -> PutObjectReply
  {
    let header = try await call.receiveMessage()
    guard header.group.isEmpty else { return try await put(group: header.group, from: call) }
    let context = call.context
    let (record, commit) = try checked(header.record, header.commit, header.replaces, context)
    context.audit(
      files: record.files.map(\.fileID), detail: header.replaces.isEmpty ? "" : "written anew")
    // Fail fast: refuse, or repeat the first reply, before the client sends the object.
    try await log.readBarrier()
    try await checkKeys(of: record, commit)
    let draft = CommitUpload(record: record, commit: commit, replaces: header.replaces)
    if let reply = try await firstReply(to: draft, context) { return reply }
    try await queries.audit(commit, context)
    let sealed = try await ArrivingObject(of: record, from: call, entering: uploadsInMemory)
    defer { sealed.release() }
    if let reply = try await uploads.store(draft, sealed: sealed, within: context) { return reply }
    guard let reply = try await firstReply(to: draft, context) else {
      throw RPCError(.staleEpoch, "another upload of this object came first")
    }
    return reply
  }

  /// Checks the form of an upload, and returns it with the caller's site.
  private func checked(
    _ record: ObjectRecord?, _ commit: RowCommit?, _ replaces: [RowVersion], _ context: CallContext
  ) throws -> (ObjectRecord, RowCommit) {
    guard var record, let commit else {
      throw RPCError(.invalidArgument, "the header needs a record and a commit")
    }
    try RecordRules.check(record, commit, replacing: replaces)
    record.site = context.identity.site
    return (record, commit)
  }

  private func checkKeys(of record: ObjectRecord, _ commit: RowCommit) async throws {
    try await RecordRules.check(RecordRules.needs(of: record.pictures), against: queries.keys)
    try await RowRules.checkKeys(of: commit, at: record.site, against: queries.keys)
  }

  /// Stores those objects of a group that are new, and that pass all checks of a single object.
  private func put(group: [GroupedObject], from call: ServerCall<PutObjectHeader, PutObjectReply>)
    async throws -> PutObjectReply
  {
    let context = call.context
    let count = group.reduce(UInt64(0)) { $0.addingClamped($1.sealedBytes) }
    guard group.count <= UploadGroup.count, count <= UploadGroup.bytes,
      group.allSatisfy(\.fitsGroup)
    else { throw RPCError(.invalidArgument, "these objects cannot share a call") }
    try await log.readBarrier()
    let (bytes, memory) = try await call.receiveBulk(
      count: count, maximum: Int(count), entering: uploadsInMemory, workBytes: 4 * Int(count))
    defer { memory.leave() }
    var rest = bytes[...]
    var sound: [(number: Int, draft: CommitUpload, sealed: [UInt8])] = []
    for (number, object) in group.enumerated() {
      let sealed = Array(rest.prefix(Int(object.sealedBytes)))
      rest.removeFirst(sealed.count)
      guard let (record, commit) = try? checked(object.record, object.commit, [], context),
        ArrivingObject.end(of: sealed) == record.lastMac,
        (try? await checkKeys(of: record, commit)) != nil
      else { continue }
      sound.append((number, CommitUpload(record: record, commit: commit), sealed))
    }
    let now = Runtime.clock.wallTime()
    let new = try await queries.read(context) { [sound] reader in
      sound.compactMap { number, draft, sealed in
        (try? reader.uploadTable.nextEpoch(ofNew: draft, at: now)).map {
          GroupUpload.Object(number: number, draft: draft, epoch: $0, sealed: sealed[...])
        }
      }
    }
    let replies = try await GroupUpload(pipeline: uploads, context: context).store(new)
    return PutObjectReply(group: group.indices.map { replies[$0] ?? GroupedReply() })
  }

  /// Returns the reply to an earlier attempt that has stored this object, or nil if the object is
  /// new. Throws if the state refuses the object.
  private func firstReply(to draft: CommitUpload, _ context: CallContext) async throws
    -> PutObjectReply?
  {
    let now = Runtime.clock.wallTime()
    let first = try await queries.read(context) { try $0.uploadTable.check(draft, at: now) }
    guard let first else { return nil }
    // That attempt may have ended before the slaves had its block.
    try await log.flushJournal()
    var reply = PutObjectReply(commit: first)
    let id = try RecordRules.objectID(draft.record?.objectID ?? [])
    if let object = try await queries.state.object(id) {
      let layout = try await OpenedSharing(object, keys: queries.keys).layout
      reply.shadows = UInt32(object.placements.count)
      reply.shadowBytes = UInt64(layout.bodyByteCount * object.placements.count)
    }
    return reply
  }
}
