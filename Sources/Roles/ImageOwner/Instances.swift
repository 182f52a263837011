import Base
import ImagePipeline
import Messages
import RPC

/// DICOM instances: several files can be copies of one (docs/design/studies.md).
extension ImageOwner {
  func checkInstances(_ request: CheckInstancesRequest, _ context: CallContext) async throws
    -> CheckInstancesReply
  {
    guard request.instanceUids.count <= Self.idsPerQuestion else {
      throw RPCError(.invalidArgument, "a call may name \(Self.idsPerQuestion) instances")
    }
    let naming = try naming
    let tokens = request.instanceUids.map { naming.token(.instance, $0) }
    return CheckInstancesReply(stored: try await areStored(tokens, as: \.instanceTokens, context))
  }

  /// The copy of an instance that is not removed.
  func instance(_ token: [UInt8], _ context: CallContext) async throws -> ImageRecord? {
    var request = ListRecordsRequest(selection: .token(token), abridged: true)
    while true {
      let page = try await ask(MasterCloudMethods.listRecords, request, context)
      if let record = page.records.first(where: { $0.removedAtMilliseconds == 0 }) {
        // A master could list any record.
        if let tags = try? await opened(record).tags,
          try naming.token(.instance, tags.dicom?.instanceUid ?? "") != token
        {
          throw RPCError(.internalError, "the master has listed another instance")
        }
        return record
      }
      guard page.more, let last = page.records.last else { return nil }
      request.after = last.imageID
    }
  }

  /// Whether a new copy of an instance takes the place of the stored one.
  func supersedes(_ record: ImageRecord, _ stored: ImageRecord) async throws -> Bool {
    // A copy that cannot be opened is of no use, and its removal can be undone.
    guard let new = try await opened(record).identity, let old = try? await opened(stored).identity
    else { return true }
    let isCorrected = new.subjectDigest != old.subjectDigest
    if new.contentDigest == old.contentDigest { return isCorrected }
    // Only the key slices of a pack have pictures.
    let isSlice = stored.packedFile != nil && old.tags?.noCase == ""
    let isWorse =
      (new.lossy && !old.lossy)
      || (record.pictures.isEmpty && (!stored.pictures.isEmpty || isSlice))
    let (before, after) = (old.tags?.dicom, new.tags?.dicom)
    // The content of a report includes its patient id, so a correction changes both.
    let isSameDocument =
      old.tags?.width == 0 && !old.lossy && before?.studyUid == after?.studyUid
    guard isWorse || isSameDocument || before?.patientID == after?.patientID else {
      throw RPCError(
        .instanceConflict,
        "image \(stored.imageID.hex) has the same instance UID, but other pixels and another"
          + " patient; correct the UID, or remove that image first")
    }
    guard isWorse, isCorrected else { return !isWorse }
    // Either choice would lose something, so a person must decide.
    throw RPCError(
      .lossyCorrection,
      "this lossy or damaged copy changes the description of image \(stored.imageID.hex);"
        + " send a lossless copy, or remove that image first")
  }

  /// Removes the instances of its own study that a note rejects. Returns their ids.
  func removeInstances(rejectedBy note: SealedImage, _ context: CallContext) async throws
    -> [[UInt8]]
  {
    guard let study = note.tags.dicom?.studyUid, !study.isEmpty else { return [] }
    let tokens = note.effects.rejected
    var ids: [[UInt8]] = []
    let stored = try await areStored(tokens, as: \.instanceTokens, context)
    for (token, isStored) in zip(tokens, stored) where isStored {
      guard let record = try await instance(token, context),
        (try? await opened(record))?.tags.dicom?.studyUid == study
      else { continue }
      let id = record.imageID
      try await admitRemoval(of: id, context)
      if try await change(id, by: MasterCloudMethods.deleteImage, context).existed {
        ids.append(id)
      }
    }
    return ids
  }
}
