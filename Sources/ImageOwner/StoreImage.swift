import ImagePipeline
import Logging
import Messages
import RPC

extension ImageOwner {
  /// Replies when the master has stored the image durably. Safe to repeat, because the same file
  /// always gets the same identifier.
  func storeImage(_ call: ServerCall<StoreImageHeader, StoreImageReply>) async throws {
    let header = try await call.receiveMessage()
    guard header.fileBytes <= UInt64(limits.maximumImageBytes) else {
      throw PipelineError.imageTooLarge(
        sizeBytes: header.fileBytes, maximumBytes: limits.maximumImageBytes)
    }
    let (bytes, pass) = try await call.receiveBulk(
      count: header.fileBytes, maximum: limits.maximumImageBytes, entering: imagesInWork,
      workBytes: ImageOwnerLimits.memoryBytes(ofFile: Int(header.fileBytes)))
    defer { pass.leave() }
    let file = try await offload {
      try PlainImage(bytes: bytes, path: header.fileName, tags: header.tags)
    }
    let collection =
      header.collection.isEmpty ? rules.collection(for: file.tags) : header.collection
    let sealed = try await sealed(file, into: collection)
    call.context.audit(images: [sealed.record.imageID])
    var reply = StoreImageReply(imageID: sealed.record.imageID)
    let answer = try await store(sealed, call.context)
    reply.existed = answer.existed
    if !answer.existed {
      reply.sealedBytes = UInt64(sealed.bytes.count)
      reply.shadowBytes = answer.shadowBytes
      reply.tags = sealed.tags
      reply.remarks = sealed.remarks
    }
    try await call.send(reply)
  }

  private func sealed(_ file: PlainImage, into collection: String) async throws -> SealedImage {
    let sealer = ImageSealer(
      owner: identity.node, model: model, keys: try await ring(with: collection), entropy: entropy)
    let pass = try await computing.enter()
    defer { pass.leave() }
    return try await offload { try sealer.seal(file, into: collection) }
  }

  /// Sends the image, and does what the leader's refusals ask for.
  private func store(_ sealed: SealedImage, _ context: CallContext) async throws -> PutImageReply {
    var image = sealed
    for _ in 0..<Self.attempts {
      do {
        let answer = try await put(image, context)
        context.audit(
          detail: answer.existed ? "was stored already" : "in \(image.record.collection)")
        return answer
      } catch let refusal as RPCError {
        switch refusal.reason {
        case "KeyClosed": try await keys.refresh()
        case "PatientWithheld": image.record.withheld = true
        case "ImageRemoved":
          try await restore(as: image.record, context)
          return PutImageReply()
        default: throw refusal
        }
        image.record = try await resealed(image.record, into: image.record.collection)
      }
    }
    throw Self.keepsChanging
  }

  /// Restores a removed image with the tags and the collection of its new upload.
  private func restore(as new: ImageRecord, _ context: CallContext) async throws {
    _ = try await repair(new.imageID, context)
    try await update(record(new.imageID, context), context) { stored in
      var record = new
      // An upload that names no patient must not end a withholding.
      if record.patientToken.isEmpty {
        (record.patientToken, record.withheld) = (stored.patientToken, stored.withheld)
      }
      if record.aliasToken.isEmpty, !stored.aliasToken.isEmpty {
        (record.aliasToken, record.withheld) = (
          stored.aliasToken, record.withheld || stored.withheld
        )
      }
      return try await resealed(record, into: record.collection, keyOf: stored)
    }
    _ = try await change(new.imageID, by: MasterCloudMethods.restoreImage, context)
    let restored = try await record(new.imageID, context)
    guard restored.removedAtMilliseconds == 0 else { throw Self.keepsChanging }
    context.audit(detail: "restored in \(restored.collection)")
  }

  /// Sends the image to the leader. Retries with the same bytes until the deadline.
  private func put(
    _ image: SealedImage, _ context: CallContext
  ) async throws -> PutImageReply {
    try await Retry.untilDeadline.run(within: context) { [master] in
      let call = try await master.open(
        MasterCloudMethods.putImage, CallOptions(within: context))
      do throws(RPCError) {
        try await call.send(PutImageHeader(record: image.record))
        try await call.send(bulk: image.bytes)
        try await call.finishSending()
      } catch {
        // If the image exists, the master replies before it has received all bytes and cancels the
        // rest of the upload. Its reply counts.
        guard error.code == .cancelled, !Task.isCancelled else { throw error }
      }
      return try await call.receiveOnly()
    }
  }
}
