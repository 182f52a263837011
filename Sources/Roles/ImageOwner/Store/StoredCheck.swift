import Base
import ImagePipeline
import Messages
import RPC
import SiteRules

/// Tells senders which files are stored and intact.
struct StoredCheck {
  private let draft: Draft
  private let owner: ImageOwner
  private let context: CallContext

  init(at owner: ImageOwner, _ context: CallContext) throws {
    self.owner = owner
    self.context = context
    draft = try Draft(at: owner, context)
  }

  func files(_ request: CheckFilesRequest) async throws -> CheckFilesReply {
    let digests = request.fileDigests
    guard digests.count <= RowLimits.targets, digests.allSatisfy({ $0.count == 32 }) else {
      throw RPCError(.invalidArgument, "a call may name \(RowLimits.targets) digests of 32 bytes")
    }
    let ids = digests.map { draft.naming.fileID(fileDigest: $0) }
    try await draft.load(ids.map(\.bytes), .samples)
    try await draft.findLost(among: ids.filter { !draft.found.copies($0.bytes).isEmpty })
    let replies = zip(UInt32(0)..., ids).map { index, id in
      var reply = StoreReply(index: index, fileID: id.bytes)
      if let copy = draft.found.copies(id.bytes).first(where: draft.isVisible) {
        reply.identify(id, in: copy.object.lineage, draft)
        reply.existed = copy.object.common.damage.isEmpty && !draft.lost.contains(id)
      }
      return reply
    }
    return CheckFilesReply(files: replies, timeMilliseconds: Runtime.clock.wallMilliseconds())
  }

  /// Answers `CheckInstances`. An instance is intact only if its description opens from the
  /// shadows.
  func instances(_ request: CheckInstancesRequest) async throws -> CheckInstancesReply {
    guard request.instanceUids.count <= RowLimits.targets else {
      throw RPCError(.invalidArgument, "a call may name \(RowLimits.targets) instances")
    }
    if let question = request.spool {
      return CheckInstancesReply(
        spool: try await SpoolSupport(draft: draft, question: question).answer())
    }
    if !request.studies.isEmpty {
      return CheckInstancesReply(
        barredStudies: try await ErasureRule.barred(among: request.studies, in: draft))
    }
    if request.instanceUids.isEmpty, request.studyUid.isEmpty {
      let state = try await owner.ask(MasterCloudMethods.clusterStatus, Empty(), context)
      return CheckInstancesReply(bucketLagMilliseconds: state.bucketLagMilliseconds)
    }
    let tokens = request.instanceUids.map { draft.naming.token(.instance, $0) }
    let wholes = wholes(in: request, by: draft.naming)
    draft.erased.ask(for: wholes.map(\.bytes))
    try await draft.load(
      tokens + wholes.map(\.bytes), .descriptions,
      study: request.studyUid.isEmpty ? nil : draft.naming.studyID(uid: request.studyUid),
      typed: TombstoneLedger.names(of: tokens, in: wholes) + [KeptOut.keysRow.id])
    try await draft.loadImported { former in
      let subjects = self.wholes(in: request, by: former)
      let instances = request.instanceUids.map { former.token(.instance, $0) }
      return TombstoneLedger.names(of: instances + subjects.map(\.bytes), in: subjects)
    }
    let ledger = TombstoneLedger(draft)
    try await ledger.load(tokens, in: wholes)
    let unexplained = tokens.filter { token in
      let copies = draft.found.copies(token)
      let known = ledger.written(of: token).map(\.fileID)
      return !copies.contains(where: draft.isVisible)
        && copies.contains { !known.contains($0.file.fileID) }
    }
    try await ledger.findKeptCopies(of: unexplained, in: wholes)
    let admission = draft.importedAdmission { $0.studyID(uid: request.studyUid) }
    func wasErased(_ name: (SiteNaming) -> [UInt8]) -> Bool {
      draft.formerNamings.contains { draft.importedErasure(of: name($0)).erasure > admission }
    }
    let isRemoved = wholes.enumerated().contains { at, subject in
      ledger.removal(of: subject) != nil || draft.found.match(subject.bytes).erased
        || draft.importedRemoval { self.wholes(in: request, by: $0)[at] } != nil
        || wasErased { self.wholes(in: request, by: $0)[at].bytes }
    }
    let states = zip(request.instanceUids, tokens).map { uid, token in
      guard let copy = draft.found.copies(token).first(where: draft.isVisible) else {
        let erased = draft.found.match(token).erased || wasErased { $0.token(.instance, uid) }
        let own = ledger.tombstones(of: token)
        let imported = draft.formerNamings.flatMap {
          draft.importedTombstones(of: $0.token(.instance, uid), hasOwn: !own.isEmpty)
        }
        let removed = isRemoved || (own + imported).lastRemoval != nil
        return InstanceState(erased: erased, removed: removed && !erased)
      }
      guard let metadata = copy.opened?.metadata, let dicom = metadata.dicom,
        dicom.instanceUid == uid
      else { return InstanceState(stored: true, erased: draft.found.match(token).erased) }
      return InstanceState(stored: true, intact: metadata.damage.isEmpty, classUid: dicom.classUid)
    }
    return CheckInstancesReply(instances: states, removed: isRemoved)
  }

  /// Returns the study and the series that the request names.
  private func wholes(in request: CheckInstancesRequest, by naming: SiteNaming) -> [Subject] {
    if request.studyUid.isEmpty { return [] }
    let dicom = DicomAttributes(studyUid: request.studyUid, seriesUid: request.seriesUid)
    let place = naming.lineage(of: FileMetadata(dicom: dicom))
    return request.seriesUid.isEmpty ? [.study(place.study)] : place.removable
  }
}
