import Base
import Enrollment
import ImageCipher
import ImagePipeline
import Keys
import Logging
import Messages
import PictureReading
import RPC

extension ImageOwner {
  /// Replies when the master has stored the image durably. Safe to repeat, because the same file
  /// always gets the same identifier.
  func storeImage(_ call: ServerCall<StoreImageHeader, StoreImageReply>) async throws {
    let header = try await call.receiveMessage()
    guard !call.context.isFromGateway || (header.collection.isEmpty && header.labels.isEmpty) else {
      throw RPCError(.permissionDenied, "a gateway may choose neither a collection nor labels")
    }
    guard header.fileBytes <= StripeCipher.maximumFileBytes else {
      throw PipelineError.fileTooLarge(
        sizeBytes: header.fileBytes, maximumBytes: Int(StripeCipher.maximumFileBytes))
    }
    uploads.begin()
    defer {
      uploads.end()
      if models.encoder != nil { newImages.signal() }
    }
    let (file, pass) = try await receive(header, from: call)
    defer { pass.leave() }
    let reply: StoreImageReply
    do {
      reply = try await store(file, as: header, call.context)
    } catch {
      // A PACS would keep a refused object in its queue for ever.
      let refusal = RPCError(answering: error)
      guard [.ownAnswer, .instanceRejected, .instanceErased].contains(refusal.reason) else {
        throw error
      }
      call.context.audit(detail: "dropped: \(refusal.message)")
      return try await call.send(StoreImageReply(dropped: refusal.message))
    }
    try await call.send(reply)
  }

  private func receive(
    _ header: StoreImageHeader, from call: ServerCall<StoreImageHeader, StoreImageReply>
  ) async throws -> (IncomingFile, AdmissionPass) {
    let count = Int(header.fileBytes)
    guard count > limits.wholeFileBytes else {
      let (bytes, pass) = try await call.receiveBulk(
        count: header.fileBytes, maximum: count, entering: imagesInWork,
        workBytes: ImageOwnerLimits.memoryBytes(ofFile: count))
      return try await compute {
        (try IncomingFile(bytes: bytes, path: header.fileName, labels: header.labels), pass)
      }
    }
    // A wrong name or label must not show only after gigabytes.
    _ = try IncomingFile(bytes: [], path: header.fileName, labels: header.labels)
    let pass = try await imagesInWork.enter(
      sizeBytes: LargeFile.memoryBytes, for: call.context.caller)
    let spooled = try await computeStream {
      try await SpooledFile(
        from: call.bulkReader(count: count), in: limits.spoolFolder, entropy: entropy)
    }
    return try await compute {
      (try IncomingFile(spooled, path: header.fileName, labels: header.labels), pass)
    }
  }

  private func store(_ file: IncomingFile, as header: StoreImageHeader, _ context: CallContext)
    async throws -> StoreImageReply
  {
    let requested = header.collection
    var image = try await sealed(
      file, into: requested.isEmpty ? CollectionName.defaultName : requested, for: context.caller)
    guard !header.onlyIntact || image.tags.damage.isEmpty else {
      throw RPCError(.damagedObject, "the object is damaged: \(image.tags.damage)")
    }
    context.audit(images: [image.record.fileID])
    let chosen = requested.isEmpty ? rules.collection(for: image.tags) : requested
    let objection = rules.objection(to: image.tags, in: chosen)
    let collection = objection == nil ? chosen : CollectionName.defaultName
    // An uploader does not send a stored file again. So its effects must come before its commit.
    var removed = try await removeInstances(rejectedBy: image, context)
    let (passes, labelling) = (
      labelPasses.withLock { $0 }, Labelling(owner: self, context: context)
    )
    if collection != image.record.collection {
      image.record = try await resealed(image.record, into: collection)
    }
    image.record = try await labelling.inheriting(image.record, tags: image.tags) ?? image.record
    var reply = try await commit(image, followsRules: requested.isEmpty, context)
    // Other uploads and imports may have committed meanwhile.
    removed += try await removeInstances(rejectedBy: image, context)
    if labelPasses.withLock({ $0 }) != passes, image.record.tokens != nil {
      try await labelling.inherit(reply.fileID, tags: image.tags)
    }
    reply.removedIDs += removed
    // Also a sender who repeats a damaged file must learn of it.
    if reply.fileID == image.record.fileID, !image.tags.damage.isEmpty { reply.tags = image.tags }
    if !reply.existed { reply.staysAtSite = objection ?? "" }
    return reply
  }

  private func sealed(_ file: IncomingFile, into collection: String, for caller: Identity?)
    async throws -> SealedObject
  {
    let sealer = ImageSealer(
      owner: identity.node, model: models.model, keys: try await ring(with: collection),
      pseudonymises: pseudonymises, entropy: entropy)
    let reading = try await readers.read(file.file, sealer.job, for: caller)
    guard file.isDeflated else {
      return try await compute { try sealer.seal(file, reading, into: collection) }
    }
    return try await inflating.run(for: caller) {
      // The shared threads must stay free for other uploads.
      try await blocking {
        try sealer.seal(file, reading, into: collection)
      }
    }
  }

