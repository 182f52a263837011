import Base
import ImagePipeline
import Messages
import RPC

/// One answer of the masters: the first of the requested images, still encrypted.
struct SealedBatch: Sendable {
  /// In the requested order. Invariant: not empty.
  var records: [ImageRecord]
  /// One for each record, or none if only records were requested.
  var images: [[UInt8]] = []
  /// Counts the images, and the files that are made of them.
  var memory: AdmissionPass?
}

extension SealedBatch {
  /// Fetches as many of the images as one call returns. An error is about the first one.
  init(
    _ ids: [ImageID], _ maximumAgeMilliseconds: UInt64, withFiles: Bool, for user: ImageUser,
    _ context: CallContext
  ) async throws {
    let request = FetchImageRequest(
      imageIDs: ids.prefix(FetchBatch.maximumImages).map(\.bytes),
      maximumAgeMilliseconds: maximumAgeMilliseconds, withoutImage: !withFiles)
    self = try await user.reads.ask(maximumAgeMilliseconds: maximumAgeMilliseconds, within: context)
    { master in
      let call = try await master.open(MasterCloudMethods.fetchImage, CallOptions(within: context))
      return try await withTaskExecutorPreference(call.executor) {
        try await call.sendLast(request)
        var batch = try SealedBatch(try await call.receiveMessage(), answering: request)
        if withFiles { try await batch.receiveImages(from: call, for: user, context.caller) }
        return batch
      }
    }
  }

  private init(_ header: FetchImageHeader?, answering request: FetchImageRequest) throws {
    guard let records = header?.records, (1...request.imageIDs.count).contains(records.count) else {
      throw RPCError(.internalError, "the master sent no record of \(request.imageIDs[0].hex)")
    }
    for (record, id) in zip(records, request.imageIDs) where record.imageID != id {
      throw PipelineError.foreignRecord("asked for \(id.hex), got \(record.imageID.hex)")
    }
    self.records = records
  }

  private mutating func receiveImages(
    from call: ClientCall<FetchImageRequest, FetchImageHeader>, for user: ImageUser,
    _ caller: Identity?
  ) async throws {
    let maximum = user.maximumSealedBytes
    guard records[0].sealedBytes <= maximum else {
      throw PipelineError.imageTooLarge(sizeBytes: records[0].sealedBytes, maximumBytes: maximum)
    }
    // The master's sizes are not trusted. An image that is too large begins the next batch.
    var room = FetchBatch.imageBytes
    records =
      [records[0]]
      + records.dropFirst().prefix {
        guard $0.sealedBytes <= min(room, UInt64(maximum)) else { return false }
        room -= $0.sealedBytes
        return true
      }
    // For the encrypted image, its plain form, and the original of a pseudonymised file.
    let sizes = records.map { ($0.sealedRemainder.isEmpty ? 2 : 3) * Int($0.sealedBytes) }
    memory = try await user.imagesInMemory.enter(sizeBytes: sizes.reduce(0, +), for: caller)
    for record in records {
      images.append(try await call.receiveBulk(count: record.sealedBytes, maximum: maximum))
    }
  }
}
