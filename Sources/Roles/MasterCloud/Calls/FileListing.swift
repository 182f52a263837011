import Base
import Keys
import MasterState
import Messages
import RPC

/// Answers `ListFiles`. The descriptions of the files of a pack come from its shadows.
struct FileListing: Sendable {
  let state: ClusterState
  let fetches: FetchPipeline
  let request: ListFilesRequest
  let context: CallContext

  func page(with access: CollectionAccess) async throws -> ListFilesReply {
    guard request.studyToken.isEmpty || request.patientToken.isEmpty else {
      throw RPCError(.invalidArgument, "a list is of a study or of a patient, not of both")
    }
    let (caller, limit) = (context.identity, CallLimits.pageLimit(request.limit))
    let isOwner = caller.role == .imageOwner
    let removed = isOwner && request.removed
    let selection = RecordSelection(
      owner: isOwner ? caller.node : nil,
      token: [request.studyToken, request.patientToken].first { !$0.isEmpty }
    ) { record in
      (isOwner ? record.owner == caller.node : access.opens(record.collectionName))
        && (removed ? record.keptFiles > record.visibleFiles : !record.isRemoved)
    }
    let (records, more) = try await records(selection, limit: limit)
    var (reply, left, room) = (ListFilesReply(more: more), limit, RecordPage.maximumBytes)
    for var record in records {
      var isCut = false
      if record.isPack {
        record.pictures = []
        (record.files, isCut) = try await files(
          of: record.objectID, removed: removed, limit: left, room: room - record.encoded().count)
        if record.files.isEmpty, !isCut { continue }
      }
      let ids = record.isPack ? record.files.map(\.objectID) : [record.objectID]
      (left, room) = (left - ids.count, room - record.encoded().count)
      guard reply.records.isEmpty || min(left, room) >= 0 && !ids.isEmpty else {
        reply.more = true
        break
      }
      context.audit(images: ids)
      reply.records.append(record.visible(to: caller))
      if isCut { return ListFilesReply(records: reply.records, more: true) }
    }
    return reply
  }

  /// Begins with the pack in which the previous page has ended.
  private func records(_ selection: RecordSelection, limit: Int) async throws -> (
    [ObjectRecord], Bool
  ) {
    let after = Array(request.after.prefix(ObjectID.byteCount))
    var first: [ObjectRecord] = []
    if !request.packID.isEmpty || request.after.count > after.count {
      let record = try await state.image(request.packID.isEmpty ? after : request.packID)?.record
      if let record, record.isPack, selection.includes(record) { first = [record] }
    }
    guard request.packID.isEmpty else { return (first, false) }
    let (later, more) = try await state.records(after: after, limit: limit, selection)
    return (first + later, more)
  }

  private func files(of packID: [UInt8], removed: Bool, limit: Int, room: Int) async throws -> (
    [ObjectFile], isCut: Bool
  ) {
    let (image, members) = try await state.read {
      (try $0.imageTable.image(packID), try $0.packTable.members(of: packID))
    }
    guard let image, image.record.isPack else { return ([], false) }
    let last =
      request.after.starts(with: packID) ? UInt16(bigEndian: request.after, at: packID.count) : nil
    let all = members.filter { member in
      !member.isGone && member.file.isVisible != removed
        && last.map { $0 < member.file.number } != false
    }.map { image.sized($0.file) }
    var room = room
    var files = Array(
      all.prefix(limit).prefix {
        // 100 bytes cover the other fields of a file.
        room -= Int(image.record.partBytes[image.parts(ofFile: $0.number).description]) + 100
        return room >= 0
      })
    do {
      try await fetches.describe(
        &files, of: image, mayBeOld: request.maximumAgeMilliseconds > 0, within: context)
    } catch let error as RPCError where ![.cancelled, .deadlineExceeded].contains(error.code) {
      // A lost pack must not hide the others, and a person needs its ids to remove them.
    }
    for at in files.indices where !request.withRemainders { files[at].sealed?.sealedRemainder = [] }
    return (files, files.count < all.count)
  }
}
