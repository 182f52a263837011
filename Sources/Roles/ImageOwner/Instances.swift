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
    let stored = try await areStored(tokens, as: \.instanceTokens, context)
    var (reply, known) = (CheckInstancesReply(), [String: FileMetadata]())
    for (at, uid) in request.instanceUids.enumerated() {
      if stored[at], known[uid] == nil {
        for tags in try await descriptions(near: tokens[at], context) {
          known[tags.dicom?.instanceUid ?? ""] = tags
        }
      }
      let tags = stored[at] ? known[uid] : nil
      reply.instances.append(
        InstanceState(
          stored: stored[at], intact: tags?.damage == "", classUid: tags?.dicom?.classUid ?? ""))
    }
    return reply
  }

  /// The tags of an instance and of the others in its pack, as far as they can be read.
  private func descriptions(near token: [UInt8], _ context: CallContext) async throws
    -> [FileMetadata]
  {
    guard let record = try await instance(token, context) else { return [] }
    guard record.packedFile != nil else {
      return [try? await opened(record).tags].compactMap { $0 }
    }
    return try await listing.files(ofPack: record.packID, context).compactMap(\.tags)
  }

  /// The copy of an instance that is not removed.
  func instance(_ token: [UInt8], _ context: CallContext) async throws -> ObjectRecord? {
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
      request.after = last.fileID
    }
  }

  /// Whether a new copy of an instance takes the place of the stored one.
  func supersedes(_ record: ObjectRecord, _ stored: ObjectRecord) async throws -> Bool {
    // A copy that cannot be opened is of no use, and its removal can be undone.
    guard let new = try await opened(record).identity, let old = try? await opened(stored).identity
    else { return true }
    let isCorrected = new.subjectDigest != old.subjectDigest
    if new.contentDigest == old.contentDigest { return isCorrected }
    // Only the key slices of a pack have pictures.
    let isSlice = stored.packedFile != nil && old.tags?.noCase == ""
    let isShorter = new.tags?.fileBytes ?? 0 < old.tags?.fileBytes ?? 0
    let isLesser = (new.lossy && !old.lossy) || (new.isDamaged && (!old.isDamaged || isShorter))
    let isWorse = isLesser || (record.pictures.isEmpty && (!stored.pictures.isEmpty || isSlice))
    if let difference = new.conflict(with: old, isLesser: isLesser) {
      throw RPCError(
        .instanceConflict,
        "image \(stored.fileID.hex) has the same instance UID, but \(difference);"
          + " correct the UID, or remove that image first")
    }
    guard isWorse, isCorrected else { return !isWorse }
    // Either choice would lose something, so a person must decide.
    throw RPCError(
      .lossyCorrection,
      "this lossy or damaged copy changes the description of image \(stored.fileID.hex);"
        + " send a lossless copy, or remove that image first")
  }

  /// Removes the instances of its own study that a note rejects. Returns their ids.
  func removeInstances(rejectedBy note: SealedObject, _ context: CallContext) async throws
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
      let id = record.fileID
      try await admitRemoval(of: id, context)
      if try await change(id, by: MasterCloudMethods.deleteImage, context).existed {
        ids.append(id)
      }
    }
    return ids
  }
}

extension FileIdentity {
  fileprivate var isDamaged: Bool { tags?.damage != "" }

  /// Why a copy with other content may be another object. Nil if it is a better or a worse copy of
  /// the same picture, or a new version of a document.
  fileprivate func conflict(with old: FileIdentity, isLesser: Bool) -> String? {
    let (before, after) = (old.tags?.dicom ?? DicomAttributes(), tags?.dicom ?? DicomAttributes())
    func differs(_ value: KeyPath<DicomAttributes, String>) -> Bool {
      // A damaged copy may have lost the value.
      let values = [before[keyPath: value], after[keyPath: value]]
      return values[0] != values[1] && !((isDamaged || old.isDamaged) && values.contains(""))
    }
    if differs(\.studyUid) { return "other content in another study" }
    if differs(\.classUid) { return "another class" }
    if differs(\.seriesUid) { return "other content in another series" }
    if !lossy, !old.lossy, tags?.width == 0, old.tags?.width == 0 { return nil }
    // A lesser copy never replaces the stored one.
    if differs(\.patientID), !isLesser { return "other pixels and another patient" }
    if isDamaged || old.isDamaged { return nil }
    let shapes = [self, old].map { identity in
      identity.tags.map {
        [$0.width, $0.height, $0.frames, $0.dicom?.instanceNumber]
      }
    }
    let isInPlace = tags?.filePlace.position == old.tags?.filePlace.position
    return shapes[0] == shapes[1] && isInPlace && lossy != old.lossy ? nil : "other pixels"
  }
}
