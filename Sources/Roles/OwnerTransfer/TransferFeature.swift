import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages

/// Carries the attachments that no listing of files has to another cluster
/// (docs/design/archive.md#another-cluster).
package struct TransferFeature: OwnerFeature {
  private let owner: Owner
  private let importers: [any AttachmentImporter]

  private static let partBytes = 256 << 10

  /// - Parameter importers: those for the attachments that only another feature can write.
  package init(_ owner: Owner, importers: [any AttachmentImporter]) {
    self.owner = owner
    let own: [any AttachmentImporter] = [
      DecisionImporter(), DoubtImporter(), DatasetImporter(), AliasImporter(),
      AnnouncementImporter(),
    ]
    self.importers = own + importers
  }

  package func register(on router: inout Router) {
    router.streaming(ImageOwnerMethods.exportAttachments) { call in
      _ = try await call.receiveMessage()
      try await export(to: call)
    }
    router.streaming(ImageOwnerMethods.exportRemovedFile) { call in
      let request = try await call.receiveMessage()
      try await owner.admitted(call.context) { try await send(removed: request.fileID, to: call) }
    }
    router.unary(ImageOwnerMethods.importAttachments, admittedBy: owner) {
      try await take($0, $1)
    }
    router.unary(ImageOwnerMethods.finishImport, admittedBy: owner) {
      try await DoubtImporter.finish($0, at: owner, $1)
    }
  }

  private func export(to call: ServerCall<Empty, CarriedPart>) async throws {
    try await owner.link.require(call.context)
    let source = MasterRows(owner: owner, context: call.context, naming: try owner.naming)
    var waiting = CarriedPart()
    var room = Self.partBytes
    let attachments = SiteAttachments(in: source) { part in
      if part.encodedByteCount > room {
        try await call.send(exchange(&waiting, with: CarriedPart()))
        room = Self.partBytes
      }
      waiting.items += part.items
      waiting.omissions += part.omissions
      room -= part.encodedByteCount
    }
    try await attachments.read()
    try await call.send(waiting)
  }

  private func send(removed id: [UInt8], to call: ServerCall<RemovedFileRequest, FileMetadata>)
    async throws
  {
    let draft = try Draft(at: owner, call.context)
    try await draft.load([try FileID(received: id).bytes], .samples)
    guard let copy = draft.found.copies(id).last, copy.file.fileID == id, !draft.isVisible(copy)
    else { throw RPCError(.notStored, "no removed file has this id") }
    call.context.audit(files: [id])
    let copies = StoredCopies(draft)
    try await copies.open([copy])
    let content = try await copies.content(of: copy)
    try await call.send(FileMetadata(fileBytes: UInt64(content.byteCount)))
    try await content.forEachPiece { try await call.send(bulk: $0) }
  }

  private func take(_ request: CarriedImport, _ context: CallContext) async throws -> ChangeReply {
    let items = request.items
    guard items.count <= RowLimits.targets else {
      throw RPCError(.invalidArgument, "a call takes at most \(RowLimits.targets) attachments")
    }
    let unknown = RPCError(.invalidArgument, "this version does not import such an attachment")
    var outcomes = items.map { _ in TargetOutcome(failure: ItemFailure(unknown)) }
    for importer in importers {
      let own = items.indices.filter { importer.takes(items[$0]) }
      if own.isEmpty { continue }
      let committer = Committer(importer.action, id: CommandID(request.command), at: owner, context)
      let (results, draft) = try await committer.attempting { draft in
        try await draft.load(digests: own.flatMap { items[$0].subjects })
        var results: [TargetOutcome] = []
        for index in own { results.append(try await outcome(of: items[index], importer, draft)) }
        try await committer.commit(draft)
        return (results, draft)
      }
      try await committer.conclude(draft)
      for (index, result) in zip(own, results) { outcomes[index] = result }
    }
    return ChangeReply(command: request.command, outcomes: outcomes)
  }

  private func outcome(of item: Carried, _ importer: any AttachmentImporter, _ draft: Draft)
    async throws -> TargetOutcome
  {
    let files = item.subjects.compactMap { draft.copy(withDigest: $0) }
    guard files.count == item.subjects.count else {
      return TargetOutcome(failure: ItemFailure(RPCError(.notStored, "its file is not stored")))
    }
    draft.context.audit(files: files.prefix(1).map(\.file.fileID))
    do { try await importer.take(item, of: files, in: draft) } catch let refusal as RPCError
      where [.invalidArgument, .notFound, .alreadyExists].contains(refusal.code)
    {
      return TargetOutcome(failure: ItemFailure(refusal))
    }
    return TargetOutcome()
  }
}