  /// Sends the image, and does what the leader's refusals ask for.
  private func commit(_ sealed: SealedObject, followsRules: Bool, _ context: CallContext)
    async throws -> StoreImageReply
  {
    var image = sealed
    var replaced: [UInt8] = []
    // Each concurrent copy of the instance can win once.
    for _ in 0..<Self.attempts + limits.imagesInWork {
      do {
        let answer = try await putOrRestore(image, replacing: replaced, context)
        if answer.existed { return StoreImageReply(fileID: image.record.fileID, existed: true) }
        let removed = replaced.isEmpty || replaced == image.record.fileID ? [] : [replaced]
        if !removed.isEmpty {
          context.audit(
            images: removed, detail: "in \(image.record.collection), replaces another copy")
        }
        return StoreImageReply(
          fileID: image.record.fileID, sealedBytes: image.record.sealedBytes,
          shadowBytes: answer.shadowBytes,
          tags: image.tags, remarks: image.remarks, removedIDs: removed)
      } catch let refusal as RPCError {
        var collection = image.record.collection
        switch refusal.reason {
        case .keyClosed: try await keys.refresh()
        case .patientWithheld:
          image.record.withheld = true
          try await withholdStudy(of: image.record, context)
        // An upload that names itself overrides an erasure.
        case .instanceErased where !context.isFromGateway: replaced = image.record.fileID
        case .instanceExists:
          guard let present = try await instance(image.record.tokens?.instance ?? [], context)
          else { continue }
          guard try await supersedes(image.record, present) else {
            context.audit(images: [present.fileID], detail: "its instance was stored already")
            return StoreImageReply(fileID: present.fileID, existed: true)
          }
          try await admitRemoval(of: present.fileID, context)
          replaced = present.fileID
          image.record = try await Labelling(owner: self, context: context)
            .keepingLabels(of: present, in: image.record)
          // A correction in the PACS must not share what a person has taken back.
          if present.withheld { image.record.withheld = true }
          if followsRules, present.isInDefault { collection = present.collection }
          if image.record.patientToken.isEmpty || image.record.patientToken == present.patientToken
          {
            image.record.keepWithholding(of: present)
          }
        default: throw refusal
        }
        image.record = try await resealed(image.record, into: collection)
      }
    }
    throw Self.keepsChanging
  }

  private func putOrRestore(
    _ image: SealedObject, replacing replaced: [UInt8], _ context: CallContext
  ) async throws -> PutObjectReply {
    do {
      let answer = try await put(image, replacing: replaced, context)
      context.audit(detail: answer.existed ? "was stored already" : "in \(image.record.collection)")
      return answer
    } catch let refusal as RPCError where refusal.reason == .imageRemoved {
      try await restore(as: image.record, replacing: replaced, context)
      return PutObjectReply()
    }
  }

  /// Restores a removed image in the collection of its new upload, and adds the new labels.
  private func restore(as new: ObjectRecord, replacing replaced: [UInt8], _ context: CallContext)
    async throws
  {
    _ = try await repair(new.fileID, context)
    let present = try await record(new.fileID, context)
    if present.packedFile != nil {
      try await PackEdit(present, at: self, context).prepareRestoration(as: new)
    } else {
      try await prepareRestoration(of: present, as: new, context)
    }
    _ = try await change(
      new.fileID, by: MasterCloudMethods.restoreImage, replacing: replaced, context)
    let restored = try await record(new.fileID, context)
    guard restored.removedAtMilliseconds == 0 else { throw Self.keepsChanging }
    context.audit(detail: "restored in \(restored.collection)")
  }

  private func prepareRestoration(
    of present: ObjectRecord, as new: ObjectRecord, _ context: CallContext
  )
    async throws
  {
    try await update(present, context) { stored in
      var record = new
      record.keepWithholding(of: stored)
      record = try await Labelling(owner: self, context: context).keepingLabels(
        of: stored, in: record)
      if context.isFromGateway, stored.withheld { record.withheld = true }
      let stays = context.isFromGateway && stored.isInDefault
      return try await resealed(
        record, into: stays ? stored.collection : record.collection, keyOf: stored)
    }
  }

  /// Sends the image to the leader. Retries with the same bytes until the deadline.
  func put(
    _ image: SealedObject, replacing replaced: [UInt8], _ context: CallContext
  ) async throws -> PutObjectReply {
    try await context.retrying { [master] in
      let call = try await master.open(
        MasterCloudMethods.putObject, CallOptions(within: context))
      do {
        try await call.send(PutObjectHeader(record: image.record, replaces: replaced))
        try await image.forEachPiece { try await call.send(bulk: $0) }
        try await call.finishSending()
      } catch let error as RPCError {
        // If the image exists, the master replies before it has received all bytes and cancels the
        // rest of the upload. Its reply counts.
        guard error.code == .cancelled, !Task.isCancelled else { throw error }
      }
      return try await call.receiveOnly()
    }
  }
}

extension ObjectRecord {
  fileprivate var isInDefault: Bool { collection == CollectionName.defaultName }

  /// An upload that names no patient must not end a withholding.
  fileprivate mutating func keepWithholding(of stored: ObjectRecord) {
    if patientToken.isEmpty {
      (patientToken, withheld) = (stored.patientToken, withheld || stored.withheld)
    }
    if aliasToken.isEmpty, !stored.aliasToken.isEmpty {
      (aliasToken, withheld) = (stored.aliasToken, withheld || stored.withheld)
    }
  }
}
